#!/usr/bin/env bash
# Checks that a run records its durations, and how the budget of `run.sh --long` counts them.
set -euo pipefail
support=$(cd "$(dirname "$0")/../support" && pwd)
# shellcheck source=../support/journal.sh
source "$support/journal.sh"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
mkdir build
export PYTHONDONTWRITEBYTECODE=1

die() {
  cat log
  echo "line ${BASH_LINENO[-2]}: $1"
  exit 1
}
# Four tests of ten minutes each.
expect() { # expect MINUTES [PROPERTIES_OF_A_AND_B [PROPERTIES_OF_C]]
  cat >build/CTestTestfile.cmake <<CMAKE
foreach(name a b c d)
  add_test(\${name} true)
endforeach()
set_tests_properties(a b c d PROPERTIES COST 600)
set_tests_properties(a b PROPERTIES TIMEOUT 60 ${2:-})
set_tests_properties(c PROPERTIES TIMEOUT 60 ${3:-})
CMAKE
  "$support/budget.py" build durations --minutes "$1" >log 2>&1 || die "refused"
  ! "$support/budget.py" build durations --minutes $(($1 - 1)) >log 2>&1 || die "not refused"
  grep -q 'exceeds its budget' log || die "no reason"
}
expect 61
grep -q 'builds and sanitizers: not recorded' log || die "the output hides a missing record"
printf 'stage build\t1200\nstage sanitizers\t600\n' >durations
expect 40
grep -q '4 tests of --full: 4 not measured' log || die "the output hides that it guesses"
expect 50 'RESOURCE_LOCK computing'
expect 60 'RUN_SERIAL ON'
expect 50 'PROCESSORS 2'
expect 50 'FIXTURES_REQUIRED image' 'FIXTURES_SETUP image'
expect 50 'LABELS long'
expect 60 'LABELS long FIXTURES_REQUIRED image' 'FIXTURES_SETUP image'
expect 40 'LABELS "long;soak" RUN_SERIAL ON'

# A run replaces the records of its passed tests, and keeps the others.
printf 'a\t9000\nd\t1200\n' >durations
journal_open build/journal never
journal_run build -E '^d$' >log
journal_stage build 60
journal_stage sanitizers 120
journal_durations durations
expect 23
grep -q '4 tests of --full: all recorded' log || die "the output does not name the records"
[ "$(journal_summary)" = '3 passed, 0 failed, 0 skipped' ] || die "a stage counts as a test"
