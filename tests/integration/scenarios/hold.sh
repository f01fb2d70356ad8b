# The hold before a planned stop. psql plays a router.

as_router() { "$PG_BIN/psql" -XAtq "$(conninfo "$1") dbname=spilo_router user=spilo_router password=router-seKret" "${@:2}"; }
admit_router() {
  local node
  for node in "${NODES[@]}"; do
    grep -q router-seKret "$WORK/$node.yml" || sed -i 's|^    replication:|    router: {password: router-seKret}\n&|' "$WORK/$node.yml"
    node_kill "$node" HUP
  done
  need "a reload creates the router's role" soon gives 1 as_router "$OLD" -c "select 1"
}
# This router drains at the next hold on OLD. On a primary, its output has the notification.
router_start() {
  admit_router
  as_router "$OLD" -c "listen spilo_hold" -c "select pg_advisory_lock_shared(1936746860, 2)" \
    -c "do 'begin while not exists (select from pg_locks where classid = 1936746860 and not granted) loop perform pg_sleep(0.05); end loop; end'" \
    >"$WORK/router.out" 2>&1 &
  disown $!
  need "the router serves" soon gives 1 sql "$OLD" "select count(*) from pg_locks where classid = 1936746860"
}
router_was_told() { check "the router was told $1" soon grep -q "$1" "$WORK/router.out"; }

# A long transaction calls a switchover off, and the leader continues.
switchover_gives_up() {
  local mark report="from pg_stat_activity where application_name = 'report'"
  mark=$(log_mark "$OLD")
  set_config '{"postgresql": {"long_transaction_timeout": 1}}' long_transaction_timeout
  "$PG_BIN/psql" -X "$(conninfo "$OLD") application_name=report" -c "select pg_sleep(600)" >/dev/null 2>&1 &
  disown $!
  need "a transaction is long" soon gives t sql "$OLD" "select xact_start < now() - interval '2 s' $report"

  check "the switchover fails" ctl_says 4 switchover --no-terminate --force
  say "$CTL"
  check "it names the transaction" ctl_named 'Reason: .*application "report"'
  settle
  check "the leader stays" leader_is "$OLD"
  check "it has tried once" gives 1 grep -c 'waiting up to' <(tail -n +$((mark + 1)) "$WORK/$OLD.log")
  check "the transaction is still open" gives t sql "$OLD" "select pg_terminate_backend(pid) $report"
}

scenario_hold() {
  local mark
  shared_cluster
  router_start
  http POST "${REST_PORT[$OLD]}" /switchover "{\"leader\": \"$OLD\", \"no_terminate\": \"please\"}"
  check "a wrong type is refused ($HTTP_BODY)" test "$HTTP_STATUS" = 400
  http PATCH "${REST_PORT[$OLD]}" /config '{"postgresql": {"drain_timeout": "1h"}}'
  check "a drain time out of range is refused ($HTTP_BODY)" test "$HTTP_STATUS" = 422
  switchover_gives_up

  need "the next switchover succeeds" ctl_says 0 switchover --force
  say "$CTL"
  check "it shows the hold" ctl_named 'draining  *asking 1 router'
  router_was_told '"limit_ms":30000'
  settle
  judge
  lost_none

  shared_cluster
  replicas
  OLD=$REPLICA router_start
  mark=$(log_mark "$REPLICA")
  need "a replica restarts" ctl_says 0 restart demo "$REPLICA" --force
  check "its router has drained first" logged_since "$REPLICA" "$mark" 'routers have no open transaction'

  shared_cluster
  router_start
  stop_agent "$OLD"
  router_was_told '"limit_ms":30000'
  need "another node leads" soon new_leader "$OLD"
  node_start "$OLD"
}
