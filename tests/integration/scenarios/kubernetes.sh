# Sourced by scenario.sh: scenarios for the store in Kubernetes.

kube() { kubectl --kubeconfig "$WORK/kubernetes/admin.conf" --cache-dir "$WORK/kubernetes/cache" "$@"; }
lock_object() { if [ -n "${USE_ENDPOINTS:-}" ]; then echo endpoints/demo; else echo configmap/demo-leader; fi; }
labels_follow() { # true if the Pods' labels, and the Endpoints, show the roles
  local node expected=""
  find_leader || return 1
  for node in "${NODES[@]}"; do
    if [ "$node" = "$LEADER" ]; then expected+="$node=primary "; elif node_runs "$node"; then expected+="$node=replica "; else expected+="$node= "; fi
  done
  [ "$(kube get pods -o 'jsonpath={range .items[*]}{.metadata.name}={.metadata.labels.role} {end}')" = "$expected" ] || return 1
  [ -z "${USE_ENDPOINTS:-}" ] ||
    [ "$(kube get endpoints/demo -o 'jsonpath={.subsets[*].addresses[*].ip} {.subsets[*].ports[*].name}' 2>/dev/null)" = "10.78.0.${LEADER#n} postgresql" ]
}
# Reads all changes of the Pods since a resourceVersion, and prints the highest number of Pods that had the leader's label at the same time.
most_labelled() { # most_labelled VERSION FIRST_LEADER
  kube get --raw "/api/v1/namespaces/default/pods?watch=true&timeoutSeconds=2&resourceVersion=$1" | python3 -c '
import json, sys
leaders, most = {sys.argv[1]}, 0
for line in sys.stdin:
    pod = json.loads(line)["object"]["metadata"]
    (leaders.add if pod["labels"].get("role") == "primary" else leaders.discard)(pod["name"])
    most = max(most, len(leaders))
print(most)' "$2"
}

# The plugin stands for a person who logs in with a browser, and takes longer than a read of the store may take.
scenario_slow_login() {
  shared_cluster
  printf '{"status": {"token": "%s"}}' "$(<"$WORK/kubernetes/node.token")" >"$WORK/login.json"
  sed "s|user: {token: \"[^\"]*\"}|user: {exec: {command: sh, args: [-c, 'sleep 12; cat $WORK/login.json']}}|" "$WORK/kubernetes/node.conf" >"$WORK/login.conf"
  need "the kubeconfig has the plugin" grep -q exec: "$WORK/login.conf"
  check "spiloctl waits for the login" env KUBECONFIG="$WORK/login.conf" "$BIN/spiloctl" -d "kubernetes://default${USE_ENDPOINTS:+?use_endpoints=true}" list demo
}

# A switchover and a failover. The dead leader can't remove its own label.
scenario_traffic_follows() {
  shared_cluster
  local first=$OLD version
  need "the labels show the roles" soon labels_follow
  version=$(kube get --raw /api/v1/namespaces/default/pods | sed -E 's/^[^[]*"resourceVersion":"([0-9]+)".*/\1/')
  check "spiloctl switches over, given only a URL" env KUBECONFIG="$WORK/kubernetes/node.conf" \
    "$BIN/spiloctl" -d "kubernetes://default${USE_ENDPOINTS:+?use_endpoints=true}" switchover demo --force
  need "another node leads" soon new_leader "$OLD"
  need "the labels follow the switchover" soon labels_follow
  settle
  judge
  lost_none
  shared_cluster
  kill_node "$OLD"
  need "another node leads" soon new_leader "$OLD"
  need "the labels follow the failover" soon labels_follow
  node_start "$OLD"
  settle
  judge
  lost_the_end
  waited_for_lease
  need "the old leader is labelled as a replica" soon labels_follow
  check "never two Pods with the leader's label" test "$(most_labelled "$version" "$first")" = 1
}

scenario_lock_object_deleted() {
  local mark
  # The primary has 1 s to take the lock again, and the API server of a busy machine can be slower.
  # The primary must then end its server. One of eight rounds must show that it stays.
  for _ in {1..8}; do
    calm
    mark=$(log_mark "$OLD")
    need "the object is deleted" kube delete "$(lock_object)"
    keeps_writing
    logged_since "$OLD" "$mark" 'the lease \(has expired\|was not renewed\)' || break
    settle
    judge
  done
  holds_again() { [ "$(kube get "$(lock_object)" -o 'jsonpath={.metadata.annotations.leader}' 2>/dev/null)" = "$OLD" ]; }
  need "the primary has the lock again" soon holds_again
  check "the labels show the roles" soon labels_follow
  stayed "the primary stays and takes the lock back"
}

scenario_api_server_killed() {
  calm
  store_stop
  keeps_writing
  store_start
  all_listed() { [ "$(ctl list --format json 2>/dev/null | grep -o '"Member"' | wc -l)" = 3 ]; }
  check "all members are listed" soon all_listed
  keeps_writing
  check "the labels show the roles" soon labels_follow
  stayed "the primary stays"
}

# In synchronous mode, libspilo takes over from a dead leader of Patroni, and then Patroni from a dead leader of libspilo.
scenario_mixed_failovers() {
  [ -z "$WORK" ] || end_cluster
  cluster_create n1 n2 n3
  patroni_start n1
  need "Patroni leads" soon leader_is n1
  node_start n2
  node_start n3
  need "all replicas stream" soon replicas_stream
  check "the log says that the cluster is only as safe as Patroni" grep -q "only as safe as Patroni" "$WORK/n2.log"
  client_start
  set_config '{"synchronous_mode": true}'
  need "a synchronous standby" soon standby_ready sync
  since
  kill_node n1
  need "that standby leads" soon leader_is "$STANDBY"
  patroni_start n1
  settle
  judge
  lost_none
  need "the labels show the roles" soon labels_follow
  replicas
  node_kill "$OTHER" TERM
  need "the other node of libspilo ends" node_gone "$OTHER"
  need "Patroni's node is the synchronous standby" soon role_is n1 sync
  since
  kill_node "$LEADER"
  need "Patroni leads again" soon leader_is n1
  node_start n2
  node_start n3
  settle
  judge
  lost_none
}

# Prints what an idle node asks of the API server, for Patroni and for libspilo. examples/kubernetes/README.md has the figures.
scenario_idle_load() {
  [ -z "$WORK" ] || end_cluster
  local node port requests
  cluster_create n1 n2 n3
  free_port port
  "$here/../kubernetes/counting_proxy.py" "$WORK/kubernetes" "$port" "$STORE_PORT" >>"$WORK/traffic" &
  COUNTING_PROXY=$!
  proxies_end() { kill "$COUNTING_PROXY"; }
  sed -i "s/:$STORE_PORT/:$port/" "$WORK"/kubernetes/{admin,node}.conf
  has_proxy() { ! port_is_free "$port"; }
  need "the proxy listens" soon has_proxy
  for node in "${NODES[@]}"; do patroni_start "$node"; done
  need "all replicas stream" soon replicas_stream
  count_traffic "Patroni $(value_of "$LEADER" version), ttl $TTL"
  replicas
  for node in "$REPLICA" "$OTHER" "$LEADER"; do
    node_kill "$node" TERM
    need "Patroni ends on $node" node_gone "$node"
  done
  # Nodes that start in the same millisecond would also renew together, and repeat the writes that collide.
  node_start "$LEADER"
  need "$LEADER leads" soon leader_is "$LEADER"
  for node in "$REPLICA" "$OTHER"; do
    node_start "$node"
    need "$node streams" soon streams "$node"
  done
  count_traffic "libspilo, ttl $TTL"
  check "a node sends at most 12 requests a minute" test "$requests" -le 54
  set_config '{"ttl": 10, "loop_wait": 2, "retry_timeout": 4}' '"ttl": 10'
  count_traffic "libspilo, ttl 10"
  http POST "$STORE_PORT2" /v3/kv/range "{\"key\": \"$(printf /registry/configmaps/default/demo-leader | base64)\"}"
  need "etcd has the lock object" test "$HTTP_STATUS" = 200
  say "each write of libspilo stores $(jq -r '.kvs[0].value' <<<"$HTTP_BODY" | base64 -d | wc -c) bytes in etcd"
}
# A new primary writes WAL for some time, and the nodes publish each position in their Pods. The
# cluster is idle once a round of autovacuum has changed nothing.
pods_are_quiet() {
  local now
  now=$(grep -c 'PATCH .*/pods/' "$WORK/traffic") || true
  [ "$now" = "$patches" ] || patches=$now quiet_at=$((SECONDS + 65))
  [ $SECONDS -ge "$quiet_at" ]
}
count_traffic() { # count_traffic TITLE: sets `requests` to those of all nodes in 90 s
  local seconds=90 patches="" quiet_at
  need "the cluster is idle" wait_for 300 pods_are_quiet
  : >"$WORK/traffic"
  a_while $seconds
  cp "$WORK/traffic" "$WORK/counted"
  grep '^request' "$WORK/counted" | sort | uniq -c
  requests=$(grep -c '^request' "$WORK/counted")
  need "the nodes use the proxy" test "$requests" -gt 0
  awk -v title="$1" -v share=$((seconds * ${#NODES[@]})) '
    function rate(count) { return count * 60 / share }
    $1 == "request" { all++; writes += $2 != "GET"; next } { bytes[$1] += $2 }
    END { printf "%s, for each node and minute: %.1f requests, of which %.1f are writes; %.1f kB sent, %.1f kB received\n",
                 title, rate(all), rate(writes), rate(bytes["sent"]) / 1000, rate(bytes["received"]) / 1000 }' "$WORK/counted"
}
