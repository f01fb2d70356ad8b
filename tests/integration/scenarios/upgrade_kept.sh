# Sourced by scenario.sh: major upgrades that keep a member on the old version.

is_kept() { ctl_says 0 list && ctl_named " $1 .*| kept " && ctl_named "$TO is open"; }
has_no_slot() {
  gives 0 sql "$1" "select count(*) from pg_replication_slots where slot_name = '$2'"
}
doctor_names() { grep -q "$1" <<<"$(ctl doctor 2>&1)"; }
rolls_back() {
  need "the rollback succeeds" ctl_says 0 upgrade --rollback --force
  say "$CTL"
}

# The new version begins two timelines in the shared archive. The kept member must follow neither.
scenario_upgrade_kept() {
  WAL_SEGMENT_MB=1 upgrade_cluster
  set_config '{"member_slots_ttl": 1}'
  writer_stop
  sql "$OLD" "select from pg_create_logical_replication_slot('copied', 'test_decoding')"
  need "the slot is copied" \
    soon gives 1 count_slots "$OTHER" "slot_name = 'copied' and not temporary"
  upgrade_succeeds --keep "$OTHER" --force
  need "list shows the choice" soon is_kept "$OTHER"
  check "doctor shows it" doctor_names upgrade-open
  check "remove-member refuses it" ctl_says 3 remove-member "$OTHER" --force
  check "the kept member holds no WAL back" soon has_no_slot "$OLD" "$OTHER"
  kill_all_of "$OTHER"
  need "its key expires" soon eval '! is_kept "$OTHER"'
  check "a rollback needs it" ctl_says 3 upgrade --rollback --force
  echo "site: spare-zone" >>"$WORK/$OTHER.yml"
  node_start "$OTHER"
  need "it is kept after a restart" soon is_kept "$OTHER"
  check "with its zone" ctl_named spare-zone
  check "and runs no server" no_process_of "$OTHER"
  check "it is no candidate" eval '! ctl switchover --force --candidate "$OTHER"'
  need "a rolling restart goes on without it" ctl_says 0 restart --rolling --force
  need "$REPLICA leads" soon leader_is "$REPLICA"
  need "the new version commits" shop "$REPLICA" -c "delete from orders; select pg_switch_wal()"
  list_slot late test_decoding
  need "the new version has a slot" soon gives 1 count_slots "$OLD" "slot_name = 'late'"

  mkdir "$WORK/$OTHER/data/system_identifiers"
  check "a failure on the kept member calls it off" ctl_says 4 upgrade --rollback --force
  rmdir "$WORK/$OTHER/data/system_identifiers"
  check "and has stopped nothing" leader_is "$REPLICA"
  rolls_back
  check "the command has named the loss" ctl_named "gives up every commit of PostgreSQL $TO"
  check "the kept member leads" leader_is "$OTHER"
  check "list names the slot that it lacks" soon ctl_shows list 'lost the logical slots \[late'
  check "no consumer can resume at a position of the new version" \
    gives 0 count_slots "$OTHER" "slot_type = 'logical' and wal_status <> 'lost'"
  sql "$OTHER" "select from pg_drop_replication_slot('copied')"
  need "the listed slot is given up" ctl_says 0 edit-config --force -q -s slots=null
  rolls_back
  client_start
  is_whole "$FROM"
  kept_its_files "$OTHER"
  check "no timeline has WAL of both versions" gives 4 timeline "$OTHER"

  upgrade_succeeds --keep "$REPLICA" --force
  need "finalize" ctl_says 0 upgrade --finalize --force
  is_whole "$TO"
  check "doctor shows no choice" eval '! doctor_names upgrade-open'
}

scenario_backup_rollback() {
  local first early
  [ -z "$WORK" ] || end_cluster
  WORK=$(mktemp -d "${TMPDIR:-/tmp}/spilo-cluster-XXXXXX")
  link_programs "$WORK/pg" "$FROM"
  link_programs "$WORK/pg" "$TO"
  PG_BIN=$WORK/pg/$FROM/bin
  backup_cluster
  drop_table n1 100
  early=$MOMENT
  upgrade_succeeds --keep n2 --force
  need "the upgraded data get a backup" soon has_backups ".version == \"$TO\""
  check "a restore of the cluster waits for the kept member's agent" \
    backup_refuses "members run: n1, n2" n2 restore-cluster --force
  first=$(backup_on n1 list --json | jq -c 'map(.label)')
  rolls_back
  need "the old version gets a new backup, and its last second is over" soon has_backups \
    ".version == \"$FROM\" and .stop + 1 < now and (.label as \$one | $first | index(\$one) | not)"
  need "n1 streams" soon replicas_stream
  drop_table n2 200
  table_comes_back "$MOMENT" 200
  table_comes_back "$early" 100
  check "the archive works" backup_on n2 pgbackrest check
  backup_cluster_ends
}
