# Routine work: it spares running work, and notices logins and settings that would not work.

last_line_has() { tail -n 1 <<<"$CTL" | grep -- "$1"; }
merge_into() { "$here/../manual/merge_yaml.py" "$WORK/$1.yml" <<<"$2" && node_kill "$1" HUP; }
in_background() { # in_background NAME STATEMENT: on OLD
  "$PG_BIN/psql" -X "$(conninfo "$OLD") application_name=$1" -c "$2" >"$WORK/$1.out" 2>&1 &
  disown $!
  need "$1 runs" soon gives 1 sql "$OLD" \
    "select count(*) from pg_stat_activity where application_name = '$1' and wait_event = 'PgSleep'"
}
is_long() {
  gives t sql "$OLD" "select xact_start < now() - interval '2 s'
    from pg_stat_activity where application_name = '$1'"
}

# The index is complete when the sequence `gate` has advanced.
begin_migration() {
  need "a table" sql "$OLD" "drop table if exists items; drop sequence if exists gate;
    create table items as select 1 n; create sequence gate;
    create or replace function gated(int) returns int immutable language plpgsql as 'begin
      while not (select is_called from public.gate) loop perform pg_sleep(0.05); end loop;
      return 1; end'"
  in_background migration "create index concurrently items_n on items (gated(n))"
}

scenario_running_work() {
  shared_cluster
  local server command
  server=$(postmaster "$OLD")
  begin_migration
  check "a restart gives up" ctl_says 3 restart demo "$OLD" --force --wait 1
  check "it names the index build" last_line_has '"migration", CREATE INDEX CONCURRENTLY'
  http POST "${REST_PORT[$OLD]}" /restart '{"spare_ddl": true}'
  check "the agent itself refuses a restart ($HTTP_BODY)" grep -q migration <<<"$HTTP_BODY"
  http POST "${REST_PORT[$OLD]}" /switchover "{\"leader\": \"$OLD\", \"spare_ddl\": true}"
  check "and a switchover ($HTTP_BODY)" test "$HTTP_STATUS" = 503
  check "the server has not stopped" test "$(postmaster "$OLD")" = "$server"

  ctl restart --rolling --force >"$WORK/rolling.out" 2>&1 &
  command=$!
  need "a rolling restart waits" soon grep -q 'waiting .*migration' "$WORK/rolling.out"
  sql "$OLD" "select nextval('gate')" >/dev/null
  check "it goes on after the migration" wait $command
  CTL=$(<"$WORK/rolling.out")
  check "it has terminated nothing" last_line_has '^Success'
  shared_cluster
  check "the index is valid" gives t sql "$OLD" \
    "select indisvalid from pg_index where indexrelid = 'items_n'::regclass"

  in_background locker \
    "do 'begin execute ''alter table items add m int''; perform pg_sleep(600); end'"
  need "it is long" soon is_long locker
  check "DDL inside a function counts" ctl_says 3 restart demo "$OLD" --force --wait 0
  check "--terminate does not wait" ctl_says 0 restart demo "$OLD" --force --terminate
  check "the last line says so" last_line_has "^Terminated on $OLD: .*locker"

  shared_cluster
  replicas
  in_background writer "insert into items select 2 from pg_sleep(600)"
  OLD=$REPLICA in_background pg_dump "select pg_sleep(600)"
  OLD=$REPLICA need "both are long" soon is_long pg_dump
  check "a restart spares a writer" ctl_says 3 restart demo "$OLD" --force --wait 0
  check "and names it" last_line_has '"writer", a writer'
  check "a dump on a replica, too" ctl_says 3 restart demo "$REPLICA" --force --wait 0
  need "unlogged tables" sql "$OLD" "create unlogged table carts as select 1 n;
    create unlogged table unused (n int primary key)"
  check "a switchover waits for neither" ctl_says 0 switchover --force --wait 0
  check "it names the unlogged table that has rows" ctl_named 'database postgres: public.carts$'

  shared_cluster
  in_background report "select pg_sleep(600)"
  need "it is long" soon is_long report
  check "--no-terminate spares it" ctl_says 3 restart demo "$OLD" --force --no-terminate --wait 0
  check "a switchover does not" ctl_says 0 switchover --force
  check "the last line says so" last_line_has "^Terminated on $OLD: .*report"
  settle
  judge
  lost_none
}

has_refusal_metric() {
  http GET "${REST_PORT[$1]}" /metrics &&
    grep -q "^spilo_configuration_refused.* $2" <<<"$HTTP_BODY"
}
doctor_finds() { grep -q "^$1" <(ctl doctor -f tsv); }
history_names() { grep -q "$1" <(ctl history -f tsv | tail -n 1); }

scenario_refused_logins() {
  shared_cluster
  replicas
  local server
  server=$(postmaster "$OLD")
  need "the role changes" sql "$OLD" "alter role replicator password 'other'"
  check "doctor finds it" soon doctor_finds login-refused
  check "a switchover is refused" ctl_says 3 switchover --force
  check "with the cause" ctl_named 'could not follow .*password authentication failed'
  check "a restart, too" ctl_says 3 restart demo "$REPLICA" --force
  http POST "${REST_PORT[$OLD]}" /switchover "{\"leader\": \"$OLD\"}"
  check "the agent itself refuses ($HTTP_BODY)" test "$HTTP_STATUS" = 503
  check "the server has not stopped" test "$(postmaster "$OLD")" = "$server"
  check "a metric shows it" soon has_refusal_metric "$REPLICA" 1
  need "the role changes back" sql "$OLD" "alter role replicator password '$REPLICATION_PASSWORD'"
  settle

  merge_into "$REPLICA" "postgresql: {pg_hba: [host all all all scram-sha-256]}"
  need "the candidate admits no standby" soon doctor_finds "login-refused.*follow $REPLICA.*pg_hba"
  check "it may not take over" ctl_says 3 switchover --force --candidate "$REPLICA"
  merge_into "$REPLICA" "postgresql: {pg_hba: ['host all,replication all all scram-sha-256']}"
  check "the metric recovers" soon has_refusal_metric "$REPLICA" 0
  settle
  judge
  lost_none
}

# A replica misses the change of the role, and a switchover comes before and after it.
scenario_rotation() {
  shared_cluster
  local node mark
  for node in "${NODES[@]}"; do
    merge_into "$node" "postgresql: {authentication: {
      replication: {password: new-seKret-2, former_password: $REPLICATION_PASSWORD}}}"
    [ "$node" != "${NODES[0]}" ] || need "with one new file" ctl_says 0 switchover --force
  done
  shared_cluster
  replicas
  stop_agent "$REPLICA"
  mark=$(log_mark "$OLD")
  need "the role changes" sql "$OLD" "alter role replicator password 'new-seKret-2'"
  check "the leader notices" soon logged_since "$OLD" "$mark" 'have the new passwords'
  node_start "$REPLICA"
  settle
  need "with the new password" ctl_says 0 switchover --force --candidate "$REPLICA"
  settle
  judge
  lost_none
}

scenario_overrides() {
  shared_cluster
  need "ALTER SYSTEM" sql "$OLD" "alter system set work_mem = '5MB'"
  check "a change" ctl_says 0 edit-config --force -q \
    -p shared_buffers=24MB -p work_mem=6MB -p jit=off
  check "it names the files" ctl_named 'shared_buffers has no effect on n1, n2, n3: the node.s file'
  check "it names ALTER SYSTEM" ctl_named "work_mem has no effect on $OLD: ALTER SYSTEM"
  check "and nothing else" gives 2 grep -c 'no effect' <<<"$CTL"
  check "doctor finds it" soon doctor_finds 'overridden-setting.*shared_buffers'
}

# The new function replaces a part of the observation with a text that is not JSON.
scenario_unreadable_answer() {
  shared_cluster
  need "the answer changes" sql "$OLD" "
    create function pg_catalog.spoil(json, name, json) returns json
      language internal as 'pgsql_version';
    create aggregate pg_catalog.json_object_agg(name, json) (sfunc = spoil, stype = json)"
  sql "$OLD" "select pg_terminate_backend(pid) from pg_stat_activity
    where application_name = 'libspilo'" >/dev/null
  check "why shows the leader's error" soon ctl_shows why "Now: $OLD: [^:]*can't read.*not JSON"
  need "the answer changes back" sql "$OLD" "drop function pg_catalog.spoil cascade"
  check "the error ends" soon replicas_stream
}

has_no_task() { http GET "${REST_PORT[$1]}" /patroni && [[ $HTTP_BODY != *'"task"'* ]]; }
waits_for_file() { [[ $(ps -o state= -p "$(pgrep -P "$1" -f startup)") == S ]]; }
stop_in_recovery() { # stop_in_recovery [SIGNAL]: with HUP, the recovery goes on before the stop
  shared_cluster
  set_config '{"primary_start_timeout": 300}' primary_start_timeout
  settle
  need "the reload has ended" soon has_no_task "$OLD"
  local server
  server=$(postmaster "$OLD") MARK=$(log_mark "$OLD")
  node_kill "$OLD" STOP
  # The recovery first reads this file, and waits until it is opened for writing.
  as_user mkfifo "$WORK/$OLD/data/backup_label"
  kill -KILL "$(sql "$OLD" "select pid from pg_stat_activity where backend_type = 'walwriter'")"
  need "the recovery waits" soon waits_for_file "$server"
  rm "$WORK/$OLD/data/backup_label"
  [ $# = 0 ] || kill "-$1" "$server"
  node_kill "$OLD" TERM
  node_kill "$OLD" CONT
  need "the agent ends" node_gone "$OLD"
  need "another node leads" soon new_leader "$OLD"
  check "it has not waited for more WAL" gives 0 grep -c 'leaving the lock to a' "$WORK/$LEADER.log"
  node_start "$OLD"
  settle
  judge
  # A server that is stopped during its recovery can't send the WAL from just before its crash.
  if [ $# = 0 ]; then lost_the_end; else lost_none; fi
}

scenario_stop_after_crash() {
  stop_in_recovery HUP
  stop_in_recovery
  check "the agent has not waited" logged_since "$OLD" "$MARK" 'during its recovery from a crash'
}

# No standby gets the first new timeline, so the next leader leaves the old one at the same place.
scenario_history_of_two_failovers() {
  shared_cluster
  replicas
  need "strict mode" ctl_says 0 edit-config --force \
    -s synchronous_mode=quorum -s synchronous_mode_strict=true
  settle
  need "the role changes" sql "$OLD" "alter role replicator password 'other'"
  need "a failover checks nothing" ctl_says 0 failover --force --candidate "$OTHER"
  need "a leader without standbys hands over" soon new_leader "$OTHER"
  check "the history names the last leader" soon history_names "$LEADER"
  need "the role changes back" sql "$LEADER" \
    "set synchronous_commit = local; alter role replicator password '$REPLICATION_PASSWORD'"
}
