#!/usr/bin/env bash
# answers.sh BIN: runs answers.py with the PostgreSQL of the other tests.
set -eu
here=$(dirname "$0")
source "$here/../../examples/postgres_programs.sh"
PG_BIN=${PG_BIN:-$(postgres_programs)} exec python3 -B "$here/answers.py" "$1"
