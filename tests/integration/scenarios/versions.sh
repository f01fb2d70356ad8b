# Sourced by scenario.sh: behaviour of single versions of PostgreSQL.

scenario_version_19() {
  local mark
  shared_cluster
  replicas
  check "the lock table has its usual capacity" gives 128 sql "$OLD" "show max_locks_per_transaction"
  set_config '{"postgresql": {"parameters": {"wal_sender_shutdown_timeout": 0, "work_mem": "9MB"}}}' 9MB
  need "the parameters are applied" soon gives 9MB sql "$OLD" "show work_mem"
  check "a stop still waits for the replicas" gives -1 sql "$OLD" "show wal_sender_shutdown_timeout"

  set_config '{"slots": {"feed": {"type": "logical", "database": "postgres", "plugin": "test_decoding"}}}' feed
  need "a logical slot reaches $REPLICA" soon gives 1 sql "$REPLICA" "select count(*) from pg_replication_slots where slot_name = 'feed'"
  settle
  mark=$(log_mark "$OLD")
  need "a switchover" ctl_says 0 switchover --candidate "$REPLICA" --force
  settle
  judge
  lost_none
  check "the checkpoint before the stop has worked" eval '! logged_since "$OLD" "$mark" "WARNING.*CHECKPOINT"'
  check "wal_level was not raised" gives replica sql "$REPLICA" "show wal_level"
  check "the slot has changes" gives t sql "$REPLICA" "select count(*) > 0 from pg_logical_slot_peek_changes('feed', null, 5)"
}

# PostgreSQL finds its libraries relative to its binary.
install_release() { # install_release NAME: a copy of PostgreSQL, to which the link `current` leads
  local option from
  for option in pkglibdir sharedir bindir; do
    from=$("$PG_BIN/pg_config" --$option)
    mkdir -p "$WORK/$1$from"
    ln -s "$from"/* "$WORK/$1$from"
  done
  cp --remove-destination "$from/postgres" "$WORK/$1$from"
  ln -sfn "$1" "$WORK/current"
}
# The running servers then fail to load the library, as they do if its new file needs a new symbol.
update_packages() { # update_packages OLD NEW LIBRARY
  install_release "$2"
  rm "$WORK/$1$("$PG_BIN/pg_config" --pkglibdir)/$3.so"
}

scenario_updated_packages() {
  local node server
  shared_cluster
  install_release first
  sed -i "s|bin_dir: .*|bin_dir: $WORK/current$("$PG_BIN/pg_config" --bindir)|" "$WORK"/n?.yml
  for node in "${NODES[@]}"; do node_kill "$node" HUP; done
  need "the servers run the copy" ctl_says 0 restart --rolling --force

  shared_cluster
  replicas
  server=$(postmaster "$OTHER")
  update_packages first second plpgsql
  need "a switchover" ctl_says 0 switchover --force --candidate "$REPLICA"
  settle
  check "the new primary can load each library" sql "$REPLICA" "do 'begin end'"
  check "a standby that streams keeps running" gives "$server" postmaster "$OTHER"
  need "but it needs a restart" soon ctl_shows list 'plpgsql: not loadable'
  need "which it gets" ctl_says 0 restart --rolling --pending --force

  shared_cluster
  update_packages second third libpqwalreceiver
  need "a restart of the primary ends the streams" ctl_says 0 restart demo "$OLD" --force
  settle
  judge
  lost_none
}
