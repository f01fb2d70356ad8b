#!/usr/bin/env bash
# clean_root_test.sh BUILD_DIR SUITE: apt installs the packages into a new root of this release of
# Debian, and they run a failover there.
# Exit status 77 (skipped): there is no root or sudo, or no source of the release's packages.
set -euo pipefail
top=$(cd "$(dirname "$0")/../.." && pwd)
source "$top/tests/support/install.sh"
as_root=()
[ "$(id -u)" = 0 ] || as_root=(sudo -n)
"${as_root[@]}" unshare --net --mount --pid --fork true || machine_lacks "root or kernel namespaces"
work=$(mktemp -d /var/tmp/spilo-root.XXXXXX)
trap '"${as_root[@]}" rm -rf --one-file-system "$work"' EXIT
chmod 755 "$work"
mkdir "$work/sources"
other_sources "$2" "$work/sources" || machine_lacks "Debian's package sources"

# shellcheck disable=SC2016 # mmdebstrap gives each hook the root as $1
PATH=$PATH:/usr/sbin:/sbin "${as_root[@]}" unshare --mount mmdebstrap --quiet --variant=apt \
  --mode=root --dpkgopt=force-unsafe-io --skip=cleanup/apt --include=postgresql,procps \
  --setup-hook='mkdir -p "$1/etc/postgresql-common"' \
  --setup-hook='echo "create_main_cluster = false" >"$1/etc/postgresql-common/createcluster.conf"' \
  "$2" "$work/root" "$work"/sources/* || missing_from_debian "the base system of $2"

(cd "$1" && cpack -G DEB -D 'CPACK_COMPONENTS_ALL=programs;shared;python' -B "$work/debs")
"${as_root[@]}" cp "$work"/debs/*.deb "$work/root/tmp"
tar -C "$top" -c examples/{cluster.sh,postgres_programs.sh,stores} \
  tests/{integration/checks.sh,packaging/failover.sh} | "${as_root[@]}" tar -C "$work/root/opt" -x
in_root() { # in_root COMMAND [OPTION OF UNSHARE]
  # shellcheck disable=SC2016 # the inner shell expands these
  "${as_root[@]}" unshare "${@:2}" --mount --ipc --pid --fork --kill-child sh -c '
    [ -z "$2" ] || ip link set lo up
    mount -t proc proc "$0/proc" && mount --rbind /dev "$0/dev" &&
      exec chroot "$0" env -u TMPDIR -u SUDO_UID LC_ALL=C sh -ec "$1"' "$work/root" "$1" "${2:-}"
}
in_root 'DEBIAN_FRONTEND=noninteractive apt-get install -yqq --no-install-recommends /tmp/*.deb'
in_root '! dpkg -l | grep -E "^ii +lib(boost|fmt|yaml-cpp|zookeeper)"'
in_root 'cat /etc/debian_version; /opt/tests/packaging/failover.sh /usr/bin python3; exit' --net
