# Sourced by story.sh: a DBA's routine work, behind the router of an application's machine.

# The index is complete when the sequence `gate` has advanced.
during_migration() { # during_migration COMMAND…: it must wait for the migration, and then succeed
  local migration command
  app "SET client_min_messages = error; DROP TABLE IF EXISTS items; DROP SEQUENCE IF EXISTS gate;
    CREATE TABLE items AS SELECT 1 n; CREATE SEQUENCE gate;
    CREATE OR REPLACE FUNCTION gated(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN
      WHILE NOT (SELECT is_called FROM public.gate) LOOP PERFORM pg_sleep(0.05); END LOOP;
      RETURN 1; END'"
  local_app 'CREATE INDEX CONCURRENTLY items_n ON items (gated(n))' &
  migration=$!
  soon app "SELECT 1 / count(*) FROM pg_stat_activity
    WHERE query ~ '^CREATE INDEX' AND wait_event = 'PgSleep'"

  "$@" >routine.out 2>&1 &
  command=$!
  soon grep 'wait.*CREATE INDEX CONCURRENTLY' routine.out
  [ -z "${WHILE_IT_WAITS:-}" ] || "$WHILE_IT_WAITS"
  app "SELECT nextval('gate')"
  wait $migration || die "the migration has failed"
  wait $command || die "$*: $(<routine.out)"
  ! tail -n 1 routine.out | grep Terminated || die "$* has terminated something"
  soon app "SELECT 1 / indisvalid::int FROM pg_index WHERE indexrelid = 'items_n'::regclass"
}

reboot_leader() {
  local -a before
  local n
  n=$(leader)
  before[n]=$(systemd_of "$n")
  on "$n" spilo-setup reboot
  soon has_rebooted "$n"
}

# The application's machine comes last, against the advice, and so needs a repetition.
rotate_passwords() {
  local former login
  former=$(password replication)
  setup rotate demo
  install_on 1 | grep 'lack the new ones: the node at 10.0.0.2, the node at 10.0.0.3'
  unnoticed ctl switchover --force
  install_on 2
  install_on 3 | grep "lack the new ones: the router at 10.0.0.$application"

  cp -a demo demo.during
  setup rotate demo --finish
  refused 1 'lacks the password that the role replicator has now'
  rm -r demo && mv demo.during demo

  install_application
  install_on 3 | grep 'The roles have their new passwords'
  install_on 2 | grep 'The roles have their new passwords'
  unnoticed ctl switchover --force
  login="host=10.0.0.$(leader) user=replicator replication=true sslmode=require"
  denied 'authentication failed' on 1 psql -Xc '' "$login password=$former"

  setup rotate demo --finish
  install_application
  install_all
  unnoticed ctl switchover --force
  ! { ctl doctor || true; } | grep login-refused || die "a login is refused"
}

step_rotation() {
  [ -n "${local_connection:-}" ] || new_application
  start_clients psql pgbench reader
  rotate_passwords
  stop_clients
}

has_no_proxy() {
  [ "$(as_postgres "$1" psql -XAtc "SELECT count(*) FROM pg_stat_activity
    WHERE usename = 'spilo_proxy' AND state_change > now() - interval '3 s'")" = 0 ]
}
check_unreachable_candidate() {
  local n rule
  n=$(a_standby)
  rule=(OUTPUT -d "10.0.0.$n" -p tcp --dport 5432 -j DROP)
  at_application iptables -A "${rule[@]}"
  soon has_no_proxy "$n"
  ! ctl switchover --force --candidate "${name_of[n]}" >refusal 2>&1 ||
    die "a router has lost the leader"
  grep 'routers can log in' refusal
  at_application iptables -D "${rule[@]}"
}

step_migration() {
  [ -n "${local_connection:-}" ] || new_application
  check_unreachable_candidate
  start_clients psql pgbench reader
  ctl edit-config --force -q -p shared_buffers=64MB 2>&1 | grep 'shared_buffers has no effect'
  unnoticed during_migration ctl restart --rolling --force demo
  unnoticed during_migration reboot_leader
  stop_clients
}

shows_blocked_client() {
  local_app 'BEGIN; LOCK items IN SHARE UPDATE EXCLUSIVE MODE; COMMIT' 2>/dev/null || true &
  soon eval "ctl sessions --blocked -f tsv | grep 127.0.0.1"
  # The index build would wait for this client's snapshot, which is a deadlock.
  app "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE query ~ '^BEGIN; LOCK items'"
  wait $!
}
has_event() { ctl events | grep -E -- "$1"; }

# After the two steps above.
step_audit() {
  local gone name
  start_clients psql reader
  ctl edit-config --force -s member_slots_ttl=1h --reason 'slow repairs'
  WHILE_IT_WAITS=shows_blocked_client unnoticed during_migration \
    ctl restart --rolling --force demo --reason 'minor update'
  gone=$(a_standby) name=${name_of[gone]}
  on "$gone" systemctl stop "spilod@$name"
  lose_machine "$gone"
  nodes=2
  soon ctl remove-member demo "$name" --force
  stop_clients

  soon has_event 'command remove-member .*; done'
  has_event 'setting member_slots_ttl: .*1h.*slow repairs'
  has_event 'command restart .*--rolling.*; done.*minor update'
  has_event 'command switchover .*; done.*spilo-setup reboot'
  has_event 'command spilo-setup reboot n.; done'
  has_event 'command spilo-setup rotate; done'
  [ "$(has_event ' leader n. -> n.' | wc -l)" -ge 6 ] || die "a change of the leader is missing"
  ! ctl events | grep -F "$(password replication)" || die "an event has a secret"
}
