#!/usr/bin/env bash
# sessions.sh BIN STEPS [--valgrind]: starts a server with the module on its second timeline, for
# sessions.py and outcomes.py.
# STEPS is the length of the random sessions, and the variable SEED chooses other ones.
# With --valgrind, each memory error whose stack has a function of the module fails the test.
set -uo pipefail
BIN=$1 STORE=sqlite SCENARIO=sessions
here=$(cd "$(dirname "$0")" && pwd)
source "$here/../../examples/cluster.sh"
source "$here/../integration/checks.sh"
major=$("$PG_BIN/postgres" --version | grep -oE '[0-9]+' | sed -n 1p)
valgrind=${3:-}
[ -z "$valgrind" ] || command -v valgrind >/dev/null || skip "Valgrind is not installed"

control() { as_user "$PG_BIN/pg_ctl" -s -t 300 -D "$WORK/n1/data" "$@"; }
start() {
  control start -l "$WORK/n1.log" -p "$server" \
    -o "-F -p ${PG_PORT[n1]} -k $WORK --max_prepared_transactions=5" \
    -o "--shared_preload_libraries=$BIN/spilo-module-$major.so"
}

cluster_create n1
cd "$WORK" || exit 1
server=$PG_BIN/postgres
if [ -n "$valgrind" ]; then
  # pg_ctl starts one program, without further arguments before those of the server.
  cp "$here/padding.supp" .
  cat >under_valgrind <<END
#!/bin/sh
exec valgrind -q --leak-check=no --num-callers=6 --fullpath-after= --vgdb=no \\
  --suppressions='$WORK/padding.supp' --log-file='$WORK/n1/valgrind.%p' '$server' "\$@"
END
  chmod a+rx under_valgrind padding.supp
  server=$WORK/under_valgrind
fi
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
if [ -n "$valgrind" ]; then
  check "the server has run under Valgrind" compgen -G 'n1/valgrind.*' >/dev/null
  check "Valgrind finds no error in the module" eval \
    '! grep -B 8 -E "spilo-module|libspilo/module/" n1/valgrind.*'
fi
exit $failed
