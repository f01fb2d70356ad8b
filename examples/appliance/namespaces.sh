# Functions that start containers without a container engine, for demo.sh and tests. As with an engine, each container has its own kernel namespaces,
# a read-only root, one volume and no privileges. The script that sources this file restarts itself in new namespaces. So its mounts and network
# interfaces do not appear on the host, and all its processes end with it. A script that sets `network=host` first keeps the host's network.
if [ "${SPILO_INSIDE:-}" != yes ]; then
  become_root=() own_network=(--net)
  [ "$(id -u)" = 0 ] || become_root=(sudo)
  [ "${network:-}" != host ] || own_network=()
  exec "${become_root[@]}" env SPILO_INSIDE=yes "TMPDIR=${TMPDIR:-/var/tmp}" "IMAGE_ROOT=${IMAGE_ROOT:-}" \
    unshare "${own_network[@]}" --mount --uts --ipc --pid --fork --kill-child --mount-proc "$0" "$@"
fi

# start_network: creates the bridge through which the containers reach each other. This script has the address 10.77.0.3 on the bridge.
start_network() {
  ip link set lo up
  # Without an address of its own, the bridge takes the lowest one of its ports. When a container starts or ends, that address can change, and the other
  # containers then lose the store for up to 30 s.
  ip link add cluster address 02:00:0a:4d:00:03 type bridge
  ip address add 10.77.0.3/24 dev cluster
  ip link set cluster up
}

# start_etcd: starts etcd, the store of the cluster, at 10.77.0.3:2379.
start_etcd() {
  setsid etcd --data-dir "$work/etcd" --listen-client-urls http://10.77.0.3:2379 --advertise-client-urls http://10.77.0.3:2379 \
    --listen-peer-urls http://127.0.0.1:2380 --initial-advertise-peer-urls http://127.0.0.1:2380 \
    --initial-cluster default=http://127.0.0.1:2380 >"$work/etcd.log" 2>&1 &
}

# enter_root IMAGE ROOT [VOLUME]: mounts a container's root directory at ROOT, in the caller's mount namespace. If the variable BACKUPS is set, it
# names the directory that the container sees as /backups. So does WAL_VOLUME for /home/postgres/pgwal, and CONFIGS for /run, which is read-only.
enter_root() {
  local device
  mount --make-rprivate /
  mkdir -p "$2"
  mount --bind "$1" "$2"
  mount -o remount,ro,bind "$2"
  mount -t proc proc "$2/proc"
  mount -t tmpfs -o mode=755 tmpfs "$2/dev"
  for device in null zero full random urandom tty; do
    touch "$2/dev/$device"
    mount --bind "/dev/$device" "$2/dev/$device"
  done
  ln -s /proc/self/fd "$2/dev/fd"
  mkdir -m 1777 "$2/dev/shm"
  mount -t tmpfs -o mode=1777,size=64m tmpfs "$2/dev/shm"
  mount -t tmpfs -o mode=1777,size=64m tmpfs "$2/tmp"
  [ -z "${3:-}" ] || mount --bind "$3" "$2/home/postgres/pgdata"
  [ -z "${BACKUPS:-}" ] || mount --bind "$BACKUPS" "$2/backups"
  [ -z "${WAL_VOLUME:-}" ] || mount --bind "$WAL_VOLUME" "$2/home/postgres/pgwal"
  [ -z "${CONFIGS:-}" ] || mount --bind -o ro "$CONFIGS" "$2/run"
}
export -f enter_root

# start_container NAME ADDRESS USER:GROUP FILES VARIABLE=VALUE…: starts a container from the image's files in the directory FILES. The container's
# volume is $work/NAME.volume, and its log is $work/NAME.log. The variable ENTRYPOINT names another binary than spilo-appliance.
start_container() {
  local name=$1 address=$2 user=$3 files=$4 holder
  shift 4
  [ -d "$work/$name.volume" ] || { mkdir -p "$work/$name.volume" && chown "$user" "$work/$name.volume"; }
  # The kernel can share the CPU by session. In the caller's session, the agents would starve beside PostgreSQL, whose processes each have their own.
  setsid unshare --net --mount --uts --ipc --pid --fork bash -c '
    set -e
    name=$1 address=$2 user=$3 files=$4 work=$5
    shift 5
    for ((i = 0; i < 200; ++i)); do ip link show eth0 >/dev/null 2>&1 && break; sleep 0.05; done
    ip link set lo up
    ip address add "$address/24" dev eth0
    ip link set eth0 up
    hostname "$name"
    enter_root "$files" "$work/$name.root" "$work/$name.volume"
    cd "$work/$name.root"
    exec env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin LANG=C.UTF-8 HOME=/home/postgres "$@" \
      setpriv --no-new-privs chroot --userspec="$user" --groups= . "/usr/bin/${ENTRYPOINT:-spilo-appliance}"
  ' container "$name" "$address" "$user" "$files" "$work" "$@" >>"$work/$name.log" 2>&1 </dev/null &
  holder=$!
  echo "$holder" >"$work/$name.pid"
  ip link delete "v$name" 2>/dev/null || true
  # Wait until the container has its own network namespace. The next command creates the container's network interface there.
  while [ "$(readlink "/proc/$holder/ns/net")" = "$(readlink /proc/self/ns/net)" ]; do kill -0 "$holder" && sleep 0.01 || return 1; done
  ip link add "v$name" type veth peer name eth0 netns "$holder"
  ip link set "v$name" master cluster up
}

# first_process NAME: prints the id of the container's process 1. Signals must go to this process: if only `unshare` ended, the container would
# continue.
first_process() { pgrep -P "$(cat "$work/$1.pid")"; }

# stop_container NAME: sends SIGTERM to the container, and SIGKILL after the grace period of compose.yaml.
stop_container() {
  local first
  first=$(first_process "$1")
  kill -TERM "$first"
  timeout 120 tail -s 0.1 --pid="$first" -f /dev/null || { kill -KILL "$first"; return 1; }
}
kill_container() { kill -KILL "$(first_process "$1")"; }

# in_container NAME COMMAND…: runs a command in the container, like `docker exec`. After a minute the command is ended, and the status is 124.
in_container() {
  local first
  first=$(first_process "$1")
  shift
  timeout -k 5 60 nsenter -t "$first" -m -u -i -n -p -r -w /usr/bin/env -i PATH=/usr/bin PGHOST=/dev/shm/spilo PGUSER=postgres \
    SPILOCTL_CONFIG_FILE=/dev/shm/spilo/node.yml "$@"
}

# end_everything: kills all processes that this script has started. When a container's `unshare` has ended, the container's process 1 becomes a child
# of this script's process 1. So look for children again until there are none. Only then call `wait`, because it would wait forever for such a child.
end_everything() {
  local children round
  for round in {1..100}; do
    children=$(self=$BASHPID && pgrep -P 1 | grep -vx "$self") || { wait; return 0; }
    # shellcheck disable=SC2086
    kill -KILL $children || true
    sleep 0.05
  done
  echo "these processes do not end after SIGKILL: $children"
  return 1
} 2>/dev/null
