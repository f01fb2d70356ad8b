#!/usr/bin/env bash
# Checks that an interrupted run of tests continues with the tests that have not passed.
set -euo pipefail
source "$(dirname "$0")/../support/journal.sh"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
mkdir build
echo one >source.txt
cat >build/CTestTestfile.cmake <<'CMAKE'
add_test(first sh -c "echo first >>ran")
add_test(first_fails sh -c "echo first_fails >>ran; test -e fixed")
add_test(interrupts sh -c "echo interrupts >>ran; test -e fixed || kill -9 $PPID")
add_test(last sh -c "echo last >>ran")
set_tests_properties(last PROPERTIES LABELS markdown)
CMAKE

expect() { # expect WHEN_TO_CONTINUE passes|fails TESTS_THAT_RUN
  local result=passes ran
  : >build/ran
  journal_open build/journal "$1"
  journal_run build -j 1 >build/log 2>&1 || result=fails
  ran=$(LC_ALL=C sort build/ran | xargs)
  [ "$result $ran" = "$2 $3" ] || { echo "line ${BASH_LINENO[0]}: the run $result with '$ran', but expected was: $2 with '$3'"; exit 1; }
}
expect unchanged fails "first first_fails interrupts"
touch build/fixed
expect unchanged passes "first_fails interrupts last"
expect unchanged passes ""
expect never passes "first first_fails interrupts last"
echo two >source.txt
expect always passes ""
expect unchanged passes "first first_fails interrupts last"
echo edited >manual.md
expect always passes ""
expect unchanged passes "last"
expect unchanged passes ""
[ "$(journal_count)" = 4 ]
