#!/usr/bin/env bash
# el9_test.sh BUILD_DIR: agent, router, spiloctl and Python 3.9 run a failover with the C library of
# AlmaLinux 9, and with the versions of libstdc++, OpenSSL, libpq and SQLite that RHEL 9 has.
# Exit status 77 (skipped): micromamba can't install them.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
source "$here/../support/install.sh"
[ "$(uname -m)" = x86_64 ] || machine_lacks "an x86-64 CPU"
{ install_oldest_libraries && install_oldest_python; } ||
  missing_from_conda "the set of RHEL 9's libraries"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
chmod 755 "$work"

umask 022
for component in programs shared; do
  cmake --install "$1" --prefix "$work" --component $component >/dev/null
done
cp -r "$here/../../libspilo/python/spilo" "$work"
libc=$el9_root/sysroot/x86_64-conda-linux-gnu/sysroot/lib64
loader=$libc/ld-linux-x86-64.so.2
path=$libc:$el9_root/cxx/lib:$el9_root/sqlite/lib:$el9_root/libraries/lib:$work/lib
for program in "$work"/bin/*; do
  patchelf --set-interpreter "$loader" --force-rpath --set-rpath "$path" "$program"
  LD_BIND_NOW=1 "$program" --version
done

# Python's own RPATH would win over the path above, so its libraries are loaded first.
FOREIGN_BELOW=$el9_root "$here/failover.sh" "$work/bin" env "PYTHONPATH=$work" LD_BIND_NOW=1 \
  "$loader" --library-path "$path" --preload "$work/lib/libspilo.so.1" \
  --inhibit-rpath '' "$el9_root/python/bin/python3.9" -B
