#!/usr/bin/env bash
# record_module.sh SOURCE BUILD FOLDER: the part of record.sh that records the server module. The
# archive has the data of a crashed server, with markers in its WAL. module.json has what a router
# sends to the next server: the states of its sessions, and its questions about these markers.
set -uo pipefail
BIN=$(realpath "$2/bin") SCENARIO=record out=$(realpath "$3")
source "$(dirname "$0")/module_server.sh"

cd "$WORK" || exit
need "initdb" as_user "$PG_BIN/initdb" -N -A trust -U postgres -E UTF8 --locale=C --wal-segsize=1 \
  -D n1/data >/dev/null
# The time zone and the shared memory of this machine do not belong into the record.
printf '%s\n' 'max_prepared_transactions = 2' 'wal_keep_size = 16MB' |
  as_user tee n1/data/postgresql.conf >/dev/null
need "the server starts" start_server
need "the sessions" play_router record_module.py "$out/module.json"
need "the server crashes" control stop -m immediate

# The test needs no template database.
tar -c -C n1 --owner=0 --group=0 --numeric-owner --exclude={data/base/{1,4},postmaster.opts} data |
  xz -9 >"$out/module.tar.xz"
