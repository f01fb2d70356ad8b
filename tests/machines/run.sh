#!/usr/bin/env bash
# run.sh BIN outages|sessions|steady|history|zones [OPTION…]: runs that program of this folder on
# the machines of spilo-setup. Each program has --help. This script owns the machines, and runs the
# program's orders: the functions below, and those of the files that it sources.
# Exit status 77 (skipped): the machines need root or sudo, and systemd-nspawn.
set -Eeuo pipefail
top=$(cd "$(dirname "$0")/../.." && pwd)
case ${2:-} in
  outages | sessions | steady | history | zones) program=$top/tests/machines/$2.py ;;
  *) sed -n '2,5s/^# //p' "$0" >&2 && exit 2 ;;
esac
source "$(dirname "$0")/../support/skip.sh"
as_root=()
[ "$(id -u)" = 0 ] || as_root=(sudo -n)
"${as_root[@]}" unshare --net --mount --pid --fork true || machine_lacks "root or kernel namespaces"
export PATH=$PATH:/usr/sbin
for needed in systemd-nspawn etcdctl pgbackrest pgbouncer iptables mkfs.ext4; do
  command -v $needed >/dev/null || skip "$needed is not installed"
done
/usr/bin/python3 -c 'import psycopg2' || skip "psycopg2 is not installed"
bin=$(realpath -e "$1")
source "$top/examples/appliance/namespaces.sh"
source "$top/examples/setup/machines.sh"
source "$top/tests/support/install.sh"
source "$top/tests/setup/cluster.sh"

export PATH=$bin:$PATH
unset "${!PG@}" {http,https,all}_proxy {HTTP,HTTPS,ALL}_PROXY
exec </dev/null
origin=$PWD
start_site
trap '((BASH_SUBSHELL)) || echo "FAILED: ${BASH_SOURCE[0]##*/}:$LINENO: $BASH_COMMAND" >&2' ERR

# Runs with one record share the CPUs by weight. With cgroup v1, that needs a further hierarchy.
if [[ $* == *" --record"* ]] && [ -e /sys/fs/cgroup/cpu/cpu.shares ]; then
  groups+=("/sys/fs/cgroup/cpu/${groups[0]##*/}")
  mkdir -m 755 "${groups[-1]}"
fi

# A process that waits for a frozen file system can't be killed.
thaw_disks() {
  local result=$? disk # end_site needs the exit status
  trap - ERR
  set +e
  for disk in "$work"/disk?; do fsfreeze --unfreeze "$disk" 2>/dev/null; done
  return $result
}
trap 'thaw_disks; end_site' EXIT

# Each machine has hidden copies of all mounts. They would keep the disks of the others in use.
mount --make-shared /run

# give_disk N DIRECTORY: moves /var/lib of a new machine to a file system, whose image is there.
give_disk() {
  local image
  soon has_booted "$1"
  power_off "$1"
  image=$(mktemp -p "$2")
  truncate -s 8G "$image"
  mkfs.ext4 -q -E lazy_itable_init=0,lazy_journal_init=0 -d "machine$1/var/lib" "$image"
  mkdir "disk$1"
  mount -o loop,discard "$image" "disk$1"
  rm "$image"
  mount --bind "disk$1" "machine$1/var/lib"
  power_on "$1"
}

limit_connections() { # limit_connections NUMBER: before make_cluster
  echo "bootstrap: {dcs: {postgresql: {parameters: {max_connections: $1}}}}" >>settings.yml
}

# make_cluster [DIRECTORY]: the five commands of the manual, and the application's machine 9.
make_cluster() { make_zones "$*" "" "" ""; }

# make_zones DIRECTORY ZONE…: the same with one machine for each ZONE, which may be empty.
make_zones() {
  local n zones=("${@:2}") machines=()
  # The machines of a test have no memory of their own, from which spilo-setup could size the cache.
  echo 'postgresql: {parameters: {shared_buffers: 256MB}}' >>settings.yml
  [ ! -x "$newer_root/usr/bin/etcd" ] || other_etcd=$newer_root/usr/bin/etcd
  for n in $(seq ${#zones[@]}); do
    new_machine "$n" "n$n"
    [ -z "$1" ] || give_disk "$n" "$1"
    machines+=("n$n=10.0.0.$n${zones[n - 1]:+@${zones[n - 1]}}")
  done
  setup create demo "${machines[@]}" --repository /mnt/backups --settings settings.yml
  install_all
  echo "$connection" >remote.string
  [ -n "${zones[0]}" ] || healthy 2>/dev/null # only the standbys of other zones are voters
  soon has_backup 1
  new_application
  echo "$local_connection" >local.string
}

unplug() { for n in "$@"; do ip link set "cable$n" nomaster; done; }
passes_zone_checks() {
  ctl doctor >doctor.out || [ $? = 4 ]
  ! grep zone- doctor.out >&2 || die "doctor objects to the zones"
}

mkfifo orders answers
(
  mkdir "${groups[-1]}/clients" && echo $BASHPID >"${groups[-1]}/clients/cgroup.procs"
  cd "$origin"
  SITE_GROUP=${groups[-1]} POSTGRES_PROGRAMS=$(postgres_programs) \
    exec /usr/bin/python3 -Bu "$program" "${@:3}" 3>"$work/orders" 4<"$work/answers"
) &
driver=$!
exec 3<orders 4>answers
while read -ru 3 -a order; do
  "${order[@]}" >order.log 3<&- 4>&-
  echo >&4
done
wait $driver || exit
