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
version=$(dpkg-query -W -f '${Version}' "postgresql-$major") ||
  machine_lacks "a PostgreSQL server from Debian's packages"

fetch_source() {
  local work apt status
  other_suite "$(. /etc/os-release && echo "$VERSION_CODENAME")" || return 1
  # The machine's own sources include the security updates.
  cp /etc/apt/sources.list.d/* /etc/apt/sources.list "$work/sources" 2>/dev/null
  sed -i 's/^deb \(.*\)/&\ndeb-src \1/; s/^Types: .*/Types: deb deb-src/' "$work"/sources/*
  "${apt[@]}" update >/dev/null 2>&1
  "${apt[@]}" download "postgresql-server-dev-$major=$version" && dpkg -x ./*.deb package &&
    "${apt[@]}" source --download-only "postgresql-$major=$version" &&
    tar -xf postgresql-*.orig.tar.* --strip-components=1 --wildcards '*/src/test/regress'
  status=$?
  rm -rf "$work"
  return $status
}

# This library needs the headers of the server's own minor version.
build_test_library() {
  cp "$PG_BIN"/../lib/{autoinc,refint}.so "$tests" &&
    cc -shared -fPIC -O1 -w -fno-strict-aliasing -fwrapv -D_GNU_SOURCE \
      -I "package/usr/include/postgresql/$major/server" "$tests/regress.c" -o "$tests/regress.so"
}

start() { # start NODE
  (become "$PG_BIN/postgres" -D "$WORK/$1/data" -p "${PG_PORT[$1]}" -k "$WORK" \
    "--shared_preload_libraries=$BIN/spilo-module-$major.so" >"$WORK/$1.log" 2>&1 </dev/null) &
  need "the $1 starts" soon "$PG_BIN/pg_isready" -q -h 127.0.0.1 -p "${PG_PORT[$1]}"
}
gives() { [ "$(sql primary "$2")" = "$1" ]; }

cluster_create primary standby
cd "$WORK" || exit 1
tests=$WORK/src/test/regress
fetch_source || skip "apt has no source package of PostgreSQL $version"
need "the library of the tests" build_test_library
[ "$(id -u)" != 0 ] || chown -R "$server_user" "$WORK/src"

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
