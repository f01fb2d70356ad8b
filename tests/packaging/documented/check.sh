#!/usr/bin/env bash
# check.sh BUILD EXAMPLES PREFIX: runs the programs that were built from the folder EXAMPLES, and
# its scripts, with the library that is installed in PREFIX.
set -uo pipefail
BIN=$3/bin STORE=sqlite TTL=30 RETRY_TIMEOUT=10 SCENARIO=documented
built=$1/bin examples=$2
here=$(cd "$(dirname "$0")" && pwd)
source "$here/../../../examples/cluster.sh"
source "$here/../../integration/checks.sh"
library=$(dirname "$(find "$3" -name libspilo.so.1)")
export LD_LIBRARY_PATH=$library PYTHONPATH=$here/../../../libspilo/python PYTHONDONTWRITEBYTECODE=1

# prints PATTERN COMMAND…: the command prints such a line, and then ends at SIGTERM.
prints() {
  local pid found=0
  (become "${@:2}") >"$WORK/printed" 2>&1 </dev/null &
  pid=$!
  soon grep -q -- "$1" "$WORK/printed" || { found=1 && cat "$WORK/printed"; }
  kill "$pid" && wait "$pid" && return "$found"
}

check "the programs of embedding.md" "$here/../front/check.sh" "$built" "$built/members"
check "one_process_cluster" "$built/one_process_cluster"
check "the store in a directory" "$built/third_party_store" suite

cluster_create n1 n2
file=$WORK/n1.yml store=sqlite://$WORK/store.db
check "lock_demo" prints '^counted 1 ' \
  stdbuf -oL "$built/lock_demo" "sqlite://$WORK/jobs.db" "$WORK/count" n1
as_user mkdir "$WORK/job"
check "supervise_anything" prints '^the job runs' \
  "$built/supervise_anything" "sqlite://$WORK/jobs.db" job n1 "$WORK/job" \
  sh -c 'echo the job runs; exec tail -f /dev/null'

node_start n1
need "n1 leads" soon leader_is n1
if command -v go >/dev/null; then
  export PKG_CONFIG_PATH=$library/pkgconfig GOCACHE=$WORK/cache GOPROXY=off GOFLAGS=-buildvcs=false
  cp -r "$examples/go_supervisor" "$WORK"
  env -C "$WORK/go_supervisor" go mod edit -replace "spilo=$3/share/spilo/go"
  need "go_supervisor is built" env -C "$WORK/go_supervisor" go build -o "$WORK/supervisor"
  for example in "$3"/share/doc/spilo/examples/embedding/go_{supervisor,reconciler}; do
    check "the installed ${example##*/} builds" env -C "$example" go build -o /dev/null
  done
  check "the Go package is installed" \
    diff -r -x README.md "$here/../../../libspilo/go" "$3/share/spilo/go"
  check "go_supervisor" prints '^role: replica' "$WORK/supervisor" "$WORK/n2.yml"
fi
node_start n2
need "n2 streams" soon replicas_stream
check "watch_leader" prints ' n1 leads$' "$built/watch_leader" "$file"
requests() { soon grep -q '^n1 leads at' "$WORK/followed"; }
follows() { requests | as_user "$examples/follow.py" "$file" >>"$WORK/followed"; }
: >"$WORK/followed"
check "follow.py" follows
check "restart_all.py" grep -q '^demo: restarted n' <(as_user "$examples/restart_all.py" "$store")
exit $failed
