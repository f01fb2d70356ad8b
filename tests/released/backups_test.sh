#!/usr/bin/env bash
# backups_test.sh BIN ARCHIVE: the programs list, verify and restore the backups of a release, and
# continue its repository. record_backups.sh has made the archive.
set -uo pipefail
BIN=$(realpath "$1") SCENARIO=released_backups
source "$(dirname "$0")/backup_node.sh"

prints() { [ "$("${@:2}")" = "$1" ]; }
backup_types() { backup_on n1 list --json | jq -r 'map(.type) | join(" ")'; }
orders="select count(*) from orders"

create_backup_node
need "the archive unpacks" as_user tar -xJ --no-same-owner -C "$WORK" <"$2"
check "both backups are listed" prints "full incr" backup_types
check "the newest one is verified" backup_on n1 verify

free_port SECOND_PORT
need "a restore to a time" \
  backup_on n1 restore --time "$(<"$WORK/time")" --port "$SECOND_PORT" "$WORK/second"
check "it has the rows of that time" prints 300 second_sql "$orders"
check "it is discarded" backup_on n1 discard "$WORK/second"

need "the cluster is restored" backup_on n1 restore-cluster --force
start_backup_node
check "it has all rows" soon prints 400 sql n1 "$orders"
check "it continues the repository" soon backup_on n1 now --type incr
