# Sourced by story.sh: the router's rows of the benchmark of features, each beside a baseline of the
# same run. ../bench/README.md has the methods.

show_ratio() { # show_ratio VALUE BASELINE UNIT WHAT…
  awk -v what="${*:4}" -v value="$1" -v baseline="$2" -v unit="$3" 'BEGIN {
    printf "%6.2f times  %9.1f against %9.1f %-4s %s\n",
      value / baseline, value, baseline, unit, what }'
}
report() { show_ratio "$@" >&"$REPORT"; } # for `do`, whose output is the answer

step_replay_costs() {
  local REPORT
  exec {REPORT}>&1
  CLIENTS=replay_costs.py under_random_crashes check_sessions crashes
  exec {REPORT}>&-
}

login_time() { # login_time CONNINFO: in ms, with a first query
  need "$PG_BIN/pgbench" -nC -t 20 -f - "$1" <<<'SELECT 1' >"$WORK/last.log"
  awk '/^latency average/ { print $4 }' "$WORK/last.log"
}
# compare_logins WHAT ROUTED DIRECT: both take turns, and the shortest time counts.
compare_logins() {
  rm -f "$WORK"/{routed,direct}.ms
  for _ in $(seq "$COUNT"); do
    login_time "$2" >>"$WORK/routed.ms"
    login_time "$3" >>"$WORK/direct.ms"
  done
  show_ratio "$(sort -n "$WORK/routed.ms" | sed -n 1p)" "$(sort -n "$WORK/direct.ms" | sed -n 1p)" \
    ms "a login with $1, against PostgreSQL alone"
}
step_login_costs() {
  local direct routed='host=127.0.0.1 port=7003' password=of-tester-${SEED:-1}
  local unbound=channel_binding=disable bound=channel_binding=require
  local tester="user=tester password=$password"
  direct="host=$(leader_host) port=5432"
  add_client_addresses
  start_own_router 3 LOAD_BALANCERS=10.77.0.219 \
    'ACCESS=hostssl all tester all password; hostssl all app all scram-sha-256'
  compare_logins SCRAM "$routed $unbound" "$direct $unbound"
  compare_logins 'channel binding' "$routed $bound" "$direct $bound"

  start_balancer 'listen direct' '  bind 127.0.0.1:5001' '  mode tcp' \
    "  server leader $(leader_host):5432"
  compare_logins 'the PROXY protocol' \
    "host=127.0.0.1 port=5000 $unbound" "host=127.0.0.1 port=5001 $unbound"
  kill "$BALANCER"

  if command -v slapd >/dev/null; then
    start_directory "$password"
    as_superuser 'CREATE ROLE tester LOGIN'
    use_node_rules "hostssl all tester all $BY_LDAP"
    compare_logins LDAP "$routed $tester" "$direct $tester"
    use_node_rules
    as_superuser 'DROP ROLE tester'
  else
    say 'skipped: a login with LDAP: slapd is not installed'
  fi
  stop_own_router 3
}
