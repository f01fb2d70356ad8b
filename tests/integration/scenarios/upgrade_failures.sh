# Sourced by scenario.sh, with etcd: major upgrades in which a program fails or a node is killed. upgrade_cluster.sh describes the variables.

# ---- the record ---------------------------------------------------------------------------------

# The script $WORK/stored KEY FILTER prints a part of a key. It asks etcd, so it also works for a wrapper, and while agents are dead.
failing_cluster() {
  [ "$STORE" = etcd ] || die "$SCENARIO needs etcd"
  WAL_SEGMENT_MB=1 upgrade_cluster
  write_script "$WORK/stored" <<SH
key=\$(printf %s "/service/${SCOPE:-demo}/\$1" | base64)
curl -s --noproxy '*' -d "{\"key\": \"\$key\"}" http://127.0.0.1:$STORE_PORT/v3/kv/range | jq -r ".kvs[0].value // empty | @base64d | fromjson | \$2"
SH
}
recorded() { "$WORK/stored" upgrade "$1"; }
phase_is() { [[ $(recorded .phase) =~ ^($1)$ ]]; }
went_back_from() { check "the upgrade went back in the phase $1" gives "$1 undone" recorded '.steps[-2:] | map(.phase) | join(" ")'; }
# Sets RESULT to the version that the cluster must have now.
run_ends() {
  need "the upgrade ends" soon phase_is 'done|undone|refused'
  say "result: $(recorded '[(.steps | map(.phase) | join(", ")), .reason // empty] | join(": ")')"
  if phase_is "done"; then RESULT=$TO; else RESULT=$FROM; fi
}

# ---- programs that fail or wait -----------------------------------------------------------------

# wrap PROGRAM PHASE NODE COMMANDS: replaces a program of the new version. If it works on this node's files in this phase, the COMMANDS run first. They
# find the real program in $real.
wrap() {
  write_script "$WORK/pg/$TO/bin/$1" <<SH
real=$(programs_of "$TO")/$1
case " \$* \$PWD/" in
  *" -V "* | *" --version "* | *" -C "* | *" --describe-config "*) ;;
  *"$WORK/$3/"*) if [ "\$($WORK/stored upgrade .phase)" = $2 ]; then $4; fi ;;
esac
exec "\$real" "\$@"
SH
}
unwrap() { ln -sf "$(programs_of "$TO")"/{pg_upgrade,postgres} "$WORK/pg/$TO/bin"; }
# Prints commands for `wrap`. They run when pg_upgrade has linked all files.
after_linking() { echo "case \" \$* \" in *' --check '*) ;; *) \"\$real\" \"\$@\" || exit; $1 ;; esac"; }

# run_until PHASE: starts an upgrade, and returns when it is held in this phase. `go_on` ends the hold.
run_until() {
  local wait="{ touch $WORK/held; read -r _; } <>$WORK/gate"
  STOPPED=()
  as_user mkfifo "$WORK/gate"
  case $1 in
    check) wrap pg_upgrade check "$OLD" "$wait" ;;
    # A fast shutdown waits for each process of the server. This one is idle, so it holds no lock.
    stop) stop_processes "$(sql "$OLD" "select pid from pg_stat_activity where backend_type = 'logical replication launcher'")" ;;
    convert | link) wrap pg_upgrade convert "$OLD" "$(after_linking "$wait; exit")" ;;
    start) wrap postgres start "$OLD" "$wait" ;;
    # The upgrade is done only when this replica streams.
    finish) wrap postgres finish "$REPLICA" "$wait" ;;
    *) die "there is no phase $1" ;;
  esac
  upgrade_begins --force
  [ "$1" = stop ] || reach "a program waits" test -e "$WORK/held"
  if [ "$1" = link ]; then
    # The leader waits for the first replica that has linked its data.
    reach "the replicas' servers have stopped" eval '! server_runs "$REPLICA" && ! server_runs "$OTHER"'
    stop_processes "${SPILOD[$REPLICA]}" "${SPILOD[$OTHER]}"
    open_gate
  fi
  reach "the upgrade is in the phase $1" phase_is "$1"
  [ "$1" != stop ] || reach "the shutdown has begun" grep -q stopping "$WORK/$OLD/data/postmaster.pid"
}
reach() { # like `need … soon`, but does not wait for an upgrade that has ended
  reached_or_ended() { "$@" || gone "$COMMAND_SHELL"; }
  soon reached_or_ended "${@:2}"
  "${@:2}" || cat "$WORK/upgrade.log"
  need "$@"
}
stop_processes() {
  STOPPED=("$@")
  need "the processes are stopped" kill -STOP "$@"
}
open_gate() {
  unwrap
  echo 1<>"$WORK/gate"
}
go_on() {
  open_gate
  [ ${#STOPPED[@]} = 0 ] || kill -CONT "${STOPPED[@]}" 2>/dev/null
}
kill_in() { # kill_in PHASE NODE
  kill_all_of "$2"
  # The other nodes may have called the upgrade off already.
  need "$2 was killed in the phase $1" gives "$1" recorded '.steps | map(.phase) - ["undone", "refused"] | last'
  go_on
}
command_tells_result() {
  upgrade_ends
  if [ "$RESULT" = "$TO" ]; then
    check "the command succeeds" test "$CTL_STATUS" = 0
  else
    check "the command fails" test "$CTL_STATUS" != 0
    check "it gives the reason" grep -qFf <(recorded '.reason // empty' | sed -n '1{/./p}') <<<"$CTL"
  fi
}

# ---- scenarios ----------------------------------------------------------------------------------

# A table of the leader is written during pg_upgrade, as by a preloaded library.
scenario_upgrade_table_written() {
  local file
  failing_cluster
  file=$WORK/$OLD/data/$(shop "$OLD" -c "select pg_relation_filepath('orders')")
  wrap pg_upgrade convert "$OLD" "$(after_linking "head -c 8192 /dev/zero >>$file; exit")"
  upgrade_succeeds --force
  check "no replica has linked its tables" ctl_named "full copy: $REPLICA, $OTHER"
  is_whole "$TO"
}

# With ONCE=1, only pg_upgrade fails.
scenario_upgrade_back() {
  local node
  failing_cluster
  goes_back() { # goes_back PHASE REASON
    upgrade_begins --force
    upgrade_ends
    unwrap
    check "the command fails" test "$CTL_STATUS" != 0
    check "it gives the program's reason" ctl_named "$2"
    went_back_from "$1"
    is_whole "$FROM"
    kept_unlogged_rows
    for node in "${NODES[@]}"; do kept_its_files "$node"; done
  }
  # Like the real programs, pg_upgrade reports on its standard output, and postgres on its standard error.
  wrap pg_upgrade convert "$OLD" "$(after_linking 'echo "could not write: the disk is broken"; echo "Failure, exiting"; exit 1')"
  goes_back convert "the disk is broken"
  [ -z "${ONCE:-}" ] || return 0
  wrap postgres start "$OLD" 'echo "FATAL:  the memory is broken" >&2; exit 1'
  goes_back start "the memory is broken"
  upgrade_succeeds --force
  is_whole "$TO"
  kept_unlogged_rows
}

# Kills a node in each of the PHASES, and starts it again. VICTIMS are `leader` and `replica`. Either version may be the result.
scenario_upgrade_killed() {
  local phase victim node
  for phase in ${PHASES:-check stop convert link start finish}; do
    for victim in ${VICTIMS:-leader replica}; do
      local SCENARIO="upgrade_killed ($victim in $phase)"
      say "-- $SCENARIO"
      failing_cluster
      if [ "$victim" = leader ]; then node=$OLD; else node=$REPLICA; fi
      run_until "$phase"
      kill_in "$phase" "$node"
      node_start "$node"
      run_ends
      [ "$phase" != finish ] || check "there is no way back in this phase" phase_is "done"
      command_tells_result
      is_whole "$RESULT"
    done
  done
}

scenario_upgrade_command_killed() {
  failing_cluster
  run_until stop
  need "the command is killed" kill -9 "$(pgrep -P "$COMMAND_SHELL")"
  go_on
  run_ends
  need "the upgrade is done" phase_is "done"
  is_whole "$TO"
}

# No write can be lost in the phase `convert`, so the replicas go on without an operator.
scenario_upgrade_leader_lost() {
  failing_cluster
  run_until convert
  kill_in convert "$OLD"
  goes_on_without_leader convert
}
# With its new grant, the leader may have accepted writes. Only an operator can give them up.
scenario_upgrade_aborted() {
  failing_cluster
  run_until start
  need "the leader has a new grant" test "$("$WORK/stored" term .number)" -gt "$(recorded .grant)"
  kill_in start "$OLD"
  names_the_command() { ctl why 2>&1 | grep >/dev/null -e "spiloctl upgrade --abort"; }
  need "spiloctl why names the command that ends the wait" soon names_the_command
  a_while "$TTL"
  check "the replicas still wait" eval 'phase_is start && ! find_leader'
  need "the upgrade is aborted" ctl_says 0 upgrade --abort --force
  goes_on_without_leader start
}
goes_on_without_leader() { # goes_on_without_leader PHASE
  run_ends
  went_back_from "$1"
  command_tells_result
  without "$OLD" is_whole "$FROM"
  node_start "$OLD"
  is_whole "$FROM"
  check "$OLD has returned as a replica" streams "$OLD"
}

scenario_upgrade_member_absent() {
  failing_cluster
  stop_agent "$OTHER"
  need "$OTHER is no member any more" soon gives "" "$WORK/stored" "members/$OTHER" .state
  upgrade_succeeds --force
  without "$OTHER" is_whole "$TO"
  kept_its_files "$REPLICA"
  node_start "$OTHER"
  is_whole "$TO"
  check "$OTHER has got a full copy" eval '! gives "${INODES[$OTHER]}" inodes_on "$OTHER"'
}
