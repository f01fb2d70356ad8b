#!/bin/bash
# check.sh: checks failover.pml with spin. The design must hold in both modes, and each planted mistake must be found.
# check.sh OPTION…: one run that only prints its result, for example `check.sh -DQUORUM=1 -DPLANT=4`.
set -euo pipefail
source "$(dirname "$0")/../support/skip.sh"
command -v spin >/dev/null || skip "spin is missing: install the package spin"
model=$(cd "$(dirname "$0")" && pwd)/failover.pml
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
trap exit INT TERM
cd "$work"

# run OPTION…: sets `result` to holds, violated or incomplete.
run() {
  spin "$@" -a "$model"
  cc -O2 -w -DSAFETY -DNOREDUCE -DNOFAIR -DMEMLIM=3000 -o pan pan.c
  ./pan -E -n -m100000 -w25 >out || true
  if grep -q 'assertion violated' out; then result=violated
  elif grep -q -E 'not completed|too small|MEMLIM' out || ! grep -q 'errors: 0' out; then result=incomplete
  else result=holds; fi
  echo "$*: $result, $(awk '/states, stored/ {print $1}' out) states"
}

expect() {
  run "${@:2}"
  [ "$result" = "$1" ] || { echo "expected: $1" >&2; exit 1; }
}

if [ $# -gt 0 ]; then run "$@"; exit; fi
for mode in 0 1; do expect holds -DQUORUM="$mode"; done
for plant in {1..12}; do expect violated -DQUORUM=1 -DPLANT="$plant"; done
for mode in 0 1; do expect holds -DQUORUM="$mode" -DBACKLOG -DCHANGES=0; done
expect violated -DQUORUM=1 -DBACKLOG -DCHANGES=0 -DPLANT=13
