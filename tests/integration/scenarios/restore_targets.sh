# Sourced by scenario.sh: the kinds of recovery targets, the way back from a major upgrade, and its
# rehearsal. backup.sh, backup_problems.sh, restore.sh and restore_hazards.sh have the helpers.

copy_refused() { # copy_refused TEXT OPTION…
  free_port SECOND_PORT
  backup_refuses "$1" n1 restore --port "$SECOND_PORT" "${@:2}" "$WORK/second" &&
    { [ ! -e "$WORK/second" ] || backup_on n1 discard "$WORK/second"; }
}

# The targets lie before the newest backup, so the search must go back to the first one.
each_kind_of_target_is_reached() {
  local xid lsn
  sql n1 "insert into numbers values (1); select from pg_create_restore_point('it''s')"
  sql n1 "select from pg_create_restore_point('it''s')"
  sql n1 "insert into numbers values (2)"
  lsn=$(sql n1 "select pg_current_wal_lsn()")
  xid=$(sql n1 "begin; select txid_current(); savepoint s; insert into numbers values (3);
    drop table doomed; prepare transaction 'three'")
  sql n1 "commit prepared 'three'"
  sql n1 "insert into numbers values (4)"
  need "a later backup" backup_on n1 now --type incr
  check "the newest restore point of a name" second_has 1 "the full backup" --name "it's"
  check "a position" second_has 1,2 "the full backup" --lsn "$lsn"
  check "a prepared transaction" second_has 1,2,3 "the full backup" --xid "$xid"
  xid=$(sql n1 "select xmin from numbers where i = 3")
  check "before a subtransaction" second_has 1,2 "the full backup" --xid "$xid" --exclusive
  check "an unknown name" copy_refused "lacks the restore point" --name other
  check "a position before all backups" copy_refused "before the end of the first" --lsn 0/1
}

one_database_is_restored() {
  local names="select string_agg(datname, ',' order by 1) from pg_database where oid > 16383"
  need "a restore" backup_on n1 restore --database shop --port "$SECOND_PORT" "$WORK/second"
  check "has the database" gives 7 in_second shop "table orders"
  check "and no other one" gives shop second_sql "$names"
  need "it is discarded" backup_on n1 discard "$WORK/second"
  sql n1 "alter database shop rename to old_shop"
  sql n1 "alter database other rename to shop"
  check "a name that has moved is refused" copy_refused "has got the name" --database shop
}

# DROP DATABASE sets this mark before it deletes the files.
a_running_drop_is_refused() {
  sql n1 "update pg_database set datconnlimit = -2 where datname = 'shop'"
  MOMENT=$(sql n1 "select now()")
  sql n1 "drop database shop"
  check "a target inside of DROP DATABASE fails" copy_refused "begun at the target" --time "$MOMENT"
  check "unless it is accepted" second_has 1,2,3,4 recovered --time "$MOMENT" --allow-dropped
}

# A drill has archived timeline 2 while the cluster was down.
a_contested_timeline_is_refused() {
  local archive=$WORK/repository/demo/archive/main/$FROM-1
  as_user mkdir "$archive/0000000200000000"
  as_user touch "$archive/0000000200000000/000000020000000000000FFF-0"
  backup_service_restart n1
  need "the leader marks it" soon test -e "$archive/contested-00000002"
  check "a restore does not follow it" copy_refused "two clusters have used"
  check "and the right one can be named" second_has 1,2,3,4 "timeline 1" --timeline 1
}

scenario_restore_targets() {
  local FROM
  [ -z "$WORK" ] || end_cluster
  mounted_cluster "$(distant_schedule)" n1
  FROM=$(<"$WORK/n1/data/PG_VERSION")
  restart_n1_with max_prepared_transactions 5
  sql n1 "create table numbers (i int); create table doomed (t text)"
  sql n1 "create database shop"
  sql n1 "create database other"
  in_first shop "create table orders as select 7"
  each_kind_of_target_is_reached
  one_database_is_restored
  a_running_drop_is_refused
  a_contested_timeline_is_refused
  kill "${BACKUP_SERVICE[@]}"
}

two_versions() {
  [ -z "$WORK" ] || end_cluster
  WORK=$(mktemp -d "${TMPDIR:-/tmp}/spilo-cluster-XXXXXX")
  link_programs "$WORK/pg" "$FROM"
  link_programs "$WORK/pg" "$TO"
  PG_BIN=$WORK/pg/$FROM/bin
}

# No commit of the old version follows the target.
scenario_restore_before_upgrade() {
  local early last upgraded
  two_versions
  mounted_cluster "$(distant_schedule)" n1 n2
  sql n1 "create table numbers (i int)"
  archived_row n1 1
  early=$MOMENT
  archived_row n1 2
  last=$MOMENT
  upgrade_succeeds --force
  need "the upgraded data get a backup" soon has_backups ".version == \"$TO\" and .stop + 1 < now"
  archived_row n1 3
  upgraded=$MOMENT
  archived_row n1 4
  check "a copy of the old version's end" second_has 1,2 "recovered" --major "$FROM"

  stop_agent n2
  stop_agent n1
  sed -i "s|/pg/$FROM/bin|/pg/$TO/bin|" "$WORK"/n?.yml
  need "the cluster goes back" \
    backup_says "returned to PostgreSQL $FROM" n1 restore-cluster --force --time "$last"
  node_start n1
  need "n1 leads" soon leader_is n1
  mv "$WORK/n2/data" "$WORK/n2/data.upgraded"
  node_start n2
  need "n2 streams" soon replicas_stream
  check "the old version" runs_version n2 "$FROM"
  archived_row n1 5
  need "a new backup" soon eval "[ \$(backup_count n1) = 3 ]"
  check "the present is restored" second_has 1,2,5 "recovered"
  check "so is a time before the upgrade" second_has 1 "recovered" --time "$early"
  check "and one of the new version" second_has 1,2,3 "recovered" --time "$upgraded"
  kill "${BACKUP_SERVICE[@]}"
}

scenario_rehearsal() {
  local rehearse=(n1 rehearse-upgrade --port)
  two_versions
  mounted_cluster "$(distant_schedule)" n1
  set_config '{"postgresql": {"parameters": {"work_mem": "7MB", "app.mode": "x"}}}' app.mode
  sql n1 "create extension dblink; create table numbers as select 1 as i"
  free_port SECOND_PORT
  rehearse+=("$SECOND_PORT" "$WORK/second" --to)
  check "the version must be newer" backup_refuses "a newer version" "${rehearse[@]}" "$FROM"
  need "a rehearsal" backup_says "Expect an outage of about" "${rehearse[@]}" "$TO"
  check "the copy has the new version, the rows and the parameters" gives "$TO|1|7MB|x|0" \
    second_sql "select current_setting('server_version_num')::int / 10000, i,
      current_setting('work_mem'), current_setting('app.mode'),
      current_setting('max_worker_processes') from numbers"
  second_sql "select dblink_exec('$(conninfo n1)', 'delete from numbers')" 2>"$WORK/said"
  check "it reaches no other server" grep -q "not permitted" "$WORK/said"
  check "the cluster is as before" eval "runs_version n1 $FROM && gives 1 sql n1 'table numbers'"
  check "the copy is discarded" backup_on n1 discard "$WORK/second"
  kill "${BACKUP_SERVICE[@]}"
}
