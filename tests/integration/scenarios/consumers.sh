# Sourced by scenario.sh: the consumers of logical slots. Each scenario has a cluster of its own.
CONSUMER_PIDS=() SUBSCRIBER_PORT=

# consumer_cluster PARAMETERS: three nodes in strict quorum mode, with these further parameters.
consumer_cluster() {
  local node settings="synchronous_mode: quorum\n    synchronous_mode_strict: true"
  [ ${#NODES[@]} = 0 ] || end_cluster
  WAL_SEGMENT_MB=1 cluster_create n1 n2 n3
  for node in "${NODES[@]}"; do
    as_user sed -i -e "s/^    ttl:/    $settings\n&/" \
      -e "s|{max_connections: 50}|{max_connections: 50, wal_level: logical${1:+, $1}}|" \
      "$WORK/$node.yml"
    node_start "$node"
  done
  need "all replicas stream" soon replicas_stream
  client_start
  since
}
list_slot() { # list_slot NAME PLUGIN
  need "the slot $1 is listed" ctl_says 0 edit-config --force -q \
    -s "slots.$1={type: logical, database: postgres, plugin: '$2'}"
}
count_slots() { # count_slots NODE CONDITION
  sql "$1" "select count(*) from pg_replication_slots where $2" 2>/dev/null
}
# all_have_slots COUNT [CONDITION]: true if each running node has so many usable logical slots.
all_have_slots() {
  local node usable="slot_type = 'logical' and not temporary and wal_status <> 'lost'"
  for node in "${NODES[@]}"; do
    ! node_runs "$node" || gives "$1" count_slots "$node" "$usable and ${2:-true}" || return 1
  done
}
# Sets LEADER, and STANDBYS to the other running nodes. True if exactly these are the voters.
running_nodes_vote() {
  local node
  STANDBYS=()
  find_leader || return 1
  for node in "${NODES[@]}"; do
    if [ "$node" = "$LEADER" ]; then continue; fi
    if node_runs "$node"; then
      role_is "$node" quorum && streams "$node" && STANDBYS+=("$node") || return 1
    else
      [[ $(sql "$LEADER" "show synchronous_standby_names") != *"$node"* ]] || return 1
    fi
  done
  gives ${#STANDBYS[@]} sql "$LEADER" \
    "select count(*) from pg_stat_replication where sync_state = 'quorum' and state = 'streaming'"
}
switch_over() { # switch_over N: to the Nth standby, counted round
  need "the standbys vote" soon running_nodes_vote
  OLD=$LEADER
  need "a switchover" ctl_says 0 switchover --candidate "${STANDBYS[$1 % ${#STANDBYS[@]}]}" --force
  need "another node leads" soon new_leader "$OLD"
}
ctl_shows() { [[ $(ctl "$1" 2>&1) =~ $2 ]]; } # ctl_shows COMMAND PATTERN
doctor_spares_slots() { ! ctl_shows doctor 'consumer-(ahead|stalled)|slot-(lost|plugin|copy)'; }

# ---- a subscription and pg_recvlogical ----

WRITTEN="select n || ' ' || node from spilo_writes"
subscriber_sql() { "$PG_BIN/psql" -XAtq -h "$WORK" -p "$SUBSCRIBER_PORT" -U postgres -c "$1"; }
subscribed_rows() { subscriber_sql "$WRITTEN" | sort; }
streamed_rows() { # a change can come twice
  sed -nE 's/^table public.spilo_writes: INSERT: n[^:]*:([0-9]+) node[^:]*:([0-9]+).*/\1 \2/p' \
    "$WORK/stream" | sort -u
}
any_primary() {
  local node hosts='' ports=''
  for node in "${NODES[@]}"; do hosts+=,$(node_host "$node") ports+=,${PG_PORT[$node]}; done
  echo "host=${hosts#,} port=${ports#,} user=postgres password=$SUPERUSER_PASSWORD" \
    "dbname=postgres target_session_attrs=read-write"
}
consumer_run() { # consumer_run PROGRAM ARGUMENT…
  (become "$PG_BIN/$1" "${@:2}" >"$WORK/$1.out" 2>&1 </dev/null) &
  CONSUMER_PIDS+=($!)
  disown $!
}
subscriber_start() {
  free_port SUBSCRIBER_PORT
  as_user "$PG_BIN/initdb" -N -A trust -U postgres -D "$WORK/subscriber" >/dev/null
  consumer_run postgres -D "$WORK/subscriber" -p "$SUBSCRIBER_PORT" -k "$WORK" -h '' \
    -c shared_buffers=16MB -c fsync=off -c wal_retrieve_retry_interval=200ms \
    -c wal_receiver_status_interval=1s
  need "the subscriber runs" soon gives 1 subscriber_sql "select 1"
  subscriber_sql "create table spilo_writes (n bigint, node int, at timestamptz)"
  need "it subscribes" subscriber_sql "create subscription rows connection '$(any_primary)'
    publication writes with (copy_data = false)"
}
stream_start() {
  consumer_run pg_recvlogical -d "$(any_primary)" -S stream --start -F 1 -s 1 -f "$WORK/stream"
}
consumers_end() {
  local pid
  for pid in "${CONSUMER_PIDS[@]}"; do kill -INT "$pid" && wait_for 60 gone "$pid"; done
  CONSUMER_PIDS=()
}
consumers_have() { # consumers_have N: true if both have this row, or a later one
  gives t subscriber_sql "select max(n) >= $1 from spilo_writes" &&
    streamed_rows | awk -v n="$1" '$1 >= n { found = 1 } END { exit !found }'
}
consumers_follow() { # consumers_follow TEXT
  need "the client writes" soon acks_grow "$(acks)"
  need "a leader" soon find_leader
  need "the consumers follow $1" soon consumers_have \
    "$(sql "$LEADER" "select max(n) from spilo_writes")"
}
# The primary has a commit that no standby gets. A consumer that read it would be ahead.
kill_leader_with_unconfirmed_commit() {
  local senders
  need "the standbys vote" soon running_nodes_vote
  OLD=$LEADER
  mapfile -t senders < <(sql "$OLD" "select pid from pg_stat_replication where sync_priority > 0")
  kill -STOP "${senders[@]}"
  need "a commit waits" soon gives t sql "$OLD" \
    "select count(*) > 0 from pg_stat_activity where wait_event = 'SyncRep'"
  a_while 0.5
  kill_node "$OLD"
  need "another node leads" soon new_leader "$OLD"
  node_start "$OLD"
}
slots_have_passed() { # slots_have_passed POSITION: true if no slot of any node keeps older WAL
  local node
  sql "$LEADER" checkpoint
  for node in "${NODES[@]}"; do
    gives 0 count_slots "$node" "restart_lsn < '$1'" || return 1
  done
}

# SWITCHOVERS and KILLS come in turns. In two of five rounds, a standby is down.
scenario_consumers() {
  local switchovers=${SWITCHOVERS:-2} kills=${KILLS:-1} round rounds down='' first last
  rounds=$((switchovers + kills))
  consumer_cluster
  need "a publication" sql "$LEADER" "create publication writes for table spilo_writes"
  # The subscription makes its own slot, which is not listed. The agent makes the other one.
  subscriber_start
  need "the subscription reads its slot" soon gives 1 count_slots "$LEADER" \
    "slot_name = 'rows' and active"
  list_slot stream test_decoding
  need "each node has them" soon all_have_slots 2 failover
  stream_start
  consumers_follow "the first primary"
  first=$(sql "$LEADER" "select max(n) from spilo_writes")

  for ((round = 0; round < rounds; round++)); do
    need "each node has the slots" soon all_have_slots 2 failover
    if ((round % 5 == 1)); then
      need "the standbys vote" soon running_nodes_vote
      down=${STANDBYS[0]}
      kill_node "$down"
      consumers_follow "while $down is down"
    fi
    if (((round + 1) * kills / rounds > round * kills / rounds)); then
      kill_leader_with_unconfirmed_commit
    else
      switch_over "$round"
    fi
    consumers_follow "round $round"
    if ((round % 5 == 2 || round == rounds - 1)) && [ -n "$down" ]; then
      node_start "$down"
      down=''
    fi
  done

  settle
  need "the standbys vote" soon running_nodes_vote
  need "each node has the slots" soon all_have_slots 2 failover
  check "no slot keeps old WAL" soon slots_have_passed \
    "$(sql "$LEADER" "select pg_current_wal_lsn()")"
  check "doctor finds no problem of the slots" soon doctor_spares_slots
  judge
  lost_none
  writer_stop
  last=$(sql "$LEADER" "select max(n) from spilo_writes")
  need "the consumers get the last row" soon consumers_have "$last"
  followed() { awk -v first="$first" -v last="$last" '$1 >= first && $1 <= last'; }
  sql "$LEADER" "$WRITTEN" | sort | followed >"$WORK/rows"
  check "the subscriber has exactly the cluster's $(wc -l <"$WORK/rows") rows" \
    diff "$WORK/rows" <(subscribed_rows | followed)
  check "pg_recvlogical has them, too" diff "$WORK/rows" <(streamed_rows | followed)
  consumers_end
  end_cluster
}

# ---- single cases ----

changes_in() { # changes_in NODE SLOT TEXT: true if the slot has a change with this text
  [ "$(sql "$1" "set statement_timeout = '60s'; select count(*) > 0
    from pg_logical_slot_get_changes('$2', null, null) where data like '%$3%'")" = t ]
}

# A slot without the flag, a silent standby, a lost slot, and sync_replication_slots.
scenario_consumer_cases() {
  local sender
  consumer_cluster
  need "the standbys vote" soon running_nodes_vote
  sql "$LEADER" "select pg_create_logical_replication_slot('feed', 'test_decoding')" >/dev/null
  list_slot feed test_decoding
  need "an existing slot and its copies get the flag" soon all_have_slots 1 failover

  need "the standbys vote" soon running_nodes_vote
  sender=$(sql "$LEADER" "select pid from pg_stat_replication where sync_priority > 0 limit 1")
  kill -STOP "$sender"
  sql "$LEADER" "create table past_silence as select 1"
  check "a silent standby does not stop the consumer" changes_in "$LEADER" feed past_silence
  kill -CONT "$sender"

  # During a pause the replicas copy no slot.
  need "the standbys vote" soon running_nodes_vote
  OLD=$LEADER
  need "a pause" ctl_says 0 pause --wait
  list_slot late test_decoding
  need "doctor misses the copies" soon ctl_shows doctor slot-copy
  need "the replicas miss them" soon ctl_shows list "no usable copy"
  kill_node "$OLD"
  need "the pause ends" ctl_says 0 edit-config --force -q -s pause=null
  need "the standbys wait for an operator" soon logged_since "${STANDBYS[0]}" 0 "was paused when"
  need "a failover" soon ctl_says 0 failover --candidate "${STANDBYS[0]}" --force
  need "a node without a copy leads" soon new_leader "$OLD"
  node_start "$OLD"
  check "doctor names the lost slot" soon ctl_shows doctor slot-lost
  check "list names it" soon ctl_shows list "lost the logical slots"
  check "the slot is not created again" gives 0 count_slots "$LEADER" "slot_name = 'late'"
  need "the slot is given up" ctl_says 0 edit-config --force -q -s slots.late=null
  settle

  need "PostgreSQL is to copy the slots" ctl_says 0 edit-config --force -q \
    -p sync_replication_slots=on -s 'ignore_slots=[{name: own}]'
  need "the leader knows it" soon gives on sql "$LEADER" "show sync_replication_slots"
  sql "$LEADER" "select pg_create_logical_replication_slot('own', 'test_decoding',
    failover => true)" >/dev/null
  check "the agents keep their copies, and add one" soon all_have_slots 2 "not synced"
  end_cluster
}

# Each psql keeps its replication connection while it runs the next one.
refuses_seventh_client() {
  local client
  client="'$PG_BIN/psql' -X '$(any_primary) replication=database' -f '$WORK/nested.sql'"
  echo "\\! $client" >"$WORK/nested.sql"
  [[ $(sh -c "$client" 2>&1) == *"can have 6 of the 10"* ]]
}

# Slots that users create, and that the configuration never lists.
scenario_own_slots() {
  local node server create="select from pg_create_logical_replication_slot"
  consumer_cluster
  need "the standbys vote" soon running_nodes_vote
  need "a slot is ignored" ctl_says 0 edit-config --force -q -s 'ignore_slots=[{name: scratch}]'
  sql "$LEADER" "select from pg_create_physical_replication_slot('barman', true)"
  server=$(postmaster "${STANDBYS[0]}")
  for node in scratch pg_1_sync_2_3 capture; do
    sql "$LEADER" "$create('$node', 'test_decoding')"
  done
  all_have_capture() {
    for node in "${NODES[@]}"; do
      gives "$1" count_slots "$node" "slot_name = 'capture'" || return 1
    done
  }
  need "a first read" "$PG_BIN/psql" -XAtq "$(any_primary)" \
    -c "select from pg_logical_slot_peek_changes('capture', null, 1)"
  check "it has waited for the copies" all_have_capture 1
  check "and has not timed out" eval '! grep -rq "a failover can lose" "$WORK"/*.log'
  check "consumers wait for the standbys" gives on sql "$LEADER" "show spilo.hold_consumers"
  need "each node has the slot" soon all_have_capture 1
  need "the standbys vote" soon running_nodes_vote
  check "the replica has not restarted" gives "$server" postmaster "${STANDBYS[0]}"
  check "a replica has no other copy" gives 1 count_slots "${STANDBYS[0]}" "slot_type = 'logical'"
  check "it sends feedback" gives on sql "${STANDBYS[0]}" "show hot_standby_feedback"
  check "the primary has kept Barman's slot" gives 1 count_slots "$LEADER" "slot_name = 'barman'"

  check "the module knows the members" refuses_seventh_client

  sql "$LEADER" "create table before_switchover as select 1"
  switch_over 0
  check "the consumer continues" soon changes_in "$LEADER" capture before_switchover
  check "the demoted primary keeps only the ignored slot and its copy" \
    soon gives "capture,scratch" \
    sql "$OLD" "select string_agg(slot_name, ',' order by slot_name) from pg_replication_slots
      where slot_name !~ '^n[0-9]'"

  need "the standbys vote" soon running_nodes_vote
  sql "$LEADER" "create table before_failover as select 1"
  OLD=$LEADER
  kill_node "$OLD"
  need "another node leads" soon new_leader "$OLD"
  node_start "$OLD"
  # The agent may still be advancing the copy, and PostgreSQL then refuses the consumer.
  check "the consumer continues again" soon changes_in "$LEADER" capture before_failover
  need "each node has the slot" soon all_have_capture 1
  check "the configuration does not list it" eval '! ctl_shows show-config capture'

  sql "$LEADER" "select from pg_drop_replication_slot('capture')"
  check "a drop on the primary drops each copy" soon all_have_capture 0
  end_cluster
}

# The newest minor versions refuse wal2json unless output_plugin_libraries names it.
scenario_consumer_plugin() {
  [ -e "$PG_BIN/../lib/wal2json.so" ] || skip "wal2json is not installed"
  consumer_cluster
  list_slot feed wal2json
  need "each node has the slot" soon all_have_slots 1
  need "the standbys vote" soon running_nodes_vote
  sql "$LEADER" "create table before_switchover as select 1"
  switch_over 0
  check "the consumer continues" changes_in "$LEADER" feed before_switchover
  check "doctor finds no problem of the slot" soon doctor_spares_slots
  say "$(sql "$LEADER" "select version(), current_setting('output_plugin_libraries', true)")"
  end_cluster
}
