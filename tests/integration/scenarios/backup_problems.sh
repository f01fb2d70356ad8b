# Sourced by scenario.sh: problems with backups that must be noticed. backup.sh has further helpers.

# ---- a cluster whose nodes reach the repository through links, which stand for mounts

mount_on() { as_user ln -sfn "$WORK/$2" "$WORK/$1/mnt"; } # mount_on NODE DIRECTORY
backup_service_start() {
  (become setpriv --pdeathsig TERM "$BIN/spilo-backup" -c "$WORK/$1.yml" run \
    >>"$WORK/$1.log" 2>&1 </dev/null) &
  BACKUP_SERVICE[$1]=$!
  disown $!
}
backup_service_stop() { # backup_service_stop NODE [SIGNAL]
  kill "-${2:-TERM}" "${BACKUP_SERVICE[$1]}" 2>/dev/null
  soon gone "${BACKUP_SERVICE[$1]}"
}
# A new service reads the repository at once, and not after up to a minute.
backup_service_restart() {
  backup_service_stop "$1" KILL
  backup_service_start "$1"
}
mounted_cluster() { # mounted_cluster SETTINGS NODE…: the first node leads
  local node
  WAL_SEGMENT_MB=1 cluster_create "${@:2}"
  as_user mkdir -m 700 "$WORK"/{repository,empty}
  for node in "${NODES[@]}"; do
    mount_on "$node" repository
    echo "backup: {repository: $WORK/$node/mnt, $1}" >>"$WORK/$node.yml"
    backup_service_start "$node"
  done
  node_start "$2"
  need "$2 makes the first backup" soon has_metric "$2" spilo_backup_age_seconds
  for node in "${@:3}"; do node_start "$node"; done
  need "the replicas stream" soon replicas_stream
}
# Prints a schedule that is not due during a scenario.
distant_schedule() { echo "schedule: '0 $(date -u -d '-2 hours' +%-H) * * *'"; }
backup_labels() { backup_on "$1" list --json | jq -r '.[].label'; }
backup_count() { backup_labels "$1" | wc -l; }
list_shows() { ctl list 2>/dev/null | grep >/dev/null -- "$1"; }
has_no_backup_problem() { has_metric "$1" 'spilo_backup_problem.* 0$'; }

# ---- the steps

an_earlier_release_is_adopted() {
  local node
  for node in n1 n2; do backup_service_stop "$node"; done
  need "the cluster forgets its repository" ctl_says 0 edit-config --force -s backup_repository=null
  rm "$WORK/repository/demo/repository-id"
  for node in n1 n2; do backup_service_start "$node"; done
  need "the leader adopts the repository" soon knows n2 backup_repository
  check "without a problem" soon has_no_backup_problem n1
  check "and without another backup" gives 1 backup_count n1
}

another_repository_is_refused() {
  local before has_failed='select failed_count > 0 from pg_stat_archiver'
  # This copy has a stanza for the same data, so pgBackRest would accept it.
  cp -a "$WORK/repository" "$WORK/split"
  rm "$WORK/split/demo/repository-id"
  before=$(find "$WORK/split" | sort)
  mount_on n2 split
  backup_service_restart n2
  check "a replica reports another repository" soon list_shows 'n2: .* is not the repository'
  check "and so does doctor" eval 'grep -q "is not the repository" <<<"$(ctl doctor -f json)"'

  need "a switchover" ctl_says 0 switchover --candidate n2 --force
  sql n2 "create table kept (); select from pg_switch_wal()"
  check "the leader keeps its WAL" soon gives t sql n2 "$has_failed"
  check "it makes no backup by hand" backup_refuses "is not the repository" n2 now
  check "the other repository is unchanged" test "$before" = "$(find "$WORK/split" | sort)"

  mount_on n2 empty
  backup_service_restart n2
  check "the message names a command" soon list_shows 'edit-config .* backup_repository=null'
  check "an empty mount point stays empty" gives "" ls "$WORK/empty"
  mount_on n1 empty
  need "that command" ctl_says 0 edit-config --force -s backup_repository=null
  need "starts the new repository" soon gives 1 backup_count n1
  check "and ends the problem" soon has_no_backup_problem n2
}

a_damaged_page_is_reported() {
  local file good
  good=$(backup_labels n2)
  sql n2 "create table damaged with (autovacuum_enabled = off) as select generate_series(1, 5000)"
  sql n2 checkpoint
  file=$(sql n2 "select pg_relation_filepath('damaged')")
  printf damaged | dd of="$WORK/n2/data/$file" bs=1 seek=30000 conv=notrunc status=none
  check "the backup names the damaged file" backup_refuses "checksum errors in $file" n2 now
  check "so does an incremental one" backup_refuses "errors in $file" n2 now --type incr
  check "the list marks them" has_backups '.errors == "page checksum errors"'
  backup_service_restart n2
  check "the leader reports the file" soon list_shows "checksum errors in $file"

  sql n2 "drop table damaged"
  sql n2 checkpoint
  check "the last good backup has not expired" has_backups ".label == \"$good\""
}

a_failing_expiry_is_reported() {
  local stuck
  stuck=$WORK/empty/demo/backup/main/$(backup_labels n2 | head -n 1)/bundle
  chmod 500 "$stuck"
  check "a backup by hand reports it" backup_refuses "can't expire" n2 now
  backup_service_restart n2
  check "the leader reports it" soon list_shows "can't expire"
  check "the damaged page is forgotten" eval '! list_shows checksum'
  chmod 700 "$stuck"
  backup_service_restart n2
  check "an expiry ends the problem" soon has_no_backup_problem n2
  check "and leaves one backup" gives 1 backup_count n2
}

a_backup_ends_with_its_leader() {
  local holed mark archive=$WORK/empty/demo/archive
  holed=$(backup_labels n2)
  mark=$(log_mark n2)
  need "n1 streams" soon replicas_stream
  rm "$WORK/empty/demo/backup/main/$holed/bundle/1"
  chmod -R u-w "$archive"/main/*/ # the next backup waits for its WAL
  backup_service_restart n2
  check "an incomplete backup is reported" soon list_shows "$holed lacks its file bundle/1"
  check "and marked in the list" has_backups '.errors == "incomplete"'
  need "a full backup begins, and waits" soon gives 1 sql n2 "select count(*) from pg_stat_activity
    where application_name = 'pgBackRest [backup]' and state = 'idle'
    and state_change < now() - interval '2 s'"

  kill_node n2
  chmod -R u+w "$archive"
  check "it is cancelled" soon logged_since n2 "$mark" 'cancelled, because n2 has stopped'
  need "the new leader makes a backup" soon has_backups '.errors == ""'
  check "and lets the incomplete one expire" soon gives 1 backup_count n1
  node_start n2
}

scenario_backup_problems() {
  [ -z "$WORK" ] || end_cluster
  mounted_cluster "keep: 1, $(distant_schedule)" n1 n2
  an_earlier_release_is_adopted
  another_repository_is_refused
  a_damaged_page_is_reported
  a_failing_expiry_is_reported
  a_backup_ends_with_its_leader
  kill "${BACKUP_SERVICE[@]}"
}

scenario_backup_refuses_upgrade() {
  # pgBackRest 2.55 is the first release that knows PostgreSQL 18.
  printf '%s\n' "pgBackRest 2.55" "$(pgbackrest version)" | sort -VC &&
    machine_lacks "a pgBackRest that does not know PostgreSQL $TO"
  two_versions
  mounted_cluster "$(distant_schedule)" n1 n2
  upgrade_fails --force
  check "each node names its pgBackRest" grep -q "on n1, n2: its pgBackRest can't read" <<<"$CTL"
  check "the old version still runs" runs_version n1 "$FROM"
  kill "${BACKUP_SERVICE[@]}"
}
