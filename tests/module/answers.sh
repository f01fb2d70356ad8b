#!/usr/bin/env bash
# answers.sh BIN [SCRIPT]: runs answers.py, or this script, with the PostgreSQL of the other tests.
set -eu
here=$(dirname "$0")
source "$here/../../examples/postgres_programs.sh"
PG_BIN=${PG_BIN:-$(postgres_programs)} exec python3 -B "$here/${2:-answers.py}" "$1"
