# Sourced by story.sh: the replay of open transactions. replays.py plays the clients.

check_replays() { CLIENTS=replays.py check_sessions "$1"; }
create_replay_objects() { need sql "$LEADER" "$(<"$here/replay_objects.sql")"; }
count_replays() { count_outcomes replays_total "$1"; }
last_lost_transaction() { grep 'was lost with its server:' "$WORK/router1.log" | tail -n 1; }
restart_and_terminate() {
  need ctl edit-config --force -s postgresql.long_transaction_timeout=0
  operate restart --force --terminate demo "$LEADER"
  need ctl edit-config --force -s postgresql.long_transaction_timeout=
}

step_replayed_stops() { check_replays planned_stops; }
step_replayed_row_locks() { check_replays row_locks; }
step_replayed_histories() { under_random_crashes check_replays histories; }
step_replays_without_comparison() { under_random_crashes check_replays control; }
step_replayed_applications() { under_random_crashes check_replays applications; }
step_replayed_orders() { under_random_crashes check_replays orders; }
