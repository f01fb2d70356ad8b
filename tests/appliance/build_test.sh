#!/usr/bin/env bash
# build_test.sh SOURCE_DIR BUILD_DIR: makes the image as a user does, with build.sh, podman and the Containerfile, and leaves it in BUILD_DIR for the
# test appliance_readme. The base image is made from the packages that apt can get on this machine. Ends with status 77 if apt can't get them.
set -euo pipefail
network=host
# shellcheck source=podman.sh
source "$1/tests/appliance/podman.sh"
# shellcheck source=../support/install.sh
source "$1/tests/support/install.sh"
package=$2/appliance.deb
rm -f "$archive"
export BUILD_OPTIONS="--network host --pull=never"

say "the base image"
read -r system release < <(. /etc/os-release && echo "$ID $VERSION_CODENAME")
mkdir "$work/sources"
{ [ "$system" = debian ] && other_sources "$release" "$work/sources"; } ||
  machine_lacks "Debian's package sources"
command -v mmdebstrap >/dev/null || skip "mmdebstrap is not installed"
PATH=/usr/sbin:/usr/bin:/sbin:/bin mmdebstrap --quiet --variant=apt --mode=root --dpkgopt=force-unsafe-io "$release" "$work/base.tar" "$work"/sources/* ||
  skip "mmdebstrap can't make the base image"
podman import -q "$work/base.tar" "docker.io/library/debian:$release-slim" >/dev/null

# These programs take the place of apt-get and the compiler on a machine without g++. They log their arguments.
mkdir "$work/fresh"
printf '#!/bin/sh\ncase $* in *" g++") exit 1 ;; esac\nexec /usr/bin/dpkg-query "$@"\n' >"$work/fresh/dpkg-query"
printf '#!/bin/sh\necho "${0##*/} $*" >>%s\n[ "$1" != --build ]\n' "$work/calls.log" | tee "$work/fresh/apt-get" >"$work/fresh/cmake"
chmod 755 "$work"/fresh/*
refused() { # refused PATTERN ARGUMENT…: build.sh fails with this message, before it installs or compiles anything
  ! PATH=$work/fresh:$PATH "$appliance/build.sh" "${@:2}" >"$work/build.log" 2>&1 || die "build.sh accepts ${*:2}"
  logged build "$1" || die "no sentence like '$1'"
  [ ! -e "$work/calls.log" ] || die "build.sh has compiled before it refused ${*:2}"
}

say "what can't work is refused before the compiler runs"
refused 'major needs a value' --major
refused 'extension takes the name of a package' --extension 'a;b'
refused 'is not installed' --engine "$work/none"
ENGINE_OPTIONS="--url unix://$work/none.sock" refused 'podman does not answer' --engine podman
major=$(basename "$image"/usr/lib/postgresql/*)
refused 'only one version of PostgreSQL' --engine podman --major "$major 99"
logged build 'E: .*postgresql-99' || die "the missing package is not named"

say "a missing compiler is installed, and only the programs of the image are compiled"
SUDO_USER="" PATH=$work/fresh:$PATH "$appliance/build.sh" --root "$work/none" >"$work/build.log" 2>&1 || true
logged calls '^apt-get .*install .*g\+\+' || die "g++ is not installed"
logged calls '^cmake --build .* --target spilod spiloctl spilo_appliance spilo_backup spilo_router spilo_rollout spilo_setup$' || die "other targets are compiled"

say "the image, with an extension" # PL/Lua needs a library that PostgreSQL does not need
# Like Docker from snap, this engine can't read the temporary directories of its caller.
mkdir "$work/private"
printf '#!/bin/sh\nexec unshare --mount sh -c %s podman "$@"\n' "'mount -t tmpfs tmpfs \"\$TMPDIR\" && exec podman \"\$@\"'" >"$work/confined"
chmod 755 "$work/confined"
TMPDIR=$work/private "$appliance/build.sh" --engine "$work/confined" --package "$package" --extension "postgresql-$major-pllua" \
  >"$work/build.log" 2>&1 || die "the image could not be made"
podman save -q -o "$archive" spilo-appliance
chown --reference="$2" "$archive"
say "done"
