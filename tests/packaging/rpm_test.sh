#!/usr/bin/env bash
# rpm_test.sh BUILD_DIR CC: checks the RPMs with rpmlint, and installs, upgrades and removes them
# below a temporary directory. Also checks the tarball and the bill of materials.
# Exit status 77 (skipped): rpm or rpmlint is missing, or there is no root or sudo.
set -euo pipefail
top=$(cd "$(dirname "$0")/../.." && pwd)
source "$top/tests/support/skip.sh"
command -v rpmbuild rpmlint >/dev/null || skip "rpm is not installed"
as_root=()
[ "$(id -u)" = 0 ] || as_root=(sudo -n)
"${as_root[@]}" true || machine_lacks root
work=$(mktemp -d)
trap '"${as_root[@]}" rm -rf "$work"' EXIT
die() { echo "rpm: $*" >&2; exit 1; }
"$top/cmake/packages.sh" "$1" "$work"
cd "$work"

rpmlint --rpmlintrc "$top/cmake/rpm/rpmlintrc" ./*.rpm || die "rpmlint reports an error"
scripts=$(rpm -qp --scripts ./*.rpm)
grep -q daemon-reload <<<"$scripts" || die "the package does not reload systemd's units"
! grep systemctl <<<"$scripts" | grep -v daemon-reload || die "a script could restart a service"
rpm -qp --requires spilo-*.rpm | grep -F 'libpq.so.5()' || die "libpq is not required"
rpm -qp --provides spilo-*.rpm | grep -F 'bundled(yaml-cpp) = ' || die "yaml-cpp is not named"
! rpm -qp --requires --provides ./*.rpm | grep -E '^lib(boost|yaml|fmt|zookeeper)' ||
  die "a package requires or provides a private library"
! rpm -qpl ./*.rpm | grep -v spilo || die "a package owns a directory of the system"

root=$work/root
rpm_in_root() { # the root has no shell for the scripts
  "${as_root[@]}" rpm --root "$root" --dbpath /var/lib/rpm --nodeps "$@" --noscripts
}
rpm_in_root --install ./*.rpm
rpm_in_root --upgrade --replacepkgs ./*.rpm
rpm_in_root --verify --all
version=$("$root/usr/bin/spilod" --version | cut -d ' ' -f 2)
grep -qx 'ExecStart=/usr/bin/spilod .*' "$root/usr/lib/systemd/system/spilod@.service"

export PKG_CONFIG_PATH=$root/usr/lib64/pkgconfig LD_LIBRARY_PATH=$root/usr/lib64
[ "$(pkg-config --variable=stores_dir spilo-c)" -ef "$root/usr/lib/spilo/stores" ] ||
  die "spilo-c.pc does not name the directory in which spilod looks for plug-ins"
read -ra flags < <(pkg-config --cflags --libs spilo-c)
"$2" "$top/examples/embedding/members.c" -o members "${flags[@]}"
[ "$(ldd members | grep -c "$root/usr/lib64/spilo/")" = 3 ] || die "private libraries are not used"
[ "$(PYTHONPATH=$root/usr/lib/python3.9/site-packages /usr/bin/python3 -B -c \
  'import spilo; print(spilo.LIBRARY_VERSION)')" = "$version" ] || die "Python does not work"
rpm -qpl libspilo-devel-*.rpm | grep -x /usr/share/spilo/go/go.mod || die "no Go package"
! rpm -qpd libspilo-devel-*.rpm | grep /go/ || die "a system without documents would lack Go files"

rpm_in_root --erase spilo libspilo1 libspilo-devel python3-spilo
! find "$root/usr" -path "$root/usr/*spilo*" | grep . || die "files are left"

mkdir local
tar -C local --strip-components=1 -xf spilo-*.tar.gz
local/bin/spiloctl --version
grep -qx 'ExecStart=/usr/local/bin/spilod .*' local/lib/systemd/system/spilod@.service
[[ -s local/share/licenses/spilo/NOTICES && -x local/libexec/spilo/spilo-guard ]]
compgen -G 'local/libexec/spilo/spilo-module-*.so'
rpm -qpl spilo-*.rpm | grep /usr/libexec/spilo/spilo-module-
rpm -qpl libspilo1-*.rpm | grep /usr/lib64/spilo/spilo-guard
/usr/bin/python3 -c 'import json, sys; assert len(json.load(sys.stdin)["packages"]) == 7' \
  <"$(echo spilo-*.spdx.json)"
echo "the RPMs, the tarball and the bill of materials are right"
