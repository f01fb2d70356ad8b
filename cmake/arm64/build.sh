#!/usr/bin/env bash
# build.sh BUILD_DIR [TARGET…]: compiles for arm64 on Debian 12 with another CPU. Without a target,
# it builds what a release ships, and runs the unit tests and a failover under qemu.
# It installs qemu and conda-forge's cross compiler, as root or with sudo. The arm64 libraries are
# only unpacked, into BUILD_DIR/sysroot. Remove that directory to get their updates.
set -euo pipefail
[ $# -gt 0 ] || { sed -n '2,/^set /s/^# //p' "$0" >&2; exit 2; }
top=$(cd "$(dirname "$0")/../.." && pwd -P)
source "$top/tests/support/install.sh"
build=$(realpath -m -- "$1")
sysroot=$build/sysroot
shift

make_sysroot() {
  local work apt packages file link
  other_suite bookworm || { echo "build.sh: apt has no source of Debian 12" >&2; exit 1; }
  # The machine's own sources include the security updates.
  apt+=(-o Dir::Etc::sourcelist=/etc/apt/sources.list
    -o Dir::Etc::sourceparts=/etc/apt/sources.list.d
    -o APT::Architecture=arm64 -o APT::Architectures=arm64)
  cd "$work"
  "${apt[@]}" update
  mapfile -t packages < <("${apt[@]}" -s --no-install-recommends install libc6-dev libstdc++6 \
    libboost{,-json,-url}1.81-dev lib{pq,fmt,cli11,ssl,yaml-cpp,sqlite3,zookeeper-st}-dev \
    doctest-dev | awk '$1 == "Inst" && $2 ~ /^(lib|zlib|linux-libc|doctest)/ { print $2 }')
  "${apt[@]}" download "${packages[@]}"

  mkdir -p root/{etc,var/lib/dpkg}
  cp /etc/os-release root/etc # for ../Portable.cmake
  for file in *.deb; do
    dpkg-deb -x "$file" root
    # ../portable/contents.sh reads the versions from this file.
    { dpkg-deb -f "$file" && printf 'Status: install ok installed\n\n'; } >>root/var/lib/dpkg/status
  done
  # An absolute link would lead to this machine's files.
  find root -lname '/*' | while read -r link; do
    ln -sfnr "root$(readlink "$link")" "$link"
  done
  mkdir -p "$build"
  rm -rf "$sysroot.new"
  mv root "$sysroot.new"
  mv "$sysroot.new" "$sysroot"
  cd "$top"
  rm -rf "$work"
}

install_packages "${build_packages[@]}" binutils-aarch64-linux-gnu qemu-user
install_from_conda "$consul_cache/arm64" 'gxx_impl_linux-aarch64>=15'
# That compiler would write its own directory into each binary, as a path for libraries.
sed -i 's/%{!static:-rpath [^}]*}//' "$consul_cache"/arm64/lib/gcc/*/*/specs
install_server_headers 15 aarch64 # the version of Debian 12
[ -d "$sysroot" ] || make_sysroot
cmake -S "$top" -B "$build" -G Ninja --toolchain "$top/cmake/arm64/toolchain.cmake" \
  -DCMAKE_SYSROOT="$sysroot"
[ $# = 0 ] || exec cmake --build "$build" -j "$(compile_jobs)" --target "$@"

cmake --build "$build" -j "$(compile_jobs)" --target installed unit_tests
# The time limit of ctest is too short for an emulator. One test case is left out, because qemu 7.2
# does not pass the mount id of statx() on.
(cd "$build/tests/unit" && timeout 1800 qemu-aarch64 -L "$sysroot" "$build/bin/unit_tests" \
  --test-case-exclude='file systems that several machines can have mounted')
cmake -S "$top" -B "$build/native" -G Ninja -DSPILO_BUILD_TESTS=OFF -DSPILO_BUILD_PROGRAMS=OFF
cmake --build "$build/native" --target spilo_guard_program

# Under root the nodes run as postgres, and that user may be unable to read BUILD_DIR.
libraries=$(mktemp -d)
trap 'rm -rf "$libraries"' EXIT
(cd "$sysroot" && find lib usr/lib -name '*.so*' -exec cp -P --parents -t "$libraries" {} +)
chmod -R a+rX "$libraries"
"$top/tests/packaging/emulated_test.sh" "$build/bin" "$build/native/bin/spilo-guard" \
  qemu-aarch64 -L "$libraries"
