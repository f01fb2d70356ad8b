# Sourced by recipes.sh inside its namespaces: the machines of the manual's examples. Machine N has the address 10.0.0.N, and its own /etc,
# /run, /tmp, /dev/shm and /var/lib. All machines share /mnt.
declare -a holder # for each machine, a process that keeps its namespaces

start_machine() {
  local pid
  mkdir -p "/mnt/machine$1"/{etc,overlay}
  read -r pid < <(unshare --net --mount bash -ec '
    mount -t overlay -o "lowerdir=/etc,upperdir=$0/etc,workdir=$0/overlay" overlay /etc
    for directory in /run /tmp /dev/shm /var/lib /var/log /var/spool /usr/local/bin; do mount -t tmpfs tmpfs $directory; done
    install -d -o postgres /run/postgresql /var/lib/postgresql /var/log/pgbackrest
    rm -rf /etc/spilo /etc/pgbackrest
    echo $$
    exec sleep infinity' "/mnt/machine$1")
  holder[$1]=$pid
  ip link add "cable$1" master cluster up type veth peer name eth0 netns "$pid"
  on "$1" "ip link set lo up; ip address add 10.0.0.$1/24 dev eth0; ip link set eth0 up"
}

on() { MACHINE=$1 nsenter --target "${holder[$1]}" --net --mount env -C /mnt/home bash -eo pipefail -c "$2"; } # on N COMMANDS

# The machines have no systemd, sudo or package mirror. These functions take their places in the pages' commands.
sudo() {
  if [ "$1" = -u ]; then HOME=/var/lib/postgresql setpriv --reuid="$2" --regid="$2" --clear-groups env -u PGPASSWORD "${@:3}"; else "$@"; fi
}
apt() {
  [ "${*: -1}" != etcd-server ] || { systemctl start etcd; timeout 180 bash -c 'until [ -s /run/etcd.pid ]; do sleep 0.1; done'; }
}
systemctl() {
  local unit=${*: -1} user=postgres pid
  local start="exec spilod /etc/spilo/${unit#*@}.yml"
  [[ $unit != spilo-backup@* ]] || start="exec spilo-backup -c /etc/spilo/${unit#*@}.yml run"
  [ "$unit" != etcd ] || user=etcd start="set -a; ETCD_DATA_DIR=/var/lib/etcd/default; . /etc/default/etcd; exec etcd"
  # shellcheck disable=SC2024 # the caller is root
  case $1 in
    start | enable) sudo -u $user setsid -f sh -c "echo \$\$ >/run/$unit.pid; $start" >>"/mnt/machine$MACHINE/$unit.log" 2>&1 </dev/null ;;
    reload) sudo -u $user spilod --reload "$(<"/run/$unit.pid")" "/etc/spilo/${unit#*@}.yml" ;;
    stop) pid=$(<"/run/$unit.pid") && kill "$pid" && timeout 180 tail --pid="$pid" -s 0.2 -f /dev/null ;;
    restart) systemctl stop "$unit" && systemctl start "$unit" ;;
    *) return 1 ;;
  esac
}
# The manual's abbreviations.
spiloctl() { sudo -u postgres spiloctl -c "/etc/spilo/n$MACHINE.yml" "$@"; }
spilo-backup() { sudo -u postgres spilo-backup -c "/etc/spilo/n$MACHINE.yml" "$@"; }
export -f sudo apt systemctl spiloctl spilo-backup
