# Sourced by story.sh: work that a hold must not break. holds.py plays the clients.

check_holds() { CLIENTS=holds.py check_sessions "$1"; }
start_switchover() { # start_switchover OPTION…
  helper switchover become "$BIN/spiloctl" -c "$WORK/n1.yml" switchover --force "$@"
  SWITCHOVER=$HELPER
  soon both in_phase holding
}
await_switchover() {
  soon gone "$SWITCHOVER"
  grep -q 'Successfully switched' "$WORK/switchover.log" || die "$(<"$WORK/switchover.log")"
  soon is_healthy
}
as_superuser() { need sql "$LEADER" "$*"; }

# On a slow machine, a transaction must not become long before the hold begins.
check_patient_holds() {
  need ctl edit-config --force -s postgresql.drain_timeout=8
  check_holds "$1"
  need ctl edit-config --force -s postgresql.drain_timeout=
}
step_stalled_work() { check_patient_holds stalled_work; }
step_slow_restores() { check_patient_holds slow_restores; }
step_stale_logins() { check_holds stale_logins; }

step_full_router() {
  reload_router 's/^  max_lag:/  max_clients: 1\n&/'
  start_session first 'host=127.0.0.1 port=6434'
  need says 'too many clients' app 1 6434 'SELECT 1'
  need is 127.0.0.2 "$PG_BIN/psql" -XAt 'host=127.0.0.1,127.0.0.2 port=6434' -c '\echo :HOST'
  end_session first
  reload_router '/^  max_clients:/d'
}
