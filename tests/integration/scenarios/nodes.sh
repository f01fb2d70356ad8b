# Sourced by scenario.sh: how nodes join a cluster, and which nodes are refused. Each scenario creates its own cluster of one or two nodes.

own_cluster() { # own_cluster SCOPE: makes a directory and a store without nodes; ends the cluster of the scenario before
  [ -z "$WORK" ] || end_cluster
  SCOPE=$1
  cluster_create
}
spilod_ends() { # spilod_ends STATUS NODE: runs spilod until it ends by itself, and checks its status
  local status=0
  as_user timeout 180 "$BIN/spilod" "$WORK/$2.yml" >"$WORK/$2.log" 2>&1 </dev/null || status=$?
  [ "$status" = "$1" ] || { say "spilod ended with $status"; return 1; }
}
edit() { as_user sed -i "$2" "$WORK/$1.yml"; } # edit NODE SED-SCRIPT
make_server() { # make_server NODE: a data directory that has no agent yet
  as_user tee "$WORK/password" <<<"$SUPERUSER_PASSWORD" >/dev/null
  as_user "$PG_BIN/initdb" -D "$WORK/$1/data" -U postgres -A scram-sha-256 --pwfile "$WORK/password" -E UTF8 --locale C \
    >"$WORK/initdb.log" 2>&1 || need "initdb: $(tail -3 "$WORK/initdb.log")" false
}
run_server() { # starts the server as a user would have done before libspilo was installed
  as_user "$PG_BIN/pg_ctl" -D "$WORK/$1/data" -w -l "$WORK/$1/data.log" start \
    -o "-c port=${PG_PORT[$1]} -c listen_addresses=127.0.0.1 -c unix_socket_directories=$WORK/$1" >/dev/null ||
    need "pg_ctl start" false
}

# Two nodes must not use the same name or the same address. The second node must report this and change nothing.
scenario_same_name_twice() {
  own_cluster once
  node_create one
  node_create twin
  node_start one
  need "a leader" soon leader_is one
  edit twin "s/name: twin/name: one/"
  check "a second node of that name exits with 1" spilod_ends 1 twin
  check "it says so and what to do" grep -q "already a node named 'one'.*give this node another name" "$WORK/twin.log"
  check "nothing was created" test ! -e "$WORK/twin/data"
  make_server twin
  run_server twin
  node_create two
  node_start two
  need "a replica" soon streams two
  edit twin "s/name: one/name: two/"
  check "an old leader whose name a new machine has got exits with 1" spilod_ends 1 twin
  check "but first it ends its primary" eval '! server_runs twin'
  as_user rm -r "$WORK/twin/data"
  edit twin "s/name: two/name: twin/; s/127.0.0.1:${REST_PORT[twin]}/127.0.0.1:${REST_PORT[one]}/"
  check "a taken REST port: it exits with 1" spilod_ends 1 twin
  check "it says which ($(tail -1 "$WORK/twin.log"))" grep -q "127.0.0.1:${REST_PORT[one]}" "$WORK/twin.log"
  check "nothing was created" test ! -e "$WORK/twin/data"
  check "the first one is untouched" soon leader_is one
}

# An agent must end a second primary even if its REST interface can't start, or waits for the name service.
scenario_second_primary_without_rest() {
  own_cluster second
  node_create new
  node_create old
  node_start new
  make_server old
  run_server old
  need "a leader" soon leader_is new
  # This port is in use. The agent takes 127.1 for a host name, but the lookup needs no network.
  edit old "s/listen: 127.0.0.1:${REST_PORT[old]}/listen: '127.1:${PG_PORT[new]}'/"
  check "the agent exits with 1" spilod_ends 1 old
  check "it ends its primary before the lookup" grep -zq "ending PostgreSQL at once.*looking up 127.1" "$WORK/old.log"

  node_kill new TERM
  need "the leader stops, and deletes its key" node_gone new
  # The killed postmaster may still be a zombie, which PostgreSQL takes for a running server.
  as_user rm -f "$WORK/old/data/postmaster.pid" "$WORK/old/.s.PGSQL.${PG_PORT[old]}.lock"
  run_server old
  run_server new
  check "without a leader key, the agent exits with 1" spilod_ends 1 old
  check "and ends its primary, too ($(tail -1 "$WORK/old.log"))" eval '! server_runs old'
}

# A node has the data of another cluster. It must neither overwrite these data nor start a server with them.
scenario_foreign_system() {
  own_cluster foreign
  node_create home
  node_create stranger
  make_server stranger
  local before
  before=$(as_user "$PG_BIN/pg_controldata" "$WORK/stranger/data" | grep -v "Time of latest")
  node_start home
  need "a leader" soon leader_is home
  check "the node with other data exits with 1" spilod_ends 1 stranger
  say "$(grep -E 'CRITICAL|ERROR' "$WORK/stranger.log")"
  check "it says so" grep -qi "system ID mismatch, node stranger belongs to a different cluster" "$WORK/stranger.log"
  check "its data is as it was" test "$(as_user "$PG_BIN/pg_controldata" "$WORK/stranger/data" | grep -v "Time of latest")" = "$before"
  check "nothing else was made beside it" test -z "$(compgen -G "$WORK/stranger/data.*" | grep -v 'data\.\(log\|guard\|lock\)')"
  check "the leader still leads" soon leader_is home
}

# A server was used without libspilo, and is stopped now. Its data directory must become that of the new cluster, and the next node must copy it.
scenario_adopt_directory() {
  own_cluster adopted
  node_create first
  make_server first
  run_server first
  sql first "create table precious as select generate_series(1, 1000) as n" || need "rows from before" false
  as_user "$PG_BIN/pg_ctl" -D "$WORK/first/data" -w stop >/dev/null || need "pg_ctl stop" false
  node_start first
  need "it leads" soon leader_is first
  # /primary answers 200 as soon as the node has the lock. At that time its promotion might not be complete yet.
  takes_writes() { [ "$(sql first "select pg_is_in_recovery()")" = f ]; }
  need "and takes writes" soon takes_writes
  check "its rows are there" test "$(sql first "select count(*) from precious")" = 1000
  sql first "create role replicator login replication password '$REPLICATION_PASSWORD'" || need "an account for replicas" false
  node_create second
  node_start second
  need "a second node streams" soon streams second
  check "with the same rows" test "$(sql second "select count(*) from precious")" = 1000
}

# A server without libspilo is running and has clients. The new agent must take it over without a restart.
scenario_adopt_server() {
  own_cluster running
  node_create alive
  make_server alive
  run_server alive
  local server before
  server=$(postmaster alive)
  client_start
  since
  node_start alive
  need "it leads" soon leader_is alive
  before=$(acks)
  check "the client writes" soon acks_grow "$before"
  check "to the same server" test "$(postmaster alive)" = "$server"
  has_guard() { [ -n "$(guard_pid alive)" ]; }
  check "which has a guard now" soon has_guard
  judge
  lost_none
  uninterrupted
}

# One spilod process runs a node of each of two clusters. Both clusters must get their leader, and SIGTERM must stop both nodes in order.
scenario_two_clusters() {
  own_cluster red
  node_create red1
  SCOPE=blue
  node_create blue1
  (become setsid "$BIN/spilod" "$WORK/red1.yml" "$WORK/blue1.yml" >>"$WORK/red1.log" 2>&1 </dev/null) &
  SPILOD[red1]=$!
  disown $!
  need "one leads" soon leader_is red1
  need "the other leads" soon leader_is blue1
  check "they are two clusters" test "$(value_of red1 database_system_identifier)" != "$(value_of blue1 database_system_identifier)"
  check "each line says of which it is" grep -q "red" "$WORK/red1.log"
  # A failure in one cluster must not affect the other.
  local server
  server=$(postmaster blue1)
  kill -9 "$(postmaster red1)"
  red_is_back() { leader_is red1 && server_runs red1; }
  check "a killed server of one comes back" soon red_is_back
  check "the other did not notice" test "$(postmaster blue1)" = "$server"
  node_kill red1 TERM
  need "SIGTERM ends the process" node_gone red1
  check "with one server" no_process_of red1
  check "and the other" no_process_of blue1
}

# Two sites: the cluster `spare` is a standby cluster of `main`. First `spare` must replace its failed leader by itself. Then the two sites change
# their roles, and no row may be lost.
scenario_standby_cluster() {
  own_cluster main
  node_create main1
  node_start main1
  need "a leader" soon leader_is main1
  SCOPE=spare
  for node in spare1 spare2; do
    node_create "$node"
    edit "$node" "s/^  dcs:/&\n    standby_cluster: {host: 127.0.0.1, port: ${PG_PORT[main1]}, primary_slot_name: spare}/"
    node_start "$node"
  done
  site_leader() { # site_leader ROLE NODE…: sets SITE to the node that has the role
    local node role=$1
    shift
    for node in "$@"; do role_is "$node" "$role" && SITE=$node && return; done
    return 1
  }
  rows_on() { [ "$(sql "$1" "select count(*) from precious" 2>/dev/null)" = "$2" ]; }
  ctl_of() { as_user "$BIN/spiloctl" -c "$WORK/$1.yml" "${@:2}" </dev/null; }
  need "the spare site has a standby leader" soon site_leader standby-leader spare1 spare2
  local first=$SITE second=spare1
  [ "$first" != spare1 ] || second=spare2
  need "the other one streams from it" soon streams "$second"
  check "no node there says it is a primary" test "$(value_of "$first" role)" = standby_leader
  sql main1 "create table precious as select generate_series(1, 1000) as n"
  check "rows of the main site reach the whole spare site" soon rows_on "$second" 1000
  streams_as() { [ "$(sql main1 "select application_name from pg_stat_replication")" = "$1" ]; }
  check "the standby leader streams as SCOPE/NAME" soon streams_as "spare/$first"
  ctl_of "$first" edit-config -q --force -s standby_cluster.application_name=NAME
  check "or with the configured name" soon streams_as "$first"

  node_kill "$first" KILL
  server_kill "$first"
  need "another standby leader" soon site_leader standby-leader "$second"
  sql main1 "insert into precious select generate_series(1, 500)"
  check "which has what comes now" soon rows_on "$second" 1500
  check "and streams with its own name" soon streams_as "$second"
  node_start "$first"
  need "the old one follows it" soon streams "$first"

  # The operator gives a wrong address for the demotion of the main site. The main site must stay as it is.
  local nobody
  free_port nobody
  CTL=$(ctl_of main1 demote-cluster --host 127.0.0.1 --port "$nobody" --force --timeout 5 2>&1)
  check "demoted to follow no server: it says what is wrong ($CTL)" grep -q "going on as the primary" <<<"$CTL"
  sql main1 "insert into precious select generate_series(1, 10)"
  check "and the main site goes on" rows_on main1 1510
  ctl_of main1 promote-cluster --force >/dev/null
  check "the order is taken back" leader_is main1

  CTL=$(ctl_of main1 demote-cluster --host 127.0.0.1 --port "${PG_PORT[$second]}" --force 2>&1)
  check "the main site is demoted ($?, $CTL)" grep -q "successfully demoted" <<<"$CTL"
  CTL=$(ctl_of "$second" promote-cluster --force 2>&1)
  check "the spare site is promoted ($?, $CTL)" grep -q "successfully promoted" <<<"$CTL"
  need "it has a primary" soon site_leader primary spare1 spare2
  check "with every row" rows_on "$SITE" 1510
  check "and takes new ones" sql "$SITE" "insert into precious select generate_series(1, 90)"
  check "which reach the old main site" soon rows_on main1 1600
  check "that is a standby now" role_is main1 standby-leader

  # Now both sites have a primary and accept writes. A demotion that would lose commits must be refused, unless the operator names these commits with
  # --discard.
  ctl_of main1 promote-cluster --force >/dev/null
  need "the main site leads beside it" soon leader_is main1
  sql main1 "insert into precious select generate_series(1, 5)"
  CTL=$(ctl_of main1 demote-cluster --host 127.0.0.1 --port "${PG_PORT[$SITE]}" --force 2>&1)
  check "a demotion that would lose commits is refused ($?, $CTL)" grep -q "lacks 1 transaction that" <<<"$CTL"
  check "and the main site goes on" leader_is main1
  CTL=$(ctl_of main1 demote-cluster --host 127.0.0.1 --port "${PG_PORT[$SITE]}" --force \
    --discard "$(sed -n 's/.*`--discard \([^`]*\)`.*/\1/p' <<<"$CTL" | sed -n 1p)" 2>&1)
  check "unless it names them ($?, $CTL)" grep -q "successfully demoted" <<<"$CTL"
  check "then they are gone" soon rows_on main1 1600
}

# The first copy of a standby cluster includes the other site's configuration. A reload of the agent must not load it.
scenario_reload_during_first_copy() {
  own_cluster main
  node_create origin
  node_start origin
  need "a leader" soon leader_is origin
  need "which has saved its configuration" soon test -e "$WORK/origin/data/patroni.dynamic.json"
  SCOPE=spare
  node_create copy
  as_user mkfifo "$WORK/gate"
  as_user tee "$WORK/method.sh" >/dev/null <<SCRIPT
PGPASSWORD='$REPLICATION_PASSWORD' '$PG_BIN/pg_basebackup' -c fast -h 127.0.0.1 -p ${PG_PORT[origin]} -U replicator -D '$WORK/copy/data' &&
  touch '$WORK/copied' && cat '$WORK/gate'
SCRIPT
  edit copy "s/^  dcs:/&\n    standby_cluster: {host: 127.0.0.1, port: ${PG_PORT[origin]}, create_replica_methods: [gated]}/"
  edit copy "s|^postgresql:|&\n  gated: {command: sh $WORK/method.sh, no_params: true}|"
  node_start copy
  need "the files are copied" soon test -e "$WORK/copied"
  kill -HUP "${SPILOD[copy]}"
  need "the agent reloads" soon logged_since copy 0 "No local configuration items changed"
  need "the copy ends" as_user timeout 60 tee "$WORK/gate" </dev/null
  sql origin "create table precious as select 1"
  check "the new site follows" soon sql copy "table precious"
  check "with a standby leader" soon role_is copy standby-leader
  check "that was never promoted" eval '! logged_since copy 0 "promoted self to leader"'
}

# Needs etcd.
scenario_citus_scope() {
  own_cluster sharded
  node_create one
  http POST "$STORE_PORT" /v3/kv/put "{\"key\": \"$(printf /service/sharded/0/initialize | base64)\"}"
  check "a node refuses the scope of a Citus cluster" spilod_ends 1 one
  check "and says why" logged_since one 0 "holds the Citus group 0"
  check "it has created no data" test ! -e "$WORK/one/data/PG_VERSION"
}

# `spilod --generate-config` describes a running server whose files lie as on Debian. The agent must adopt the server with that file.
scenario_generated_config() {
  own_cluster generated
  node_create old
  make_server old
  local etc=$WORK/old/etc dsn="host=$WORK/old port=${PG_PORT[old]} user=postgres" server before
  as_user mkdir "$etc"
  as_user mv "$WORK"/old/data/{postgresql,pg_hba,pg_ident}.conf "$etc"
  printf '%s\r\n' "data_directory = '$WORK/old/data'" "cluster_name = '15/main'" "port = ${PG_PORT[old]}" "unix_socket_directories = '$WORK/old'" \
    "hba_file = '$etc/pg_hba.conf'" "ident_file = '$etc/pg_ident.conf'" \
    'max_connections = 77' 'work_mem = 7MB' 'unix_socket_permissions = 0770' "log_line_prefix = '%m # it''s: '" "archive_command = 'TOKEN=seKret true'" >>"$etc/postgresql.conf"
  need "the server starts" as_user "$PG_BIN/pg_ctl" -s -D "$WORK/old/data" -o "-c config_file=$etc/postgresql.conf" -w -l "$WORK/old/data.log" start
  sql old "CREATE ROLE plain LOGIN PASSWORD '$SUPERUSER_PASSWORD'; ALTER ROLE postgres SET work_mem = '99MB'"
  generate() {
    PGPASSWORD=$SUPERUSER_PASSWORD SPILO_SQLITE_PATH=$WORK/generated.db SPILO_RESTAPI_LISTEN=127.0.0.1:${REST_PORT[old]} \
      SPILO_RESTAPI_CONNECT_ADDRESS=127.0.0.1:${REST_PORT[old]} as_user "$BIN/spilod" --generate-config --dsn "$1" "$WORK/old.yml" </dev/null
  }
  not_generated() { ! generate "$1" >"$WORK/generate.log" 2>&1 && grep -q "$2" "$WORK/generate.log" && no_secrets; }
  settings() { sql old "SELECT setting FROM pg_settings WHERE name ~ '^(max_connections|unix_socket_permissions|log_line_prefix|DateStyle)$'"; }

  check "an existing file stays" not_generated "$dsn" 'File exists'
  rm "$WORK/old.yml"
  check "a damaged string is not shown" not_generated 'password=my seKret' 'not a connection string'
  check "an ordinary role is refused" not_generated "$dsn user=plain dbname=postgres" 'not a superuser'
  need "the file is generated" generate "$dsn"
  check "only its owner can read it" test "$(stat -c %a "$WORK/old.yml")" = 600
  check "it is valid" as_user "$BIN/spilod" --validate-config "$WORK/old.yml"

  server=$(postmaster old) before=$(settings)
  node_start old
  need "the node leads" soon leader_is old
  check "with the same server" test "$(postmaster old)" = "$server"
  check "the cluster has the server's value, not the role's" soon knows old '"work_mem": "7MB"'
  check "and no secret" test "${HTTP_BODY/seKret/}" = "$HTTP_BODY"
  check "a single node restarts in place" rolls 1 0
  check "with the same settings" test "$(settings)" = "$before"
}
