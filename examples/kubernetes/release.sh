# Sourced by demo.sh and the tests: functions for the release `db` of the chart in the namespace $namespace, and for a client that writes to it.
examples=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
cluster=$examples/kubernetes/cluster.sh chart=$examples/kubernetes/chart image=${SPILO_IMAGE:-spilo-appliance:latest}
# shellcheck source=daemons.sh
source "$examples/kubernetes/daemons.sh"

k() { kubectl --namespace "$namespace" "$@"; }
h() { helm --namespace "$namespace" "$@"; }
field() { k get "$1" -o "jsonpath={$2}"; } # field OBJECT PATH
node_of() { field "pod/$1" .spec.nodeName; }
query() { timeout 60 kubectl --namespace "$namespace" exec "service/${2:-db}" -- psql -d "${database:-postgres}" -XAtqc "$1"; } # query SQL [SERVICE]
answers() { [ "$(query "$1" "${3:-db}")" = "$2" ]; } # answers SQL TEXT [SERVICE]
leader() { k get pods -l app.kubernetes.io/instance=db,role=primary -o 'jsonpath={.items[*].metadata.name}'; }
leader_is_not() { [[ $(leader) =~ ^db-[0-9]+$ ]] && [ "${BASH_REMATCH[0]}" != "$1" ]; }
timeline() { query "SELECT ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::int"; }
upgrade() { h upgrade db "$chart" --reuse-values --wait --timeout 10m "$@" >/dev/null; }

make_namespace() {
  kubectl create namespace "$namespace" >/dev/null
  kubectl label namespace "$namespace" pod-security.kubernetes.io/enforce=restricted >/dev/null
}

# is_whole NODES: so many Pods are ready, and all but the primary stream from it.
is_whole() {
  [ "$(field statefulset/db .status.replicas) $(field statefulset/db .status.availableReplicas)" = "$1 $1" ] &&
    answers "SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming' AND application_name LIKE 'db-%'" $(($1 - 1))
}

show_trouble() {
  local pod
  k get pods -o wide --show-labels
  k get events --sort-by=.lastTimestamp | tail -n 20
  for pod in $(k get pods -o name); do echo "-- $pod" && k logs --tail=40 "$pod"; done
} >&2

# run_client KEY <SCRIPT: starts the Pod `client`, which runs the script with the password of this key.
run_client() {
  k create -f - >/dev/null <<END
apiVersion: v1
kind: Pod
metadata: {name: client}
spec:
  terminationGracePeriodSeconds: 1
  securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
  containers:
    - name: client
      image: "$image"
      imagePullPolicy: IfNotPresent
      securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
      resources: {requests: {cpu: 250m}} # without a request, a Pod that starts nearby can take all its processor time
      env: [{name: PGPASSWORD, valueFrom: {secretKeyRef: {name: db-passwords, key: $1}}}]
      command: [sh, -c]
      args:
        - |
$(sed 's/^/          /')
END
}

# Starts a Pod that inserts 20 rows a second through the Service, and prints the id of each confirmed row. Its timeouts end a connection to a dead
# machine after a second or two. It connects only five times a second: Linux refuses six connections to a Service without a Pod, and then
# drops further ones silently.
start_client() {
  query "CREATE TABLE demo (id uuid PRIMARY KEY DEFAULT gen_random_uuid())"
  run_client PGPASSWORD_SUPERUSER <<END
server="host=$(field service/db .spec.clusterIP) connect_timeout=5 tcp_user_timeout=1000 keepalives_idle=1 keepalives_interval=1"
while sleep 0.2; do printf '%s\n' 'INSERT INTO demo DEFAULT VALUES RETURNING id \watch 0.05' | psql -XAtq "\$server" 2>/dev/null; done
END
  await 120 goes_on 0
}
confirmed() { k logs --timestamps "${client:-client}" | grep -E ' [-0-9a-f]{36}$'; } # a line for each row: TIME ID
rows() { confirmed | wc -l; }
goes_on() { [ "$(rows)" -gt $(($1 + 20)) ]; }

# longest_pause ROW: prints the longest time between two confirmed rows, from that row on.
longest_pause() {
  confirmed | tail -n "+$1" | cut -d ' ' -f 1 | date -f - +%s.%N |
    awk 'NR > 1 && $1 - last > longest { longest = $1 - last } { last = $1 } END { printf "%.1f", longest }'
}
# lost_rows: prints the number of confirmed rows that the primary does not have.
lost_rows() {
  local ids table
  ids=$(confirmed | cut -d ' ' -f 2 | sort) && table=$(query "SELECT id FROM demo" | sort) || return
  comm -23 <(echo "$ids") <(echo "$table") | wc -l
}
