#!/usr/bin/env bash
# record_backups.sh SOURCE BUILD FOLDER: the part of record.sh that records a backup repository.
# The table `orders` has 100 rows in the full backup, 200 in the incremental one, 300 at the time
# in the file `time`, and 400 at the end of the archive.
set -uo pipefail
BIN=$(realpath "$2/bin") SCENARIO=record out=$3
source "$(dirname "$0")/backup_node.sh"

add_orders() { need "100 rows" sql n1 "insert into orders select generate_series(1, 100)"; }

create_backup_node
as_user mkdir -m 700 "$WORK/repository"
start_backup_node
need "the first backup" soon has_metric n1 spilo_backup_age_seconds
first=$(backup_on n1 list --json | jq -r '.[0].label')

need "a table" sql n1 "create table orders (id int)"
add_orders
need "a full backup" backup_on n1 now --type full
need "the first one expires" backup_on n1 pgbackrest expire --set="$first"
add_orders
need "an incremental backup" backup_on n1 now --type incr

# pgBackRest notes the end of a backup to the second.
later=$(sql n1 "select now() + '2 s'")
need "the backup's second ends" soon sql n1 "select 1 / (now() > '$later')::int"
add_orders
sql n1 "select now()" >"$WORK/time"
add_orders
need "the WAL is archived" backup_on n1 pgbackrest check

# The service would change the repository while tar reads it.
kill "$backup_service"
need "the service ends" soon gone "$backup_service"
tar -c -C "$WORK" --owner=0 --group=0 --numeric-owner repository time | xz -9 >"$out/backups.tar.xz"
