#!/usr/bin/env bash
# regression.sh BIN: PostgreSQL's own regression tests, on a primary with the server
# module and a synchronous standby. Each session reports its state, as for a router.
# The tests come from Debian's source package of the server.
set -uo pipefail
BIN=$1 STORE=sqlite SCENARIO=regression
here=$(cd "$(dirname "$0")" && pwd)
source "$here/../support/install.sh"
source "$here/../../examples/cluster.sh"
source "$here/../integration/checks.sh"
major=$(cut -d / -f 5 <<<"$PG_BIN")
install_postgres_tests "$major"

start() { # start NODE
  (become "$PG_BIN/postgres" -D "$WORK/$1/data" -p "${PG_PORT[$1]}" -k "$WORK" \
    "--shared_preload_libraries=$BIN/spilo-module-$major.so" >"$WORK/$1.log" 2>&1 </dev/null) &
  need "the $1 starts" soon "$PG_BIN/pg_isready" -q -h 127.0.0.1 -p "${PG_PORT[$1]}"
}
gives() { [ "$(sql primary "$2")" = "$1" ]; }

cluster_create primary standby
cd "$WORK" || exit 1
tests=$WORK/regress
need "a copy of the tests" as_user cp -r "$postgres_tests/regress" "$tests"

need "initdb" as_user "$PG_BIN/initdb" -N -A trust -U postgres -E UTF8 --locale=C \
  -D primary/data >/dev/null
printf '%s\n' 'fsync = off' 'max_prepared_transactions = 2' 'jit = off' \
  "synchronous_standby_names = '*'" >>primary/data/postgresql.conf
start primary
need "a base backup" as_user "$PG_BIN/pg_basebackup" -RN -c fast -D standby/data \
  -d "$(conninfo primary)"
start standby
need "the standby is synchronous" soon gives sync 'SELECT sync_state FROM pg_stat_replication'
need "the module is loaded" gives 1 "SELECT count(*) FROM pg_settings WHERE name = 'spilo.module'"

relay_port=0
free_port relay_port
/usr/bin/python3 "$here/drop_reports.py" "$relay_port" "${PG_PORT[primary]}" >relay.log 2>&1 &
relay=$!
trap 'status=$?; kill $relay; (exit $status); finish' EXIT
export PGOPTIONS='-c spilo.reports=2' PGSSLMODE=disable PGGSSENCMODE=disable
need "the relay listens" soon "$PG_BIN/pg_isready" -q -h 127.0.0.1 -p "$relay_port" -U postgres

cd "$tests" || exit 1
check "the regression tests pass" as_user "$PG_BIN/../lib/pgxs/src/test/regress/pg_regress" \
  "--bindir=$PG_BIN" --host=127.0.0.1 "--port=$relay_port" --user=postgres \
  "--dlpath=$tests" --max-connections=4 --schedule=parallel_schedule
[ ! -s regression.diffs ] || head -n 300 regression.diffs
unset PGOPTIONS
check "the sessions have reported" grep -q 'a report' "$WORK/relay.log"
check "the standby has survived" gives sync 'SELECT sync_state FROM pg_stat_replication'
exit $failed
