#!/usr/bin/env bash
# primaries_test.sh BUILD_DIR: schedules in which two servers must never accept writes at the same time.
# spilo-writer writes to each Pod directly, from a network that no schedule cuts. Replication is asynchronous, so only the fence stops an old primary.
set -euo pipefail
# shellcheck source=checks.sh
source "$(dirname "$0")/checks.sh"
in_cluster 3
h install db "$chart" --set synchronousMode=false,router.enabled=false --wait --timeout 10m >/dev/null
await 300 is_whole 3

# Each node gives its Pods the addresses from 2 on. The writer also tries those of later Pods.
addresses=(10.78.{1,2,3}.{2,3,4}) acks=${CLUSTER:?}/acks writer=$build/bin/spilo-writer servers=()
for address in "${addresses[@]}"; do servers+=(--node "host=$address user=postgres tcp_user_timeout=1000"); done
PGPASSWORD=$(field secret/db-passwords .data.PGPASSWORD_SUPERUSER | base64 -d) daemon "$CLUSTER/writer" \
  "$writer" run --file "$acks" --pause-us 10000 --probe-us 100000 "${servers[@]}"

address_of() { field "pod/$1" .status.podIP; }
last_address() { echo "${addresses[$(tail -n 2 "$acks" | head -n 1 | cut -d ' ' -f 2)]}"; } # the last line may be incomplete
has_more_rows() { [ "$(wc -l <"$acks")" -gt $(($1 + 100)) ]; }
writes_go_on() { await 180 has_more_rows "$(wc -l <"$acks")"; }
another_writes() { [ "$(last_address)" != "$address" ]; }
lock_holder() { field configmap/db-leader .metadata.annotations.leader; }

schedule() { # schedule TITLE FUNCTION: FUNCTION gets the leader in $pod, $address and $node
  say "$1"
  pod=$(leader)
  address=$(address_of "$pod") node=$(node_of "$pod")
  since=$("$writer" now)
  writes_go_on
  same "the server that the writer reaches" "$(last_address)" "$address"
  "$2"
  await 600 is_whole 3
  writes_go_on
  same "the server that the writer reaches" "$(last_address)" "$(address_of "$(leader)")"
  "$writer" report --file "$acks" --since "$since" --gap-ms 3600000 || die "two servers have accepted writes"
}

frozen_agent() {
  k exec "$pod" -- sh -c 'kill -STOP $(ps -o pid= -C spilod)'
  await 120 another_writes
  writes_go_on
  k exec "$pod" -- sh -c 'kill -CONT $(ps -o pid= -C spilod)' || echo "the probe has restarted the container meanwhile"
}

drop() { "$cluster" on "$node" iptables -t mangle -A "$@" -j DROP; } # drop CHAIN MATCH…
mend() { "$cluster" on "$node" sh -c 'iptables -t mangle -F PREROUTING && iptables -t mangle -F POSTROUTING'; }

cut_off() {
  drop PREROUTING -i eth0 ! -s 10.77.0.1
  drop POSTROUTING -o eth0 ! -d 10.77.0.1
  drop PREROUTING -i eth0 -p tcp --sport 6443
  drop POSTROUTING -o eth0 -p tcp --dport 6443
  await 120 another_writes
  writes_go_on
  mend
}

# With its kubelet frozen, the old Pod continues. Its successor gets the same name, and a new volume on another node.
deleted_by_force() {
  local kubelet
  kubelet=$(<"$CLUSTER/$node/kubelet.pid")
  "$cluster" on "$node" kill -STOP "$kubelet"
  kubectl cordon "$node"
  k delete pvc "data-$pod" --wait=false
  k delete pod "$pod" --force --grace-period=0
  has_successor() { k logs "$pod" | grep .; }
  await 180 has_successor
  # The API server refuses the token of the deleted Pod. That Pod stops its server, or continues on the promises of the other members.
  has_lost_store() { another_writes || curl -sf -m 5 "http://$address:8008/metrics" | grep '^patroni_failsafe_mode_is_active.* 1$'; }
  await 120 has_lost_store
  for _ in {1..20}; do writes_go_on; done # for two ttls at least
  "$cluster" on "$node" kill -CONT "$kubelet"
  kubectl uncordon "$node"
  await 180 another_writes
}

lock_deleted() {
  k delete configmap db-leader
  has_leader() { [ -n "$(lock_holder)" ]; }
  await 120 has_leader
  for _ in {1..20}; do writes_go_on; done
}

# The leader's writes reach the API server, but their answers do not come back. A request is a write if it is much longer than its token.
lose_answer() {
  local before token
  token=$(k exec "$pod" -- cat /var/run/secrets/kubernetes.io/serviceaccount/token)
  "$cluster" on "$node" iptables -t mangle -A POSTROUTING -s "$address" -p tcp --dport 6443 -m length --length "$((${#token} + 600)):" \
    -j CONNMARK --set-mark 1
  drop PREROUTING -p tcp --sport 6443 -m connmark --mark 1
  before=$(field configmap/db-leader .metadata.annotations.renewTime)
  renewed() { [ "$(field configmap/db-leader .metadata.annotations.renewTime)" != "$before" ]; }
  await 60 renewed
  same "the author of the write without an answer" "$(lock_holder)" "$pod"
  "$cluster" on "$node" iptables -t mangle -vxnL PREROUTING | grep -E '^ *[1-9][0-9]* .* DROP' >/dev/null || die "no answer was lost"
}
answer_lost() {
  lose_answer
  "$cluster" on "$node" iptables -t mangle -F POSTROUTING # later connections work
  for _ in {1..10}; do writes_go_on; done
  mend
}
# Without failsafe mode, only the lease counts. The leader can read, and its renewals arrive. It must stop them, or no member gets the lock.
all_answers_lost() {
  k exec "$pod" -- spiloctl edit-config --force --quiet --set failsafe_mode=false
  lose_answer
  await 180 another_writes
  writes_go_on
  mend
}
# The other members count the lease from a renewal of which the leader does not know.
last_answer_lost() {
  lose_answer
  drop PREROUTING -p tcp --sport 6443 -d "$address"
  await 120 another_writes
  writes_go_on
  mend
}

schedule "an agent is frozen past its lease" frozen_agent
schedule "a node is cut off" cut_off
schedule "the lock object is deleted" lock_deleted
schedule "a leading Pod is deleted by force" deleted_by_force
schedule "an answer is lost after a write" answer_lost
schedule "the answers to all writes are lost" all_answers_lost
schedule "an answer is lost, and then the leader gets no answer at all" last_answer_lost
say "done"
