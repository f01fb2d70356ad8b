#!/usr/bin/env bash
# story.sh BIN STORE STEP[=COUNT]…: starts three nodes on hosts of their own and two routers, with TLS and SCRAM on both sides. Then it runs the
# functions step_STEP of the files beside it. Needs root or sudo.
#
# Router 1 has PgBouncer 1.24 until the step `newest`, and reads a node's file. Without 1.24 it has the same PgBouncer as router 2. The
# steps that need 1.24 are then left out, and the story counts as skipped after its other steps have passed.
# Router 2 has the PgBouncer of this release, 1.18 in Debian 12, and reads only variables.
# After the step `strict`, the targets for waits, throughput and memory count, too. Only the benchmark ../bench/router_targets.sh uses it.
set -uo pipefail
here=$(cd "$(dirname "$0")" && pwd)
BIN=$(realpath "$1") STORE=$2 NETWORK=1 TTL=${TTL:-12} RETRY_TIMEOUT=$((TTL < 6 ? 1 : 4)) WAL_SEGMENT_MB=1 PATH=$PATH:/usr/sbin
shift 2
source "$here/../support/install.sh"
PGBOUNCER=$pgbouncer_root/usr/sbin/pgbouncer # of router 1
[ -x "$PGBOUNCER" ] || PGBOUNCER=$(command -v pgbouncer) || skip "PgBouncer is not installed"
if [[ " $* " = *" upgrade"* ]]; then
  for major in 15 18; do install_postgres_major $major || missing_postgres $major; done
  PG_BIN=$majors_root/15/bin
fi
source "$here/../../examples/cluster.sh"
# The download needs the machine's network.
[[ " $* " != *" postgres_"* ]] || install_postgres_tests "$(cut -d / -f 5 <<<"$PG_BIN")"
source "$here/../integration/network.sh"
source "$here/setup.sh"
source "$here/costs.sh"
source "$here/crashes.sh"
source "$here/events.sh"
source "$here/failback.sh"
source "$here/features.sh"
source "$here/fresh.sh"
source "$here/holds.sh"
source "$here/logins.sh"
source "$here/pools.sh"
source "$here/postgres_tests.sh"
source "$here/recipes.sh"
source "$here/replays.sh"
source "$here/sessions.sh"

trap finish EXIT
trap 'exit 130' INT TERM
for step in "$@"; do declare -F "step_${step%=*}" >/dev/null || die "there is no step ${step%=*}"; done
# The cases of crashes.py take about 120 connections, and know their backends, so none may sleep.
MAX_CONNECTIONS=100
[[ " $* " != *' strict_mode '* ]] || MAX_CONNECTIONS=145
# These steps need named prepared statements, tracked parameters, or a PgBouncer that closes its ports while it stops.
needs_1_24=' drivers migration settings shutdown shutdown_in_hold '
has_1_24() { { echo 'PgBouncer 1.24' && "$PGBOUNCER" --version | sed -n 1p; } | sort -VC; }
left_out=()
set_up
for step in "$@"; do
  if [[ $needs_1_24 = *" ${step%=*} "* ]] && ! has_1_24; then
    left_out+=("$step")
    continue
  fi
  COUNT=1
  [[ $step != *=* ]] || COUNT=${step#*=}
  say "== $step"
  "step_${step%=*}"
  soon is_healthy
done
[ ${#left_out[@]} = 0 ] || missing_from_debian "PgBouncer 1.24 for the steps '${left_out[*]}'"
