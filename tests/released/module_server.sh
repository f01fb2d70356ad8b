# Sourced by record_module.sh and module_test.sh: PostgreSQL 15 with the module and no agent.
STORE=sqlite
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
source "$here/../support/install.sh"
PG_BIN=$(major_programs 15)
source "$here/../../examples/cluster.sh"
source "$here/../integration/checks.sh"

install_postgres_major 15 || missing_postgres 15
[ -e "$BIN/spilo-module-15.so" ] || skip "this build has no module for PostgreSQL 15"
cluster_create n1

control() { as_user "$PG_BIN/pg_ctl" -s -t 300 -D "$WORK/n1/data" "$@"; }
start_server() {
  control start -l "$WORK/n1.log" -o "-F -p ${PG_PORT[n1]} -k $WORK" \
    -o "--shared_preload_libraries=$BIN/spilo-module-15.so"
}
play_router() { # play_router SCRIPT FILE
  PGUSER=postgres PGPASSWORD=none python3 -B "$here/$1" "${PG_PORT[n1]}" "$2"
}
