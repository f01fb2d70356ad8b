#!/usr/bin/env bash
# library_test.sh BUILD_DIR CXX CC: with only libspilo1 and libspilo-dev in /usr, programs in
# another directory run a failover, and find a plug-in.
# Exit status 77 (skipped): there is no root or sudo, or no overlay file system.
set -euo pipefail
build=$1 cxx=$2 cc=$3
here=$(cd "$(dirname "$0")" && pwd)
source "$here/../support/skip.sh"
die() { echo "library: $*" >&2; exit 1; }

# Only a mount namespace sees the packages' files in /usr.
if [ $# = 3 ]; then
  as_root=()
  [ "$(id -u)" = 0 ] || as_root=(sudo -n)
  "${as_root[@]}" unshare --mount true || machine_lacks "root or mount namespaces"
  work=$(mktemp -d /tmp/spilo-library-XXXXXX)
  trap '"${as_root[@]}" rm -rf "$work"' EXIT
  chmod 755 "$work"
  (cd "$build" && cpack -G DEB -D 'CPACK_COMPONENTS_ALL=shared;library' -B "$work/debs" >/dev/null)
  "${as_root[@]}" unshare --mount "$here/library_test.sh" "$@" "$work"
  exit
fi
cd "$4"
umask 022

for package in debs/*.deb; do
  ! dpkg-deb -f "$package" Depends Recommends | grep -E '[ ,]spilo\b' || die "spilo is needed"
  dpkg-deb -x "$package" root
done
[[ $(dpkg-deb -f debs/libspilo-dev_*.deb Depends) =~ ^libspilo1\ [^,]*$ ]] ||
  die "a C program needs further packages"

# The plug-in only shows that it was loaded.
stores=$(PKG_CONFIG_PATH=$(dirname "$(find "$PWD/root" -name spilo-c.pc)") \
  pkg-config --variable=stores_dir spilo-c)
mkdir -p "$stores" app
"$cc" -shared -fPIC -x c -o "$stores/trial.so" - <<'CODE'
#include <unistd.h>
void spilo_store_entry(void) { _exit(42); }
CODE
printf 'scope: demo\nstore_plugin: trial\ntrial: {}\n' >store.yml
finds_plugin() { # finds_plugin PROGRAM
  local status=0
  env -u SPILO_STORE_PATH "$1" store.yml || status=$?
  [ $status = 42 ] || die "$1 has not found the plug-in"
}
compile() { # compile COMPILER PACKAGE SOURCE PROGRAM [OPTION…]
  local flags
  read -ra flags < <(pkg-config --cflags --libs "$2")
  "$1" "$3" -o "app/$4" "${flags[@]}" "${@:5}"
}
examples=$here/../../examples/embedding

# First the tree at another place than /usr.
(
  export PKG_CONFIG_PATH=${stores%/spilo/stores}/pkgconfig
  compile "$cc" spilo-c "$examples/members.c" members "-Wl,-rpath,${stores%/spilo/stores}"
  compile "$cxx" spilo "$examples/client.cpp" client -std=c++20
)
finds_plugin app/members
finds_plugin app/client

mount -t overlay overlay -o "ro,lowerdir=$PWD/root/usr:/usr" /usr || machine_lacks overlayfs
compile "$cc" spilo-c "$here/front/agent.c" in_c
compile "$cxx" spilo "$examples/agent.cpp" in_cxx -std=c++20
finds_plugin app/in_c
finds_plugin app/in_cxx
"$here/front/failover.sh" "$PWD/app/in_c" "$PWD/app/in_cxx"
