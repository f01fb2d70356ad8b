# Sourced by the scripts beside this file: what they need to start servers and to wait for them.
controllers=(cpu cpuacct cpuset memory devices freezer blkio pids systemd) # of cgroup v1

# daemon NAME COMMAND…: starts COMMAND in the background, with the files NAME.log and NAME.pid.
daemon() {
  "${@:2}" >>"$1.log" 2>&1 </dev/null &
  echo $! >"$1.pid"
}

# await SECONDS COMMAND…: repeats COMMAND until it succeeds, and fails after SECONDS.
await() {
  local end=$((SECONDS + $1))
  shift
  until "$@" >/dev/null 2>&1; do
    [ $SECONDS -lt $end ] || { echo "not reached in time: $*" >&2; return 1; }
    sleep 0.5
  done
}

# True inside of `cluster.sh run`. CLUSTER alone does not tell: the caller may have a variable of this name for a real cluster.
is_inside_cluster() { [ -n "${CLUSTER:-}" ] && [ "${KUBECONFIG:-}" = "$CLUSTER/admin.conf" ] && [ -e "$CLUSTER/cgroups" ]; }
