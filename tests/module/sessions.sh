#!/usr/bin/env bash
# sessions.sh BIN STEPS: starts a server with the module on its second timeline, for sessions.py and
# outcomes.py.
# STEPS is the length of the random sessions, and the variable SEED chooses other ones.
set -uo pipefail
BIN=$1 STORE=sqlite SCENARIO=sessions
here=$(cd "$(dirname "$0")" && pwd)
source "$here/../../examples/cluster.sh"
source "$here/../integration/checks.sh"
major=$("$PG_BIN/postgres" --version | grep -oE '[0-9]+' | sed -n 1p)

control() { as_user "$PG_BIN/pg_ctl" -s -t 300 -D "$WORK/n1/data" "$@"; }
start() {
  control start -l "$WORK/n1.log" \
    -o "-F -p ${PG_PORT[n1]} -k $WORK --max_prepared_transactions=5" \
    -o "--shared_preload_libraries=$BIN/spilo-module-$major.so"
}

cluster_create n1
cd "$WORK" || exit 1
need "initdb" as_user "$PG_BIN/initdb" -N -A trust -U postgres -E UTF8 --locale=C \
  -D n1/data >/dev/null
as_user touch n1/data/standby.signal
need "the server starts" start
need "the server is promoted" control promote
need "the roles" sql n1 'CREATE ROLE app LOGIN; CREATE ROLE clerk ROLE app;
  CREATE ROLE boss SUPERUSER LOGIN'
need "the objects" sql n1 "$(<"$here/../router/session_objects.sql")"
check "reports and restores are right" env PGUSER=app PGPASSWORD=none \
  python3 -B "$here/sessions.py" "${PG_PORT[n1]}" "$2"
# A clean start has no recovery, so a verdict reads all WAL so far.
need "the server stops" control stop
need "the server starts again" start
check "markers and verdicts are right" env PGUSER=boss PGPASSWORD=none \
  python3 -B "$here/outcomes.py" "${PG_PORT[n1]}"
check "no backend has crashed or leaked" eval '! grep -E "terminated by signal|leak" n1.log'
exit $failed
