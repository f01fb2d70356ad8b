# Sourced instead of containers.sh by the tests that use podman. podman gets its own configuration, storage and sockets, and never pulls an image.
# Ends the script with status 77 if podman can't run a container here. Sets this variable, too:
#   archive     the file in which the test appliance_build leaves the image
source "$(dirname "${BASH_SOURCE[0]}")/../support/skip.sh"
for program in podman runc; do
  command -v "$program" >/dev/null || skip "$program is not installed"
done
# shellcheck source=containers.sh
source "$1/tests/appliance/containers.sh"
archive=$2/appliance-image.tar
group=/${work##*/}
remove_work() {
  end_everything
  find /sys/fs/cgroup{,/*}"$group" -depth -type d -delete 2>/dev/null || true
  umount -Rq "$work/storage" || true
  rm -rf --one-file-system "$work"
}
trap remove_work EXIT
unset CONTAINER_HOST CONTAINER_CONNECTION DOCKER_CONTEXT # they would lead to the user's own engine

# podman has some fixed paths. /etc/resolv.conf can be a link into one of them.
resolver=$(realpath -m /etc/resolv.conf)
cat /etc/resolv.conf >"$work/resolv.conf" || true
mkdir -p "$work/storage" /var/lib/containers
mount --bind "$work/storage" "$work/storage" # so that one command removes all mounts below it
mount -t tmpfs tmpfs /var/lib/containers
mount -t tmpfs tmpfs /run
[ -e "$resolver" ] || install -D -m 644 "$work/resolv.conf" "$resolver"

export CONTAINERS_CONF=$work/containers.conf CONTAINERS_STORAGE_CONF=$work/storage.conf CONTAINERS_REGISTRIES_CONF=$work/registries.conf
export BUILDAH_RUNTIME=runc DISABLE_HC_SYSTEMD=true
cat >"$CONTAINERS_CONF" <<END
[containers]
default_ulimits = ["nofile=$(ulimit -Hn):$(ulimit -Hn)", "nproc=4096:4096"] # root may lack the right to raise limits
log_driver = "k8s-file"
[network]
network_backend = "netavark"
network_config_dir = "$work/networks"
[engine]
runtime = "runc" # crun refuses a mix of cgroup versions 1 and 2
cgroup_manager = "cgroupfs"
events_logger = "file"
lock_type = "file"
pull_policy = "never"
END
printf '[[registry]]\nlocation = "%s"\nblocked = true\n' docker.io quay.io >"$CONTAINERS_REGISTRIES_CONF"
# The run root is not in `work`, because podman refuses a path of more than 50 characters for it.
for driver in overlay vfs none; do
  [ "$driver" != none ] || machine_lacks "a storage driver for podman: $(cat "$work/info.txt")"
  printf '[storage]\ndriver = "%s"\ngraphroot = "%s"\nrunroot = "/run/storage"\n' "$driver" "$work/storage/$driver" >"$CONTAINERS_STORAGE_CONF"
  ! podman info >"$work/info.txt" 2>&1 || break
done
# Only from here on does podman use the test's storage. Before, this command would remove the user's containers.
trap 'podman rm -af -t 0 >/dev/null 2>&1 || true; remove_work' EXIT
podman run --rm --network none --rootfs "$image:O" /usr/bin/true >"$work/info.txt" 2>&1 ||
  machine_lacks "the kernel features for a container of podman: $(cat "$work/info.txt")"

# stand_in NAME PROGRAM CONFIGURATION…: makes the image NAME, which can't be pulled, from a PROGRAM of this machine and its libraries.
stand_in() {
  local program files=$work/stand-in
  program=$(command -v "$2")
  install -D "$program" "$files/usr/local/bin/$2"
  { LD_LIBRARY_PATH=/usr/lib/$(uname -m)-linux-gnu ldd "$program" || true; } |
    { grep -oE '/[^ ]+' || true; } | xargs -r cp -L --parents -t "$files"
  tar -C "$files" -c . | podman import -q "${@:3}" - "$1" >/dev/null
  rm -rf "$files"
}

# Loads the images that the compose file names. Ends the script with status 77 without Compose, or if the test appliance_build was skipped.
load_images() {
  command -v docker-compose >/dev/null || skip "docker-compose is not installed"
  [ -e "$archive" ] || missing_from_debian "the image that the test appliance_build makes"
  ip link set lo up
  podman load -q -i "$archive" >/dev/null
  named() { sed -n "s,^ *image: \(.*/$1:.*\),\1,p" "$appliance/compose.yaml"; }
  stand_in "$(named etcd)" etcd
  stand_in "$(named haproxy)" haproxy -c 'USER 99' -c 'CMD ["/usr/local/bin/haproxy", "-f", "/usr/local/etc/haproxy/haproxy.cfg"]'
}

# In podman's own control group, all containers together have the CPU weight of one process, and starve beside other tests. So they get `group`,
# with the weight of one process for each of ten containers.
share_cpu() {
  if [ -d /sys/fs/cgroup/cpu ]; then
    mkdir "/sys/fs/cgroup/cpu$group" && echo 10240 >"/sys/fs/cgroup/cpu$group/cpu.shares"
  else
    mkdir "/sys/fs/cgroup$group" && echo 1000 >"/sys/fs/cgroup$group/cpu.weight"
  fi || echo "the containers keep their low CPU weight"
}

# Lets `docker compose` use podman, and changes to a copy of the source tree, because the scripts write beside the compose file.
use_compose() {
  load_images
  mkdir -p "$work/source/examples/appliance"
  cp "$appliance"/{README.md,compose.yaml,haproxy.cfg,secrets.sh,up.sh} "$work/source/examples/appliance"
  cd "$work/source" || exit
  appliance=$PWD/examples/appliance
  share_cpu
  sed -i "s,^x-service: .*,&\n  cgroup_parent: $group," "$appliance/compose.yaml"
  export DOCKER_HOST=unix://$work/podman.sock PGCONNECT_TIMEOUT=20 COMPOSE_HTTP_TIMEOUT=300
  podman system service --time 0 "$DOCKER_HOST" >"$work/service.log" 2>&1 &
  until_true 120 test -S "$work/podman.sock"
  printf '#!/bin/sh\n[ "$1" = compose ] || exec podman "$@"\nshift\nexec docker-compose "$@"\n' | install -D /dev/stdin "$work/bin/docker"
  PATH=$work/bin:$PATH
  # shellcheck disable=SC2317
  die() {
    echo "failed: $*" >&2
    for container in $(podman ps -a --format '{{.Names}}'); do podman logs --names --tail 30 "$container" >&2; done
    tail -n 20 "$work"/*.log >&2
    exit 1
  }
}
is() { local found; found=$("${@:2}"); [ "$found" = "$1" ] || { echo "found: $found"; false; }; }
secret() { sed -n "s/^$1=//p" "$appliance/.env"; }
# The first argument of each function below is the name of a service.
id_of() { podman ps -aq --filter label=com.docker.compose.project=spilo --filter "label=com.docker.compose.service=$1"; }
shown() { podman inspect -f "$2" "$(id_of "$1")"; }
inside() { podman exec -i "$(id_of "$1")" "${@:2}"; }
