# Sourced by scenario.sh: restores of a whole cluster, and the verification of backups.

backup_says() { # backup_says TEXT NODE ARGUMENT…
  local output
  output=$(backup_on "${@:2}" 2>&1) || { say "$output"; return 1; }
  say "$output"
  [[ $output == *"$1"* ]]
}
is_archived() { [ -e "$WORK/$1/data/pg_wal/archive_status/$2.done" ]; }
# archived_row NODE NUMBER: commits a row in a segment of its own. Sets MOMENT and SEGMENT.
archived_row() {
  sql "$1" "insert into numbers values ($2)"
  MOMENT=$(sql "$1" "select now() at time zone 'UTC' || ' UTC'")
  SEGMENT=$(sql "$1" "select pg_walfile_name(pg_switch_wal())")
  need "$1 archives $SEGMENT" soon is_archived "$1" "$SEGMENT"
}
archive_file() { find "$WORK/repository" -name "$1-*"; }
ALL_NUMBERS="select string_agg(i::text, ',' order by i) from numbers"
second_has() { # second_has ROWS TEXT OPTION…
  free_port SECOND_PORT
  backup_says "$2" n1 restore --port "$SECOND_PORT" "${@:3}" "$WORK/second" &&
    gives "$1" second_sql "$ALL_NUMBERS" && backup_on n1 discard "$WORK/second"
}
is_restoring() { [ -e "$WORK/n1/data.restoring/restored/postmaster.pid" ]; }
n2_keeps_its_data() { ctl why 2>&1 | grep >/dev/null 'reinit --force.* n2'; }

refused_restores() { # refused_restores SEGMENT: the archive has later ones
  local file
  file=$(archive_file "$1")
  check "a restore asks first" backup_refuses "nothing was changed" n1 restore-cluster </dev/null
  mv "$file" "$WORK/segment"
  check "a gap is named" backup_refuses "it lacks $1" n1 restore-cluster --force
  check "and can be accepted" second_has 1,2 "recovered timeline 1" --until-gap
  head -c 100 "$WORK/segment" | as_user tee "$file" >/dev/null
  check "a damaged file is named" backup_refuses "$1 can't be read" n1 restore-cluster --force
  mv "$WORK/segment" "$file"
  check "these attempts leave nothing" gives "" find "$WORK/n1" -name 'data.*restor*'
  check "and the store has the cluster" ctl_says 0 show-config
}

all_data_are_lost() {
  stop_agent n2
  stop_agent n1
  as_user "$BIN/spiloctl" -c "$WORK/n1.yml" remove demo <<<$'demo\nYes I am aware' >/dev/null
  find "$WORK/n2/volume" -mindepth 1 -delete
  need "an empty node skips the abandoned backup, and asks nothing" \
    backup_says "the full backup" n2 restore-cluster </dev/null
  node_start n2
  need "it leads alone" soon leader_is n2
  check "with each archived row" gives 1,100 sql n2 "$ALL_NUMBERS"
}

scenario_restore_cluster() {
  local early late third attempt
  [ -z "$WORK" ] || end_cluster
  backup_cluster
  set_config '{"synchronous_mode": "quorum", "synchronous_mode_strict": true}' mode_strict
  sql n1 "create table numbers (i int)"
  archived_row n1 1
  early=$MOMENT
  sql n1 "select txid_current()"
  need "a backup that the rollback abandons" backup_on n1 now --type incr
  archived_row n1 2
  archived_row n1 3
  third=$SEGMENT late=$MOMENT
  archived_row n1 4
  set_config '{"maximum_lag_on_failover": 4711}' 4711

  check "a running node is not restored" backup_refuses "PostgreSQL runs" n1 restore-cluster --force
  stop_agent n2
  check "nor a running cluster" backup_refuses "members run: n1" n2 restore-cluster --force
  stop_agent n1
  refused_restores "$third"

  (become "$BIN/spilo-backup" -c "$WORK/n1.yml" restore-cluster --force &>/dev/null) &
  attempt=$!
  need "a restore is under way" soon is_restoring
  disown "$attempt"
  kill -KILL "$attempt"
  need "the next one rolls back" \
    backup_says "timeline 1 up to the commit" n1 restore-cluster --force --time "$early"
  check "the old data stay" test -e "$WORK"/n1/data.before-restore-*/PG_VERSION

  kill "${BACKUP_SERVICE[@]}" # so the abandoned backup stays the newest one
  node_start n2 # with the abandoned commits
  node_start n1
  need "the restored node leads" soon leader_is n1
  check "with the rows of that time" gives 1 sql n1 "$ALL_NUMBERS"
  check "and the latest configuration" knows n1 4711
  check "n2 keeps its later commits" soon n2_keeps_its_data
  need "until a reinit" ctl_says 0 reinit --force demo n2
  archived_row n1 100

  check "a time before the rollback gives its timeline" second_has 1,2,3 "timeline 1" --time "$late"
  all_data_are_lost
}

repository_files() {
  find "$WORK/repository" -type f ! -name 'in-use*' -printf '%p %s %T@\n' | sort
}
scratch_of() { find "$WORK/$1" -maxdepth 2 -name 'verify-demo-*'; }
is_verifying() { [ -e "$(scratch_of "$1")/restored/postmaster.pid" ]; }
listed() { ctl list | grep >/dev/null -- "$1"; }
schedule_verify() { # schedule_verify NODE SCHEDULE
  sed -i '/schedule_verify/d' "$WORK/$1.yml"
  echo "  schedule_verify: '$2'" >>"$WORK/$1.yml"
  kill -HUP "${BACKUP_SERVICE[$1]}"
}

# The function of the index changes its result, so the index lacks the rows of its table.
verification_finds_damage() {
  local key="function key(i int) returns int immutable language plpgsql as"
  sql n1 "create $key 'begin return i; end'; create index damaged on numbers (key(i))"
  sql n1 "create or replace $key 'begin return -i; end'"
  archived_row n1 3
  check "a damaged index fails" backup_refuses "amcheck fails" n2 verify
  check "and leaves no copy" gives "" scratch_of n2
  check "the leader shows it" soon has_metric n1 'spilo_backup_verification_problem.* 1$'
  check "and so does the doctor" eval '[[ $(ctl doctor -f json) == *backup-verification* ]]'
  sql n1 "drop index damaged"
  archived_row n1 4
}

# pgBackRest can read this segment, but PostgreSQL takes its first record for the end of the WAL.
verification_finds_bad_record() { # verification_finds_bad_record SEGMENT
  local file
  file=$(archive_file "$1")
  mv "$file" "$WORK/segment"
  as_user cp "$WORK/n1/data/pg_wal/$1" "$WORK/n1/$1"
  printf XXXX | dd of="$WORK/n1/$1" bs=1 seek=60 conv=notrunc status=none
  backup_on n1 pgbackrest archive-push "$WORK/n1/$1"
  check "a damaged record fails" backup_refuses "$1 has a damaged record" n2 verify
  rm "$(archive_file "$1")"
  mv "$WORK/segment" "$file"
}

scenario_verify() {
  local before attempt file
  [ -z "$WORK" ] || end_cluster
  backup_cluster
  sql n1 "create table numbers (i int)"
  archived_row n1 1
  file=$(archive_file "$SEGMENT")
  archived_row n1 2
  before=$(repository_files)
  check "a good backup passes" backup_says "pg_checksums finds no error" n2 verify
  check "the repository is only read" gives "$before" repository_files
  check "the copy is deleted" gives "" scratch_of n2
  mv "$file" "$WORK/segment"
  check "a gap fails" backup_refuses "the archive has a gap" n2 verify
  mv "$WORK/segment" "$file"
  verification_finds_bad_record "$SEGMENT"
  verification_finds_damage

  (become "$BIN/spilo-backup" -c "$WORK/n1.yml" verify &>/dev/null) &
  attempt=$!
  disown "$attempt"
  need "a verification is under way" soon is_verifying n1
  kill -KILL "$attempt"
  schedule_verify n1 '* * * * *'
  schedule_verify n2 '* * * * *'
  check "the service deletes what it has left" soon gives "" scratch_of n1
  need "the replica follows the schedule" soon logged_since n2 0 "is verified"
  check "which ends the problem" soon has_metric n1 'spilo_backup_verification_problem.* 0$'
  check "the leader verifies nothing" eval '! logged_since n1 0 "verification begins"'

  schedule_verify n2 ''
  check "the leader copies the success" \
    soon grep -q '"last"' "$WORK/n1/data.pgbackrest/backup.json.verification"
  stop_agent n2
  stop_agent n1
  node_start n1
  check "and shows it after a restart" soon listed 'Last test restore: [0-9]* \(s\|min\) ago$'
  kill "${BACKUP_SERVICE[@]}"
}
