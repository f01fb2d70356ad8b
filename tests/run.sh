#!/usr/bin/env bash
# Installs what the tests need, builds everything and runs every kind of test. Needs Debian 12 or 13, and root or a user with sudo.
#   --long        also runs the repetitions on further stores and versions, and the long random runs
#   --quick       leaves out the sanitizer builds and clang-tidy
#   --only REGEX  runs only the tests whose names match, also long ones, in the default build
set -euo pipefail
cd "$(dirname "$0")/.."
source tests/support/install.sh

arguments=("$@") quick=0 long=0 only=""
while [ $# -gt 0 ]; do
  case "$1" in
    --long) long=1 ;;
    --quick) quick=1 ;;
    --only)
      [ -n "${2:-}" ] || { echo "tests/run.sh: --only needs a regular expression; see --help" >&2; exit 2; }
      only=$2 quick=1
      shift ;;
    -h|--help) sed -n '2,5p' "$0" | cut -c3-; exit 0 ;;
    *) echo "tests/run.sh: unknown argument '$1'; see --help" >&2; exit 2 ;;
  esac
  shift
done

stage() { printf '\n== %s (%dm%02ds)\n' "$1" $((SECONDS / 60)) $((SECONDS % 60)); }
copy="" memory="" sanitizers=""
clean_up() {
  [ -z "$sanitizers" ] || kill -- -"$sanitizers" 2>/dev/null || true
  rm -rf ${copy:+"$copy"} ${memory:+"$memory"}
}
trap clean_up EXIT

stage "packages"
install_packages "${build_packages[@]}" "${test_packages[@]}"
[ "$long" = 0 ] || install_packages "${long_packages[@]}"
install_consul
install_newer
for major in 15 18; do install_postgres_major "$major" || echo "The tests of major upgrades are skipped."; done
install_monitoring
install_kubernetes

# PostgreSQL refuses to run as root. So if root runs this script, the tests change to the user postgres, which must be able to read the
# programs.
if [ "$(id -u)" = 0 ] && ! setpriv --reuid=postgres --regid=postgres --clear-groups test -r "$PWD/CMakeLists.txt"; then
  copy=$(mktemp -d /var/tmp/spilo-tests.XXXXXX)
  chmod 755 "$copy"
  echo "the user postgres can't reach $PWD: building and testing in $copy"
  cp -a . "$copy/spilo"
  rm -rf "$copy"/spilo/build*
  chmod 755 "$copy/spilo"
  "$copy/spilo/tests/run.sh" "${arguments[@]}"
  mkdir -p build && cp -a "$copy/spilo/build/bin" build/
  exit
fi

jobs=$(compile_jobs)
[ "$jobs" -le 4 ] || jobs=4
build() { # build PRESET [TARGET…]
  local preset=$1 options=(-DSPILO_BUILD_TESTS=ON -DSPILO_WERROR=ON)
  shift
  # Leave out line numbers in the sanitizer builds, which then take an eighth less time. To look for a fault, build the preset by hand: then
  # it has line numbers.
  [ "$preset" = default ] || options+=("-DCMAKE_CXX_FLAGS_DEBUG=-O0")
  with_progress cmake --preset "$preset" "${options[@]}" &&
    with_progress cmake --build --preset "$preset" -j "$jobs" ${1:+--target "$@"}
}

stage "build: what users run (g++, optimised)"
build default

# Keep databases and stores in memory if there is enough of it. On a disk that the compilers use, a write could wait for seconds, and tests
# would fail for this reason alone.
in_memory() {
  [ "$(df --output=avail -m /dev/shm 2>/dev/null | tail -1)" -gt 6000 ] && [ "$(free -m | awk '/^Mem:/ { print $7 }')" -gt 12000 ] || return 1
  memory=$(mktemp -d /dev/shm/spilo-tests.XXXXXX) && chmod 1777 "$memory" || return 1
  printf '#!/bin/sh\n' >"$memory/runs" && chmod 755 "$memory/runs" && "$memory/runs" 2>/dev/null || return 1
}
! in_memory || export TMPDIR=$memory

# Prints the lines of the log that show why each failed test has failed.
why_failed() {
  printf '\n== what failed\n'
  awk 'function tell(  i) { for (i = count > 60 ? count - 60 : 0; i < count; ++i) print lines[i]; count = 0 }
    /^ *[0-9]+\/[0-9]+ Test +#[0-9]+: / { tell(); left = 0; failed = /\*\*\*/; if (failed) print }
    /^[0-9]+% tests passed/ { failed = 0 }
    failed && /ERROR|FAILED|FATAL|Sanitizer|runtime error|terminate called/ { left = 6 }
    left > 0 { lines[count++] = substr($0, 1, 300); --left }
    END { tell() }' build/ctest.log
}

# Shows the output of ctest while it runs, and adds the number of passed tests to `passed`. The last line of this script prints the sum in
# ctest's own words.
passed=0
run_tests() { # run_tests PRESET ARGUMENT…
  ctest --preset "$1" --no-tests=error "${@:2}" | tee build/ctest.log || { why_failed; exit 1; }
  passed=$((passed + $(sed -n 's/^100% tests passed, 0 tests failed out of //p' build/ctest.log)))
}

# Most tests wait for servers: a cluster with its client takes a quarter of a processor. So more tests run at a time than there are
# processors (see tests/CMakeLists.txt). The sanitizer builds and clang-tidy run beside the tests, at the lowest priority.
if [ "$quick" = 0 ]; then
  set -m  # starts the builds in a separate process group, which is ended with this script
  {
    renice -n 19 -p "$BASHPID" >/dev/null
    build asan sanitized_tests && build tsan threaded_tests && tests/tidy/clang_tidy.py . build
  } >build/sanitizers.log 2>&1 &
  sanitizers=$!
  set +m
fi

stage "tests: every kind, with real servers"
if [ -n "$only" ]; then run_tests default -j $((jobs + 2)) -R "$only"; else run_tests default -j $((jobs + 2)) -LE '^long$'; fi

if [ "$quick" = 0 ]; then
  stage "build: clang with AddressSanitizer and UBSan, and with ThreadSanitizer; clang-tidy"
  renice -n 0 -g "$sanitizers" >/dev/null 2>&1 || true  # only root may raise the priority; otherwise the build continues slowly
  wait "$sanitizers" || { cat build/sanitizers.log; exit 1; }
  sanitizers=""
  # The sanitizers run all tests that need no server.
  stage "tests: AddressSanitizer and UBSan"
  run_tests asan -j $((jobs + 2)) -L sanitized -LE '^long$'
  # The supervisor has no locks. ThreadSanitizer checks that no other thread uses it.
  stage "tests: ThreadSanitizer, the supervisor and its simulator"
  run_tests tsan -j "$jobs" -L threaded
fi
if [ "$long" = 1 ] && [ -z "$only" ]; then
  stage "tests: further stores and versions, long random runs"
  run_tests default -j $((jobs + 2)) -L '^long$'
  [ "$quick" = 1 ] || run_tests asan -j $((jobs + 2)) -L sanitized -L '^long$'
  # The scenarios have now run on every store. Their results become the page tests/integration/README.md.
  tests/integration/report.sh build/integration-results >build/scenarios.md
  cp build/scenarios.md tests/integration/README.md
fi
stage "all passed"
echo "100% tests passed, 0 tests failed out of $passed"
