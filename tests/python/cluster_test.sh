#!/usr/bin/env bash
# cluster_test.sh BIN LIBRARY_DIR: installs the wheel outside the source tree, and uses it on two clusters with PostgreSQL in one etcd.
set -uo pipefail
BIN=$1 STORE=etcd TTL=30 RETRY_TIMEOUT=10
here=$(cd "$(dirname "$0")" && pwd)
source "$here/../../examples/cluster.sh"
source "$here/../integration/checks.sh"
SCENARIO=python
quietly() { "$@" >"$WORK/command.txt" 2>&1 || { cat "$WORK/command.txt"; return 1; }; }

cluster_create n1 n2
as_user touch "$WORK/n2.log" # the agent in Python writes it
SCOPE=other node_create m1
node_start n1
node_start m1

need "the wheel is built" quietly "$here/../../libspilo/python/build_wheel.sh" "$WORK/wheel"
need "pip installs it" quietly /usr/bin/python3 -m pip install --no-index --no-cache-dir --target "$WORK/site" "$WORK"/wheel/spilo-*-py3-none-any.whl
check "it is typed" test -e "$WORK/site/spilo/py.typed"
cp "$here"/{on_cluster,support}.py "$here/../../examples/embedding/restart_all.py" "$WORK"
chmod -R a+rX "$WORK"/{site,*.py}
environment=(WORK="$WORK" TMPDIR="$WORK" PYTHONPATH="$WORK/site" LD_LIBRARY_PATH="$2" SPILO_GUARD_PATH="$BIN/spilo-guard")
environment+=(PSQL="$PG_BIN/psql" N1="$(conninfo n1)")
python() { (cd "$WORK" && as_user env "${environment[@]}" /usr/bin/python3 "$@"); }

need "n1 leads" soon leader_is n1
need "m1 leads" soon leader_is m1
need "a client and an agent work" python -m unittest on_cluster

need "n1 leads after the agent has stopped" soon leader_is n1
node_start n2
is_healthy() { "$BIN/spiloctl" -c "$WORK/n1.yml" list -f tsv | grep -zP '\tLeader\trunning\t(\d+)\t.*\n.*\tstreaming\t\1\t' >/dev/null; }
need "n2 streams on the new timeline" soon is_healthy

declare -A before
for node in "${NODES[@]}"; do before[$node]=$(postmaster "$node"); done
printed=$(python restart_all.py "etcd3://127.0.0.1:$STORE_PORT")
check "the example restarts each cluster" test "$printed" = $'demo: restarted n2 n1\nother: restarted m1'
for node in "${NODES[@]}"; do
  check "$node has a new server" test "$(postmaster "$node")" != "${before[$node]}"
  check "which answers" quietly sql "$node" "select 1"
done
exit $failed
