# Sourced by scenario.sh: the cluster of the scenarios about major upgrades, its data, and the checks of the result.
#
# Variables: FROM and TO are the versions of PostgreSQL (15, 18). They are installed if necessary; PROGRAMS_15=DIRECTORY names other programs for
# version 15. REPLICATION is quorum (the default) or asynchronous. LAYOUT=debian puts the configuration and the WAL outside of the data directory.
# pg_amcheck needs version 14, so the scenarios that can go back to FROM need it, too.
# shellcheck source=/dev/null
source "$here/../support/install.sh"
FROM=${FROM:-15} TO=${TO:-18} REPLICATION=${REPLICATION:-quorum}
declare -A INODES

# ---- programs -----------------------------------------------------------------------------------

programs_of() { local given=PROGRAMS_$1 && echo "${!given:-$(major_programs "$1")}"; }
# link_programs DIRECTORY VERSION: makes DIRECTORY/VERSION/bin. It has a link for each program, so that a scenario can replace single ones.
link_programs() {
  [ "$(programs_of "$2")" != "$(major_programs "$2")" ] || install_postgres_major "$2" || missing_postgres "$2"
  mkdir -p "$1/$2/bin"
  ln -s "$(programs_of "$2")"/{*db,pg*,post*,psql} "$1/$2/bin"
}
write_script() { # write_script FILE: the commands come from the standard input
  { echo '#!/bin/sh' && cat; } >"$1.new"
  chmod 755 "$1.new"
  mv "$1.new" "$1"
}

# ---- the cluster --------------------------------------------------------------------------------

# upgrade_cluster [MB]: starts a new cluster of version FROM, with a client. OLD is its leader, REPLICA and OTHER are the replicas. MB is the size of
# a further table.
upgrade_cluster() {
  local node
  [ -z "$WORK" ] || end_cluster
  WORK=$(mktemp -d "${TMPDIR:-/tmp}/spilo-cluster-XXXXXX")
  say "PostgreSQL $FROM to $TO, $REPLICATION, in $WORK"
  link_programs "$WORK/pg" "$FROM"
  link_programs "$WORK/pg" "$TO"
  PG_BIN=$WORK/pg/$FROM/bin OLD=n1 REPLICA=n2 OTHER=n3
  cluster_create n1 n2 n3
  make_archive
  for node in "${NODES[@]}"; do configure_for_upgrade "$node"; done
  node_start "$OLD"
  need "a leader" soon leader_is "$OLD"
  # The tablespace must exist before the replicas are copied, or all nodes would use the same path for it.
  need "the data are made" make_data "${1:-0}"
  node_start "$REPLICA"
  node_start "$OTHER"
  need "all replicas stream" soon replicas_stream
  need "the mode is $REPLICATION" soon has_mode
  # In Debian's layout, the data directory has none of these files.
  [ "${LAYOUT:-}" != debian ] || rm -f "$WORK"/n?/data/{postgresql,pg_hba,pg_ident}.conf
  for node in "${NODES[@]}"; do INODES[$node]=$(inodes_on "$node"); done
  CONTENT=$(content_on "$OLD")
  client_start
  since
}
# All nodes share one archive. The file `conflicts` lists the names that came with two different contents.
make_archive() {
  as_user mkdir "$WORK/archive"
  write_script "$WORK/archive.sh" <<SH
if [ -e "$WORK/archive/\$2" ]; then
  cmp -s "\$1" "$WORK/archive/\$2" || echo "\$2" >>"$WORK/conflicts"
else
  cp "\$1" "$WORK/archive/.\$\$" && mv "$WORK/archive/.\$\$" "$WORK/archive/\$2"
fi
SH
}
configure_for_upgrade() { # configure_for_upgrade NODE
  local file=$WORK/$1.yml home=$WORK/$1 synchronous=false copy="{tablespace-mapping: '$WORK/n1/space=$WORK/$1/space'}"
  local archiving="archive_mode: 'on', archive_command: '${ARCHIVE_COMMAND:-$WORK/archive.sh %p %f}'"
  [ "$REPLICATION" != quorum ] || synchronous=quorum
  sed -i "s|^    ttl: .*|&\n    synchronous_mode: $synchronous\n    ignore_slots: [{name: backup}, {name: feed}]|
    s|max_connections: 50|&, wal_level: logical, work_mem: 7MB, $archiving|" "$file"
  echo "  recovery_conf: {restore_command: 'cp $WORK/archive/%f %p'}" >>"$file"
  if [ "${LAYOUT:-}" = debian ]; then
    copy+=", {waldir: $home/wal}"
    sed -i "s|data-checksums|&, {waldir: $home/wal}|" "$file"
    echo "  config_dir: $home/etc" >>"$file"
    as_user mkdir "$home/etc"
    as_user tee "$home/etc/postgresql.conf" >/dev/null <<CONF
data_directory = '$home/data'
hba_file = '$home/etc/pg_hba.conf'
ident_file = '$home/etc/pg_ident.conf'
external_pid_file = '$home/main.pid'
CONF
  fi
  echo "  basebackup: [$copy]" >>"$file"
}
has_mode() {
  local state=async
  [ "$REPLICATION" != quorum ] || state=quorum
  find_leader && gives "$((${#NODES[@]} - 1))" sql "$LEADER" \
    "select count(*) from pg_stat_replication where sync_state = '$state' and application_name ~ '^n[0-9]'"
}
without() { # without NODE COMMAND…: runs the command as if the cluster did not have this node
  local node others=()
  for node in "${NODES[@]}"; do [ "$node" = "$1" ] || others+=("$node"); done
  local NODES=("${others[@]}")
  "${@:2}"
}
stop_agent() {
  node_kill "$1" TERM
  need "the agent of $1 ends" node_gone "$1"
}
# Unlike kill_node, this also kills pg_upgrade, its servers, and programs that wait. Each has the node's directory as its working directory or in its
# arguments.
kill_all_of() { # kill_all_of NODE
  local pids
  while mapfile -t pids < <(pgrep -f "$WORK/$1[/.]"
    find /proc/[0-9]*/cwd -maxdepth 0 \( -lname "$WORK/$1" -o -lname "$WORK/$1/*" \) 2>/dev/null | awk -F/ '{ print $3 }') && [ ${#pids[@]} != 0 ]; do
    # A stopped process can't react to the end of another one.
    kill -STOP "${pids[@]}" 2>/dev/null
    kill -9 "${pids[@]}" 2>/dev/null
    nap 0.1
  done
}
upgrade_processes_end() { # after cluster_destroy: ends the processes that only these scenarios have
  local node
  [ -n "${CONTENT:-}" ] || return 0
  [ -z "${READER:-}" ] || reader_stop
  for node in "${NODES[@]}"; do kill_all_of "$node"; done
  CONTENT=""
}

# ---- data ---------------------------------------------------------------------------------------

shop() { PGCONNECT_TIMEOUT=20 "$PG_BIN/psql" -XAtq -v ON_ERROR_STOP=1 "$(conninfo "$1") dbname=shop" "${@:2}"; } # shop NODE OPTION…
make_data() { # make_data MB
  as_user mkdir "$WORK/$OLD/space" && sql "$OLD" "create database shop" && sql "$OLD" "create extension amcheck" && shop "$OLD" <<SQL >/dev/null
create tablespace space location '$WORK/$OLD/space';
create extension amcheck;
create extension citext;
create extension pg_visibility;
-- Only the upgrade can make statistics for this table.
create table orders (id serial primary key, customer citext, note text) with (autovacuum_enabled = off);
create statistics orders_statistics on id, customer from orders;
insert into orders (customer, note) select 'Customer ' || n % 50, md5(n::text) from generate_series(1, 2000) n;
insert into orders (note) select string_agg(md5(n::text), '') from generate_series(1, 2000) n;
create index on orders (customer);
create table stock (id int primary key using index tablespace space, amount int) tablespace space;
insert into stock select n, n from generate_series(1, 2000) n;
delete from stock where id % 3 = 0;
vacuum freeze stock;
-- These rows get a multixact. An upgrade to version 19 rewrites pg_multixact, and the replicas need the new files.
begin;
select from orders where id < 10 for share;
savepoint locked;
update orders set note = 'locked' where id < 10;
commit;
create unlogged table carts (id int primary key);
insert into carts select generate_series(1, 100);
select lo_from_bytea(4711, convert_to(repeat('an invoice ', 1000), 'UTF8'));
create table ballast as select n, repeat('x', 1000) as filler from generate_series(1, $1 * 128 * 7) n;
checkpoint;
SQL
}
content_on() { # prints a value that differs if any logged data of the database `shop` differ
  shop "$1" -c "select (select md5(string_agg(orders::text, '' order by id)) from orders),
    (select md5(string_agg(stock::text, '' order by id)) from stock), md5(lo_get(4711)), (select count(*) from ballast),
    (select last_value >= (select max(id) from orders) from orders_id_seq)"
}
inodes_on() { # prints the inodes of two tables, one of which is in the tablespace
  local file
  for file in $(shop "$1" -c "select pg_relation_filepath(name) from unnest('{orders, stock}'::regclass[]) name"); do
    stat -c %i "$WORK/$1/data/$file"
  done
}
# Reads the logical slot `feed` into the file of this name, and connects again if it loses its connection.
reader_start() {
  need "a logical slot" sql "$OLD" "select from pg_create_logical_replication_slot('feed', 'test_decoding')"
  ROWS_BEFORE_SLOT=$(($(acks) + 1)) # one row may be committed, and not yet noted
  "$PG_BIN/pg_recvlogical" -d "$(conninfo "$OLD")" --slot feed --start -f "$WORK/feed" 2>>"$WORK/reader.log" &
  READER=$!
  disown $!
}
reader_stop() {
  kill -9 "$READER"
  READER=""
}

# ---- the command --------------------------------------------------------------------------------

upgrade_begins() { # upgrade_begins OPTION…: starts `spiloctl upgrade`. COMMAND_SHELL is the process id of its parent.
  rm -f "$WORK/upgrade.status"
  as_user cp "$WORK/${NODES[0]}.yml" "$WORK/operator.yml" # otherwise kill_all_of would take the command for a part of the node
  (become sh -c '"$@"; echo $? >"$0"' "$WORK/upgrade.status" "$BIN/spiloctl" -c "$WORK/operator.yml" upgrade --to "$TO" "$@" \
    >"$WORK/upgrade.log" 2>&1 </dev/null) &
  COMMAND_SHELL=$!
  disown $!
}
upgrade_ends() { # waits for the command, and sets CTL and CTL_STATUS
  local ended=true
  soon gone "$COMMAND_SHELL" || ended=false
  CTL=$(<"$WORK/upgrade.log")
  say "  | ${CTL//$'\n'/$'\n  | '}"
  need "the command ends" $ended
  CTL_STATUS=$(<"$WORK/upgrade.status")
}
upgrade_succeeds() {
  upgrade_begins "$@"
  upgrade_ends
  need "spiloctl upgrade $* succeeds" test "$CTL_STATUS" = 0
}
upgrade_fails() {
  upgrade_begins "$@"
  upgrade_ends
  need "spiloctl upgrade $* fails" test "$CTL_STATUS" != 0
}
ctl_named() { grep -q -- "$1" <<<"$CTL"; }

# ---- checks -------------------------------------------------------------------------------------

gives() { [ "$("${@:2}" 2>/dev/null)" = "$1" ]; } # gives TEXT COMMAND…
runs_version() { # runs_version NODE VERSION
  gives "$2" sql "$1" "select current_setting('server_version_num')::int / 10000" && gives "$2" cat "$WORK/$1/data/PG_VERSION"
}
acknowledged_rows() { awk -v skip="${1:-0}" 'NR > skip { print $1 }' "$WORK/acks" | sort; } # acknowledged_rows [SKIP]
has_rows() { gives "" comm -23 <(echo "$2") <(sql "$1" "select n from spilo_writes" | sort); } # has_rows NODE ROWS
passes_amcheck() { "$WORK/pg/$TO/bin/pg_amcheck" --heapallindexed "$(conninfo "$1") dbname=$2"; } # passes_amcheck NODE DATABASE
leftovers() { # leftovers NODE VERSION: prints the work files of an upgrade, and the tablespaces of other versions
  find "$WORK/$1" \( -name '*.upgrade*' -o -name 'pg_upgrade_*' -o -name pg_control.old -o -name 'PG_[0-9]*' ! -name "PG_$2_*" \) -prune
}
# is_whole VERSION: all nodes run this version, replicate, and have all data.
is_whole() {
  local node rows
  for node in "${NODES[@]}"; do need "$node runs PostgreSQL $1" soon runs_version "$node" "$1"; done
  settle
  check "the mode is $REPLICATION" soon has_mode
  judge
  lost_none
  check "the leader has the data" gives "$CONTENT" content_on "$LEADER"
  # The replicas replay these changes into the pages that they had before.
  need "the data can be changed" shop "$LEADER" -c "update stock set amount = amount + 1 where id < 100; insert into orders (note) values ('more')"
  CONTENT=$(content_on "$LEADER") rows=$(acknowledged_rows)
  for node in "${NODES[@]}"; do
    check "$node has each acknowledged row" soon has_rows "$node" "$rows"
    check "$node has the other data" soon gives "$CONTENT" content_on "$node"
    check "pg_amcheck passes on $node" eval 'passes_amcheck "$node" postgres && passes_amcheck "$node" shop'
    check "$node has no files left over" soon gives "" leftovers "$node" "$1"
    leftovers "$node" "$1"
  done
  check "no name in the archive came with two contents" eval '! cat "$WORK/conflicts" 2>/dev/null'
}
kept_its_files() { check "$1 has the same files for its tables as before" gives "${INODES[$1]}" inodes_on "$1"; }
kept_unlogged_rows() { check "the unlogged table has its rows" gives 100 shop "$OLD" -c "select count(*) from carts"; }
