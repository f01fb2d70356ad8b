#!/usr/bin/env bash
# with_major.sh MAJOR COMMAND…: runs a test with this version of PostgreSQL, which it installs first. If the version can't be had, the
# exit status is 77, which ctest shows as skipped.
set -eu
source "$(dirname "$0")/../support/install.sh"
install_postgres_major "$1" || missing_postgres "$1"
PG_BIN=$(major_programs "$1")
export PG_BIN SPILO_TEST_PG_BIN=$PG_BIN
exec "${@:2}"
