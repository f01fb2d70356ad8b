#!/usr/bin/env bash
# release.sh [OPTION…] [-- OPTION OF THE IMAGE…]: builds all that a release ships: Debian packages, RPMs, tarballs, bills of materials, the
# wheel, the container image as an archive, the Helm chart, and their checksums. Only Debian 12 makes portable binaries, RPMs and tarballs.
# The script installs the packages that this machine lacks, as root or with sudo. Defaults are in parentheses.
#   --build DIR     build directory of this source tree; only what is out of date is compiled (build, which is configured if necessary)
#   --output DIR    new or empty directory for the files (release-VERSION in the build directory)
#   --engine NAME   docker or podman (the first one that answers)
#   --no-arm64      leaves out the cross build for arm64, a second full compilation in DIR-arm64, and its tests under qemu
# The options after -- go to examples/appliance/build.sh. For example, `-- --here` makes the image without a base image.
set -euo pipefail
top=$(cd "$(dirname "$0")/.." && pwd -P)
fail() { echo "release.sh: $1" >&2; exit "${2:-1}"; } # fail SENTENCE [STATUS]
# shellcheck source=../tests/support/install.sh
source "$top/tests/support/install.sh"

build="" output="" engine="" arm64=yes
while [ $# -gt 0 ]; do
  case "$1" in
    --build | --output | --engine) [ -n "${2:-}" ] || fail "$1 needs a value; see --help" 2 ;;&
    --build) build=$(realpath -m -- "$2"); shift ;;
    --output) output=$(realpath -m -- "$2"); shift ;;
    --engine) engine=$2; shift ;;
    --no-arm64) arm64=no ;;
    -h | --help) sed -n '2,/^set /s/^# //p' "$0"; exit 0 ;;
    --) shift; break ;;
    *) fail "unknown argument '$1'; see --help" 2 ;;
  esac
  shift
done
image_options=("$@")
read -ra engine_options <<<"${ENGINE_OPTIONS:-}" # as for build.sh

version=$(sed -n 's/^#define SPILO_VERSION_\(MAJOR\|MINOR\|PATCH\) //p' "$top/libspilo/include/spilo/version.hpp" | paste -sd .)
image=spilo-appliance:$version
output=${output:-${build:-$top/build}/release-$version}

check_versions() {
  has() { grep -qF -- "$2" "$top/$1" || fail "$1 lacks the version $version of version.hpp; write '$2' there"; }
  has libspilo/python/spilo/_version.py "VERSION = \"$version\""
  has cmake/debian/changelog "spilo ($version)"
}

check_build_directory() {
  setting() { sed -n "s/^$1:[A-Z]*=//p" "$build/CMakeCache.txt"; }
  [ -e "$build/CMakeCache.txt" ] || fail "--build: $build is no build directory; make one with \`cmake --preset default -B DIR\`"
  [ "$(setting CMAKE_HOME_DIRECTORY)" -ef "$top" ] || fail "$build belongs to another source tree; run the release.sh of that tree"
  [[ $(setting CMAKE_BUILD_TYPE) = Release && -z $(setting SPILO_SANITIZE) && -e $build/CPackConfig.cmake ]] ||
    fail "$build is no release build of the programs; make one with \`cmake --preset default -B DIR\`"
}

choose_engine() {
  local candidate
  [[ ${engine##*/} =~ ^(docker|podman|)$ ]] || fail "--engine takes docker or podman, not '$engine'" 2
  for candidate in "${engine:-docker}" "${engine:-podman}"; do
    ! "$candidate" "${engine_options[@]}" info >/dev/null 2>&1 || { engine=$candidate && return; }
  done
  fail "${engine:-docker or podman} does not answer; install it, start its daemon, or run this script with sudo"
}

compile() {
  if [ -z "$build" ]; then
    build=$top/build
    install_packages "${build_packages[@]}"
    [ -e "$build/CMakeCache.txt" ] || (cd "$top" && cmake --preset default)
    check_build_directory
  fi
  cmake --build "$build" -j "$(compile_jobs)" --target installed
}

make_packages() {
  local major
  "$top/cmake/packages.sh" "$build" "$files"
  [[ $arm64 = yes && $(uname -m) != aarch64 ]] && grep -qx 'SPILO_PORTABLE:BOOL=ON' "$build/CMakeCache.txt" || return 0
  for major in "${released_majors[@]}"; do
    install_server_headers "$major" aarch64 || echo "The packages for arm64 get no module for PostgreSQL $major."
  done
  "$top/cmake/arm64/build.sh" "$build-arm64"
  "$top/cmake/packages.sh" "$build-arm64" "$files"
}

make_image() {
  # podman would otherwise put `localhost/` before the name, and Kubernetes would not find the loaded image.
  local tag=docker.io/library/$image architecture
  architecture=$(dpkg --print-architecture)
  "$top/examples/appliance/build.sh" "${image_options[@]}" --engine "$engine" --package "$files/spilo_${version}_$architecture.deb" --tag "$tag"
  # The archive is not compressed, because the podman of Debian 12 can't load a compressed one.
  "$engine" "${engine_options[@]}" save -o "$files/spilo-appliance_${version}_$architecture.tar" "$tag"
  chmod 644 "$files"/*.tar
}

# With the version in the image's name, `helm upgrade` to a later chart replaces the Pods.
make_chart() {
  cp -rL "$top/examples/kubernetes/chart" "$work/chart"
  sed -i "s/^image: spilo-appliance:latest/image: $image/" "$work/chart/values.yaml"
  grep -q "^image: $image" "$work/chart/values.yaml" || fail "the chart's values.yaml lacks the line 'image: spilo-appliance:latest'"
  "$helm" package "$work/chart" --app-version "$version" --destination "$files"
}

# Check all that can be checked first, because compiling takes minutes.
check_versions
[[ ! -e $output || (-d $output && -z $(ls -A "$output")) ]] || fail "$output exists and is no empty directory; remove it, or name another one with --output"
[ -z "$build" ] || check_build_directory
choose_engine
helm=$(kubernetes_program helm) || fail "helm is not in the PATH; install Helm"
install_packages "${wheel_packages[@]}" rpm
add_final_19
for major in "${released_majors[@]}"; do install_server_headers "$major"; done

# The files get their final place together, so a failed run leaves no incomplete release.
umask 022
mkdir -p "$(dirname "$output")"
work=$(mktemp -d "$output.XXXXXX")
trap 'rm -rf "$work"' EXIT
files=$work/files
mkdir "$files"

compile
make_packages
"$top/libspilo/python/build_wheel.sh" "$files"
make_image
make_chart
(cd "$files" && sha256sum -- * >"$work/SHA256SUMS" && mv "$work/SHA256SUMS" .)
mv -T "$files" "$output"

printf '\nlibspilo %s is in %s:\n' "$version" "$output"
ls -1sh "$output"
