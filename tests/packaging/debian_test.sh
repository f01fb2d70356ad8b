#!/usr/bin/env bash
# debian_test.sh BUILD_DIR CXX CC: makes the Debian packages, checks them with lintian, builds programs with them, installs them below a temporary
# directory, and upgrades them while an installed spilod runs.
# With LINT_LIBRARY=1, lintian also checks libspilo-dev. It needs a minute for the static libraries.
# Exit status 77 (skipped): dpkg needs root or a user namespace, and neither is available.
set -euo pipefail
source "$(dirname "$0")/../support/skip.sh"
build=$1 cxx=$2 cc=$3
work=$(mktemp -d "${TMPDIR:-/tmp}/spilo-debian.XXXXXX")
chmod 755 "$work"
agent="" as_root=() as_user=()
clean_up() {
  [ -z "$agent" ] || { kill "$agent" && wait "$agent"; } || true
  "${as_root[@]}" rm -rf "$work"
}
trap clean_up EXIT
die() { echo "debian: $*" >&2; tail -n 30 "$work"/*.log >&2; exit 1; }
until_true() { # until_true SECONDS COMMAND…
  local end=$((SECONDS + $1))
  shift
  until "$@" >"$work/last.log" 2>&1; do
    [ "$SECONDS" -lt "$end" ] || die "not reached in time: $*"
    read -rt 0.2 <> <(:) || true
  done
}

(cd "$build" && cpack -G DEB -B "$work/packages") >"$work/cpack.log" 2>&1 || die "cpack failed"
package=$(ls "$work"/packages/spilo_*.deb)
library=$(ls "$work"/packages/libspilo-dev_*.deb)
shared=$(ls "$work"/packages/libspilo1_*.deb)
python=$(ls "$work"/packages/python3-spilo_*_all.deb)
lintian --fail-on error "$package" "$shared" "$python" ${LINT_LIBRARY:+"$library"} >"$work/lintian.log" 2>&1 || die "lintian reports an error"
[ "$(dpkg-deb -f "$package" Description | sed -n 1p)" != "$(dpkg-deb -f "$library" Description | sed -n 1p)" ] || die "the synopses are equal"
files=$work/files
dpkg-deb -x "$package" "$files"
dpkg-deb -x "$shared" "$files"
dpkg-deb -x "$library" "$files"
version=$(dpkg-deb -f "$package" Version)
zgrep -qF "spilo ($version) " "$files/usr/share/doc/spilo/changelog.gz" || die "cmake/debian/changelog has no entry for $version"
for program in "$files"/usr/bin/*; do
  "$program" --version | grep >/dev/null -wF "$version" || die "$program does not have the version $version"
  zgrep -qF '\-\-help' "$files/usr/share/man/man1/${program##*/}.1.gz" || die "$program has no manual page with its options"
done
zgrep -qx '.SS switchover' "$files/usr/share/man/man1/spiloctl.1.gz" || die "the manual page of spiloctl lacks the commands"
for name in boost fmt yaml-cpp zookeeper cli11 glibc; do
  grep -q "^======== $name " "$files/usr/share/licenses/spilo/NOTICES" || die "the notices lack $name"
  dpkg-deb -f "$package" Built-Using | grep >/dev/null "${name}[^ ]* (= " || die "Built-Using lacks $name"
done
source=$(cd "$(dirname "$0")/../.." && pwd)
"$source/tests/tidy/links.py" "$files"/usr/share/doc/spilo/libspilo/manual/{,reference/}*.md || die "the installed manual is incomplete"
! grep -rlF -e "$source/libspilo/" -e "$source/backends/" -e "$source/cli/" -e "$source/examples/" "$files"/usr/{bin,libexec} ||
  die "these programs contain the path of the source tree"
# An installation neither starts nor stops a server.
scripts=$(dpkg-deb --ctrl-tarfile "$package" | tar -xO --wildcards '*inst' '*rm')
grep -q daemon-reload <<<"$scripts" || die "the package does not reload systemd's units"
! grep -E 'systemctl|invoke' <<<"$scripts" | grep -v daemon-reload ||
  die "a script could restart a service"
dpkg-deb --fsys-tarfile "$package" | tar -xO ./usr/lib/systemd/system/spilod@.service |
  grep >/dev/null -xF 'ExecStart=/usr/bin/spilod /etc/spilo/%i.yml' || die "the unit does not start the program of the package"
grep -q '^ExecStart=/usr/bin/spilo-backup ' "$files/usr/lib/systemd/system/spilo-backup@.service" || die "the package lacks the unit for backups"
grep -qxF 'ExecStart=/usr/bin/spilo-router /etc/spilo/%i.yml' "$files/usr/lib/systemd/system/spilo-router@.service" || die "the router has no unit"
exempt() { # exempt UNIT: as needrestart decides it
  perl -e 'do $ARGV[0]; exit !grep { $ARGV[1] =~ $_ && !$nrconf{override_rc}{$_} } keys %{$nrconf{override_rc}}' \
    "$files/etc/needrestart/conf.d/spilo.conf" "$1"
}
for unit in "$files"/usr/lib/systemd/system/* spilo-etcd.service; do
  unit=${unit##*/}
  exempt "${unit/@/@n1}" || die "needrestart would restart $unit"
done
! exempt ssh.service || die "needrestart would spare other services"

flags() { PKG_CONFIG_PATH=$(dirname "$(find "$files" -name spilo.pc)") pkg-config "$@"; }
mkdir "$work/programs"
for part in election agent client; do
  # shellcheck disable=SC2046
  "$cxx" -std=c++20 "$source/examples/embedding/$part.cpp" -o "$work/programs/$part" $(flags --cflags --libs spilo)
done
# shellcheck disable=SC2046
"$cc" "$source/examples/embedding/members.c" -o "$work/programs/members" $(flags --cflags --libs spilo-c) -Wl,-rpath,"$(flags --variable=libdir spilo-c)"
"$source/tests/packaging/front/check.sh" "$work/programs" "$work/programs/members"
cp -r "$files/usr/share/doc/spilo/examples/embedding/pgstore" "$work"
{ cmake -S "$work/pgstore" -B "$work/pgstore/build" -DCMAKE_PREFIX_PATH="$files/usr" && cmake --build "$work/pgstore/build"; } >"$work/pgstore.log" 2>&1 ||
  die "the package's pgstore does not build"
[ -s "$files/usr/share/doc/spilo/examples/prometheus/alerts.yml" ] || die "the package's prometheus.yml lacks its rules"
dpkg-deb -x "$python" "$files"
with_python() { (cd "$work" && LD_LIBRARY_PATH=$(flags --variable=libdir spilo-c) PYTHONPATH=$files/usr/lib/python3/dist-packages /usr/bin/python3 "$@"); }
[ "$(with_python -c 'import importlib.metadata as m; print(m.version("spilo"))')" = "$version" ] || die "pip would not find python3-spilo"
[ -e "$files/usr/lib/python3/dist-packages/spilo/py.typed" ] || die "python3-spilo is not typed"

root=$work/root
mkdir -p "$root"/var/lib/dpkg/{info,updates,triggers}
touch "$root/var/lib/dpkg/status"
if [ "$(id -u)" = 0 ]; then as_user=(setpriv --reuid=postgres --regid=postgres --clear-groups); else as_root=(unshare --map-root-user); fi
# In a container, an unprivileged user often cannot become root in a namespace of its own. Then use sudo.
"${as_root[@]}" true 2>/dev/null || { as_root=(sudo -n) && "${as_root[@]}" true; } || machine_lacks root
install_package() {
  PATH=$PATH:/usr/sbin:/sbin "${as_root[@]}" dpkg --root="$root" --force-depends --force-script-chrootless \
    --install "$1" >"$work/dpkg.log" 2>&1 || die "dpkg failed"
}
# No file is in two packages, so they can be upgraded in any order.
for one in "$shared" "$library" "$package"; do install_package "$one"; done

mkdir -m 777 "$work/node"
port=$((20000 + RANDOM % 10000))
env -i PATH="$PATH" SCOPE=debian HOSTNAME=n1 POD_IP=127.0.0.1 PGPORT=$port APIPORT=$((port + 1)) ALLOW_NOSSL=true INITDB_LOCALE=C \
  PGPASSWORD_SUPERUSER=one PGPASSWORD_STANDBY=two SPILO_SQLITE_PATH="$work/node/store.db" PGROOT="$work/node" RW_DIR="$work/node/run" \
  "${as_user[@]}" "$root/usr/bin/spilo-appliance" >"$work/node.log" 2>&1 &
agent=$!
leads() { "$root/usr/bin/spiloctl" -c "$work/node/run/node.yml" list | grep -E 'n1 .*Leader .*running'; }
until_true 120 leads
[ "$(with_python -c 'import spilo; print(spilo.Client.from_file("node/run/node.yml").state().leader.name)')" = n1 ] || die "python3-spilo does not work"
grep -q -- --shared_preload_libraries= "$work/node/data/postmaster.opts" || die "the server has no module"
server=$(head -1 "$work/node/data/postmaster.pid")
children=$(pgrep -P "$agent")

dpkg-deb -R "$package" "$work/next"
sed -i 's/^Version: .*/Version: 999/' "$work/next/DEBIAN/control"
dpkg-deb --root-owner-group -Znone -b "$work/next" "$work/next.deb" >/dev/null
install_package "$work/next.deb"
grep -qx 'Version: 999' "$root/var/lib/dpkg/status" || die "the package was not upgraded"
leads >/dev/null || die "the node does not lead after the upgrade"
{ [ "$(head -1 "$work/node/data/postmaster.pid")" = "$server" ] && kill -0 "$server"; } || die "PostgreSQL was restarted"
[ "$(pgrep -P "$agent")" = "$children" ] || die "the agent was restarted"
echo "installed and upgraded beside a running node"
