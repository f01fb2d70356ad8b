#!/usr/bin/env bash
# build.sh SOURCE_DIR: what CMake does on a machine without server headers, and with wrong ones.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
die() { cat "$work/log" >&2; echo "FAILED: $*" >&2; exit 1; }

# A cross build for an unknown CPU finds none of this machine's headers.
mkdir "$work/project"
cat >"$work/project/CMakeLists.txt" <<END
cmake_minimum_required(VERSION 4.4)
project(host LANGUAGES NONE)
set(CMAKE_SYSROOT "$work")
set(CMAKE_SYSTEM_PROCESSOR none)
set(CMAKE_CROSSCOMPILING ON)
set(PROJECT_IS_TOP_LEVEL \${TOP})
add_subdirectory("$1/libspilo/module" module)
END
configure() { cmake --fresh -S "$work/project" -B "$work/build" "$@" >"$work/log" 2>&1; }
says() { grep -qF -- "$1" "$work/log" || die "CMake does not name $1"; }

! configure -DTOP=ON || die "a top-level build goes on without headers"
says postgresql-server-dev-
says -DSPILO_MODULE=OFF
configure -DTOP=ON -DSPILO_MODULE=OFF || die "the option does not help"
configure -DTOP=OFF || die "a project that includes libspilo needs the headers"
says postgresql-server-dev-
! configure -DTOP=ON "-DSPILO_POSTGRES_HEADERS=$work" || die "a wrong directory is accepted"
says includedir-server
