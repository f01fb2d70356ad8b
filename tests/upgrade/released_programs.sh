#!/usr/bin/env bash
# released_programs.sh CACHE_DIR COMMIT: prints a directory with the programs of that release. Builds them from the git history,
# unless they are in CACHE_DIR, or SPILO_RELEASED_BIN names such a directory.
# Exit status 77 (skipped): there is no such history.
set -euo pipefail
source "$(dirname "$0")/../support/skip.sh"
commit=$2
source=$(cd "$(dirname "$0")/../.." && pwd)
further=(spilo-backup spilo-router spilo-setup)
bin=${SPILO_RELEASED_BIN:-$1/release-$commit}

# Several tests can need the same release at the same time.
exec 9<"$1"
flock 9
if [ -z "${SPILO_RELEASED_BIN:-}" ] && [ ! -d "$bin" ]; then
  git -C "$source" cat-file -e "$commit^{commit}" ||
    machine_lacks "the git history with the release $commit; use a full clone, or set SPILO_RELEASED_BIN to a directory with its programs"
  work=$(mktemp -d "$1/build.XXXXXX")
  trap 'rm -rf "$work"' EXIT
  git -C "$source" archive "$commit" | tar -x -C "$work"
  echo "building the release $commit" >&2
  # The releases from before CMake 4 need Debian's own compiler.
  grep -q '^cmake_minimum_required(VERSION 4' "$work/CMakeLists.txt" || export CC=/usr/bin/gcc CXX=/usr/bin/g++
  {
    cmake -S "$work" --preset default -DCMAKE_BUILD_TYPE=Debug -DCMAKE_CXX_FLAGS_DEBUG=-O0 -DSPILO_BUILD_TESTS=OFF &&
      cmake --build "$work/build" -j2 --target spilod spiloctl "${further[@]//-/_}"
  } >"$work/log" 2>&1 || { tail -n 40 "$work/log" >&2; exit 1; }
  chmod -R a+rX "$work/build/bin"
  mv -T "$work/build/bin" "$bin"
fi
for program in spilod spilo-guard spiloctl "${further[@]}"; do
  [ -x "$bin/$program" ] || { echo "$bin has no program $program" >&2; exit 1; }
done
realpath "$bin"
