#!/usr/bin/env bash
# story.sh BIN STEP[=VALUE]…: sets a cluster up on machines with a real systemd, and runs the steps of steps.sh under a writing client.
# The first step makes the cluster. No acknowledged row may be missing after a step.
# Exit status 77 (skipped): the machines need root or sudo, and systemd-nspawn.
set -Eeuo pipefail
source "$(dirname "$0")/../support/skip.sh"
as_root=()
[ "$(id -u)" = 0 ] || as_root=(sudo -n)
"${as_root[@]}" unshare --net --mount --pid --fork true || machine_lacks "root or kernel namespaces"
for program in systemd-nspawn etcdctl pgbackrest /usr/sbin/pgbouncer; do
  command -v $program >/dev/null || skip "$program is not installed"
done
top=$(cd "$(dirname "$0")/../.." && pwd)
bin=$(realpath "$1")
source "$top/examples/appliance/namespaces.sh"
source "$top/examples/setup/machines.sh"
source "$top/tests/support/install.sh"
source "$top/tests/setup/cluster.sh"
source "$top/tests/setup/released_steps.sh"
source "$top/tests/setup/package_steps.sh"
source "$top/tests/setup/steps.sh"
source "$top/tests/setup/recovery.sh"
source "$top/tests/setup/application.sh"
source "$top/tests/setup/routine.sh"
source "$top/tests/setup/ansible.sh"
shift

export PATH=$bin:$PATH:/usr/sbin
unset "${!PG@}" {http,https,all}_proxy {HTTP,HTTPS,ALL}_PROXY
exec </dev/null
start_site
trap '[ $BASH_SUBSHELL != 0 ] || echo "FAILED: ${BASH_SOURCE[0]##*/}:$LINENO: $BASH_COMMAND" >&2' ERR

for step in "$@"; do
  echo "==== $step, after $SECONDS s"
  "step_${step%=*}" "${step#*=}"
  [ -n "$writer" ] || start_writer
  no_row_is_lost
done
echo "done after $SECONDS s"
