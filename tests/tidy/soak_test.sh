#!/usr/bin/env bash
# Checks that the soak draws only its own tests, with fresh seeds, and reports each result.
set -euo pipefail
support=$(cd "$(dirname "$0")/../support" && pwd)
# shellcheck source=../support/journal.sh
source "$support/journal.sh"
# shellcheck source=../support/soak.sh
source "$support/soak.sh"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
mkdir build
cat >build/CTestTestfile.cmake <<CMAKE
add_test(other sh -c "echo other >>ran")
add_test(image true)
add_test(seeded "$support/with_seed.sh" sh -c "echo \$2 >>ran" sh)
add_test(fails sh -c "echo the cause && exit 1")
add_test(no_root sh -c "echo 'skipped: the machine lacks root' && exit 77")
add_test(no_go sh -c "echo 'skipped: Go is not installed' && exit 77")
set_tests_properties(image PROPERTIES FIXTURES_SETUP image)
set_tests_properties(seeded fails no_root no_go PROPERTIES
  LABELS soak SKIP_RETURN_CODE 77 FIXTURES_REQUIRED image)
CMAKE

die() {
  sed 's/^/| /' log
  echo "line ${BASH_LINENO[-2]}: $1"
  exit 1
}
expect() { # expect TEST RESULT CLOSING_LINE: without time, the soak runs one test
  local status=0
  soak build 0 -R "^($1|other)\$" >log || status=1
  [ $status = "$([ "$2" = failed ] && echo 1 || echo 0)" ] || die "the status is $status"
  seed=$(sed -nE "s/^commit [^ ]+, seed ([0-9]+), $1: $2\$/\1/p" log)
  [ -n "$seed" ] || die "no line has the commit, the seed and the result"
  grep -qx "$3" log || die "wrong closing line"
}
expect seeded passed '1 passed, 0 failed, 0 skipped'
first=$seed
expect seeded passed '1 passed, 0 failed, 0 skipped'
[ "$first" != "$seed" ] || die "the seed is not fresh"
[ "$(xargs <build/ran)" = "$first $seed" ] || die "the test has not got the printed seed"
expect fails failed '0 passed, 1 failed, 0 skipped'
grep -qx 'the cause' "build/soak/fails.$seed.log" || die "the output of the failure is lost"
expect no_go failed '0 passed, 1 failed, 0 skipped'
expect no_root skipped '0 passed, 0 failed, 1 skipped'
[ "$(tail -n 1 log)" = 'Skipped: no_root.' ] || die "the last line does not name the skip"
