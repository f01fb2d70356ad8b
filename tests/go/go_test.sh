#!/usr/bin/env bash
# go_test.sh BIN BUILD [-race]: checks the Go package and its examples, and uses them on a real
# cluster. Skipped without Go.
set -uo pipefail
BIN=$1 STORE=sqlite TTL=30 RETRY_TIMEOUT=10
here=$(cd "$(dirname "$0")" && pwd)
top=$here/../..
source "$here/../../examples/cluster.sh"
source "$here/../integration/checks.sh"
SCENARIO=go
command -v go >/dev/null || skip "Go is not installed"

cluster_create n1 n2
as_user touch "$WORK/n2.log" # the agent of the tests writes it
# Go's cache does not notice a change of spilo.h, so each run has its own.
export PKG_CONFIG_PATH=$2 GOCACHE=${GOCACHE:-$WORK/cache} GOPATH=$WORK/go GOPROXY=off CGO_ENABLED=1
export GOFLAGS="-buildvcs=false ${3:-}" SPILO_GUARD_PATH=$BIN/spilo-guard
examples=("$top"/examples/embedding/go_{supervisor,reconciler})
for module in "$top"/{libspilo,tests}/go "${examples[@]}"; do
  check "gofmt changes nothing in ${module#"$top/"}" test -z "$(gofmt -l "$module" 2>&1)"
  need "go vet finds nothing there" env -C "$module" go vet
done
for example in "${examples[@]}"; do
  need "${example##*/} is built" env -C "$example" go build -o "$WORK"
done
check "the reconciler is short" test "$(wc -l <"${examples[1]}/main.go")" -le 150
need "the tests are built" env -C "$here" go test -c -o "$WORK/tests"

# Go 1.21 has moved the strict check of pointers into the build.
if [[ $(go version) =~ go1\.(19|20) ]]; then export GODEBUG=cgocheck=2; fi
node_start n1
check "the package works alone" env -C "$here" -u WORK "$WORK/tests" -test.timeout 10m
need "n1 leads" soon leader_is n1
cd "$WORK" || exit
need "a client and an agent work" as_user env WORK="$WORK" ./tests -test.run '^TestCluster$'
need "n1 leads after the agent has stopped" soon leader_is n1

echo 'tags: 5' >wrong.yml
check "the supervisor names a wrong setting" grep -q 'error: tags' <(./go_supervisor wrong.yml 2>&1)
supervise() {
  local user=()
  [ "$(id -u)" != 0 ] || user=(-user "$(as_user id -un)")
  setsid ./go_supervisor "${user[@]}" n2.yml >events 2>n2.log </dev/null &
  SPILOD["n2"]=$!
}
supervise
(become ./go_reconciler -settle 100ms n1.yml n2 >reconciled 2>&1 </dev/null) &
WRITER_PID=$! # cluster_destroy ends it
moved() { [ "$(grep -c 'moved the primary' reconciled)" = "$1" ] && leader_is n2; }
need "the reconciler moves the primary to n2" soon moved 1
check "n2 accepts writes" sql n2 "create table precious ()"

server=$(postmaster n2)
node_kill n2 HUP
led() { [ "$(grep -cx 'role: primary' events)" = "$1" ]; }
need "the supervisor replaces itself" soon led 2
check "PostgreSQL has kept running" test "$(postmaster n2)" = "$server"

need "n1 streams" soon replicas_stream
node_kill n2 TERM
need "the supervisor ends well at SIGTERM" wait "${SPILOD[n2]}"
# A server that answers late loses its role before the demotion.
check "it has seen the end" \
  test "$(tail -n 2 events | sort)" = $'demotion: the agent stops\nrole: none'
check "the log goes through Go" grep -qF '[INFO] ' n2.log
check "and not to standard error" test -z "$(grep -v '\[[A-Z]*\] ' n2.log)"
check "PostgreSQL has stopped" test ! -e n2/data/postmaster.pid
need "n1 takes over" soon leader_is n1

supervise
disown # cluster_destroy ends it
need "the reconciler moves the primary back when n2 streams" soon moved 2
check "with its table" sql n2 "table precious"
kill "$WRITER_PID"
check "the reconciler ends well at SIGTERM" wait "$WRITER_PID"
exit $failed
