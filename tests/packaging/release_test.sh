#!/usr/bin/env bash
# release_test.sh SOURCE_DIR BUILD_DIR: builds a release from this build with podman, and uses each of its files.
# Ends with status 77 without root or sudo, podman or Helm.
set -euo pipefail
# shellcheck disable=SC2034 # podman.sh reads it
network=host
# shellcheck source=../appliance/podman.sh
source "$1/tests/appliance/podman.sh"
# shellcheck source=../support/install.sh
source "$1/tests/support/install.sh"
helm=$(kubernetes_program helm) || missing_from_conda Helm
script=$1/cmake/release.sh build=$2 files="$work/a release"
version=$("$build/bin/spilod" --version | cut -d ' ' -f 2) architecture=$(dpkg --print-architecture)
export BUILD_OPTIONS="--network host --pull=never"

# The script runs the build tool as root. With an overlay, the build directory stays as it is. podman.sh has mounted a private /run.
mkdir /run/upper /run/overlay
mount -t overlay overlay -o "lowerdir=$build,upperdir=/run/upper,workdir=/run/overlay" "$build" ||
  machine_lacks "an overlay file system for $build"

release() { "$script" --build "$build" --engine podman --no-arm64 --output "$files" "$@" >"$work/release.log" 2>&1; }
refused() { # refused PATTERN ARGUMENT…
  ! release "${@:2}" || die "release.sh accepts ${*:2}"
  logged release "$1" || die "no sentence like '$1'"
  ! compgen -G "$files*" || die "a failed run has left files"
}

say "what can't work is refused"
refused 'unknown argument' --sign
refused 'is no build directory' --build "$work"
refused 'is no empty directory' --output "$work"
refused 'does not answer' --engine "$work/podman"
refused 'major takes numbers' -- --major x

say "the release"
release -- --here || die "release.sh has failed"
cd "$files"
archive=spilo-appliance_${version}_$architecture.tar wheel=spilo-$version-py3-none-any.whl
chart=spilo-$(sed -n 's/^version: //p' "$1/examples/kubernetes/chart/Chart.yaml").tgz
expected=({spilo,libspilo1,libspilo-dev}_"${version}_$architecture.deb" "python3-spilo_${version}_all.deb" "$wheel" "$archive" "$chart")
cpu=$(uname -m)
expected+=("spilo-$version-linux-$cpu.spdx.json")
! grep -qx 'SPILO_PORTABLE:BOOL=ON' "$build/CMakeCache.txt" ||
  expected+=({spilo,libspilo1,libspilo-devel}-"$version-1.$cpu.rpm" "python3-spilo-$version-1.noarch.rpm" "spilo-$version-linux-$cpu.tar.gz")
diff <(sha256sum -c SHA256SUMS | sort) <(printf '%s: OK\n' "${expected[@]}" | sort) || die "the release has other files or checksums"
ls -l

! has_final_19 "$headers_root" || released_majors+=(19)
for major in "${released_majors[@]}"; do
  dpkg-deb -c spilo_*.deb | grep >/dev/null "/spilo-module-$major.so" || die "the package has no module for PostgreSQL $major"
done

say "the wheel works with the packaged library"
dpkg-deb -x libspilo1_*.deb "$work/library"
library=$(dirname "$(find "$work/library" -name libspilo.so.1)")
[ "$(LD_LIBRARY_PATH=$library PYTHONPATH=$wheel /usr/bin/python3 -c 'import spilo; print(spilo.LIBRARY_VERSION)')" = "$version" ] || die "it does not"

say "the archive has the image that the chart names"
named=$("$helm" template db "$chart" | sed -n 's/^ *image: *//p' | tr -d '"' | sort -u)
[ "$named" = "spilo-appliance:$version" ] || die "the chart names $named"
podman rmi -af >/dev/null
podman load -q -i "$archive"
podman run --rm --network none --entrypoint spiloctl "docker.io/library/$named" --version | grep -wF "$version" || die "the image does not run"
say "done"
