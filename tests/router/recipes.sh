# Sourced by story.sh: drivers, the recipes of the manual's page on connecting, and the comparison with a plain PgBouncer.

recipe() { # recipe TEXT: prints the page's block of code that contains the text, with the addresses of this test
  awk -v text="$1" '/^```/ { if (inside && index(block, text)) { printf "%s", block; found = 1; exit }; inside = !inside; block = ""; next }
    { block = block $0 "\n" } END { exit !found }' "$here/../../libspilo/manual/connecting.md" |
    sed -E "s/10\.0\.0\.([123])\b/10.77.0.1\1/g; s/10\.0\.0\.100/10.77.0.100/; s/\bshop\b/postgres/; s|/etc/spilo/ca.crt|$WORK/ca.crt|"
}

# Each driver writes rows with a number of its own, and exits at its first error.
jdbc=(java -XX:TieredStopAtLevel=1 -cp "$(printf '/usr/share/java/%s.jar:' postgresql HikariCP slf4j-api slf4j-nop)" "$here/drivers/Hikari.java")
have_written() { is "$1" sql "$LEADER" 'SELECT count(*) FROM (SELECT FROM ledger WHERE id < 0 GROUP BY id HAVING count(*) > 30) drivers'; }
await_drivers() {
  need sql "$LEADER" 'DELETE FROM ledger WHERE id < 0'
  wait_for 120 have_written "$1" ||
    die "a driver has failed: $(sql "$LEADER" 'SELECT id, count(*) FROM ledger WHERE id < 0 GROUP BY id' && tail -n 20 "$WORK"/driver-*.log)"
}
switch_under_drivers() { operate switchover --force && await_drivers "$1"; }
build_go_driver() { # build_go_driver [NAME]
  need env GO111MODULE=off GOPATH=/usr/share/gocode "GOCACHE=${GOCACHE:-$WORK/go}" CGO_ENABLED=0 \
    go build -o "$WORK/${1:-with_pq}" "$here/drivers/${1:-with_pq}.go"
}
start_node_driver() {
  helper driver-node env "NODE_PATH=$node_pg_root/usr/share/nodejs:$node_pg_root/usr/lib/nodejs" \
    node "$here/drivers/with_pg.js" "$@"
}
# The rows of the table of drivers in the manual. step_session_drivers has the session port.
step_drivers() {
  local url old_url
  local -x PGHOST=127.0.0.1 PGPORT=6432
  url=$(recipe 'jdbc:postgresql://127.0.0.1:6434')
  build_go_driver
  helper driver-jdbc "${jdbc[@]}" "${url/6434/6432}" -1
  start_node_driver -2
  need says 'unnamed prepared statement does not exist' timeout 60 "$WORK/with_pq" -5
  old_url=${url/127.0.0.1:6434/127.0.0.2:6432}
  helper driver-psycopg env UNPREPARED=1 "$here/drivers/with_psycopg.py" -3
  helper driver-pdo php "$here/drivers/with_pdo.php" -4 emulate
  helper driver-pq "$WORK/with_pq" -5 binary_parameters=yes
  helper driver-jdbc-unnamed "${jdbc[@]}" "$old_url&prepareThreshold=0" -6
  await_drivers 6
  repeat switch_under_drivers 6
  need kill "${HELPERS[@]: -6}"
  say "pgjdbc with HikariCP, pg, psycopg 3, PDO and lib/pq: no error in $COUNT switchovers"
}

# A pooled connection keeps a prepared statement whose result has changed, until a reload.
reads_widened() { "$PG_BIN/pgbench" -n -t 1 -M prepared -h 127.0.0.1 -p 6432 -f - <<<'TABLE widened'; }
step_migration() {
  need sql "$LEADER" 'CREATE TABLE widened (a int); GRANT ALL ON widened TO app'
  bench keeps_pool 1 6432 1 'SELECT 1' '\sleep 100 ms'
  soon reads_widened
  need sql "$LEADER" 'ALTER TABLE widened ADD b int'
  kill -HUP "${ROUTER[1]}"
  soon reads_widened
  end_bench keeps_pool "$HELPER"
}

finds_primary() { is f "$PG_BIN/psql" -XAt "$1 connect_timeout=5" -c 'SELECT pg_is_in_recovery()'; }
has_virtual_ip() { says 10.77.0.100/ ip -n "$(namespace_of "$1")" address; }
start_keepalived() {
  helper "keepalived-$1" ip netns exec "$(namespace_of "$1")" keepalived -nlPG -f "$WORK/keepalived.conf" -p "$WORK/$1.pid" -r "$WORK/$1-vrrp.pid"
}
step_recipes() {
  for text in 'port=6434' 'target_session_attrs=read-write'; do
    need is f eval "$(recipe "$text") -XAtc 'SELECT pg_is_in_recovery()'"
  done
  need is t eval "$(recipe prefer-standby) -XAtc 'SELECT pg_is_in_recovery()'"
  helper driver-direct "${jdbc[@]}" "$(recipe targetServerType)" -1
  await_drivers 1
  kill "$HELPER"

  router_start 3 n1
  router_start 4 n2
  recipe 'listen routers' | sed 's/:6434/:6432/; s/ send-proxy-v2//' >"$WORK/haproxy.cfg"
  recipe vrrp_instance >"$WORK/keepalived.conf"
  helper haproxy haproxy -f "$WORK/haproxy.cfg"
  start_keepalived n1
  soon has_virtual_ip n1
  start_keepalived n2
  local addresses=('host=127.0.0.1 port=5000' 'host=10.77.0.100 port=6432') address number=0
  for address in "${addresses[@]}"; do
    soon finds_primary "$address"
    helper "driver-$((++number))" "$here/drivers/with_psycopg.py" "-$number" "$address"
  done
  await_drivers 2
  operate switchover --force
  await_drivers 2
  need kill "${HELPERS[@]: -2}"

  router_kill 3
  soon has_virtual_ip n2
  for address in "${addresses[@]}"; do soon finds_primary "$address"; done
  router_kill 4
  unset 'ROUTER[3]' 'ROUTER[4]'
}

transactions_per_second() { "$PG_BIN/pgbench" -n -c 8 -T 5 -f - -h 127.0.0.1 -p "$1" <<<'SELECT 1' | awk '/^tps/ { printf "%d\n", $3 }'; }
measure_both() { for port in 6432 7432 7432 6432; do need transactions_per_second $port >>"$WORK/tps.$port"; done; }
median() { sort -n "$1" | awk '{ all[NR] = $1 } END { printf "%d", (all[NR / 2] + all[NR / 2 + 1]) / 2 }'; }
kibibytes() { sed 's|.*|/proc/&/smaps_rollup|' | xargs awk -v field="$1:" '$1 == field { sum += $2 } END { print sum }'; }
start_plain_pgbouncer() { # start_plain_pgbouncer SETTING…: on port 7432; sets HELPER
  sql "$LEADER" "SELECT format('\"app\" \"%s\"', rolpassword) FROM pg_authid WHERE rolname = 'app'" |
    (umask 077 && as_user tee "$WORK/users" >/dev/null)
  printf '%s\n' '[databases]' "* = host=$(node_host "$LEADER")" '[pgbouncer]' listen_addr=127.0.0.1 listen_port=7432 unix_socket_dir= \
    auth_type=scram-sha-256 "auth_file=$WORK/users" client_tls_sslmode=require \
    "client_tls_cert_file=$WORK/router.crt" "client_tls_key_file=$WORK/router.key" server_tls_sslmode=require \
    "$@" >"$WORK/plain.ini"
  helper plain become setsid "$PGBOUNCER" "$WORK/plain.ini"
  soon app 1 7432 'SELECT 1'
}
step_throughput() {
  local routed plain memory
  start_plain_pgbouncer pool_mode=transaction default_pool_size=4 \
    "$(grep ^server_reset_query "$WORK/router1/write/pgbouncer.ini")"

  repeat measure_both
  # The target is for the proportional size, because the sum of resident sizes counts shared pages twice.
  routed=$(median "$WORK/tps.6432") plain=$(median "$WORK/tps.7432") memory=$(router_pids 1 spilo | kibibytes Pss)
  say "transactions a second: router $routed, plain PgBouncer $plain"
  say "KiB resident, proportional: both processes of spilo-router $(router_pids 1 spilo | kibibytes Rss), $memory;" \
    "its two PgBouncers $(router_pids 1 pgbouncer | kibibytes Rss), $(router_pids 1 pgbouncer | kibibytes Pss);" \
    "plain PgBouncer $(kibibytes Rss <<<"$HELPER"), $(kibibytes Pss <<<"$HELPER")"
  kill "$HELPER"
  [ -z "$STRICT" ] || { need test $((routed * 100)) -ge $((plain * 97)) && need test "$memory" -le 10240; }
}
