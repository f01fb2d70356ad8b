#!/usr/bin/env bash
# Checks that the closing lines of a run name each skip, and which skips fail a strict run.
set -euo pipefail
support=$(cd "$(dirname "$0")/../support" && pwd)
# shellcheck source=../support/journal.sh
source "$support/journal.sh"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
mkdir build with without
ln -s /bin/true with/micromamba
cat >build/CTestTestfile.cmake <<CMAKE
function(fake name script)
  add_test(\${name} bash -c "source '$support/skip.sh' && \${script}")
  set_tests_properties(\${name} PROPERTIES SKIP_RETURN_CODE 77)
endfunction()
fake(passes "echo 'a hook is skipped: this is only a log line'")
fake(fails "echo 'the cause of the failure' && exit 1")
fake(part "echo 'a_test.cpp:7: MESSAGE: skipped: no namespaces here'")
fake(no_root "machine_lacks root")
fake(no_go "skip 'Go is not installed'")
fake(silent "exit 77")
fake(two_reasons "echo 'skipped: the machine lacks root' && skip 'Go is not installed'")
fake(no_micromamba "PATH='$work/without' && missing_from_conda Helm")
fake(no_helm "PATH='$work/with' && missing_from_conda Helm")
CMAKE

die() {
  sed 's/^/| /' log
  echo "line ${BASH_LINENO[-2]}: $1"
  exit 1
}
expect() { # expect TESTS --strict|'' passes|fails LAST_LINE…
  local result=passes
  journal_open build/journal never
  journal_run build -R "^($1)\$" >log 2>&1 || true
  journal_summary ${2:+"$2"} >>log || result=fails
  [ $result = "$3" ] || die "the run $result"
  [ "$(tail -n $(($# - 3)) log)" = "$(printf '%s\n' "${@:4}")" ] || die "wrong closing lines"
  ! grep -q '% tests passed' log || die "the percentage of ctest counts skipped tests as passed"
}
expect passes --strict passes '1 passed, 0 failed, 0 skipped'
! grep -q 'only a log line' log || die "the output of a passed test is shown"
expect 'passes|fails' '' fails '1 passed, 1 failed, 0 skipped'
grep -qx 'the cause of the failure' log || die "the output of a failed test is missing"
expect 'part|no_root|no_micromamba' --strict passes \
  'part has skipped a part: no namespaces here' \
  'no_root is skipped: the machine lacks root' \
  'no_micromamba is skipped: the machine lacks micromamba, which installs Helm' \
  '1 passed, 0 failed, 2 skipped' 'Skipped: no_root, no_micromamba. Skipped in part: part.'
for name in no_go silent two_reasons no_helm; do
  expect $name '' passes '0 passed, 0 failed, 1 skipped' "Skipped: $name."
  expect $name --strict fails '0 passed, 1 failed, 0 skipped' "Skipped: $name."
done

# A continued run remembers the skipped parts, and tries the skipped tests again.
expect 'part|no_go' --strict fails 'Skipped: no_go. Skipped in part: part.'
sed -i "/^fake(no_go/s/skip /: /" build/CTestTestfile.cmake
journal_open build/journal always >log
journal_run build -R '^(part|no_go)$' >log
[ "$(journal_summary --strict | tail -n 2 | xargs)" = \
  '2 passed, 0 failed, 0 skipped Skipped in part: part.' ] || die "wrong after a continuation"
