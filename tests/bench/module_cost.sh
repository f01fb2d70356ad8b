#!/usr/bin/env bash
# module_cost.sh BIN: the CPU time of a primary's backends for pgbench, with the server module
# against without. Both primaries have a synchronous standby, and take turns. ROUNDS: default 15.
# The sessions are direct, and then those of a router, whose reports a relay drops.
set -euo pipefail
source "$(dirname "$0")/../../examples/postgres_programs.sh"
PG_BIN=${PG_BIN:-$(postgres_programs)}
major=$("$PG_BIN/postgres" --version | grep -oE '[0-9]+' | sed -n 1p)
work=$(mktemp -d)
cp "$1/spilo-module-$major.so" "$work/module.so"
user=()
if [ "$(id -u)" = 0 ]; then
  chown postgres "$work"
  user=(setpriv --reuid=postgres --regid=postgres --clear-groups)
fi
cp "$(dirname "$0")/../module/drop_reports.py" "$work"
cd "$work"
export PGHOST=$work PGUSER=postgres
pg() { "${user[@]}" "$PG_BIN/$1" "${@:2}"; }
relays=()
clean_up() {
  [ ${#relays[@]} = 0 ] || kill "${relays[@]}"
  for data in "$work"/*/postmaster.pid; do pg pg_ctl -s -D "${data%/*}" -m immediate stop; done
  rm -rf "$work"
}
trap clean_up EXIT

start_pair() { # start_pair PORT [OPTION]
  pg initdb -N -A trust -U postgres -D "$1" >/dev/null
  printf '%s\n' "listen_addresses=''" "unix_socket_directories='$work'" fsync=off autovacuum=off \
    "synchronous_standby_names='*'" >>"$1/postgresql.conf"
  pg pg_ctl -s -D "$1" -l "$1.log" -o "-p $1 ${2:-}" start
  pg pg_basebackup -NR -c fast -p "$1" -D "$1.standby"
  pg pg_ctl -s -D "$1.standby" -l "$1.log" -o "-p $(($1 + 10))" start
  pg pgbench -iq -s 5 -p "$1" 2>/dev/null
  "${user[@]}" /usr/bin/python3 drop_reports.py ".s.PGSQL.2$1" ".s.PGSQL.$1" >/dev/null &
  relays+=($!)
  until [ -S ".s.PGSQL.2$1" ]; do :; done
}
backends() { pgrep -c -P "$(head -1 "$1/postmaster.pid")" -f '\[local\] [^s]' || true; }
# Prints the clock ticks of all backends that have ended.
ticks() {
  while [ "$(backends "$1")" != 0 ]; do :; done
  awk '{ print $16 + $17 }' "/proc/$(head -1 "$1/postmaster.pid")/stat"
}
cost() { # cost PORT PGBENCH_OPTION…
  local before
  before=$(ticks "$1")
  PGOPTIONS="-c spilo.reports=$reports" pg pgbench -n -p "${relay}$1" "${@:2}" >/dev/null
  echo $(($(ticks "$1") - before))
}

start_pair 1
start_pair 2 "--shared_preload_libraries=$work/module.so"
for load in "0 -S 20000" "0 -N 3000" "1 -S 10000" "1 -N 2000"; do
  read -r reports kind count <<<"$load"
  without=0 with=0 relay="" sessions=direct
  [ "$reports" = 0 ] || relay=2 sessions="a router's"
  for _ in $(seq "${ROUNDS:-15}"); do
    without=$((without + $(cost 1 "$kind" -t "$count")))
    with=$((with + $(cost 2 "$kind" -t "$count")))
  done
  awk -v load="$kind, $sessions sessions" -v with=$with -v without=$without \
    'BEGIN { printf "pgbench %s: %.3f times the CPU (%d ticks)\n", load, with / without, with }'
done
