#!/usr/bin/env bash
# packages.sh BUILD_DIR OUTPUT_DIR: makes the Debian packages and the bill of materials of a build.
# For a portable build it also makes the RPMs and the tarball, from the same binaries. Build the
# target `installed` first. The RPMs need the package rpm.
set -euo pipefail
[ $# = 2 ] || { echo "usage: packages.sh BUILD_DIR OUTPUT_DIR" >&2; exit 2; }
here=$(cd "$(dirname "$0")" && pwd)
mkdir -p "$2"
build=$(realpath "$1") output=$(realpath "$2")
setting() { sed -n "s/^set($1 \"\(.*\)\")\$/\1/p" "$build/CPackConfig.cmake"; }
version=$(setting CPACK_PACKAGE_VERSION) processor=$(setting CPACK_SPILO_PROCESSOR)
SPILO_SYSROOT=$(setting CPACK_SPILO_SYSROOT)
export SPILO_SYSROOT
umask 022
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
staged=$work/staged

make_debian_packages() {
  (cd "$build" && cpack -G DEB -B "$work/debian")
  cp "$work"/debian/*.deb "$output"
}

# Unpacks the Debian packages, without what only Debian can use. That includes the C++ libraries.
stage() {
  local package devel=$staged/libspilo-devel
  mkdir -p "$staged" "$devel"
  for package in spilo libspilo1 python3-spilo; do
    dpkg-deb -x "$work/debian/${package}_"*.deb "$staged/$package"
    install -Dm 644 "$here/../LICENSE" "$staged/$package/usr/share/licenses/$package/LICENSE"
  done
  rm -rf "$staged"/spilo/{etc,usr/share/{lintian,doc/spilo/{copyright,changelog.gz}}} \
    "$staged"/{libspilo1,python3-spilo}/usr/share/{doc,lintian}
  mkdir -p "$staged/spilo/usr/lib/spilo/stores"
  dpkg-deb --fsys-tarfile "$work"/debian/libspilo-dev_*.deb |
    tar -C "$devel" -x --wildcards '*.h' ./usr/lib/{libspilo.so,pkgconfig/spilo-c.pc}
}

check_binaries() {
  local binaries
  mapfile -t binaries < <(find "$staged"/{spilo,libspilo1} -type f \
    \( -path '*/usr/bin/*' -o -path '*/usr/libexec/*' -o -name '*.so*' \))
  "$here/portable/check.sh" "$build" "${binaries[@]}"
}

make_tarball() {
  local name=spilo-$version-linux-$processor package
  for package in spilo libspilo1 libspilo-devel; do
    cp -aT "$staged/$package/usr" "$work/$name"
  done
  sed -i 's,=/usr/bin/spilo,=/usr/local/bin/spilo,' "$work/$name"/lib/systemd/system/*
  tar -C "$work" --owner=0 --group=0 --sort=name -czf "$output/$name.tar.gz" "$name"
}

# Libraries move to lib64. Plug-ins stay in /usr/lib/spilo/stores, where the binaries look for them.
move_to_places_of_rpm() {
  local module
  cd "$staged/libspilo1/usr"
  mv lib lib64
  rm -rf lib64/spilo/stores
  find lib64 -type f -exec chmod 755 {} +
  cd "$staged/libspilo-devel/usr"
  mv lib lib64
  # shellcheck disable=SC2016 # pkg-config expands the variable
  sed -i 's,^libdir=.*,&64,; s,^stores_dir=.*,stores_dir=${prefix}/lib/spilo/stores,' \
    lib64/pkgconfig/spilo-c.pc

  cd "$staged/python3-spilo/usr/lib"
  mv python3 python3.9
  mv python3.9/{dist,site}-packages
  # With these entries, rpm also removes the modules that Python has compiled.
  cd python3.9/site-packages/spilo
  mkdir __pycache__
  for module in *.py; do touch "__pycache__/${module%.py}.cpython-39.pyc"; done
  cd "$work"
}

make_rpms() {
  rpmbuild -bb --quiet --target "$processor-linux" --define "_topdir $work/rpm" \
    --define "_buildhost localhost" --define "staged $staged" --define "spilo_version $version" \
    --define "packager $(setting CPACK_PACKAGE_CONTACT)" \
    --define "bundled_programs $("$here/portable/contents.sh" bundled programs)" \
    --define "bundled_shared $("$here/portable/contents.sh" bundled shared)" "$here/rpm/spilo.spec"
  cp "$work"/rpm/RPMS/*/*.rpm "$output"
}

make_debian_packages
"$here/portable/contents.sh" spdx "$version" >"$output/spilo-$version-linux-$processor.spdx.json"
if [ "$(setting CPACK_SPILO_PORTABLE)" != ON ]; then
  echo "There is no RPM and no tarball: they need a default build on Debian 12."
  exit 0
fi
stage
check_binaries
make_tarball
move_to_places_of_rpm
make_rpms
