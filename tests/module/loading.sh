#!/usr/bin/env bash
# loading.sh BIN STEP…: the agent loads the server module, and keeps the libraries of the user.
set -uo pipefail
built=$1 STORE=sqlite TTL=30 RETRY_TIMEOUT=10 PRIMARY_START_TIMEOUT=300
here=$(cd "$(dirname "$0")" && pwd)
source "$here/../../examples/cluster.sh"
source "$here/../integration/checks.sh"
major=$("$PG_BIN/postgres" --version | grep -oE '[0-9]+' | sed -n 1p)
name=spilo-module-$major.so
[[ ! -e /usr/libexec/spilo/$name && ! -e /usr/local/libexec/spilo/$name ]] ||
  machine_lacks "a system without an installed module: the agent would find that one"

ctl() { as_user "$BIN/spiloctl" -c "$WORK/n1.yml" "$@" </dev/null; }
gives() { [ "$(sql n1 "$2" 2>&1)" = "$1" ]; }
reports() { gives "$1" "SELECT count(*) FROM pg_settings WHERE name = '$2'"; }
has_module() { reports 1 spilo.module; }
lacks_module() { reports 0 spilo.module; }
status_has() { http GET "${REST_PORT[n1]}" /patroni && [[ $HTTP_BODY == *"$1"* ]]; }
is_pending() { status_has "\"pending_restart_reason\": {\"$1\""; }
is_settled() { status_has '"state": "running"' && [[ $HTTP_BODY != *pending_restart* ]]; }
doctor_says() { [[ $(ctl doctor -f tsv | grep ^server-module) == *"$1"* ]]; }
doctor_is_content() { [[ $(ctl doctor -f tsv) == *wal-archive* ]] && ! doctor_says server-module; }
quietly() { "$@" >"$WORK/said" 2>&1 || { cat "$WORK/said" && false; }; }
restart() { need "a restart" quietly ctl restart --force demo n1; }
restart_agent() {
  node_kill n1 TERM
  node_gone n1
  node_start n1
  need "the node leads again" soon leader_is n1
}
preload() { # preload LIST
  need "the list $1" ctl edit-config -q --force -p "shared_preload_libraries=$1"
  need "the list needs a restart" soon is_pending shared_preload_libraries
  restart
  check "the server has the module" has_module
  check "SHOW has only the user's list" gives "$1" 'SHOW shared_preload_libraries'
}
reload() {
  local before
  before=$(sql n1 'SELECT pg_conf_load_time()')
  sql n1 'SELECT pg_reload_conf()' >/dev/null
  need "a reload" soon gives t "SELECT pg_conf_load_time() > '$before'"
}

step_libraries() {
  check "the list is empty" gives '' 'SHOW shared_preload_libraries'
  check "doctor has no finding" doctor_is_content
  preload pg_stat_statements,auto_explain
  sql n1 'CREATE EXTENSION pg_stat_statements'
  check "pg_stat_statements works" gives t 'SELECT count(*) > 0 FROM pg_stat_statements'
  sql n1 'SET auto_explain.log_min_duration = 0; SELECT 1 FROM pg_am' >/dev/null
  check "auto_explain works" grep -q 'Seq Scan on pg_am' "$data.log"
  check "the list comes from its file" gives "configuration file $data/postgresql.conf" \
    "SELECT source || ' ' || sourcefile FROM pg_settings WHERE name = 'shared_preload_libraries'"

  : >"$data.log"
  reload
  check "a reload finds no error" gives 0 'SELECT count(error) FROM pg_file_settings'
  check "and logs none" eval '! grep "without restarting" "$data.log"'
  check "no restart is pending" soon is_settled

  sql n1 'ALTER SYSTEM SET shared_preload_libraries = auto_explain'
  sql n1 'ALTER ROLE postgres SET session_preload_libraries = pg_prewarm'
  reload
  check "ALTER SYSTEM needs a restart" soon is_pending shared_preload_libraries
  restart
  check "the module outlasts ALTER SYSTEM and ALTER ROLE" has_module
  check "ALTER SYSTEM wins" gives auto_explain 'SHOW shared_preload_libraries'
  check "the former library is gone" reports 0 pg_stat_statements.max

  sql n1 'ALTER SYSTEM SET shared_preload_libraries = absent'
  restart_agent
  check "a server with its previous list has the module, too" soon has_module
  check "and that list" reports 1 auto_explain.log_analyze
  sql n1 'ALTER SYSTEM RESET shared_preload_libraries'
  sql n1 'DROP EXTENSION pg_stat_statements; ALTER ROLE postgres RESET ALL'
  ctl edit-config -q --force -p shared_preload_libraries=null
  need "the files have no list" soon gives 0 \
    "SELECT count(*) FROM pg_file_settings WHERE name = 'shared_preload_libraries'"
  restart
  check "the list is empty again" gives '' 'SHOW shared_preload_libraries'
}

step_private_copy() {
  local old
  old=$(postmaster n1)
  check "the server runs a private copy" as_user grep -q " $data.module.so\$" "/proc/$old/maps"
  echo 'a half-written update' >"$BIN/$name"
  rm "$data.module.so"
  check "a parallel query needs no file" gives t 'SET parallel_setup_cost = 0;
    SET parallel_tuple_cost = 0; SET min_parallel_table_scan_size = 0;
    SELECT count(*) > 0 FROM pg_attribute'
  server_kill n1
  need "the server has the module after a crash" soon has_module
  check "it is another server" test "$(postmaster n1)" != "$old"
  cp "$built/$name" "$BIN"
}

# pg_ctl repeats the command line of the last start.
step_by_hand() {
  need "the node leads" soon leader_is n1
  need "a pause" ctl pause --wait
  sql n1 'ALTER SYSTEM SET shared_preload_libraries = auto_explain'
  need "pg_ctl restarts" as_user "$PG_BIN/pg_ctl" -s -D "$data" -l "$data.log" restart
  check "with the module" has_module
  check "and with the new list" reports 1 auto_explain.log_analyze

  need "pg_ctl stops" as_user "$PG_BIN/pg_ctl" -s -D "$data" stop
  need "pg_ctl starts a plain server" as_user "$PG_BIN/pg_ctl" -s -D "$data" -l "$data.log" \
    -o '-c spilo.module=1' start
  check "a placeholder is not the module" soon status_has \
    '"spilo.module": {"old_value": "off", "new_value": "on"}'
  check "doctor names the restart" doctor_says 'restart --rolling --pending'
  sql n1 'ALTER SYSTEM RESET shared_preload_libraries'
  need "the pause ends" ctl resume --wait
  need "that command" ctl restart --rolling --pending --force
  check "loads the module" has_module
  check "no restart is pending" soon is_settled
}

step_backup() {
  local copy=$WORK/n1/copy port=0
  need "a dump" "$PG_BIN/pg_dump" -C -d "$(conninfo n1)" -f "$WORK/dump"
  check "it does not name the module" eval '! grep -i spilo "$WORK/dump"'
  need "a base backup" as_user "$PG_BIN/pg_basebackup" -N -c fast -D "$copy" \
    -d "$(conninfo n1) user=replicator password=$REPLICATION_PASSWORD"
  check "it does not name the module" eval '! grep -rlE "module(-[0-9]+)?[.]so" "$copy"'
  free_port port
  need "it starts" as_user "$PG_BIN/pg_ctl" -s -D "$copy" -l "$copy.log" -o "-p $port" start
  PG_PORT[copy]=$port
  check "as plain PostgreSQL" test "$(sql copy "SELECT current_setting('spilo.module', true)")" = ''
  as_user "$PG_BIN/pg_ctl" -s -D "$copy" -m immediate stop
}

step_absent() {
  rm "$BIN/$name"
  restart_agent
  check "the server starts without the file" soon lacks_module
  check "doctor names the file" soon doctor_says "$name is not beside spilo-guard"
  check "a restart would not help" soon is_settled

  # PostgreSQL refuses this library as it refuses the module of another vendor's build.
  cp "$(ldd "$BIN/spilod" | grep -oE '/[^ ]*/libpq[^ ]*')" "$BIN/next"
  mv "$BIN/next" "$BIN/$name"
  check "a new file needs a restart" soon is_pending spilo.module
  restart
  check "the server starts although it can't load the file" lacks_module
  check "doctor has PostgreSQL's reason" soon doctor_says 'missing magic block'
  check "another restart would not help" soon is_settled

  cp "$built/$name" "$BIN"
  restart
  check "the next start loads the right file" has_module
  check "doctor has no finding" soon doctor_is_content
}

step_upgrade_check() {
  local to=18 said
  [ -x "${PG_BIN/$major/$to}/postgres" ] || missing_postgres "$to"
  [ -e "$built/spilo-module-$to.so" ] || skip "this build has no module for PostgreSQL $to"
  said=$(ctl upgrade --to "$to" --check 2>&1)
  check "the check fails without the new version's module" test $? != 0
  check "and names the file" grep -F "spilo-module-$to.so is not beside" <<<"$said"
  cp "$built/spilo-module-$to.so" "$BIN"
  need "the upgrade works with it" ctl upgrade --to "$to" --force
  check "the new server has the module" soon has_module
  check "it has the new version" grep -x "$to" "$data/PG_VERSION"
}

# The packages are unpacked into a copy of the server, so that other tests do not find them.
step_extensions() {
  local root=$WORK/root file
  mkdir "$root"
  (cd "$root" && apt-get -q -o APT::Sandbox::User= download "postgresql-$major-"{cron,pgaudit}) ||
    skip "apt has no pg_cron or pgaudit"
  cp -r --parents "/usr/"{lib,share}"/postgresql/$major" "$root"
  for file in "$root"/*.deb; do dpkg -x "$file" "$root"; done
  sed -i "s,bin_dir: ,&$root," "$WORK/n1.yml"
  restart_agent

  ctl edit-config -q --force -p cron.use_background_workers=on -p pgaudit.log=write
  preload pg_cron,pgaudit,pg_stat_statements,auto_explain
  sql n1 "CREATE EXTENSION pg_cron; CREATE EXTENSION pgaudit; CREATE TABLE runs (n int);
    SELECT cron.schedule('* * * * *', 'INSERT INTO runs VALUES (1)')" >/dev/null
  check "a job of pg_cron commits" soon gives t 'SELECT count(*) > 0 FROM runs'
  sql n1 'DELETE FROM runs'
  check "pgaudit logs a statement" grep -q 'AUDIT: .*DELETE FROM runs' "$data.log"
}

SCENARIO=start
cluster_create n1
BIN=$WORK/bin data=$WORK/n1/data
install -D -t "$BIN" "$built"/{spilod,spiloctl,spilo-guard,"$name"} || exit 1
cd "$WORK" || exit 1
cluster_start
need "a new cluster has the module" has_module
for SCENARIO in "${@:2}"; do
  say "== $SCENARIO"
  "step_$SCENARIO"
done
exit $failed
