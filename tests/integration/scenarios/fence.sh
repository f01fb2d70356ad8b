# Sourced by scenario.sh, with NETWORK=1: failovers in the synchronous modes. A standby fences itself before it votes, and revokes the lock of a leader
# that refuses its connections. No acknowledged row may be lost, even if the old primary still runs. Each round uses the next of these modes:
FENCE_MODES=(quorum on strict)
FENCE_ROUND=0 FENCE_TURN=0
RETURNED_AT=0 # when an agent last started or got a new session
declare -A MARK

# Begins a round. OLD is the leader, REPLICA a standby that commits wait for, and OTHER the third node.
fence_round() { # fence_round [SETTING=VALUE…]
  local node setting options=() synchronous=true strict=false
  MODE=${ONLY_MODE:-${FENCE_MODES[FENCE_TURN++ % ${#FENCE_MODES[@]}]}}
  FENCE_ROUND=$((FENCE_ROUND + 1))
  [ "$MODE" != quorum ] || synchronous=quorum
  [ "$MODE" != strict ] || strict=true
  say "mode: $MODE"
  # Most rounds end with a rewind, which copies all WAL segments. A standby gives up a revocation
  # that the store does not take in time, so the store must not wait for a CPU.
  [ ${#NODES[@]} != 0 ] ||
    { WAL_SEGMENT_MB=1 STORE_NICE=-10 start_cluster && RETURNED_AT=$SECONDS; }
  for setting in "ttl=$TTL" failsafe_mode=true fast_failover=true silence_timeout=0 "synchronous_mode=$synchronous" "synchronous_mode_strict=$strict" "$@"; do
    options+=(-s "$setting")
  done
  # Each node has its own host, and refuses a PATCH /config from another host without a password.
  need "the configuration is changed" ctl_says 0 edit-config --force -q "${options[@]}" -s "round$FENCE_ROUND=true"
  for node in "${NODES[@]}"; do need "$node knows it" soon knows "$node" "\"round$FENCE_ROUND\": true"; done
  need "all replicas stream" soon replicas_stream
  need "commits wait for the standbys" soon has_voters
  OLD=$LEADER
  [[ $* == *fast_failover=false* ]] || need "it may be replaced early" soon gate_is closed
  [[ $* == *failsafe_mode=false* ]] || need "all members can promise" soon all_in_failsafe
  for node in "${NODES[@]}"; do MARK[$node]=$(log_mark "$node"); done
}
has_voters() { # sets REPLICA, OTHER and VOTERS
  local shown=sync senders="async sync"
  replicas
  role_is "$REPLICA" sync || { local first=$REPLICA && REPLICA=$OTHER OTHER=$first; }
  VOTERS=("$REPLICA")
  [ "$MODE" != quorum ] || VOTERS+=("$OTHER") shown=quorum senders="quorum quorum"
  role_is "$REPLICA" $shown && role_is "${VOTERS[-1]}" $shown && ! role_is "$OTHER" sync &&
    [ "$(sql "$LEADER" "select string_agg(sync_state, ' ' order by sync_state) from pg_stat_replication")" = "$senders" ]
}
all_in_failsafe() { PATIENCE=2 http GET "${REST_PORT[$OLD]}" /failsafe && [[ $HTTP_BODY == *"\"$REPLICA\""* && $HTTP_BODY == *"\"$OTHER\""* ]]; }
# In failsafe mode, an agent may have forgotten a promise during its first ttl, and does not fence itself before that time is over.
agents_remember() { [ $SECONDS -gt $((RETURNED_AT + TTL)) ] || a_while $((RETURNED_AT + TTL + 1 - SECONDS)); }
# Only rows after `since` are checked, so some must be acknowledged between it and the failure.
before_failure() {
  since
  need "the client writes" soon acks_grow "$(acks)"
}

# Only the standbys are asked: a question to a silent leader would hang.
standby_leads() {
  for LEADER in "$REPLICA" "$OTHER"; do ! leader_is "$LEADER" || return 0; done
  return 1
}
replaced() {
  need "a standby leads" soon standby_leads
  check "the client writes to it" soon acks_grow "$(acks)"
}
logged_in_round() { logged_since "$1" "${MARK[$1]}" "$2"; } # logged_in_round NODE PATTERN
standby_logged() { logged_in_round "$REPLICA" "$1" || logged_in_round "$OTHER" "$1"; }
was_revoked() { standby_logged "revoking the lock of $OLD: "; }
voters_fenced() {
  local node
  for node in "${VOTERS[@]}"; do check "$node has fenced itself" logged_in_round "$node" "fencing: .* commit of $OLD,"; done
}
revoked_and_fenced() {
  check "a standby has revoked the lock" was_revoked
  voters_fenced
}
only_fenced() {
  check "no standby has revoked the lock" eval '! was_revoked'
  voters_fenced
}
end_round() {
  settle
  RETURNED_AT=$SECONDS
  judge
  lost_none
}

# The leader's server then runs on after its lease, and no process of libspilo can end it.
kill_agent_and_guard() {
  local guard
  guard=$(guard_pid "$OLD")
  need "there is a guard" test -n "$guard"
  kill -9 "${SPILOD[$OLD]}" "$guard"
  node_gone "$OLD"
}
refuse_standbys() { # refuse_standbys [MATCH…]
  refuse "$OLD" "$(node_host "$REPLICA"),$(node_host "$OTHER")" "$@"
  # A standby notices the firewall only when it confirms WAL, and the client's commit may already wait.
  sql "$OLD" "set synchronous_commit = local; select from pg_logical_emit_message(true, 'fence', '')" 2>/dev/null
}
old_commit_waits() { # for a standby, or at the gate of the server module
  [ "$(sql "$OLD" "select count(*) > 0 from pg_stat_activity
    where wait_event in ('SyncRep', 'Extension') and backend_type = 'client backend'")" = t ]
}
gate_is() { [ "$(sql "$OLD" "show spilo.gate")" = "$1" ]; }
old_reads() { # old_reads SECONDS
  GATED=1 PGOPTIONS="-c statement_timeout=${1}s" sql "$OLD" "select" 2>/dev/null
}

# All processes of the leader are killed. The ttl is long, so a wait for the lease would show in the outage. Failsafe mode is off, or each round would
# wait that long for the restarted agent.
scenario_fence_killed() {
  local TTL=30
  fence_round failsafe_mode=false
  has_long_lease() { [ "$(value_of "$OLD" lease_ms)" -gt $((TTL * 600)) ] 2>/dev/null; }
  need "the leader has a long lease" soon has_long_lease
  before_failure
  kill_node "$OLD"
  replaced
  revoked_and_fenced
  node_start "$OLD"
  end_round
  waited_for_no_lease
}

scenario_fence_without_revocation() {
  fence_round fast_failover=false
  before_failure
  kill_node "$OLD"
  replaced
  only_fenced
  node_start "$OLD"
  end_round
  waited_for_lease
}

# No packet reaches the leader's machine. Without silence_timeout, silence is no reason for a revocation.
scenario_fence_silent() {
  fence_round
  before_failure
  cut "$OLD" "$CLIENT_HOST,$MEMBER_HOST,$(node_host "$REPLICA"),$(node_host "$OTHER")"
  replaced
  only_fenced
  mend "$OLD"
  end_round
  waited_for_lease
  # The client's connection to the old leader may hang for a minute.
  writer_stop
  client_start
}

probes_show() { [ "$(value_of "$2" leader_probe)" = "$1" ]; }
all_are_armed() { probes_show armed "$REPLICA" && probes_show armed "$OTHER"; }

# All processes of the leader's server hang, while its agent runs. The agent alone would wait for
# 300 s.
scenario_fence_hung() {
  local postmaster
  fence_round silence_timeout=1 primary_response_timeout=300
  need "the standbys are armed" soon all_are_armed
  before_failure
  postmaster=$(sed -n 1p "$WORK/$OLD/data/postmaster.pid")
  kill -STOP "$postmaster"
  pkill -STOP -P "$postmaster"
  replaced
  check "the hang has cost it the lock" standby_logged "revoking the lock of $OLD: .* no answer"
  voters_fenced
  end_round
  names_evidence() { ctl events | grep >/dev/null "$OLD -> .*no answer"; }
  check "the events name the evidence" soon names_evidence
}

# With silence_timeout, one cut link changes nothing, and a leader that is cut off from all is
# replaced while its lease lasts. Only its client still reaches it.
scenario_fence_lost_machine() {
  local TTL=20
  fence_round silence_timeout=500ms
  need "the standbys are armed" soon all_are_armed
  before_failure
  cut "$OLD" "$(node_host "$OTHER")"
  need "one standby finds the leader silent" soon probes_show silent "$OTHER"
  check "the voter does not" probes_show armed "$REPLICA"
  check "no standby has revoked the lock" eval '! was_revoked'

  cut "$OLD" "$MEMBER_HOST,$(node_host "$REPLICA")"
  replaced
  check "the old primary answers no read" eval '! old_reads 1'
  check "the silence has cost it the lock" standby_logged "revoking the lock of $OLD: .* silent"
  voters_fenced
  mend "$OLD"
  end_round
  waited_for_no_lease
}

# Reads need neither the agent nor, after a moment, a standby. Without a standby the leader is not
# replaced before its lease ends.
scenario_fence_reads() {
  local TTL=30 ONLY_MODE=strict node
  fence_round
  before_failure
  kill -STOP "${SPILOD[$OLD]}"
  a_while 1 # longer than the lease of an answer
  check "the primary answers without its agent" old_reads 20
  kill -CONT "${SPILOD[$OLD]}"

  for node in "$REPLICA" "$OTHER"; do cut "$node" "$(node_host "$OLD")"; done
  a_while 1
  check "the primary answers without its standbys" old_reads 20
  check "through the open gate" gate_is open
  for node in "$REPLICA" "$OTHER"; do mend "$node"; done
  need "the gate closes again" soon gate_is closed
  end_round
}

# The fence makes the second ttl unnecessary that a frozen leader gets otherwise.
scenario_fence_frozen() {
  fence_round
  before_failure
  freeze_node "$OLD"
  replaced
  only_fenced
  check "no standby has waited for the frozen server" eval '! standby_logged "seems frozen"'
  thaw_node "$OLD"
  end_round
  waited_for_lease
}

# The old primary has neither agent nor guard, and reaches only its clients. Later it reaches the other nodes again.
scenario_fence_orphan() {
  fence_round
  before_failure
  kill_agent_and_guard
  cut "$OLD" "$(node_host "$REPLICA"),$(node_host "$OTHER")"
  replaced
  only_fenced
  mend "$OLD"
  check "the client writes" soon acks_grow "$(acks)"
  check "the client's commit on the old primary still waits" soon old_commit_waits
  node_start "$OLD"
  end_round
  waited_for_lease
}

# A firewall makes the standbys take a healthy leader for dead. The leader may take its key again
# before a standby does.
scenario_fence_firewall() {
  fence_round
  agents_remember
  before_failure
  # After a late renewal, the leader has the standbys' promises. They revoke no lock for that ttl.
  has_no_promise() { [ -z "$(value_of "$1" failsafe_mode_is_active)" ]; }
  none_has_promised() { has_no_promise "$REPLICA" && has_no_promise "$OTHER"; }
  need "no promise is open" soon none_has_promised
  refuse_standbys
  decided() { standby_leads || { logged_in_round "$OLD" "taking it again" && leader_is "$OLD"; }; }
  need "a node takes the lock" soon decided
  check "a standby has revoked the lock" was_revoked
  check "the leader has not released it" eval '! logged_in_round "$OLD" "giving the lock away"'
  if standby_leads; then voters_fenced; else say "$OLD has taken its key again"; fi
  mend "$OLD"
  end_round
}

# The same firewall also hides the store. So the old leader does not see the revocation, and runs as a primary until its lease expires.
scenario_fence_firewall_and_store() {
  local node
  fence_round
  agents_remember
  before_failure
  # A standby that has given a failsafe promise revokes no lock, so the leader must not be able to ask for one.
  for node in "$REPLICA" "$OTHER"; do refuse "$node" "$(node_host "$OLD")"; done
  cut "$OLD" "$MEMBER_HOST"
  refuse_standbys
  replaced
  revoked_and_fenced
  for node in "${NODES[@]}"; do mend "$node"; done
  end_round
  waited_for_lease
}

# The firewall refuses only new connections. So the old primary has its commits confirmed until the fence ends the streams. A standby with a paused
# replay does not end its stream when it reloads its settings.
scenario_fence_paused_replay() {
  fence_round
  before_failure
  need "the replay is paused" sql "$REPLICA" "select from pg_wal_replay_pause()"
  kill_agent_and_guard
  refuse_standbys --syn
  need "a standby leads" soon standby_leads
  voters_fenced
  check "the client's commit on the old primary waits" soon old_commit_waits
  # The new leader's commits may need this standby, which changes its timeline only in the replay.
  sql "$REPLICA" "select from pg_wal_replay_resume() where pg_is_in_recovery()" 2>/dev/null
  check "the client writes" soon acks_grow "$(acks)"
  mend "$OLD"
  node_start "$OLD"
  end_round
}

# The standbys have voted, but the tag nofailover delays the election. A voter restarts, and could reach the old primary again.
scenario_fence_voter_restarts() {
  local node acknowledged
  fence_round
  before_failure
  kill_agent_and_guard
  tag_standbys true
  refuse_standbys
  has_voted() { [ -n "$(value_of "$1" fenced_in)" ]; }
  for node in "${VOTERS[@]}"; do need "$node votes" soon has_voted "$node"; done
  voters_fenced
  need "the client's commit on the old primary waits" soon old_commit_waits
  acknowledged=$(acks)
  kill_node "$REPLICA"
  mend "$OLD"
  MARK[$REPLICA]=$(log_mark "$REPLICA")
  node_start "$REPLICA"
  has_no_upstream() { [ "$(sql "$REPLICA" "select current_setting('primary_conninfo') = ''" 2>/dev/null)" = t ]; }
  need "the voter runs again, without an upstream" soon has_no_upstream
  a_while 2
  check "the old primary has acknowledged no further row" test "$(acks)" = "$acknowledged"
  check "its commit still waits" soon old_commit_waits
  server_kill "$OLD"
  check "the voter logs Patroni's sentence" soon logged_in_round "$REPLICA" \
    "INFO: following a different leader because I am not allowed to promote"
  tag_standbys false
  replaced
  node_start "$OLD"
  end_round
}
tag_standbys() { # tag_standbys true|false: sets their tag nofailover
  local node
  has_tag() { [ "$(value_of "$1" nofailover)" = "${2#false}" ]; }
  for node in "$REPLICA" "$OTHER"; do
    sed -i "/^tags:/d; \$a tags: {nofailover: $1}" "$WORK/$node.yml"
    node_kill "$node" HUP
    need "$node has nofailover: $1" soon has_tag "$node" "$1"
  done
}

# The standby that commits do not wait for has more WAL than the winner. In strict mode, commits
# would wait for its rewind. A fetch has one second, so a busy machine gets further rounds.
scenario_fence_fetch() {
  local ONLY_MODE=strict ahead server attempt
  is_ahead() { [ "$(sql "$1" "select pg_last_wal_receive_lsn() >= '$ahead'")" = t ]; }
  for attempt in 1 2 3; do
    fence_round
    server=$(postmaster "$OTHER")
    before_failure
    kill_agent_and_guard # so `sync` stays as it is
    cut "$REPLICA" "$(node_host "$OLD")"
    ahead=$(sql "$OLD" "set synchronous_commit = local;
      select pg_logical_emit_message(true, 'fence', repeat('x', 100000))" | tail -1)
    need "the other standby is ahead" soon is_ahead "$OTHER"
    server_kill "$OLD"
    replaced
    mend "$REPLICA"
    node_start "$OLD"
    end_round
    check "the winner has fetched WAL" logged_in_round "$REPLICA" "fetching WAL .* from $OTHER"
    logged_in_round "$REPLICA" "did not arrive in time" || break
    say "the WAL came too late in attempt $attempt"
  done
  check "the other standby was not stopped for a rewind" test "$(postmaster "$OTHER")" = "$server"
}

# Only one voter is refused. The other standby still reaches the leader, and objects to a revocation.
scenario_fence_one_link() {
  local server
  fence_round
  agents_remember
  server=$(postmaster "$OLD")
  before_failure
  refuse "$OLD" "$(node_host "$REPLICA")"
  need "the voter has lost its stream" soon eval '! streams "$REPLICA"'
  a_while 2 # longer than the voter's suspicion
  check "the client writes" soon acks_grow "$(acks)"
  mend "$OLD"
  settle
  check "the leader is the same" test "$LEADER" = "$OLD"
  check "with the same server" test "$(postmaster "$OLD")" = "$server"
  check "no standby has fenced itself" eval '! standby_logged "fencing: "'
  judge
  lost_none
}
