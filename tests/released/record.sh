#!/usr/bin/env bash
# record.sh SOURCE BUILD FOLDER: records a release in a new folder: the symbols of its C interface, and the data that its
# binaries store. For these data a cluster goes through a major upgrade, a switchover and the loss of its leader.
set -uo pipefail
[ $# = 3 ] || { echo "usage: record.sh SOURCE BUILD FOLDER" >&2; exit 2; }
BIN=$(realpath "$2/bin") STORE=sqlite TTL=20 RETRY_TIMEOUT=5 SCENARIO=record out=$3
here=$(cd "$(dirname "$0")" && pwd)
source "$here/../../examples/cluster.sh"
source "$here/../integration/checks.sh"
source "$here/../integration/upgrade_cluster.sh"

ctl() { as_user "$BIN/spiloctl" -c "$WORK/n1.yml" "$@" </dev/null; }
settle() {
  need "all replicas stream" soon replicas_stream
  need "both standbys vote" soon has_mode
}
copy_store() {
  python3 - "$WORK/store.db" "$out" <<'PY'
import sqlite3, sys
copy = sqlite3.connect(sys.argv[2] + "/store.db")
sqlite3.connect(sys.argv[1]).backup(copy)
with open(sys.argv[2] + "/keys.txt", "w", encoding="utf-8") as keys:
    for row in copy.execute("select key, era, count, owner is not null, cast(value as text) from keys order by key"):
        print(*row, file=keys)
copy.close()
PY
}

need "a new folder" mkdir "$out" "$out/data"
nm -D --defined-only "$(find "$2" -name libspilo.so.1 -print -quit)" | awk '$2 != "A" { print $3 }' >"$out/symbols.txt" || exit

WORK=$(mktemp -d /tmp/spilo-cluster-XXXXXX)
link_programs "$WORK/pg" "$FROM"
link_programs "$WORK/pg" "$TO"
PG_BIN=$WORK/pg/$FROM/bin
cluster_create n1 n2 n3
node_start n1
need "n1 leads" soon leader_is n1
node_start n2
node_start n3
need "a configuration" ctl edit-config --force -q -s synchronous_mode=quorum -s slots.reader.type=physical -p work_mem=7MB
settle
need "a major upgrade" ctl upgrade --to "$TO" --force
settle
need "a switchover" ctl switchover --force --candidate n2
settle
need "a scheduled switchover" ctl switchover --force --candidate n3 --scheduled 2099-01-01T00:00:00+00:00

need "the store" copy_store
need "the guard's page" cp "/proc/$(guard_pid n2)/fd/3" "$out/guard.page"

# One vote of two elects no leader, so n1 stays fenced.
node_kill n2 STOP
kill_node n3
kill_node n2
need "n1 is fenced" soon test -e "$WORK/n1/data/spilo.fence"
need "the agent's files" cp "$WORK/n1/data"/{spilo.cluster.json,spilo.fence,spilo.accepted.json,patroni.dynamic.json} "$out/data"

"$here/record_files.sh" "$@" || exit
"$here/record_backups.sh" "$@" || exit
"$here/record_module.sh" "$@" || exit
find "$out" -type f -exec chmod 644 {} +
