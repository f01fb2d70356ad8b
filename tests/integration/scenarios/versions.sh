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
