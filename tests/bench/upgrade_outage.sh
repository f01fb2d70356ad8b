#!/usr/bin/env bash
# upgrade_outage.sh BIN: upgrades three nodes from PostgreSQL 15 to 18. Prints the write outage, the
# time of `pg_upgrade --link --jobs` alone on a copy of the same data, and their ratio.
#
# Variables: TABLES (1500) are spread over DATABASES (1).
set -euo pipefail
TABLES=${TABLES:-1500} SIZES=0 TTL=15 TMPDIR=${TMPDIR:-/var/tmp} \
  "$(dirname "$0")/../integration/scenario.sh" "$(realpath "$1")" etcd upgrade_speed |
  sed -n '/^ok: /!p' | cut -c 1-200
