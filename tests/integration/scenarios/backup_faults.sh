# Sourced by scenario.sh: a client writes while backups are made, and while nodes and the repository
# fail. Between the faults, databases are dropped, parameters raised, transactions prepared, and a
# drill is tried. Then each listed backup and some marked points are restored and checked.
#
# Variables: each fault happens FAULT_ROUNDS times (1). SEED chooses their order and details; the
# output shows it. backup_problems.sh has the cluster.

declare -A FAULTS_DONE

choose() { # choose VARIABLE WORD…
  local words=("${@:2}")
  printf -v "$1" %s "${words[RANDOM % ${#words[@]}]}"
}
# Backups from all sources, scheduled or by hand, have a worker process while they copy files.
a_backup_runs() { pgrep -f "pgbackrest --config=$WORK/.* backup:local" >/dev/null; }

# ---- the faults. Each one ends by itself; LEADER is set.

fault_switchover() {
  local candidate others
  mapfile -t others < <(printf '%s\n' "${NODES[@]}" | grep -vx "$LEADER")
  choose candidate "${others[@]}"
  ctl_says 0 switchover --candidate "$candidate" --force || : # it may be refused
}
fault_leader_killed() { # its backup service goes on
  local node=$LEADER
  kill_node "$node"
  need "another node leads" soon new_leader "$node"
  a_while $((RANDOM % 10))
  node_start "$node"
}
fault_machine_lost() {
  local node=$LEADER
  backup_service_stop "$node" KILL
  fault_leader_killed
  backup_service_start "$node"
}
fault_backup_frozen() { # it wakes up when another node leads, and has had time for its own backup
  local frozen
  mapfile -t frozen < <(pgrep -f "spilo-backup -c $WORK/$LEADER.yml|=$WORK/$LEADER/.* backup")
  kill -STOP "${frozen[@]}" 2>/dev/null
  fault_leader_killed
  a_while $((RANDOM % 15))
  kill -CONT "${frozen[@]}" 2>/dev/null
}
fault_service_killed() { backup_service_restart "$LEADER"; }
repository_away() { # repository_away DIRECTORY: for some seconds, at times with a failover
  local node nodes meanwhile
  choose nodes "$LEADER" "${NODES[*]}"
  choose meanwhile : : fault_switchover fault_leader_killed
  for node in $nodes; do mount_on "$node" "$1"; done
  a_while $((2 + RANDOM % 12))
  say "  on $nodes, meanwhile: $meanwhile"
  "$meanwhile"
  for node in $nodes; do mount_on "$node" repository; done
}
fault_unmounted() { repository_away empty; }
fault_unreadable() { repository_away closed; }

one_fault() { # one_fault NAME
  local fault=$1 type by_hand=""
  choose type full diff incr scheduled scheduled
  find_leader
  sql "$LEADER" "update ballast set text = md5(text) where id / 2000 = $((RANDOM % 50))"
  if [ "$type" != scheduled ]; then
    backup_on "$LEADER" now --type "$type" >>"$WORK/by-hand.log" 2>&1 &
    by_hand=$!
  fi

  # Most faults are to hit a backup.
  local during=""
  ! wait_for 15 a_backup_runs || during=" during a backup"
  a_while "0.$((RANDOM % 10))"
  say "${SECONDS}s: $fault$during on $LEADER ($type)"
  FAULTS_DONE[$fault$during]=$((${FAULTS_DONE[$fault$during]:-0} + 1))
  "fault_$fault"
  [ -z "$by_hand" ] || need "the backup by hand ends" soon gone "$by_hand"
  settle
  a_while $((RANDOM % 8))
}

# ---- the events between the faults. LEADER is set.

MARKS=() # each has its number, the four kinds of target, and the state at that point
MARKED_STATE="select concat_ws(' ', (select string_agg(i::text, ',' order by i) from ledger),
  (select string_agg(datname, ',' order by datname) from pg_database where datallowconn),
  (select string_agg(gid, ',' order by gid) from pg_prepared_xacts))"

mark() {
  local number=${#MARKS[@]} xid
  kill -STOP "$WRITER_PID" # so all kinds of target mean the same commits
  xid=$(sql "$LEADER" "insert into ledger values ($number) returning txid_current()")
  MARKS+=("$number|$xid|$(sql "$LEADER" "select pg_create_restore_point('mark $number'), now(),
    ($MARKED_STATE)")")
  kill -CONT "$WRITER_PID"
}
event_dropped_database() {
  sql "$LEADER" "create database doomed"
  mark
  sql "$LEADER" "drop database doomed"
}
event_raised_parameter() {
  local name
  choose name max_prepared_transactions max_locks_per_transaction max_connections
  raise "$name"
  mark
}
raise() { # raise PARAMETER
  local value node
  value=$(($(sql "$LEADER" "show $1") + 5))
  set_config "{\"postgresql\": {\"parameters\": {\"$1\": $value}}}" "\"$1\": $value"
  for node in $(printf '%s\n' "${NODES[@]}" | grep -vx "$LEADER") "$LEADER"; do
    need "$node restarts with $1" soon eval "gives $value sql $node 'show $1' ||
      { ctl restart --force demo $node &>/dev/null; false; }"
  done
  settle
  find_leader
}
event_prepared_transaction() {
  [ "$(sql "$LEADER" "show max_prepared_transactions")" != 0 ] || raise max_prepared_transactions
  sql "$LEADER" "begin; insert into ledger values (1000 + ${#MARKS[@]}); prepare transaction 'open'"
  mark
  sql "$LEADER" "commit prepared 'open'"
}
# The drill has the cluster's name and repository, but its own keys and data directory.
event_drill() {
  as_user mkdir -p -m 700 "$WORK/drill"
  sed "/^namespace:/d; 1i namespace: /drill
    s|$WORK/n1/data|$WORK/drill/data|; s|$WORK/store.db|$WORK/drill/store.db|" "$WORK/n1.yml" |
    as_user tee "$WORK/drill.yml" >/dev/null
  check "a drill is refused" backup_refuses "has just written" drill restore-cluster --force
  mark
}
one_event() { # each kind has its turn, in the order of the seed
  local events=(dropped_database raised_parameter prepared_transaction drill)
  local event=${events[(${#MARKS[@]} + FIRST_EVENT) % ${#events[@]}]}
  find_leader
  say "${SECONDS}s: $event"
  "event_$event"
  # A commit that the replicas confirm protects the mark from the next fault.
  sql "$LEADER" "insert into ledger values (-${#MARKS[@]})"
}

# ---- the restores

# Prints the rows that were acknowledged before this time, in seconds since 1970.
rows_before() {
  awk -v end="$1" -v offset="$WRITER_CLOCK" '$3 / 1e9 + offset < end - 0.05 { print $1 }' \
    "$WORK/acks" | sort
}
# Prints the rows that were sent after this time. The first later answer can be for an earlier row.
rows_after() {
  awk -v end="$1" -v offset="$WRITER_CLOCK" \
    '$3 / 1e9 + offset > end + 0.05 && later++ { print $1 }' "$WORK/acks" | sort
}
second_is_sound() { # second_is_sound TIME [STATE at a mark]
  local missing
  [ -z "${2:-}" ] || check "it has the state of the mark, $2" gives "$2" second_sql "$MARKED_STATE"
  [[ ${2:-} != *doomed* ]] || check "with the dropped database" in_second doomed select
  check "it has no later row" \
    gives "" comm -12 <(rows_after "$1") <(second_sql "select n from spilo_writes" | sort)
  missing=$(comm -23 <(rows_before "$1") <(second_sql "select n from spilo_writes" | sort) | wc -l)
  check "it has the $(rows_before "$1" | wc -l) acknowledged rows" test "$missing" = 0
  check "and the other table" gives 100000 second_sql "select count(*) from ballast"
  [[ ${2:-} != *open ]] || second_sql "rollback prepared 'open'"
  check "it passes pg_amcheck" as_user "$PG_BIN/pg_amcheck" -h "$WORK/second" -p "$SECOND_PORT" \
    -U postgres --install-missing --heapallindexed postgres
}
# A restore may fail only inside of DROP DATABASE, or at a WAL segment that is really missing.
names_a_real_cause() { # names_a_real_cause OUTPUT [STATE at a mark]
  [[ -z ${2:-} && $1 == *"had already begun at the target for doomed"* ]] && return
  [[ $1 =~ lacks\ ([0-9A-F]{24}) ]] &&
    [ -z "$(find "$WORK/repository/demo/archive" -name "${BASH_REMATCH[1]}-*")" ]
}
restore_and_judge() { # restore_and_judge TIME STATE OPTION…: RESTORED is the command's output
  if RESTORED=$(backup_on n1 restore --port "$SECOND_PORT" "${@:3}" "$WORK/second" 2>&1); then
    second_is_sound "$1" "$2"
    restored=$((restored + 1))
  else
    say "$RESTORED"
    check "the failure names its cause" names_a_real_cause "$RESTORED" "$2"
    refused=$((refused + 1))
  fi
  [ ! -e "$WORK/second" ] || need "it is discarded" backup_on n1 discard "$WORK/second"
}
# The target of each backup is a random time before the end of the next one.
restore_each_backup() { # restore_each_backup END
  local label stop next errors target holed=""
  while read -ru 3 label stop next errors; do
    target=$((stop + 1 + RANDOM % (next - stop > 2 ? next - stop - 2 : 1)))
    say "${SECONDS}s: $label, $((target - stop)) s after its end${errors:+: $errors}"
    restore_and_judge "$target" "" --time "$(date -u -d "@$target" '+%F %T+00')"
    if [ "$errors" = incomplete ] || [ "${label%%_*}" = "$holed" ]; then
      holed=${label%%_*} incomplete=$((incomplete + 1)) # the restore has used an earlier backup
    else
      check "the restore has used this backup" \
        grep -q "backup of $(date -u -d "@$stop" '+%F %T')" <<<"$RESTORED"
    fi
  done 3< <(backup_on n1 list --json | jq -r --argjson last "$1" \
    '. as $all | keys[] | $all[.] + {next: ($all[. + 1].stop // $last)}
       | "\(.label) \(.stop) \(.next) \(.errors)"')
}

# Restores the last marks that the kept backups reach, each with another kind of target.
restore_marks() {
  local first number xid lsn time state target
  first=$(backup_on n1 list --json | jq 'map(select(.errors == "")) | first.stop')
  while IFS='|' read -ru 3 number xid lsn time state; do
    [ "$(date -d "$time" +%s)" -gt $((first + 1)) ] || continue
    target=("--xid=$xid" "--lsn=$lsn" "--name=mark $number" "--time=$time")
    target=("${target[(number + number / 4 + FIRST_TARGET) % 4]}")
    say "${SECONDS}s: mark $number, ${target[0]}"
    restore_and_judge "$(date -d "$time" +%s.%N)" "$state" "${target[0]}"
  done 3< <(printf '%s\n' "${MARKS[@]}" | tail -n 12)
}

scenario_backup_faults() {
  local seed=${SEED:-$((SRANDOM % 32768))} end fault left node restored=0 refused=0 incomplete=0
  local schedules="schedule: '*/3 * * * *', schedule_diff: '*/2 * * * *'"
  schedules+=", schedule_incr: '* * * * *'"
  [ -z "$WORK" ] || end_cluster
  say "SEED=$seed FAULT_ROUNDS=${FAULT_ROUNDS:=1}"
  RANDOM=$seed
  FIRST_EVENT=$RANDOM FIRST_TARGET=$RANDOM
  mounted_cluster "keep: 8, $schedules, processes: 1" n1 n2 n3
  as_user mkdir -m 0 "$WORK/closed"
  set_config '{"synchronous_mode": "quorum", "synchronous_mode_strict": true}' quorum
  need "the replicas are voters" soon has_mode
  sql n1 "create table ballast (id int primary key, text text); create table ledger (i int);
          insert into ballast select i, md5(i::text) from generate_series(1, 100000) i"
  WRITER_CLOCK=$(awk -v own="$(now)" -v wall="$EPOCHREALTIME" \
    'BEGIN { printf "%f", wall - own / 1e9 }')
  client_start
  need "a backup with both tables" backup_on n1 now
  need "the earlier ones expire" soon backup_on n1 pgbackrest expire --repo1-retention-full=1
  since

  for _ in $(seq "$FAULT_ROUNDS"); do
    left=(switchover leader_killed machine_lost backup_frozen service_killed unmounted unreadable)
    while [ ${#left[@]} != 0 ]; do
      choose fault "${left[@]}"
      read -ra left <<<"${left[*]/$fault/}"
      one_event
      one_fault "$fault"
    done
  done
  for fault in "${!FAULTS_DONE[@]}"; do say "${FAULTS_DONE[$fault]} times: $fault"; done
  judge
  lost_none

  # The list must not change any more, and each target needs a later commit.
  find_leader
  need "the backups work again" soon has_backups ".start > $EPOCHSECONDS and .errors == \"\""
  for node in "${NODES[@]}"; do backup_service_stop "$node" KILL; done
  a_while 3
  end=$EPOCHSECONDS
  a_while 1
  settle
  writer_stop
  free_port SECOND_PORT
  restore_each_backup "$end"
  restore_marks
  say "${SECONDS}s: the end of the archive"
  restore_and_judge "$((end + 86400))" ""
  say "figures: $(acks) rows, $restored restores, $refused refused, $incomplete incomplete"
  client_start
}
