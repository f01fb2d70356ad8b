#!/usr/bin/env bash
# build.sh [OPTION…]: makes the container image of the appliance, on Debian 12, Debian 13 or Ubuntu 24.04. It installs the packages that this machine
# lacks for that, as root or with sudo. Defaults are in parentheses.
#   --engine NAME        docker, podman or buildah (the first one that is installed)
#   --major "N …"        major versions of PostgreSQL (the one of the release); `spiloctl upgrade` needs the old and the new one
#   --extension PACKAGE  add this package and all that it needs, such as postgresql-15-postgis-3; may be repeated
#   --locale "N …"       locales besides C.UTF-8 (en_US), such as "en_US de_DE"
#   --base IMAGE         image whose PostgreSQL packages are used. It must be of this machine's release (such as debian:bookworm-slim)
#   --here               take PostgreSQL from this machine instead, without a base image
#   --package FILE       use this package `spilo` instead of building it
#   --tag NAME           name of the image (spilo-appliance)
#   --root DIR           only make the image's files in DIR, without an engine; implies --here
# The variable ENGINE_OPTIONS adds options for the engine, and BUILD_OPTIONS adds options for its command `build`.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
top=$here/../..
fail() { echo "build.sh: $1" >&2; exit "${2:-1}"; } # fail SENTENCE [STATUS]

engine="" majors="" extensions="" locales=${LOCALES-en_US} base="" local="" package="" tag=spilo-appliance root=""
while [ $# -gt 0 ]; do
  case "$1" in
    --engine | --major | --extension | --locale | --base | --package | --tag | --root) [ $# -gt 1 ] || fail "$1 needs a value; see --help" 2 ;;&
    --engine) engine=$2; shift ;;
    --major) majors=$2; shift ;;
    --extension) extensions+=${extensions:+ }$2; shift ;;
    --locale) locales=$2; shift ;;
    --base) base=$2; shift ;;
    --here) local=1 ;;
    --package) package=$2; shift ;;
    --tag) tag=$2; shift ;;
    --root) root=$2 local=1; shift ;;
    -h | --help) sed -n '2,/^set /s/^# //p' "$0"; exit 0 ;;
    *) fail "unknown argument '$1'; see --help" 2 ;;
  esac
  shift
done
[[ $majors =~ ^[0-9\ ]*$ ]] || fail "--major takes numbers such as \"15 17\", not '$majors'" 2
[[ " $extensions" =~ ^( +[a-z0-9][a-z0-9.+-]+)*\ *$ ]] || fail "--extension takes the name of a package such as postgresql-15-cron, not '$extensions'" 2
[ -z "$package" ] || [ -f "$package" ] || fail "--package: there is no file $package"
[ -z "$root" ] || [ -z "$(ls -A "$root" 2>/dev/null)" ] || fail "--root: $root is not empty"
read -ra majors <<<"$majors"
read -ra engine_options <<<"${ENGINE_OPTIONS:-}"
read -ra build_options <<<"${BUILD_OPTIONS:-}"
export EXTENSIONS=$extensions LOCALES=$locales
# shellcheck source=../../tests/support/install.sh
source "$top/tests/support/install.sh"
context=$(mktemp -d)
trap 'rm -rf "$context"' EXIT

choose_engine() {
  local answer
  [ -n "$engine" ] || for engine in docker podman buildah ""; do ! command -v "$engine" >/dev/null || break; done
  [ -n "$engine" ] || fail "none of docker, podman and buildah is installed; install the package docker.io or podman"
  command -v "$engine" >/dev/null || fail "--engine: $engine is not installed"
  answer=$("$engine" "${engine_options[@]}" info 2>&1 >/dev/null) ||
    fail "$engine does not answer. Start its daemon, run this script with sudo, or name another engine with --engine. $engine says: $answer"
}

# build_image OPTION…: the engine gets the context through a pipe, because Docker from snap can't read temporary directories.
build_image() {
  local command=build
  [ "$engine" != buildah ] || command=bud
  tar -C "$context" -c . | "$engine" "${engine_options[@]}" "$command" "${build_options[@]}" "$@" \
    --build-arg "BASE=$base" --build-arg "MAJORS=${majors[*]}" --build-arg "EXTENSIONS=$extensions" --build-arg "LOCALES=$locales" -
}

# Compiles the programs of the image, and sets `package`.
make_package() {
  local name major owner compilers=() as_user=()
  for name in "${build_packages[@]}"; do [ "$name" = server ] || compilers+=("$name"); done
  install_packages "${compilers[@]}"
  for major in "${majors[@]:-$(major_of_release)}"; do install_server_headers "$major"; done
  # Under sudo, build as the user who called sudo. Otherwise the files would belong to root, and the user's next build would fail.
  owner=$(stat -c %U "$top")
  [ "$(id -u)" != 0 ] || [ "$owner" != "${SUDO_USER:-root}" ] || [ "$owner" = root ] || as_user=(sudo -u "$owner")
  # An earlier build as root may have left files of root.
  [ ${#as_user[@]} = 0 ] || [ ! -d "$top/build" ] || chown -R "$owner:" "$top/build"
  "${as_user[@]}" bash -ec 'cd "$1"; cmake --preset default; cmake --build --preset default --target spilod spiloctl spilo_appliance spilo_backup spilo_router spilo_rollout spilo_setup
    cd build; cpack -G DEB -D CPACK_COMPONENTS_ALL=programs' _ "$top"
  package=$(find "$top/build/packages" -name 'spilo_*.deb' -printf '%T@ %p\n' | sort -n | tail -1 | cut -d ' ' -f 2-)
} >&2

# Check engine, base image and packages first, because compiling takes minutes.
[ -n "$root" ] || choose_engine
one_version="A release has only one version of PostgreSQL, and 'apt-cache search postgresql-' lists its extensions."
if [ -n "$local" ]; then
  read -ra names <<<"$("$here/image_root.sh" --packages "${majors[@]}")"
  install_packages "${names[@]}" >&2 ||
    fail "can't install the packages for the image, see above. $one_version For others, add the PostgreSQL project's repository to apt."
else
  release=$(. /etc/os-release && if [ "$ID" = debian ]; then echo "debian:$VERSION_CODENAME-slim"; else echo "$ID:$VERSION_ID"; fi)
  base=${base:-docker.io/library/$release}
  cp "$here/image_root.sh" "$context/"
  cp "$here/Containerfile" "$context/Dockerfile" # the name that every engine finds
  build_image --target check ||
    fail "can't get $base or the packages for the image, see above. $one_version For others, give --base an image with the PostgreSQL project's repository."
fi

[ -n "$package" ] || make_package
if [ -n "$local" ]; then
  dpkg-deb -x "$package" "$context/package"
  PROGRAMS=$context/package "$here/image_root.sh" "${root:-$context/image}" "${majors[@]}"
  [ -z "$root" ] || exit 0
  tar -C "$context" --owner=0 --group=0 -cf "$context/image.tar" image
  rm -rf "$context/image" "$context/package"
  { printf '%s\n' 'FROM scratch AS system' 'ADD image.tar /'; sed -n '/^FROM scratch/,$p' "$here/Containerfile"; } >"$context/Dockerfile"
else
  cp "$package" "$context/spilo.deb"
fi
build_image -t "$tag"
