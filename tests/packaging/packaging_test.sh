#!/usr/bin/env bash
# packaging_test.sh STEP SOURCE_DIR BUILD_DIR CXX: tests one way to use the library. The step `install` must run first: it makes the
# installation that the other steps use.
set -euo pipefail
step=$1 source=$2 build=$3 cxx=$4
here=$source/tests/packaging
work=$build/packaging
prefix=$work/prefix
no_zookeeper=(-DCMAKE_DISABLE_FIND_PACKAGE_ZooKeeper=ON)
no_postgres=(-DCMAKE_DISABLE_FIND_PACKAGE_PostgreSQL=ON)
all_parts="-DPARTS=election;agent;client"

die() { echo "packaging: $*" >&2; exit 1; }
quiet() { # quiet COMMAND…: prints its output only if it fails
  "$@" >"$work/$step.log" 2>&1 || { cat "$work/$step.log"; return 1; }
}
# Compiling the library again would take minutes, so copy the objects of the existing build: see reuse_objects.sh.
reuse() { # reuse FOLDER, in which the new build has libspilo
  mkdir -p "$work"
  "$here/reuse_objects.sh" --table "$build" "$cxx" "$work/$1" >"$work/$step.table"
  launcher="$here/reuse_objects.sh;$work/$step.table"
  as_built=("-DCMAKE_CXX_COMPILER_LAUNCHER=$launcher" -DSPILO_WERROR=ON -DSPILO_PRECOMPILE=OFF)
  local setting
  for setting in CMAKE_BUILD_TYPE CMAKE_CXX_FLAGS_RELEASE CMAKE_UNITY_BUILD CMAKE_UNITY_BUILD_BATCH_SIZE; do
    as_built+=("$(sed -n "s/^\($setting\):[A-Z]*=/-D\1=/p" "$build/CMakeCache.txt")")
  done
}
configure() { # configure SOURCE FOLDER [OPTION…]
  local from=$1 to=$2
  shift 2
  rm -rf "${work:?}/$to"
  quiet cmake -G Ninja -S "$from" -B "$work/$to" -DCMAKE_CXX_COMPILER="$cxx" "$@"
}
check_consumer() { # check_consumer PROGRAM GUARD: runs it and checks every line of its output
  local said
  rm -f "$work"/consumer.db*
  said=$("$1" "$work/consumer.db") || die "$1 failed: $said"
  printf '%s\n' "$said"
  diff <(printf '%s\n' "$said") <(printf '%s\n' 'n1 leads with a token' 'sqlite: wrote and read' 'a node of demo' "guard: $2") ||
    die "$1 did not say what it should"
}
check_election() { # check_election PROGRAM: the program has linked only the store sqlite
  rm -f "$work/$step".db*
  "$1" "sqlite://$work/$step.db" | grep '^leading with token [1-9]' || die "$1 did not get the lock"
  # The store would refuse this URL before it looks for a server.
  { "$1" 'kubernetes://demo?no_such_key=1' 2>&1 || true; } | grep 'add spilo::kubernetes' || die "$1 does not name the target that it lacks"
}

install() {
  rm -rf "$work"
  mkdir -p "$work"
  quiet cmake --install "$build" --prefix "$work/installed"
  # Move the installed tree, because it must also work in another directory. All other steps use the moved tree.
  mv "$work/installed" "$prefix"
  # The public headers are installed, and no others. They must not include a header of the project that is not installed.
  diff <(cd "$source" && find libspilo/include -type f | sed 's,.*/include/,,' | sort) \
    <(cd "$prefix/include" && find . -type f | sed 's,^\./,,' | sort) || die "the installed headers are not the public ones"
  local header
  while read -r header; do
    [ -e "$prefix/include/$header" ] || die "an installed header includes $header, which is not installed"
  done < <(grep -rhoE '#include "[^"]+"' "$prefix/include" | sed 's/.*"\(.*\)"/\1/' | sort -u)
  # The guard must be linked statically, so that it starts without any shared library.
  local guard=$prefix/libexec/spilo/spilo-guard
  [ -x "$guard" ] || die "no guard program at $guard"
  ! readelf -l "$guard" | grep >/dev/null INTERP || die "the guard program needs a dynamic loader"
  "$prefix/bin/spiloctl" --help >"$work/help.txt" || die "the installed spiloctl does not run"
  "$prefix/bin/spilod" --version | grep >/dev/null '^spilod [0-9]' || die "the installed spilod does not run"
  grep -qxF "ExecStart=$work/installed/bin/spilod /etc/spilo/%i.yml" "$prefix/lib/systemd/system/spilod@.service" ||
    die "the unit file for systemd does not start the installed spilod"
  # The CMake and pkg-config files must not contain a path of the build or source tree.
  ! grep -rlF -e "$build" -e "$source" "$prefix/lib" --include='*.cmake' --include='*.pc' || die "the package names the build tree"
  echo "installed: $(find "$prefix/include" -name '*.hpp' | wc -l) headers, $(find "$prefix" -name 'libspilo_*' | wc -l) libraries"
}

components() {
  configure "$here/components" components -DCMAKE_PREFIX_PATH="$prefix"
  grep 'components: all as promised' "$work/components.log"
}

find_package() {
  configure "$here/consumer" find_package -DCMAKE_PREFIX_PATH="$prefix" -DCMAKE_INSTALL_PREFIX="$prefix"
  quiet cmake --build "$work/find_package" -j2
  # A program finds the guard below its own prefix, at SPILO_GUARD_PATH, and below the prefix of the library.
  quiet cmake --install "$work/find_package"
  check_consumer "$prefix/bin/consumer" "$prefix/bin/../libexec/spilo/spilo-guard"
  SPILO_GUARD_PATH="$prefix/libexec/spilo/spilo-guard" check_consumer "$work/find_package/consumer" "$prefix/libexec/spilo/spilo-guard"
  check_consumer "$work/find_package/consumer" "$prefix/include/spilo/guard/../../../$(cd "$prefix" && find . -path './libexec' -prune -o -name spilo-guard -printf %P)"
}

pkg_config() {
  local pc
  pc=$(dirname "$(find "$prefix" -name spilo.pc)")
  export PKG_CONFIG_PATH=$pc
  # shellcheck disable=SC2046
  quiet "$cxx" -std=c++20 -O0 -c "$here/consumer/main.cpp" -o "$work/consumer.o" $(pkg-config --cflags spilo)
  # shellcheck disable=SC2046
  quiet "$cxx" "$work/consumer.o" -o "$work/pkg_config" $(pkg-config --libs spilo)
  local guard
  guard=$(realpath "$(pkg-config --variable=guard_program spilo)")
  SPILO_GUARD_PATH=$guard check_consumer "$work/pkg_config" "$guard"
}

front() {
  configure "$here/front" front -DCMAKE_PREFIX_PATH="$prefix" -DPARTS=election "${no_zookeeper[@]}" "${no_postgres[@]}"
  quiet cmake --build "$work/front"
  check_election "$work/front/election"
  quiet cmake "$work/front" "$all_parts" -DCMAKE_DISABLE_FIND_PACKAGE_PostgreSQL=OFF
  quiet cmake --build "$work/front"
  configure "$here/front" front-c -DCMAKE_PREFIX_PATH="$prefix" -DPARTS=c -DCMAKE_DISABLE_FIND_PACKAGE_Boost=ON
  quiet cmake --build "$work/front-c"
  "$here/front/check.sh" "$work/front" "$work/front-c/members"
}

# Takes the documented programs from the release RELEASE. Without its commit, the present ones stand in.
documented() {
  local released=$work/released
  rm -rf "$released"
  mkdir -p "$released"
  if git -C "$source" cat-file -e "$RELEASE^{commit}"; then
    git -C "$source" archive "$RELEASE" examples/embedding tests/packaging/third_party_store | tar -x -C "$released"
  else
    echo "git can't read the release $RELEASE here, so the present programs are tested"
    released=$source
  fi
  configure "$here/documented" documented -DCMAKE_PREFIX_PATH="$prefix" -DRELEASED="$released" -DPRIVATE_HEADERS="$source/libspilo/src"
  quiet cmake --build "$work/documented" -j2
  "$here/documented/check.sh" "$work/documented" "$released/examples/embedding" "$prefix"
}

fetch_content() {
  reuse fetch_content/_deps/spilo-build
  local tree=$work/fetch_content built
  configure "$here/front" fetch_content "${as_built[@]}" -DFETCH="SOURCE_DIR;$source" -DPARTS=election "${no_zookeeper[@]}" "${no_postgres[@]}"
  quiet cmake --build "$tree" -j2
  check_election "$tree/election"
  built=$(find "$tree" -name 'libspilo_*.a' -printf '%f\n' | sed 's/libspilo_//; s/\.a$//' | sort | xargs)
  [ "$built" = "config core election front runtime sqlite stores" ] || die "an election on SQLite has built: $built"
  quiet cmake --install "$tree" --prefix "$tree/installed"
  ! cmake --build "$tree" --target spilo_zookeeper >"$work/$step.log" 2>&1 || die "the store zookeeper was built without its package"
  grep -q '^spilo_zookeeper needs ZooKeeper' "$work/$step.log" || die "the missing package is not named: $(cat "$work/$step.log")"
  quiet cmake "$tree" "$all_parts" -DCMAKE_DISABLE_FIND_PACKAGE_PostgreSQL=OFF
  quiet cmake --build "$tree" -j2
  "$here/front/check.sh" "$tree"
  quiet cmake --install "$tree" --prefix "$tree/installed"
  [ -x "$tree/installed/libexec/spilo/spilo-guard" ] || die "the guard is not installed with the program"
  compgen -G "$tree/installed/libexec/spilo/spilo-module-*.so" || die "the server module is not installed with the program"
}

make_repository() { # sets from_git to the arguments with which FetchContent clones this tree
  local origin=$work/$step.origin
  rm -rf "$origin"
  mkdir -p "$origin"
  cp -r "$source"/{CMakeLists.txt,cmake,libspilo,backends} "$origin"
  git -C "$origin" init -qb main
  git -C "$origin" add .
  git -C "$origin" -c user.name=test -c user.email=test@libspilo.invalid commit -qm test
  from_git="-DFETCH=GIT_REPOSITORY;file://$origin;GIT_TAG;main"
}

# A new project without any option. The sources have other paths in a clone, so this step compiles them again.
fetch_from_git() {
  local tree=$work/fetch_from_git seconds TIMEFORMAT='%0U + %0S'
  make_repository
  unset CMAKE_CXX_COMPILER_LAUNCHER CMAKE_C_COMPILER_LAUNCHER
  seconds=$({ time { configure "$here/front" fetch_from_git "$from_git" -DPARTS=agent && quiet cmake --build "$tree" -j"${JOBS:-2}"; } >&3; } 2>&1) || die "$seconds"
  echo "the first build took $((seconds)) s of CPU time; three minutes on two cores are 360 s"
  [ "$(ninja -C "$tree" -t commands | grep -cE -- ' -c [^ ]+\.(cpp|cxx)$')" -le 25 ] || die "it is no unity build"
  "$here/front/failover.sh" "$tree/agent" "$tree/agent"
} 3>&1

without() { printf -- '-DCMAKE_DISABLE_FIND_PACKAGE_%s=ON\n' "$@"; } # without PACKAGE…

configure_sqlite_election() { # configure_sqlite_election OPTION…
  local absent
  mapfile -t absent < <(without yaml-cpp PostgreSQL OpenSSL ZooKeeper)
  mkdir -p "$work"
  configure "$here/election_only" "$step" -DSTORES=sqlite "${absent[@]}" "$@"
}

election_only() {
  local program=$work/$step/sqlite
  configure_sqlite_election -DFETCH="SOURCE_DIR;$source"
  quiet cmake --build "$work/$step" -j2
  check_election "$program"
  { "$program" "$here/front/CMakeLists.txt" 2>&1 || true; } | grep 'without SPILO_ELECTION_ONLY' ||
    die "the program does not say why it reads no file"
  { "$program" 'etcd3://127.0.0.1:1/?tls=true' 2>&1 || true; } | grep "can't ask for TLS" ||
    die "the program does not refuse TLS"
}

election_only_files() {
  local files
  make_repository
  configure_sqlite_election "$from_git" -DCMAKE_UNITY_BUILD=OFF
  files=$(ninja -C "$work/$step" -t commands | grep -cE -- ' -c [^ ]+\.cpp$')
  echo "an election on SQLite has $files files"
  [ "$files" -le 52 ] || die "an election on SQLite must have about 50 files"
}

# Each store links with only its own packages.
election_only_stores() {
  local tree=$work/election_only_stores
  mkdir -p "$work"
  configure "$here/election_only" election_only_stores -DFETCH="SOURCE_DIR;$source"
  build_without() { # build_without STORES PACKAGE…
    local absent
    mapfile -t absent < <(without "${@:2}")
    quiet cmake "$tree" -U 'CMAKE_DISABLE_FIND_*' "-DSTORES=$1" "${absent[@]}"
    quiet cmake --build "$tree" -j2
  }
  build_without "plugin;zookeeper" PostgreSQL SQLite3 yaml-cpp OpenSSL
  build_without "etcd;consul" PostgreSQL SQLite3 yaml-cpp ZooKeeper
  build_without kubernetes PostgreSQL SQLite3 ZooKeeper
}

third_party_store() {
  configure "$here/third_party_store" third_party_store -DCMAKE_PREFIX_PATH="$prefix"
  quiet cmake --build "$work/third_party_store" -j2
  local program=$work/third_party_store/third_party_store counters jobs=()
  rm -f "$work/counts.txt"
  "$program" mutants >"$work/mutants.txt" 2>&1 &
  local mutants=$!
  "$program" suite || die "the example store does not pass the suite"
  wait "$mutants" || { cat "$work/mutants.txt"; die "the suite does not find every mistake"; }
  cat "$work/mutants.txt"
  # Four processes add 1 to the same key 50 times each, and all increments must be counted. The store is in memory: each commit waits for
  # the disk while it holds the lock, so a slow disk would delay all processes.
  counters=$(mktemp -d -p /dev/shm 2>/dev/null || mktemp -d)
  for _ in 1 2 3 4; do
    "$program" count "$counters" 50 >>"$work/counts.txt" &
    jobs+=($!)
  done
  local failures=0
  for job in "${jobs[@]}"; do wait "$job" || failures=$((failures + 1)); done
  rm -rf "$counters"
  [ "$failures" -eq 0 ] || die "counting failed"
  sort -n "$work/counts.txt" | tail -1 | grep >/dev/null -x 200 || die "four processes counted to 50 each, and together to $(cat "$work/counts.txt")"
  echo "four processes counted to 200"
}

add_subdirectory() {
  reuse add_subdirectory/libspilo
  configure "$here/subdirectory" add_subdirectory "${as_built[@]}" -DSPILO_SOURCE_DIR="$source"
  quiet cmake --build "$work/add_subdirectory" -j2
  "$work/add_subdirectory/consumer" | grep '^16/B374D848$'
}

# The two commands that a user types first: no preset, no option, and CMake's default generator.
plain() {
  reuse plain
  rm -rf "$work/plain"
  quiet env -u CMAKE_GENERATOR CXX="$cxx" CMAKE_CXX_COMPILER_LAUNCHER="$launcher" cmake -S "$source" -B "$work/plain"
  quiet cmake --build "$work/plain"

  diff <(ls "$build/bin") <(ls "$work/plain/bin") || die "the plain build has made other binaries than the preset"
  [ "$("$work/plain/bin/spilod" --version)" = "$("$build/bin/spilod" --version)" ] || die "the spilod of the plain build does not run"
  rm -rf "$work/plain"
}

shared() {
  reuse shared-build
  configure "$source" shared-build "${as_built[@]}" -DBUILD_SHARED_LIBS=ON -DSPILO_BUILD_TESTS=OFF -DSPILO_BUILD_PROGRAMS=OFF \
    -DCMAKE_SHARED_LINKER_FLAGS=-Wl,-z,defs
  quiet cmake --build "$work/shared-build" -j2
  local tree=$work/shared
  rm -rf "$tree"
  quiet cmake --install "$work/shared-build" --prefix "$tree"
  [ -n "$(find "$tree" -name 'libspilo_member.so.0')" ] || die "there is no libspilo_member.so.0"
  configure "$here/consumer" shared-consumer -DCMAKE_PREFIX_PATH="$tree"
  quiet cmake --build "$work/shared-consumer" -j2
  # The shared library looks for the guard relative to its own file, so every program finds the guard.
  env -u LD_LIBRARY_PATH -u SPILO_GUARD_PATH "$work/shared-consumer/consumer" "$work/shared.db" | tee "$work/shared.txt"
  local guard
  guard=$(sed -n 's/^guard: //p' "$work/shared.txt")
  [[ $(realpath "$guard") = "$(realpath "$tree")"/lib*/spilo/spilo-guard ]] || die "the guard was not found beside the library: $guard"
  { grep -qx 'sqlite: wrote and read' "$work/shared.txt" && grep -qx 'a node of demo' "$work/shared.txt"; } || die "the consumer did not work"
  configure "$here/front" shared-election -DCMAKE_PREFIX_PATH="$tree" -DPARTS=election
  quiet cmake --build "$work/shared-election"
  check_election "$work/shared-election/election"
}

"$step"
