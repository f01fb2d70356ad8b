# Sourced by scenario.sh: restores that could report success for a wrong result, or fail for a good
# backup. backup.sh, backup_problems.sh and restore.sh have the helpers.

in_first() { as_user "$PG_BIN/psql" -XAtq -d "$(conninfo n1) dbname=$1" -c "$2"; }
in_second() {
  as_user "$PG_BIN/psql" -XAtq -h "$WORK/second" -p "$SECOND_PORT" -U postgres -d "$1" -c "$2"
}

# The last commit is some segments before the target, and its record is longer than a page.
a_dropped_database_comes_back() {
  sql n1 "create database shop"
  in_first shop "create table orders (id serial); do 'begin for i in 1..3000 loop
    begin insert into orders default values; exception when others then end; end loop; end'"
  for _ in 1 2 3; do sql n1 "select pg_switch_wal(), pg_create_restore_point('idle')"; done
  MOMENT=$(sql n1 "select now()")
  sql n1 "drop database shop"
  free_port SECOND_PORT
  need "a restore to a time before DROP DATABASE" \
    backup_on n1 restore --time "$MOMENT" --port "$SECOND_PORT" "$WORK/second"
  check "has the database" gives 3000 in_second shop "select count(*) from orders"
  need "it is discarded" backup_on n1 discard "$WORK/second"
}

# The drill has the cluster's name and repository, but its own store and data directory.
a_drill_is_refused() {
  local later
  as_user mkdir -m 700 "$WORK/drill"
  sed "s|$WORK/store.db|$WORK/drill/store.db|; s|$WORK/n1/data|$WORK/drill/data|" "$WORK/n1.yml" |
    as_user tee "$WORK/drill.yml" >/dev/null
  check "a drill does not take over the repository" \
    backup_refuses "its leader n1 has just written" drill restore-cluster --force
  check "and gets no data" test ! -e "$WORK/drill/data"

  later=$(echo "$WORK"/repository/demo/archive/main/*-1)/0000000900000000
  as_user mkdir "$later"
  backup_service_restart n1
  check "the leader reports another cluster's timeline" soon list_shows "archived timeline 9"
  rmdir "$later"
}

has_worker() { pgrep -P "$(postmaster "$1")" -f autoprewarm >/dev/null; }
restart_n1_with() { # restart_n1_with NAME VALUE
  set_config "{\"postgresql\": {\"parameters\": {\"$1\": \"$2\"}}}" "$1"
  need "n1 restarts with $1" soon eval "ctl restart --force demo n1 && gives $2 sql n1 'show $1'"
}

# The worker of pg_prewarm stands for the scheduler of pg_cron.
a_copy_runs_no_job() {
  restart_n1_with shared_preload_libraries pg_prewarm
  need "the first cluster has a background worker" soon has_worker n1
  need "a restore" backup_on n1 restore --port "$SECOND_PORT" "$WORK/second"
  check "the copy has the library" gives pg_prewarm second_sql "show shared_preload_libraries"
  check "but no worker" eval '! has_worker second'
  need "it is discarded" backup_on n1 discard "$WORK/second"
}

has_noted() { grep -qrF --include='libraries-*' "$1" "$WORK/repository"; }

# The backup's library is uninstalled, and a later one writes WAL records of its own. The drill has
# neither the cluster's store nor its data, so only the repository knows that library.
a_later_extension_is_loaded() {
  local library
  library=${EXTENSIONS:-}/own_wal_$(<"$WORK/n1/data/PG_VERSION").so
  [ -e "$library" ] || { say "skipped: this step needs PostgreSQL 15 and its headers"; return; }
  install -m 644 "$library" "$WORK/former.so"
  install -m 644 "$library" "$WORK/later.so"
  restart_n1_with shared_preload_libraries "$WORK/former.so"
  need "a backup" backup_on n1 now --type incr
  restart_n1_with shared_preload_libraries "$WORK/later.so"
  need "n2 restarts" soon eval "ctl restart --force demo n2 &&
    gives $WORK/later.so sql n2 'show shared_preload_libraries'"
  sql n1 "create function own_record() returns void language c as '$WORK/later.so'"
  sql n1 "select own_record()"
  archived_row n1 7
  need "the repository names the library" soon has_noted later.so

  rm "$WORK/former.so"
  mv "$WORK"/later.{so,away}
  check "a restore names the library that it needs" \
    backup_refuses "later.so on this machine. Before" \
    drill restore --port "$SECOND_PORT" "$WORK/second"
  need "that attempt is discarded" backup_on drill discard "$WORK/second"
  mv "$WORK"/later.{away,so}
  need "a restore with it" backup_on drill restore --port "$SECOND_PORT" "$WORK/second"
  check "has the later commits" gives 7 second_sql "$ALL_NUMBERS"
  check "and loads it" \
    gives t second_sql "select current_setting('shared_preload_libraries') ~ 'later.so'"
  need "it is discarded" backup_on drill discard "$WORK/second"
  sql n1 "truncate numbers"
  need "a backup with that library" backup_on n1 now --type incr
  need "its last second is over" soon eval '! has_backups ".stop + 1 >= now"'
}

has_partial_segment() { [ -n "$(find "$WORK/repository" -name '*.partial-*' ! -name '*.tmp')" ]; }

has_segment() { archive_file "$1" | grep >/dev/null -v 'tmp$'; }

# The first leader is lost with two segments that it could not archive. Its successor is lost before
# it has archived a segment of its own.
commits_before_a_failover_come_back() {
  local row
  need "n2 streams" soon replicas_stream
  archived_row n1 -1
  mount_on n1 empty
  for row in 0 1; do
    sql n1 "insert into numbers values ($row)"
    SEGMENT=$(sql n1 "select pg_walfile_name(pg_switch_wal())")
  done
  sql n1 "insert into numbers values (2)"
  MOMENT=$(sql n1 "select now()")
  sql n1 "insert into numbers values (3)"
  need "n2 has the rows" soon gives -1,0,1,2,3 sql n2 "$ALL_NUMBERS"
  kill_node n1
  need "n2 leads" soon leader_is n2
  need "and archives the end of the first timeline" soon has_partial_segment
  need "and the segments that n1 has not archived" soon has_segment "$SEGMENT"
  kill_node n2
  mount_on n1 repository
  rm -rf "$WORK"/repository/demo/archive/main/*/0000000200000000
  check "a restore has the commits in these files" second_has -1,0,1,2,3 "recovered timeline 1"
  check "and can stop between them" second_has -1,0,1,2 "recovered timeline 1" --time "$MOMENT"
  node_start n2
  node_start n1
}

# The archive ends while a transaction is prepared, and the backup has no room for one.
a_raised_parameter_is_followed() {
  restart_n1_with max_prepared_transactions 5
  sql n1 "create table loaded as select 1 as i"
  in_first postgres "begin; truncate loaded; prepare transaction 'it''s open'"
  need "a restore" backup_on n1 restore --port "$SECOND_PORT" "$WORK/second"
  check "has the prepared transaction" \
    gives "it's open" second_sql "select gid from pg_prepared_xacts"
  need "it is discarded" backup_on n1 discard "$WORK/second"
}

# The transaction of the step before still locks its table.
a_good_backup_is_verified() {
  sql n1 "create database \"it's a=\\b\""
  sql n1 "create function inner_key(int) returns int immutable language sql as 'select \$1';
    create function key(int) returns int immutable language plpgsql
      as 'begin return inner_key(\$1); end';
    create table keys as select 1 as i; create index by_key on keys (key(i))"
  archived_row n1 0
  check "the verification passes, and names an index that it can't compare" \
    backup_says "index public.by_key in the database postgres is not compared" n1 verify
  sql n1 "commit prepared 'it''s open'"
  sql n1 "truncate numbers"

  as_user mkdir "$WORK/drill/bin"
  ln -s "$PG_BIN"/* "$WORK/drill/bin"
  rm "$WORK/drill/bin/pg_amcheck"
  sed -i "s|$PG_BIN|$WORK/drill/bin|" "$WORK/drill.yml"
  check "it names a missing package" backup_says "package contrib" drill verify
}

scenario_restore_hazards() {
  [ -z "$WORK" ] || end_cluster
  mounted_cluster "$(distant_schedule)" n1 n2
  sql n1 "create table numbers (i int)"
  a_dropped_database_comes_back
  a_drill_is_refused
  a_copy_runs_no_job
  a_raised_parameter_is_followed
  a_good_backup_is_verified
  a_later_extension_is_loaded
  commits_before_a_failover_come_back
  kill "${BACKUP_SERVICE[@]}"
}
