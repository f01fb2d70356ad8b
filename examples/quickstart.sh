#!/usr/bin/env bash
# Shows what libspilo does, on a fresh Debian 12 or 13 with GCC 16 and CMake 4.4, from a clean clone, as root or as a user with sudo.
# It installs missing packages, builds, and starts three PostgreSQL nodes and a client that keeps writing. Then it
# kills the primary's agent, switches over, and kills a whole node under clients of the router. It tells what they noticed.
#
#   examples/quickstart.sh [--store NAME] [--keep] [--build DIRECTORY]
#
# --store: name of a file in examples/stores. The default, sqlite, is embedded and needs no server.
# --keep: leave the cluster running, and print how to connect to it.
# --build: use programs that are already built, in DIRECTORY/bin.
set -euo pipefail
cd "$(dirname "$0")/.."

STORE=sqlite keep="" build=""
while [ $# -gt 0 ]; do
  case "$1" in
    --store) STORE=${2:-}; shift ;;
    --keep) keep=1 ;;
    --build) build=${2:-}; shift ;;
    -h|--help) sed -n '2,10p' "$0" | cut -c3-; exit 0 ;;
    *) echo "quickstart.sh: unknown argument '$1'; see --help" >&2; exit 2 ;;
  esac
  shift
done
stores=$(cd examples/stores && echo *.sh)
[ -f "examples/stores/$STORE.sh" ] ||
  { echo "quickstart.sh: there is no store '$STORE', only: ${stores//.sh/}" >&2; exit 2; }

title() { printf '\n== %s\n' "$*"; }

title "packages"
source tests/support/install.sh
# shellcheck source=stores/etcd.sh
source "examples/stores/$STORE.sh"
install_packages "${build_packages[@]}" "${store_packages[@]}"
! declare -F store_install >/dev/null || store_install
echo "all there"

if [ -z "$build" ]; then
  build=$PWD/build
  title "build (the first time, about three minutes on two processors)"
  configure_preset default
  with_progress cmake --build --preset default -j "$(compile_jobs)" --target spilod spiloctl spilo_router spilo_writer
  echo "built into $build/bin"
fi

random_password() { echo "pw$(od -An -N16 -tx1 /dev/urandom | tr -d ' \n')"; } # the letters keep it a text in YAML
SUPERUSER_PASSWORD=$(random_password) REPLICATION_PASSWORD=$(random_password) REPLICATION_SETTINGS=
source examples/cluster.sh
WORK=$(mktemp -d /tmp/spilo-quickstart-XXXXXX)
# If this script runs as root, the nodes run as another user. That user might have no access to our home directory, so copy the programs.
mkdir "$WORK/bin"
chmod 755 "$WORK" "$WORK/bin"
cp "$build"/bin/{spilod,spilo-guard,spilo-module-*.so,spiloctl,spilo-router,spilo-writer} "$WORK/bin/"
BIN=$WORK/bin

finish() {
  local status=$?
  trap - EXIT
  set +e # clean up as much as possible, even if a step fails
  if [ $status != 0 ]; then
    echo "quickstart.sh: something went wrong; the end of each log:" >&2
    for node in "${NODES[@]}"; do tail -n 15 "$WORK/$node.log" | sed "s/^/$node: /" >&2; done
  fi
  touch "$WORK/enough"
  cluster_destroy
  exit $status
}
trap finish EXIT
trap 'exit 130' INT TERM

ctl() { as_user "$BIN/spiloctl" -c "$WORK/n1.yml" "$@"; }

# True if commits wait for a quorum of both replicas.
has_quorum() {
  local node
  replicas_stream || return 1
  for node in "${NODES[@]}"; do [ "$node" = "$LEADER" ] || role_is "$node" quorum || return 1; done
}

title "three nodes on $store_title"
cluster_create n1 n2 n3
admit_router "$(random_password)"
cluster_start
wait_for 60 has_quorum || die "commits do not wait for the replicas after 60 s"
ctl list

title "a client writes, one row after the other, through whichever node is the primary"
writer_start
wait_for 30 acks_grow 0 || die "the client can't write"
echo "$(acks) rows are acknowledged so far"

# tell SINCE TITLE: prints the write outage and the number of missing rows that the client has noticed since SINCE. A missing row is an error.
tell() {
  wait_for 90 has_quorum || die "not every replica streams after 90 s"
  local before report
  before=$(acks)
  wait_for 30 acks_grow "$before" || die "the client can't write"
  report=$(writer_report "$1" --json || true)
  local gap missing double
  gap=$(sed -E 's/.*"longest_gap_ms": ([0-9]+).*/\1/' <<<"$report")
  missing=$(sed -E 's/.*"missing": ([0-9]+).*/\1/' <<<"$report")
  double=$(sed -E 's/.*"side_by_side": ([0-9]+).*/\1/' <<<"$report")
  printf '%-34s write outage %5s ms, acknowledged rows missing: %s\n' "$2" "$gap" "$missing"
  [ "$missing" = 0 ] || die "acknowledged rows are missing: $report"
  [ "$double" = 0 ] || die "two primaries at the same time: $report"
}

title "the primary's agent is killed with kill -9, its server still runs"
find_leader
old=$LEADER since=$(now)
node_kill "$old" KILL
wait_for $((LEASE + 30)) new_leader "$old" || die "no other node leads"
echo "its guard: $(tail -n 1 "$WORK/$old/data.guard.log" | sed "s#$WORK/##")"
node_start "$old"
votes_from=$((SECONDS + TTL + 1)) # an agent takes no part in a failover during its first ttl
tell "$since" "agent of $old killed, $LEADER leads:"

title "switchover"
old=$LEADER since=$(now)
ctl switchover --force
wait_for 30 new_leader "$old" || die "no other node leads"
tell "$since" "switchover from $old to $LEADER:"

# Each client sets its number once. It logs that number, the row's number and the SQLSTATE of each COMMIT.
# It pauses inside its transaction, so the kill hits nearly all clients there.
statements() {
  local n=0
  echo "SET demo.client = $1;"
  until [ -e "$WORK/enough" ] || [ ! -d "$WORK" ]; do
    n=$((n + 1))
    printf '%s\n' "BEGIN;" "SELECT count(*) + 1 AS n FROM orders WHERE client = $1 \\gset" \
      "INSERT INTO orders VALUES (current_setting('demo.client')::int, :n);" || return 0
    nap 0.05
    printf '%s\n' "COMMIT;" "\\echo $1 $n :SQLSTATE" || return 0
  done
}
clients=() password=$(random_password)
start_client() {
  statements "$1" 2>/dev/null | PGPASSWORD=$password "$PG_BIN/psql" -Xq -v VERBOSITY=verbose "host=127.0.0.1 port=$ROUTER_PORT user=app dbname=postgres" \
    >"$WORK/client$1.answers" 2>"$WORK/client$1.log" &
  clients+=($!)
}
# The router closes the session of a psql that has lost a statement, so that its script stops.
has_stopped() { grep -q 'connection to server was lost' "$WORK/client$1.log"; }
all_write() { # true if each client that has not stopped has rows on the present primary
  local client writers
  writers=$(sql "$LEADER" "SELECT DISTINCT client FROM orders WHERE at > '$1'") || return 1
  for client in {1..12}; do has_stopped "$client" || grep -qx "$client" <<<"$writers" || return 1; done
}
await_clients() { wait_for 30 all_write "$(sql "$LEADER" 'SELECT now()')" || die "a client can't write: $(cat "$WORK"/client*.log)"; }

title "12 clients run transactions through spilo-router, and the primary's whole node is killed with kill -9"
sql "$LEADER" "CREATE ROLE app LOGIN PASSWORD '$password';
  CREATE TABLE orders (client int, n int, at timestamptz DEFAULT now()); GRANT ALL ON orders TO app"
start_router
for client in {1..12}; do start_client "$client"; done
await_clients
while [ $SECONDS -lt $votes_from ]; do nap 0.1; done
old=$LEADER since=$(now) killed_at=$(date '+%F %T')
kill_node "$old"
wait_for $((LEASE + 30)) new_leader "$old" || die "no other node leads"
(cd "$WORK" && grep -E "revoking the lock of $old|fencing: .* of $old" n?.log | sort -t: -k2 | awk -v at="$killed_at" 'substr($0, 8) >= at')
node_start "$old"
await_clients
touch "$WORK/enough"
closed=0
for client in "${clients[@]}"; do wait_for 60 gone "$client" || die "a client hangs"; done
for client in {1..12}; do
  has_stopped "$client" || continue
  closed=$((closed + 1)) last=$(($(wc -l <"$WORK/client$client.answers") + 1))
  echo "$client $last $(grep -m1 -oP 'FATAL: +\K\w{5}' "$WORK/client$client.log" || echo none)" >>"$WORK/client$client.answers"
done
has_status "$ROUTER_STATUS_PORT" /metrics || die "the router does not answer"
replayed=$(grep -oP 'replays_total\{outcome="same"} \K\d+' <<<"$HTTP_BODY")
stop_router
tell "$since" "$old killed, $LEADER leads:"

sql "$LEADER" "SELECT client || ' ' || n FROM orders" | sort >"$WORK/rows"
answered() { awk -v code="$1" '$3 ~ code { print $1, $2 }' "$WORK"/client*.answers | sort; }
transactions=$(answered . | wc -l) successes=$(answered 00000 | wc -l) rolled_back=$(answered 40001 | wc -l)
lost=$(comm -23 <(answered 00000) "$WORK/rows" | wc -l)
# An application repeats a transaction after 40001, so such a row would be doubled, too.
doubled=$(answered 40001 | sort - "$WORK/rows" | uniq -d | wc -l)
[ $((lost + doubled)) = 0 ] || die "$lost rows are lost, and $doubled are doubled"

title "the end"
ctl list

# libspilo/manual/connecting.md explains the timeouts.
application="host=127.0.0.1,127.0.0.1,127.0.0.1 port=${PG_PORT[n1]},${PG_PORT[n2]},${PG_PORT[n3]}"
application+=" user=postgres password=$SUPERUSER_PASSWORD dbname=postgres target_session_attrs=read-write"
application+=" connect_timeout=2 tcp_user_timeout=$((TTL * 700)) keepalives_idle=1 keepalives_interval=1"
wait_for 30 "$PG_BIN/psql" -Xq "$application" -c '' || die "the connection string leads to no primary"
cat <<TEXT
This connection string finds the primary, also after a leader's machine has gone silent:
  psql "$application"
TEXT
if [ -n "$keep" ]; then
  trap - EXIT
  writer_stop
  find_leader
  # End the agents before the store, because they need the store to shut their servers down properly.
  cat >"$WORK/end.sh" <<END
kill ${SPILOD[*]}
for pid in ${SPILOD[*]}; do while kill -0 "\$pid" 2>/dev/null; do sleep 0.1; done; done
${STORE_PID:+kill $STORE_PID}
rm -rf $WORK
END
  cat <<TEXT
The cluster stays up, in $WORK. The primary is $LEADER:
  $BIN/spiloctl -c $WORK/n1.yml list
  curl http://127.0.0.1:${REST_PORT[$LEADER]}/cluster
To end it and to remove all of it:
  bash $WORK/end.sh
TEXT
fi

cat <<TEXT

No acknowledged row was lost, and at no time did two nodes acknowledge rows. This needed no setting.

The primary was killed under ${#clients[@]} plain psql clients, which never reconnect or retry. Of their $transactions transactions:
  replayed         $replayed, which the router has run again on the new primary
  errors           $((transactions - successes)), of these $rolled_back with SQLSTATE 40001: rolled back, and safe to repeat
  stopped scripts  $closed
  lost rows        $lost
  doubled rows     $doubled
TEXT
