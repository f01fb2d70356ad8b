#!/usr/bin/env bash
# scripts_test.sh BIN: operates three nodes with exit codes and JSON alone, as a script does.
set -uo pipefail
BIN=$1 STORE=etcd TTL=30 RETRY_TIMEOUT=10 REPLICATION_SETTINGS=''
here=$(cd "$(dirname "$0")" && pwd)
source "$here/../../examples/cluster.sh"
source "$here/../integration/checks.sh"

step() { SCENARIO=$1 && say "== $1 (${SECONDS}s)"; }
ctl() { as_user "$BIN/spiloctl" -c "$WORK/${FILE:-n1}.yml" "$@" </dev/null; }
gives() { # gives EXIT_CODE CONDITION ARGUMENT…: the output is one object that meets the condition
  local code=0
  ctl "${@:3}" --format json >"$WORK/out" 2>"$WORK/err" || code=$?
  jq -es "length == 1 and (.[0] | $2)" "$WORK/out" >/dev/null && [ "$code" = "$1" ] && return
  say "exit code $code: $(cat "$WORK"/{out,err})"
  return 1
}
does() { gives 0 ".ok and .code == \"\" and .reason == \"\" and ($1)" "${@:2}"; }
fails() { gives "$1" "(.ok | not) and .code == \"$2\" and .reason == \"$3\"" "${@:4}"; }
plans() { # plans STEPS KINDS_OF_RISKS ARGUMENT…
  does "(.changed | not) and (.steps | map(.action + \" \" + .member) | join(\",\")) == \"$1\" and
    (.risks | map(.kind) | unique | join(\",\")) == \"$2\"" "${@:3}" --dry-run
}

step "a new cluster"
cluster_create n1 n2 n3
check "list does not know it" fails 1 not_found no_cluster list
check "but --compat shows it" ctl --compat list
check "a wait names the cause" fails 5 timed_out no_cluster wait --timeout 1
node_start n1
need "the wait for a leader" does '.leader == "n1"' wait --leader
check "it accepts writes" sql n1 'CREATE UNLOGGED TABLE cache AS SELECT 1'
check "two members are missing" fails 5 timed_out degraded wait --members 3 --timeout 1
node_start n2
node_start n3
need "the wait for all members" does true wait --members 3
check "they stream" replicas_stream
check "clusters" does '.clusters == ["demo"]' clusters
check "topology" does '.members | map(.upstream) == ["", "n1", "n1"]' topology

step "dry runs"
servers() { for node in "${NODES[@]}"; do postmaster "$node"; done; }
before=$(servers)
check "a switchover" plans 'switchover n2' unlogged_tables switchover --candidate n2
check "a failover" plans 'failover n2' unlogged_tables failover --candidate n2
check "a restart" plans 'restart n2,restart n3,restart n1' outage restart
check "a condition" plans 'skip n2' '' restart demo n2 --pg-version 13.0
check "a rolling restart" does \
  '.steps | map(.action) - ["wait"] == ["restart", "restart", "switchover"]' \
  restart --rolling --dry-run
check "a refusal" fails 1 conflict already_leader switchover --candidate n1 --dry-run
check "no server has restarted" test "$(servers)" = "$before"
check "no event is recorded" gives 0 'all(.kind != "command")' events

step "changes"
check "a switchover" does '.changed and .old_leader == "n1" and .leader == "n2"' \
  switchover --candidate n2 --force
check "the old leader returns" does true wait --member n1
check "a restart" does '.results | map([.member, .ok]) == [["n3", true]]' restart demo n3 --force
check "a pause" does .changed pause --wait
check "a second pause" fails 1 conflict already_done pause
check "a paused cluster is not healthy" fails 5 timed_out paused wait --timeout 1
check "resume" does .changed resume --wait

step "the configuration"
patch() { # patch NODE NUMBER
  curl -fsS --noproxy '*' -o /dev/null -X PATCH "http://127.0.0.1:${REST_PORT[$1]}/config" \
    -d "{\"postgresql\": {\"parameters\": {\"app.rest$2\": 1}}}"
}
patches=()
for number in {1..8}; do
  patch "n$((number % 3 + 1))" "$number" &
  patches+=($!)
  ctl edit-config -q --force -p "app.ctl$number=1" >/dev/null &
  patches+=($!)
done
for one in "${patches[@]}"; do check "a parallel patch" wait "$one"; done
check "all are stored" gives 0 \
  '.postgresql.parameters | keys | map(select(startswith("app."))) | length == 16' show-config
check "a valid value has no warning" does '.changed and .notes == []' \
  edit-config --force -p work_mem=8MB
check "a repetition changes nothing" does '.changed | not' edit-config --force -p work_mem=8MB
check "a value that PostgreSQL refuses" does \
  '.notes | length == 1 and (.[0] | test("n1, n2, n3.*refuses.*work_mem"))' \
  edit-config --force -p work_mem=lots
check "its correction" does '.notes == []' edit-config --force -p work_mem=null
check "pg_hosts has no effect" does '.notes[0] | test("pg_hosts.*no effect")' \
  edit-config --force -s 'postgresql.pg_hosts=["* a.crt a.key"]'

step "POST /wakeup"
check "it is accepted" test "$(curl -s --noproxy '*' -o /dev/null -w '%{http_code}' -X POST \
  "http://127.0.0.1:${REST_PORT[n1]}/wakeup")" = 202
check "it is not an event" gives 0 'all(.what | contains("wakeup") | not)' events

step "a member that is gone"
node_kill n3 TERM
check "the wait for its state" does true wait --member n3 --state stopped
check "the cluster is not healthy" fails 5 timed_out degraded wait --timeout 1
check "no rolling restart would begin" fails 1 conflict degraded restart --rolling --dry-run

step "an etcd whose certificate names another host"
port='' peer_port=''
free_port port && free_port peer_port
as_user openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=elsewhere \
  -addext subjectAltName=DNS:localhost -keyout "$WORK/tls.key" -out "$WORK/tls.crt" 2>/dev/null
(become etcd --data-dir "$WORK/other" --{listen,advertise}-client-urls="https://127.0.0.1:$port" \
  --listen-peer-urls "http://127.0.0.1:$peer_port" --cert-file "$WORK/tls.crt" \
  --key-file "$WORK/tls.key") >"$WORK/other.log" 2>&1 &
trap 'status=$?; kill '$!'; (exit "$status"); finish' EXIT
with_tls() { # with_tls SETTINGS COMMAND…
  say "etcd3: {url: 'https://127.0.0.1:$port', $1}" >"$WORK/tls.yml"
  FILE=tls "${@:2}"
}
need "verify_hostname: false accepts it" soon \
  with_tls "cacert: $WORK/tls.crt, verify_hostname: false" does '.clusters == []' clusters
check "the default refuses it" with_tls "cacert: $WORK/tls.crt" \
  fails 5 timed_out store_tls wait demo --timeout 1
check "its CA is still checked" with_tls 'verify_hostname: false' \
  fails 5 timed_out store_tls wait demo --timeout 1
exit $failed
