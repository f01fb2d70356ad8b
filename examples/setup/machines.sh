# Sourced by demo.sh and the tests, after ../appliance/namespaces.sh: machines with a real systemd, in systemd-nspawn. Machine N has the address
# 10.0.0.N, an empty /etc and /var, and the packages of this machine through an overlay of /usr. All share /mnt/backups. The caller has the
# address 10.0.0.100. Everything is in memory, and vanishes with the caller's namespaces.
machine_packages=(systemd-container iproute2 procps util-linux server etcd-server etcd-client pgbouncer pgbackrest)
declare -a supervisor # for each machine, the process that boots it again after a reboot

die() { echo "FAILED: $*" >&2; exit 1; }
soon() { # soon COMMAND…: repeats the command until it succeeds
  local end=$((SECONDS + 240))
  until "$@" >"$work/last.log" 2>&1; do
    [ $SECONDS -lt $end ] || die "not reached in time: $*: $(<"$work/last.log")"
    read -rt 0.5 <> <(:) || true
  done
}

# start_site: sets `work`, and changes into that directory. All machines end with the calling script.
start_site() {
  local hierarchy name=spilo-machines.$SRANDOM
  mount -t tmpfs -o mode=755 tmpfs /run
  work=/run/site
  install -d -o postgres "$work/backups"
  cd "$work" || exit
  start_network
  ip address add 10.0.0.100/24 dev cluster

  # Each systemd needs a control group of its own, with cgroup v1 under the same name in two hierarchies.
  groups=()
  for hierarchy in /sys/fs/cgroup{,/systemd,/unified}; do
    [ ! -e "$hierarchy/cgroup.procs" ] || groups+=("$hierarchy/$name")
  done
  mkdir -m 755 "${groups[@]}"
  trap end_site EXIT
  trap 'exit 130' INT TERM
}
end_site() {
  local status=$?
  set +e
  [ $status = 0 ] || show_journals
  end_everything
  soon remove_groups # a group stays busy until the kernel has removed its processes
  exit $status
}
remove_groups() { for group in "${groups[@]}"; do [ ! -d "$group" ] || find "$group" -depth -type d -delete || return; done; }

# make_machine N: an empty machine. An earlier machine N must be off.
make_machine() {
  local root=$work/machine$1 name
  [ ! -d "$root" ] || { umount "$root/usr" && rm -rf "$root" "$root".{upper,work}; }
  mkdir -p "$root"/{usr,root,mnt/backups,etc/{ssl,systemd/system},var/{log/journal,lib/dpkg/{info,updates}}} "$root".{upper,work}
  mount -t overlay -o "lowerdir=/usr,upperdir=$root.upper,workdir=$root.work" overlay "$root/usr"
  for name in bin sbin lib lib64; do ln -s "usr/$name" "$root/$name"; done

  cp -L /etc/{os-release,ld.so.cache} "$root/etc"
  cp -a /etc/{alternatives,postgresql-common} "$root/etc"
  cp /var/lib/dpkg/status "$root/var/lib/dpkg"
  cp /var/lib/dpkg/info/format "$root/var/lib/dpkg/info"
  for name in passwd group; do grep -E '^(root|postgres|etcd|nobody|nogroup):' "/etc/$name" >"$root/etc/$name"; done
  echo "127.0.0.1 localhost machine$1" >"$root/etc/hosts"
  systemd-id128 new >"$root/etc/machine-id"
  install -d -o postgres "$root"/var/{lib/postgresql,log/pgbackrest}
  for name in systemd-{binfmt,sysctl,modules-load,logind,firstboot}.service console-getty.service getty.target dbus.{service,socket}; do
    ln -s /dev/null "$root/etc/systemd/system/$name"
  done
}

power_on() {
  local namespace=machine$1 boot=$SRANDOM group
  ip netns add "$namespace"
  ip link add "cable$1" master cluster up type veth peer name eth0 address "$(printf '02:00:0a:00:00:%02x' "$1")" netns "$namespace"
  ip -n "$namespace" address add "10.0.0.$1/24" dev eth0
  ip -n "$namespace" link set eth0 up
  ip -n "$namespace" link set lo up
  (
    for group in "${groups[@]}"; do
      mkdir -m 755 "$group/$boot" && echo $BASHPID >"$group/$boot/cgroup.procs"
    done
    status=133 # of a reboot
    while [ $status = 133 ]; do
      status=0
      systemd-nspawn --boot --directory "$work/machine$1" --bind "$work/backups:/mnt/backups" --network-namespace-path "/run/netns/$namespace" \
        --register=no --keep-unit --link-journal=no --resolv-conf=off --timezone=off --console=read-only || status=$?
    done
  ) >>"$work/console$1.log" 2>&1 </dev/null &
  supervisor[$1]=$!
}

# The cable goes first, so that the other machines get no packet that closes a connection.
power_off() {
  ip link delete "cable$1"
  kill -KILL "$(systemd_of "$1")"
  wait "${supervisor[$1]}" || true
  ip netns delete "machine$1"
  unset "supervisor[$1]"
}

systemd_of() { pgrep -x systemd -P "$(pgrep -P "${supervisor[$1]}")"; }
on() { nsenter --target "$(systemd_of "$1")" --all env -i -C /root PATH=/usr/sbin:/usr/bin "${@:2}"; } # on N COMMAND…: as root
has_booted() { on "$1" systemctl is-active multi-user.target; }
copy_bundle() { rm -rf "$work/machine$1/root/$2" && cp -a "$work/demo/bundles/$2" "$work/machine$1/root"; } # copy_bundle N NAME

show_journals() {
  local number
  for number in "${!supervisor[@]}"; do
    echo "==== machine $number"
    tail -n 3 "$work/console$number.log"
    on "$number" journalctl -q -n 40 -o short-precise | cut -c -300
  done
}
