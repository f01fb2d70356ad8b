#!/usr/bin/env bash
# clients_test.sh BUILD_DIR [EVENT…]: what applications see of failures and planned work, with the
# chart's defaults. `sidecar` is the Pod of the README, and `shared` has the address of the notes.
# The test prints each outage, and asserts no time.
set -euo pipefail
# shellcheck source=checks.sh
source "$(dirname "$0")/checks.sh"
# shellcheck source=rollouts.sh
source "$(dirname "$0")/rollouts.sh"
in_cluster 3 "${@:2}"

# Both clients print `session` for each connection, the id of each confirmed row, and the errors.
keeps_session='while sleep 0.2; do echo session
  while echo "INSERT INTO demo DEFAULT VALUES RETURNING id \watch 0.05"; do :; done |
    psql -XAtq "$DATABASE_URL"
done'
renews_session='while echo session; do
  for _ in {1..50}; do printf "%s\n" "INSERT INTO demo DEFAULT VALUES RETURNING id;" \
    "SELECT FROM pg_sleep(0.1);"; done | psql -XAtq "$DATABASE_URL" || sleep 0.2
done'

start_pod() { # start_pod NAME SCRIPT [JQ]: the README's Pod, on the machine $home
  k delete pod "$1" --ignore-not-found >/dev/null
  sed -n '/^### The router as a sidecar/,/^## /p' "$examples/kubernetes/README.md" |
    awk '/^```/ { ++fences; next } fences == 1' | sed "s/IMAGE/$image/" |
    k create --dry-run=client -o json -f - |
    jq --arg name "$1" --arg script "$2" --arg home "$home" '
      .metadata = {$name, labels: {client: $name},
        annotations: {"kubectl.kubernetes.io/default-container": "app"}} |
      .spec += {nodeName: $home, terminationGracePeriodSeconds: 1} |
      .spec.initContainers[0] as $router | .spec.initContainers[0].imagePullPolicy = "Never" |
      .spec.containers[0] += ($router | {image, securityContext}) + {imagePullPolicy: "Never",
        command: ["bash", "-c", $script], resources: {requests: {cpu: "100m"}}} | '"${3:-.}" |
    k create -f - >/dev/null
  client=$1 await 180 goes_on 0
}
start_shared() { # start_shared SCRIPT
  local address
  address=$(h get notes db | grep -o 'host=.* user=app.*')
  address+=" application_name=shared password=$(secret_of db-role-app password)"
  start_pod shared "$1" \
    "del(.spec.initContainers) | .spec.containers[0].env = [{name: \"DATABASE_URL\",
     value: \"$address\"}]"
}

routers() { k get pods -l app.kubernetes.io/name=spilo-router "$@"; }
served_routers() {
  k get endpointslices -l kubernetes.io/service-name=db-router -o json |
    jq -r '.items[].endpoints[]? | select(.conditions.ready) | .nodeName'
}
has_all_routers() { [ "$(routers -o name | wc -l) $(served_routers | wc -l)" = "2 2" ]; }
address_of_shared_router() {
  local pid
  pid=$(query "SELECT pid FROM pg_stat_activity WHERE application_name = 'shared'
               ORDER BY backend_start DESC LIMIT 1")
  # The command fails while any member or router does not answer.
  { k exec "$(leader)" -- spiloctl sessions -f tsv || true; } |
    awk -F '\t' -v pid="$pid" '$2 == pid && $5 == "shared" { print $7 }' | grep .
}
machine_of_shared_router() {
  local address
  await 60 address_of_shared_router >&2
  address=$(address_of_shared_router)
  routers --field-selector "status.podIP=$address" -o 'jsonpath={.items[0].spec.nodeName}'
}
node_on() { nodes --field-selector "spec.nodeName=$1" -o 'jsonpath={.items[0].metadata.name}'; }
is_armed() {
  local pod
  for pod in $(nodes -l role=replica,app.kubernetes.io/instance=db -o name); do
    curl -sf -m 5 "http://$(field "$pod" .status.podIP):8008/patroni" |
      jq -e '.spilo.leader_probe == "armed"' || return
  done
}
writes() {
  for client in sidecar shared; do await 180 goes_on "$(rows)"; done
}
settle() {
  await 600 is_whole 3
  await 300 has_all_routers
  writes
}

# Without the sessions that the router has closed, because a crash has interrupted their statement.
sessions() {
  k logs "$client" | awk '/^session$/ { ++n }
    /FATAL:.*rolled back|(ERROR|FATAL):.*has committed/ { --n } END { print n }'
}
errors() { k logs "$client" | grep -cE 'ERROR|FATAL|error:' || true; }
declare -A first_row had_sessions had_errors
begin() {
  say "$1"
  for client in sidecar shared; do
    first_row[$client]=$(rows) had_sessions[$client]=$(sessions) had_errors[$client]=$(errors)
  done
}
# finish [CLIENT:sessions|errors…]: prints what both clients have seen. The named counts must be 0.
failures=()
finish() {
  local wish
  local -A seen
  settle
  for client in sidecar shared; do
    seen[$client:sessions]=$(($(sessions) - had_sessions[$client]))
    seen[$client:errors]=$(($(errors) - had_errors[$client]))
    printf '%-8s longest pause %s s, %s new sessions, %s errors\n' "$client" \
      "$(longest_pause "${first_row[$client]}")" "${seen[$client:sessions]}" \
      "${seen[$client:errors]}"
    same "lost rows of $client" "$(lost_rows)" 0
  done
  for wish in "$@"; do
    [ "${seen[$wish]}" != 0 ] || continue
    failures+=("$event: $wish")
    k logs "${wish%:*}" | grep -E 'ERROR|FATAL|error:' | tail -n 5 || true
  done
}

# The machine keeps running, but no packet reaches or leaves it.
lose_machine() {
  local began healthy
  has_left() { ! served_routers | grep -x "$1"; }
  watches() {
    local router
    router=$(routers --field-selector "spec.nodeName=$1" -o name)
    k logs --tail=-1 -l app.kubernetes.io/name=spilo-watch | grep "watching ${router#pod/} on "
  }
  await 120 watches "$1"
  healthy=$(routers --field-selector "spec.nodeName!=$1" -o name)
  began=$(date +%s.%N)
  ip link set "v${1#n}" nomaster
  await 120 has_left "$1"
  echo "the router has left its Service after $(jq -n "now - $began | . * 10 | round / 10") s"
  same "what Kubernetes knows of the machine" \
    "$(field "node/$1" '.status.conditions[?(@.type == "Ready")].status')" True
  writes
  await 60 k exec shared -- bash -ec 'for _ in {1..10}; do psql -Xc "" "$DATABASE_URL"; done'
  ip link set "v${1#n}" master cluster
  settle
  k get "$healthy" >/dev/null || die "the machine that was cut off has evicted the healthy router"
}

silent_leader() {
  local lost
  lost=$(machine_of_shared_router)
  lead "$(node_on "$lost")" 3
  await 120 is_armed
  begin "the leader's machine falls silent, with the router of the shared client"
  lose_machine "$lost"
  finish sidecar:sessions
}
silent_standby() {
  local lost
  lost=$(machine_of_shared_router)
  lead "$(node_on "$home")" 3
  begin "a standby's machine falls silent, with the router of the shared client"
  lose_machine "$lost"
  finish sidecar:sessions sidecar:errors
}
deleted_leader() {
  begin "the leader's Pod is deleted"
  k delete pod "$(leader)" >/dev/null
  finish {sidecar,shared}:{sessions,errors}
}
killed_leader() {
  local pod id
  begin "the leader's container is killed"
  pod=$(leader)
  id=$(field "pod/$pod" '.status.containerStatuses[0].containerID')
  "$cluster" on "$(node_of "$pod")" ctr -n k8s.io tasks kill -s KILL "${id#*//}"
  has_restarted() { [ "$(field "pod/$pod" '.status.containerStatuses[0].containerID')" != "$id" ]; }
  await 180 has_restarted
  finish {sidecar,shared}:sessions
}
new_parameter() {
  begin "a parameter that needs a restart"
  upgrade --set parameters.shared_buffers=48MB
  same "shared_buffers" "$(on_each "SHOW shared_buffers")" "48MB 48MB 48MB"
  finish {sidecar,shared}:{sessions,errors}
}
# From here on routers end, too. So the shared client renews its connection, as a pool does.
new_image() {
  local machine
  for machine in n1 n2 n3; do
    "$cluster" on "$machine" ctr -n k8s.io images tag --force \
      docker.io/library/spilo-appliance:{latest,next} >/dev/null
  done
  start_shared "$renews_session"
  begin "helm upgrade with a new image"
  upgrade --set image=spilo-appliance:next
  finish sidecar:sessions {sidecar,shared}:errors
}
drains() {
  local machine
  start_shared "$renews_session"
  for machine in n1 n2 n3; do
    lead "$(node_on "$machine")" 3
    begin "the leader's machine $machine is drained"
    kubectl drain "$machine" --pod-selector '!client' --delete-emptydir-data --timeout 10m \
      &>"${CLUSTER:?}/drain" || die "$(<"$CLUSTER/drain")"
    writes
    kubectl uncordon "$machine" >/dev/null
    finish sidecar:sessions {sidecar,shared}:errors
  done
}

say "install"
h install db "$chart" --set-json 'roles={"app": {}}' --wait --timeout 10m >/dev/null
await 300 is_whole 3
same "machines with a router" "$(served_routers | sort -u | wc -l)" 2
home=$(printf '%s\n' n1 n2 n3 | grep -vxF "$(served_routers)") database=app
await 60 k exec db-0 -- psql "$(secret_of db-role-app uri)" \
  -c "CREATE TABLE demo (id uuid PRIMARY KEY DEFAULT gen_random_uuid())"
start_pod sidecar "$keeps_session"
start_shared "$keeps_session"
! k exec sidecar -c router -- test -e /var/run/secrets/kubernetes.io 2>/dev/null ||
  die "the sidecar has a token"

events=("${@:2}")
[ $# -gt 1 ] ||
  events=(silent_leader silent_standby deleted_leader killed_leader new_parameter new_image drains)
for event in "${events[@]}"; do
  # The successor of an evicted router must not share the clients' machine, which is never lost.
  [[ $event != silent_* ]] || kubectl cordon "$home" >/dev/null
  "$event"
  kubectl uncordon "$home" >/dev/null
done
[ ${#failures[@]} = 0 ] || die "these counts are not 0: ${failures[*]}"
say "done"
