#!/usr/bin/env bash
# Installs what the tests need, builds and runs them. Needs Debian 12 or 13, GCC 16, CMake 4.4, and root or a user with sudo.
#   (no option)     unit, table and simulator tests; conformance and a real failover on SQLite, etcd, Consul and ZooKeeper; the CLI; embedding
#   --full          every kind of test, as in CI; also installs clang, a browser, container engines and Kubernetes
#   --long          --full, and further stores, versions, faults and seeds; run it again to continue after an interruption
#   --soak MINUTES  draws from the further rounds and the benchmarks that --long leaves out, with fresh seeds, until the time is over
#   --continue      leaves out the tests that passed in the last unfinished run of this level, even if the sources have changed
#   --quick         leaves out the sanitizer builds and clang-tidy of --full and --long
#   --only REGEX    runs only the tests whose names match, of any level, in the default build; with --soak, draws only from them
set -euo pipefail
cd "$(dirname "$0")/.."
source tests/support/install.sh
source tests/support/journal.sh
source tests/support/soak.sh

arguments=("$@") level=basic quick=0 only="" minutes="" continues=never
while [ $# -gt 0 ]; do
  case "$1" in
    --full) [ "$level" = long ] || level=full ;;
    --long) level=long ;;
    --soak)
      [[ ${2:-} =~ ^[1-9][0-9]{0,5}$ ]] || { echo "tests/run.sh: --soak needs a number of minutes; see --help" >&2; exit 2; }
      minutes=$2
      shift ;;
    --continue) continues=always ;;
    --quick) quick=1 ;;
    --only)
      [ -n "${2:-}" ] || { echo "tests/run.sh: --only needs a regular expression; see --help" >&2; exit 2; }
      only=$2
      shift ;;
    -h|--help) sed -n '2,9p' "$0" | cut -c3-; exit 0 ;;
    *) echo "tests/run.sh: unknown argument '$1'; see --help" >&2; exit 2 ;;
  esac
  shift
done
[ -z "$only" ] || level=only
[ -z "$minutes" ] || level=soak
case "$level" in
  basic|only|soak) quick=1 ;;
  long) [ "$continues" = always ] || continues=unchanged ;;
esac

stage() { printf '\n== %s (%dm%02ds)\n' "$1" $((SECONDS / 60)) $((SECONDS % 60)); }
copy="" memory="" sanitizers=""
clean_up() {
  [ -z "$sanitizers" ] || kill -- -"$sanitizers" 2>/dev/null || true
  rm -rf ${copy:+"$copy"} ${memory:+"$memory"}
}
trap clean_up EXIT

stage "packages"
install_packages "${build_packages[@]}" "${basic_packages[@]}"
install_consul
journal=${SPILO_TEST_JOURNAL:-$PWD/build/passed-$level.txt}

# PostgreSQL refuses to run as root. So if root runs this script, the tests change to the user postgres, which must be able to read the
# programs.
if [ "$(id -u)" = 0 ] && ! setpriv --reuid=postgres --regid=postgres --clear-groups test -r "$PWD/CMakeLists.txt"; then
  copy=$(mktemp -d /var/tmp/spilo-tests.XXXXXX)
  chmod 755 "$copy"
  echo "the user postgres can't reach $PWD: building and testing in $copy"
  cp -a . "$copy/spilo"
  rm -rf "$copy"/spilo/build*
  chmod 755 "$copy/spilo"
  status=0
  SPILO_TEST_JOURNAL=$journal "$copy/spilo/tests/run.sh" "${arguments[@]}" || status=$?
  # The records of the run must outlive the copy.
  for file in build/soak build/durations.tsv; do [ ! -e "$copy/spilo/$file" ] || { mkdir -p build && cp -a "$copy/spilo/$file" build/; }; done
  [ "$level" != long ] || [ ! -e "$copy/spilo/tests/durations.tsv" ] || cp "$copy/spilo/tests/durations.tsv" tests/
  [ $status = 0 ] || exit $status
  mkdir -p build && cp -a "$copy/spilo/build/bin" build/
  exit
fi

jobs=$(compile_jobs)
[ "$jobs" -le 4 ] || jobs=4
configure() { # configure PRESET
  local options=(-DSPILO_BUILD_TESTS=ON -DSPILO_WERROR=ON)
  # Leave out line numbers in the sanitizer builds, which then take an eighth less time. To look for a fault, build the preset by hand: then
  # it has line numbers.
  [ "$1" = default ] || options+=("-DCMAKE_CXX_FLAGS_DEBUG=-O0")
  configure_preset "$1" "${options[@]}"
}
build() { with_progress cmake --build --preset "$1" -j "$jobs" --target "$2"; } # build PRESET TARGET

# The durations of the builds count only if everything is compiled.
from_scratch=1
[[ ! -e build/.ninja_log && ! -e build-asan && ! -e build-tsan ]] || from_scratch=0
[ -n "${CCACHE_DISABLE:-}" ] || ! command -v ccache >/dev/null || from_scratch=0

configure default
case "$level" in
  basic) selected=(-L '^basic$' -LE '^long$') ;;
  only) selected=(-R "$only") ;;
  soak) selected=(-L '^soak$' -R "${only:-.}") ;;
  *) selected=(-LE '^long$') ;;
esac
count=$(count_tests build "${selected[@]}")
[ "${count:-0}" != 0 ] || { echo "tests/run.sh: no test matches '$only'; \`ctest --test-dir build -N\` lists the names" >&2; exit 2; }

target=basic_tests
if [ "$(count_tests build "${selected[@]}" -L '^basic$')" != "$count" ]; then
  target=all
  install_packages "${full_packages[@]}"
  [ "$level" = full ] || install_packages "${long_packages[@]}"
  [ "$level" = full ] || install_node_pg
  [ "$level" = full ] || install_pgaudit
  # If one of the following fails, the tests that need it are skipped. tests/support/skip.sh tells when that fails the run.
  install_newer
  for major in 15 18; do install_postgres_major "$major" || true; done
  [ "$level" = full ] || install_postgres_major 19 || true
  # Some tests install their server themselves, but its module must be built before.
  for major in "${released_majors[@]}"; do install_server_headers "$major" || true; done
  [ "$level" = full ] || install_server_headers 19 || true
  install_monitoring
  install_kubernetes
fi

stage "build: what users run (g++, optimised)"
began=$SECONDS
build default "$target"
build_seconds=$((SECONDS - began))

# Keep databases and stores in memory if there is enough of it. On a disk that the compilers use, a write could wait for seconds, and tests
# would fail for this reason alone.
in_memory() {
  [ "$(df --output=avail -m /dev/shm 2>/dev/null | tail -1)" -gt 6000 ] && [ "$(free -m | awk '/^Mem:/ { print $7 }')" -gt 12000 ] || return 1
  memory=$(mktemp -d /dev/shm/spilo-tests.XXXXXX) && chmod 1777 "$memory" || return 1
  printf '#!/bin/sh\n' >"$memory/runs" && chmod 755 "$memory/runs" && "$memory/runs" 2>/dev/null || return 1
}
! in_memory || export TMPDIR=$memory

if [ "$level" = soak ]; then
  stage "soak: $minutes minutes"
  soak build $((minutes * 60)) -R "${only:-.}"
  exit
fi

# Prints the lines of the log that show why each failed test has failed.
why_failed() {
  printf '\n== what failed\n'
  awk 'function tell(  i) { for (i = count > 60 ? count - 60 : 0; i < count; ++i) print lines[i]; count = 0 }
    /^ *[0-9]+\/[0-9]+ Test +#[0-9]+: / { tell(); left = 0; failed = /\*\*\*/ && !/Skipped/; if (failed) print }
    /^Total Test time/ { failed = 0 }
    failed && /ERROR|FAILED|FATAL|Sanitizer|runtime error|terminate called/ { left = 6 }
    left > 0 { lines[count++] = substr($0, 1, 300); --left }
    END { tell() }' build/ctest.log
}

# A failed stage does not stop the later ones, so that one run shows all failures.
failed=0
journal_open "$journal" "$continues"
[[ $from_scratch = 0 || $target != all ]] || journal_stage build $build_seconds
: >build/ctest.log
run_tests() { journal_run "$@" | tee -a build/ctest.log || failed=1; } # run_tests BUILD_DIR ARGUMENT…

# Most tests wait for servers: a cluster with its client takes a quarter of a processor. So more tests run at a time than there are
# processors (see tests/CMakeLists.txt). The sanitizer builds and clang-tidy run beside the tests, at the lowest priority.
if [ "$quick" = 0 ]; then
  set -m  # starts the builds in a separate process group, which is ended with this script
  {
    renice -n 19 -p "$BASHPID" >/dev/null
    configure asan && build asan sanitized_tests && tests/tidy/clang_tidy.py . build &&
      { [ "$level" = full ] || { configure tsan && build tsan threaded_tests; }; }
  } >build/sanitizers.log 2>&1 &
  sanitizers=$!
  set +m
fi

stage "tests: $count in the default build"
run_tests build -j $((jobs + 2)) "${selected[@]}"
if [ "$level" = long ]; then
  stage "tests: further stores, versions, faults and seeds"
  run_tests build -j $((jobs + 2)) -L '^long$' -LE '^soak$'
fi

if [ "$quick" = 0 ]; then
  stage "build: clang with AddressSanitizer and UBSan; clang-tidy; with --long also ThreadSanitizer"
  began=$SECONDS
  renice -n 0 -g "$sanitizers" >/dev/null 2>&1 || true  # only root may raise the priority; otherwise the build continues slowly
  wait "$sanitizers" || {
    cat build/sanitizers.log
    printf 'build\tsanitizer builds and clang-tidy\tfailed\t0\t\n' >>"$JOURNAL"
  }
  sanitizers=""
  # The sanitizers run all tests that need no server.
  stage "tests: AddressSanitizer and UBSan"
  left_out=long
  [ "$level" = full ] || left_out=soak
  run_tests build-asan -j $((jobs + 2)) -L sanitized -LE "^$left_out\$"
  if [ "$level" = long ]; then
    # The supervisor has no locks. ThreadSanitizer checks that no other thread uses it.
    stage "tests: ThreadSanitizer, the supervisor and its simulator"
    run_tests build-tsan -j "$jobs" -L threaded
  fi
  [[ $from_scratch = 0 || $level != long ]] || journal_stage sanitizers $((SECONDS - began))
fi

# The test `budget` reads tests/durations.tsv, and the budget is for two cores.
journal_durations build/durations.tsv
[[ $level != long || $(nproc) != 2 ]] || journal_durations tests/durations.tsv

strict=()
[[ $level != full && $level != long ]] || strict=(--strict)
summary=$(journal_summary "${strict[@]}") || failed=1
if [ "$failed" = 1 ]; then
  why_failed
  echo "After a fix, add --continue: only the tests that have not passed then run again."
  echo "$summary"
  exit 1
fi
if [ "$level" = long ] && [ -z "${SPILO_TEST_JOURNAL:-}" ]; then
  # The scenarios have now run on every store. Their results become the page tests/integration/README.md, unless this tree is a temporary copy.
  tests/integration/report.sh build/integration-results >build/scenarios.md
  cp build/scenarios.md tests/integration/README.md
fi

stage "done"
[ "$level" != basic ] || cat <<'TEXT'
`tests/run.sh --full` adds the tests of PostgreSQL's control and the guard, network partitions, major upgrades, Patroni, the packages, the
container image, Kubernetes and the status page, and sanitizers and linters. It installs clang, a browser, container engines and Kubernetes.
TEXT
echo "$summary"
rm "$journal"
