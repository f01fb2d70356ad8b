#!/usr/bin/env bash
# files_test.sh SOURCE_DIR BUILD_DIR: creates the files of the image in BUILD_DIR/appliance, from this build and the PostgreSQL of this machine, and
# checks them. The tests with real containers use these files, and the package BUILD_DIR/appliance.deb.
# Ends with status 77 without root or sudo, which those tests need, too.
set -euo pipefail
source "$(dirname "$0")/../support/skip.sh"
become_root=()
[ "$(id -u)" = 0 ] || become_root=(sudo -n env "TMPDIR=${TMPDIR:-/var/tmp}")
"${become_root[@]}" true || machine_lacks root
appliance=$1/examples/appliance build=$2
die() { echo "failed: $*" >&2; exit 1; }
work=$(mktemp -d "${TMPDIR:-/var/tmp}/spilo-files.XXXXXX")
trap 'rm -rf "$work"' EXIT
# cpack also writes into the build directory, so it runs without sudo. Other tests could not replace files that belong to root.
(cd "$build" && cpack -G DEB -D CPACK_COMPONENTS_ALL=programs -B "$work") >"$work/cpack.log" 2>&1 || { cat "$work/cpack.log"; die "cpack failed"; }
mv -f "$work"/spilo_*.deb "$build/appliance.deb"
"${become_root[@]}" rm -rf "$build/appliance"
"${become_root[@]}" "$appliance/build.sh" --root "$build/appliance" --package "$build/appliance.deb" || die "the image could not be made"
size=$("${become_root[@]}" du -sm "$build/appliance" | cut -f1)
# The limit applies only to Release builds, which users get. Other builds are larger, for example those with sanitizers.
[ "$size" -le 135 ] || ! grep -q '^CMAKE_BUILD_TYPE:STRING=Release' "$build/CMakeCache.txt" || die "the image has $size MB"
# The files of the image belong to root now. Give these files to the owner of the build directory, so that this user can delete the directory.
"${become_root[@]}" chown -R --reference="$build" "$build/appliance"

"$1/tests/appliance/programs_test.py" "$1" "$build/appliance"
# The program `openssl` visits the image. It accepts a public authority's own certificate only if the image's library finds the list of authorities.
visitor=$build/appliance/root/openssl
cp /usr/bin/openssl "$visitor"
openssl x509 -in "$build/appliance/etc/ssl/certs/ca-certificates.crt" |
  "${become_root[@]}" env -i /usr/sbin/chroot "$build/appliance" /root/openssl verify -no_check_time || die "OpenSSL finds no public authorities"
rm "$visitor"
