# Sourced by scenario.sh: major upgrades that succeed or are refused. upgrade_cluster.sh describes the variables.

scenario_upgrade() {
  local node server configuration slots decisions line
  WAL_SEGMENT_MB=1 upgrade_cluster
  need "a slot that is no member's" sql "$OLD" "select from pg_create_physical_replication_slot('backup', true)"
  # pg_upgrade keeps logical slots from version 17 on.
  [ "$FROM" -lt 17 ] || reader_start
  for node in "${NODES[@]}"; do
    sql "$node" "alter system set default_statistics_target = 77"
    as_user touch "$WORK/$node/data/notes.txt"
  done
  server=$(postmaster "$OLD") slots=$(slots_of_leader) decisions=$(decisions_so_far) line=$(timeline "$OLD")
  need "the nodes have recorded decisions" test -n "$decisions"

  since
  upgrade_succeeds --check
  still_as_before "$server"

  # The upgrade must not take the stop that was called off for a failure of its own stop.
  router_start
  switchover_gives_up
  configuration=$(ctl show-config)
  upgrade_succeeds --force
  router_was_told '"upgrade":true'
  check "the router can still log in" gives 0 as_router "$OLD" -c "select count(*) from spilo.logins()"
  check "the table without statistics has some" gives "3|1" shop "$OLD" -c \
    "select (select count(*) from pg_stats where tablename = 'orders'), (select count(*) from pg_stats_ext where n_distinct is not null)"
  check "the extensions are updated" gives 0 shop "$OLD" -c "select count(*) from pg_available_extensions where installed_version <> default_version"
  for node in "${NODES[@]}"; do
    check "$node knows that the table was vacuumed" soon gives t shop "$node" -c "select all_frozen > 0 from pg_visibility_map_summary('stock')"
  done
  is_whole "$TO"
  check "$OLD still leads" leader_is "$OLD"
  kept_unlogged_rows
  for node in "${NODES[@]}"; do
    kept_its_files "$node"
    kept_its_setup "$node"
  done
  check "the configuration is as before" gives "$configuration" ctl show-config
  check "the slots are as before" soon gives "$slots" slots_of_leader
  check "the earlier decisions are still shown" gives "" comm -23 <(echo "$decisions") <(decisions_so_far)
  check "the timeline is the next one" gives $((line + 1)) timeline "$OLD"
  check "the history has a line for the old one" gives 1 eval "ctl history -f json | jq 'map(select(.TL == $line)) | length'"
  archive_follows $((line + 1))
  [ "$FROM" -lt 17 ] || reader_goes_on
  works_as_usual
}
slots_of_leader() { sql "$OLD" "select slot_name, slot_type, restart_lsn is not null from pg_replication_slots where not temporary order by 1"; }
decisions_so_far() { ctl why -f json | jq -c '.[] | [.node, .time, .rule]' | sort; }
still_as_before() { # still_as_before POSTMASTER
  local node
  check "the leader has the same server" gives "$1" postmaster "$OLD"
  settle
  judge
  lost_none
  for node in "${NODES[@]}"; do
    check "$node runs PostgreSQL $FROM" runs_version "$node" "$FROM"
    check "$node has the same data" gives "$CONTENT" content_on "$node"
    check "$node has no files left over" soon gives "" leftovers "$node" "$FROM"
  done
}
kept_its_setup() { # kept_its_setup NODE
  local home=$WORK/$1
  check "$1 has the same parameters" gives "7MB|77|on|$home/space" sql "$1" "select current_setting('work_mem'),
    current_setting('default_statistics_target'), current_setting('data_checksums'), pg_tablespace_location(oid) from pg_tablespace where spcname = 'space'"
  check "$1 has the user's file" test -e "$home/data/notes.txt"
  [ "${LAYOUT:-}" = debian ] || return 0
  check "$1 reads the same configuration file" gives "$home/etc/postgresql.conf" sql "$1" "show config_file"
  check "$1 has its WAL beside the old place" eval '[[ $(readlink "$home/data/pg_wal") == "$home/wal.spilo-"* ]]'
}
archive_follows() { # archive_follows TIMELINE
  local segment new
  printf -v new %08X "$1"
  segment=$(sql "$OLD" "select pg_walfile_name(pg_switch_wal())")
  check "the archive has the new version's WAL" soon test -e "$WORK/archive/$segment"
  check "and the history of its timeline" test -e "$WORK/archive/$new.history"
  # The bytes 24 to 31 of a segment are the system identifier.
  check "only the new timeline has WAL of the new version" gives "$new" timelines_written_by "$(od -An -tx8 -j24 -N8 "$WORK/archive/$segment")"
}
timelines_written_by() {
  local file
  for file in "$WORK"/archive/????????????????????????; do
    ! gives "$1" od -An -tx8 -j24 -N8 "$file" || echo "${file: -24:8}"
  done | sort -u
}
reader_goes_on() {
  local rows
  rows=$(acknowledged_rows "$ROWS_BEFORE_SLOT")
  unread() { comm -23 <(echo "$rows") <(sed -nE 's/^table public.spilo_writes: INSERT: n\[bigint\]:([0-9]+) .*/\1/p' "$WORK/feed" | sort); }
  check "the reader of the logical slot gets each row" soon gives "" unread
  reader_stop
}
# Each node's file still names the old version's programs.
works_as_usual() {
  stop_agent "$OTHER"
  node_start "$OTHER"
  need "$OTHER runs PostgreSQL $TO after a restart" soon runs_version "$OTHER" "$TO"
  settle
  need "the mode is $REPLICATION" soon has_mode
  need "switchover" ctl_says 0 switchover --force --candidate "$REPLICA"
  need "$REPLICA leads" soon leader_is "$REPLICA"
  check "it can use the unlogged table" gives 1 shop "$REPLICA" -c "insert into carts values (1); select count(*) from carts"
  settle
  # On Kubernetes, only the first three nodes have a Pod.
  [ "$STORE" = kubernetes ] || { node_create n4 && configure_for_upgrade n4 && node_start n4; }
  is_whole "$TO"
}

# Each obstacle exists for one run. They need FROM=15, and TO=17 or later.
scenario_upgrade_refused() {
  local node server pattern
  WAL_SEGMENT_MB=1 upgrade_cluster
  check_names() { # check_names PATTERN…
    upgrade_fails --check
    for pattern in "$@"; do check "it names $pattern" ctl_named "$pattern"; done
  }
  restart_with() { # restart_with DIRECTORY: the programs of OTHER
    stop_agent "$OTHER"
    sed -i "s|bin_dir: .*|bin_dir: $1/$FROM/bin|" "$WORK/$OTHER.yml"
    node_start "$OTHER"
    settle
    need "the store shows that it streams" soon gives 2 eval "ctl list | grep -c streaming"
  }
  server=$(postmaster "$OLD")

  if [ -d "/usr/lib/postgresql/$TO/bin" ] || [ -d "/usr/pgsql-$TO/bin" ]; then
    say "skipped: missing programs, because each agent finds this machine's PostgreSQL $TO"
  else
    link_programs "$WORK/only-old" "$FROM"
    restart_with "$WORK/only-old"
    check_names "$OTHER" "only-old/$TO/bin"
    restart_with "$WORK/pg"
  fi

  need "an extension that the new version lacks" shop "$OLD" -c "create extension old_snapshot"
  check_names old_snapshot
  shop "$OLD" -c "drop extension old_snapshot"

  set_config '{"postgresql": {"parameters": {"vacuum_defer_cleanup_age": 5}}}' vacuum_defer_cleanup_age
  need "a parameter that the new version lacks" soon gives 5 sql "$OLD" "show vacuum_defer_cleanup_age"
  check_names vacuum_defer_cleanup_age
  set_config '{"postgresql": {"parameters": {"vacuum_defer_cleanup_age": null}}}' '"ttl"'
  for node in "${NODES[@]}"; do need "$node has dropped it" soon gives 0 sql "$node" "show vacuum_defer_cleanup_age"; done

  need "pause" ctl_says 0 pause --wait
  check_names paused "spiloctl resume"
  need "resume" ctl_says 0 resume --wait

  need "a column that pg_upgrade refuses" shop "$OLD" -c "create table callbacks (handler regproc)"
  check_names callbacks
  upgrade_fails --force
  check "a real run names it, too" ctl_named callbacks
  shop "$OLD" -c "drop table callbacks"

  need "a view on a column that the new version lacks" shop "$OLD" -c "create view checkpoints as select checkpoints_timed from pg_stat_bgwriter"
  check_names checkpoints_timed public.checkpoints
  shop "$OLD" -c "drop view checkpoints"

  need "a view that needs the old version of an extension" shop "$OLD" -c "create extension pg_stat_statements version '1.7';
    create view timings as select total_time from pg_stat_statements"
  upgrade_succeeds --check
  shop "$OLD" -c "drop extension pg_stat_statements cascade"

  need "a logical slot" sql "$OLD" "select from pg_create_logical_replication_slot('feed', 'test_decoding')"
  # Debian's build has an older ICU than the new version. That of conda-forge has none.
  has_icu() { [[ ${PROGRAMS_15:-} = /usr/lib/* ]]; }
  ! has_icu || need "an index with a collation of ICU" shop "$OLD" -c 'create index on stock ((amount::text) collate "de-x-icu")'
  upgrade_succeeds --check
  check "it notes the slot that will be lost" ctl_named feed
  ! has_icu || check "it notes the collation" ctl_named "de-x-icu changes its version in database shop"
  still_as_before "$server"
}

# A cluster with all that could cost data, a base backup or a warning. Needs FROM=17.
scenario_upgrade_hazards() {
  local node segment
  WAL_SEGMENT_MB=1 upgrade_cluster
  need "a login trigger, an index that depends on Unicode, and hostile settings" shop "$OLD" -c "
    create table logins (id uuid primary key default gen_random_uuid());
    create function note_login() returns event_trigger language plpgsql as
      'begin if not pg_is_in_recovery() then insert into public.logins default values; end if; end';
    create event trigger note_login on login execute function note_login();
    alter database shop set event_triggers = on;
    create index upper_customer on orders (upper(customer::text collate pg_c_utf8));
    create index on stock ((amount::text) collate \"de-x-icu\");
    create role guest;
    alter database template1 set role = guest;
    alter database template1 set statement_timeout = 1"
  write_script "$WORK/on_stop" <<<"echo \$2 >>$WORK/stops"
  set_config "{\"postgresql\": {\"callbacks\": {\"on_stop\": \"$WORK/on_stop\"}}}" on_stop
  as_user touch "$WORK/$OTHER/data/spilo_more.conf"
  sql "$OTHER" "alter system set max_standby_streaming_delay = -1"
  echo "include 'spilo_more.conf'" >>"$WORK/$OTHER/data/postgresql.auto.conf"
  sql "$OTHER" "select from pg_reload_conf()"

  sql "$OLD" "alter role guest set session_preload_libraries = absent_library"
  sql "$OLD" "alter system set shared_preload_libraries = absent_module"
  upgrade_fails --check
  check "no finding hides another one" eval 'ctl_named absent_module && ctl_named absent_library && ctl_named upper_customer'
  sql "$OLD" "alter role guest reset all"
  sql "$OLD" "alter system reset shared_preload_libraries"

  # The archive fails only during the shutdown, so no check can notice it.
  cp -p "$WORK/archive.sh" "$WORK/archive.good"
  write_script "$WORK/archive.sh" <<<"! grep -q stopping postmaster.pid && exec $WORK/archive.good \"\$@\""
  upgrade_fails --force
  mv "$WORK/archive.good" "$WORK/archive.sh"
  segment=$(grep -oE 'WAL from [0-9A-F]{24}' <<<"$CTL")
  check "the old version archives its last segment" soon test -f "$WORK/archive/${segment##* }"
  settle
  need "the store shows that the replicas stream" soon gives 2 eval "ctl list | grep -c streaming"

  shop "$OTHER" -c "select count(*), pg_sleep(600) from stock" >/dev/null 2>&1 &
  need "a query runs" soon gives 1 sql "$OTHER" "select count(*) from pg_stat_activity where wait_event = 'PgSleep'"
  need "it holds the replay back" shop "$OLD" -c "begin; lock stock; commit"
  rm -f "$WORK/stops"
  upgrade_succeeds --force
  check "it notes the index" ctl_named upper_customer
  check "each node has run on_stop" gives $'primary\nreplica\nreplica' sort "$WORK/stops"
  is_whole "$TO"
  for node in "${NODES[@]}"; do kept_its_files "$node"; done

  # Without the record of the upgrade, an empty node learns the version from the leader.
  for node in "$OTHER" "$REPLICA" "$OLD"; do stop_agent "$node"; done
  need "remove" as_user "$BIN/spiloctl" -c "$WORK/$OLD.yml" remove "${SCOPE:-demo}" <<<"${SCOPE:-demo}"$'\nYes I am aware'
  node_create n4 && configure_for_upgrade n4
  for node in "$OLD" "$REPLICA" "$OTHER"; do node_start "$node"; done
  need "a leader" soon find_leader
  node_start n4
  check "a new node runs PostgreSQL $TO" soon runs_version n4 "$TO"
}

# A cluster of one node, whose operator answers the question.
scenario_upgrade_alone() {
  WAL_SEGMENT_MB=1 upgrade_cluster
  set_config '{"synchronous_mode": false}' '"synchronous_mode": false'
  stop_agent "$REPLICA"
  stop_agent "$OTHER"
  local REPLICATION=asynchronous
  NODES=("$OLD")
  answers() { echo "$1" | as_user "$BIN/spiloctl" -c "$WORK/$OLD.yml" upgrade --to "$TO"; }
  check "the answer no ends the command" eval '! answers n'
  check "and changes nothing" runs_version "$OLD" "$FROM"
  need "the answer yes upgrades" answers y
  is_whole "$TO"
  kept_unlogged_rows
  kept_its_files "$OLD"
}

# TABLES adds that many tables, in DATABASES databases.
# Prints the times of an upgrade for each of the SIZES, in MB. It does not judge them, because they depend on the machine's load.
scenario_upgrade_speed() {
  local node size line began streaming alone rows=()
  for size in ${SIZES:-200 2000}; do
    ARCHIVE_COMMAND=true upgrade_cluster "$size"
    need "the tables are made" make_tables "${TABLES:-0}"
    need "pg_upgrade alone upgrades a copy" upgrade_a_copy
    line=$(($(timeline "$OLD") + 1))
    sync -f "$WORK"
    since
    upgrade_begins --force
    all_stream() { streams "$REPLICA" "$line," && streams "$OTHER" "$line,"; }
    soon eval 'all_stream || { gone "$COMMAND_SHELL" && ! gives 0 cat "$WORK/upgrade.status"; }'
    streaming=$(now)
    upgrade_ends
    need "the command succeeds" test "$CTL_STATUS" = 0
    began=$(awk -v line="$line" '$5 < line { last = $3 } END { print last }' "$WORK/acks") # the last commit of the old version
    settle
    judge
    rows+=("$size $GAP $(((streaming - began) / 1000000)) $alone")
    is_whole "$TO"
    for node in "${NODES[@]}"; do kept_its_files "$node"; done
  done
  printf '%s\n' "${rows[@]}" | awk '
    { printf "%d MB: write outage %d ms; pg_upgrade --link --jobs alone %d ms; ratio %.2f; all replicas stream after %d ms\n", $1, $2, $4, $2 / $4, $3 }
    NR == 1 { split($0, first) }
    NR > 1 { printf "%d MB against %d MB: write outage x %.2f; pg_upgrade --link alone x %.2f; until all replicas stream x %.2f\n",
               $1, first[1], $2 / first[2], $4 / first[4], $3 / first[3] }'
}
make_tables() { # make_tables COUNT: each has a sequence, two indexes and a TOAST table
  local n databases=${DATABASES:-1}
  for ((n = 0; n < $1; n++)); do
    ((n == 0 || n % ($1 / databases) != 0)) || printf 'create database d%s;\n\\c d%s\n' $n $n
    echo "create table t$n (id serial primary key, note text); create index on t$n (note);
      insert into t$n (note) values ('a row');"
  done | PGOPTIONS='-c synchronous_commit=off' shop "$OLD" && sql "$OLD" checkpoint && settle
}
upgrade_a_copy() { # sets `alone` to the time of pg_upgrade in ms
  local copy=$WORK/$OLD/copy new=$WORK/pg/$TO/bin port start
  free_port port
  as_user mkdir "$copy"
  (
    cd "$copy" &&
      as_user "$PG_BIN/pg_basebackup" -d "$(conninfo "$OLD") user=replicator password=$REPLICATION_PASSWORD" -D old \
        -T "$WORK/$OLD/space=$copy/space" --checkpoint=fast &&
      as_user tee old/postgresql.conf <<<"" && as_user tee old/pg_hba.conf <<<"local all all trust" &&
      as_user "$PG_BIN/pg_ctl" start -D old -t 600 -o "-p $port -k $copy -c listen_addresses=" &&
      as_user "$PG_BIN/pg_ctl" stop -D old -t 600 &&
      as_user "$new/initdb" -D new -U postgres --encoding=UTF8 --locale=C --data-checksums && sync -f . && start=$(now) &&
      as_user "$new/pg_upgrade" --link --jobs "$(nproc)" -U postgres -b "$PG_BIN" -B "$new" -d old -D new -p "$port" -P "$port" &&
      echo $((($(now) - start) / 1000000))
  ) >"$WORK/copy.log" 2>&1 || { tail -n 20 "$WORK/copy.log"; return 1; }
  alone=$(tail -n 1 "$WORK/copy.log")
  rm -rf "$copy"
}
