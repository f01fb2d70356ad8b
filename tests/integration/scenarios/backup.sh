# Sourced by scenario.sh: backups with spilo-backup and the real pgBackRest. Each scenario has a cluster of its own.
declare -A BACKUP_SERVICE

backup_on() { as_user "$BIN/spilo-backup" -c "$WORK/$1.yml" "${@:2}"; } # backup_on NODE ARGUMENT…
backup_refuses() { # backup_refuses TEXT NODE ARGUMENT…
  local output status=0
  output=$(backup_on "${@:2}" 2>&1) || status=$?
  say "$output"
  [[ $status = 1 && $output == *"$1"* ]]
}
has_backups() { [ "$(backup_on n1 list --json | jq "map(select($1)) | length")" -gt 0 ]; } # has_backups CONDITION
has_metric() { http GET "${REST_PORT[$1]}" /metrics && grep -q "^$2" <<<"$HTTP_BODY"; }

# backup_cluster [SETTING…]: n1 leads. The data_dir of n2 is a symbolic link, and its work_dir needs quotes.
backup_cluster() {
  local node
  WAL_SEGMENT_MB=1 cluster_create n1 n2
  as_user mkdir -m 700 "$WORK/repository" "$WORK/n2/volume"
  as_user ln -s volume "$WORK/n2/data"
  [ $# != 0 ] || set -- "repository: $WORK/repository"
  for node in n1 n2; do
    printf '%s\n' backup: "${@/#/  }" '  encryption: {password: seKret-of-backups}' >>"$WORK/$node.yml"
    [ $node = n1 ] || echo "  work_dir: $WORK/n2/it's 100%full" >>"$WORK/$node.yml"
    (become setpriv --pdeathsig TERM "$BIN/spilo-backup" -c "$WORK/$node.yml" run >>"$WORK/$node.log" 2>&1 </dev/null) &
    BACKUP_SERVICE[$node]=$!
    disown $!
  done
  node_start n1
  need "n1 makes the first backup by itself" soon has_metric n1 spilo_backup_age_seconds
  node_start n2
  need "n2 streams" soon replicas_stream
}
backup_cluster_ends() {
  kill "${BACKUP_SERVICE[@]}"
  check "a stopped service is reported" soon has_metric n2 'spilo_backup_problem.* 1$'
}

drop_table() { # drop_table NODE ROWS: sets MOMENT, at which the table had these rows
  sql "$1" "create table precious as select generate_series(1, $2)"
  MOMENT=$(sql "$1" "select now()")
  sql "$1" "drop table precious"
}
second_sql() { as_user "$PG_BIN/psql" -XAtq -h "$WORK/second" -p "$SECOND_PORT" -U postgres -c "$1"; }
table_comes_back() { # table_comes_back TIME ROWS
  local server
  free_port SECOND_PORT
  need "one command restores $1" backup_on n1 restore --time "$1" --port "$SECOND_PORT" "$WORK/second"
  check "the second cluster has the table" gives "$2" second_sql "select count(*) from precious"
  check "it accepts writes" second_sql "drop table precious; select from pg_switch_wal()"
  check "its agent does not warn of the restore's target" \
    gives 0 grep -c "removing the recovery target" "$WORK/second/spilod.log"
  check "it does not archive" gives off second_sql "show archive_mode"
  server=$(postmaster second)
  check "it is discarded" backup_on n1 discard "$WORK/second"
  check "without a rest" eval 'gone "$server" && [ ! -e "$WORK/second" ]'
}

scenario_backup() {
  [ -z "$WORK" ] || end_cluster
  backup_cluster
  check "n2 reads the archive" grep -q "restored log file" "$WORK/n2/data.log"
  need "a switchover" ctl_says 0 switchover --candidate n2 --force
  need "n1 streams" soon replicas_stream
  sql n2 "alter system set archive_mode = on" # a restored cluster inherits this
  check "a replica makes no backup" backup_refuses "on the leader" n1 now
  check "and lets none expire" backup_refuses "on the leader, n2" n1 pgbackrest expire
  sql n2 "alter role postgres set statement_timeout = 1;
    alter role postgres set idle_session_timeout = 100"
  check "the new leader does, despite a user's timeouts" backup_on n2 now --type diff
  PGOPTIONS="-c statement_timeout=0 -c idle_session_timeout=0" sql n2 "alter role postgres reset all"
  check "and reports it" soon has_metric n2 spilo_backup_age_seconds
  check "the list has it" has_backups '.type == "diff"'

  check "a replica verifies it" backup_says "pg_amcheck finds no error" n1 verify
  check "and the leader shows that" soon has_metric n2 spilo_backup_verified_age_seconds

  drop_table n2 100
  table_comes_back "$MOMENT" 100
  check "the archive has no third timeline" gives "" find "$WORK/repository" -name '00000003*'
  check "the archive still works" backup_on n2 pgbackrest check

  local restore=(n1 restore --port "$SECOND_PORT")
  check "a time needs a zone" backup_refuses "with its zone" "${restore[@]}" --time '2020-01-01 10:00:00' "$WORK/second"
  check "and a backup before it" backup_refuses "but the first backup" "${restore[@]}" --time 2020-01-01T10:00:00Z "$WORK/second"
  check "an existing directory is not used" backup_refuses "name a new directory" "${restore[@]}" "$WORK/n2"
  check "and not discarded" backup_refuses "so it stays" n1 discard "$WORK/n2"
  check "a second service is refused" backup_refuses "stop it first" n1 run
  check "no file with the password is readable for others" gives "" find "$WORK" -name '*.conf' -perm /o+r
  backup_cluster_ends
}

scenario_backup_upgrade() {
  local before
  two_versions
  backup_cluster
  drop_table n1 100
  before=$MOMENT
  upgrade_succeeds --force
  need "the upgraded data get a backup" soon has_backups ".version == \"$TO\" and .stop + 1 < now"
  need "n2 streams" soon replicas_stream
  need "a switchover" ctl_says 0 switchover --candidate n2 --force
  drop_table n2 200

  echo "  schedule_incr: '* * * * *'" >>"$WORK/n2.yml"
  kill -HUP "${BACKUP_SERVICE[n2]}"
  table_comes_back "$before" 100
  table_comes_back "$MOMENT" 200
  check "the new leader follows its reloaded schedule" soon logged_since n2 0 "incremental backup is complete"
  backup_on n1 list
  backup_cluster_ends
}

scenario_backup_tablespace() {
  [ -z "$WORK" ] || end_cluster
  backup_cluster
  stop_agent n2 # it would use the same location
  as_user mkdir "$WORK/space"
  sql n1 "create tablespace space location '$WORK/space'"
  sql n1 "create table kept tablespace space as select 7"
  free_port SECOND_PORT
  check "its creation is not replayed beside the node" backup_refuses "would overwrite" n1 restore --port "$SECOND_PORT" "$WORK/second"
  # n2 lacks the tablespace, like a replica that lags. It has its own location on another machine.
  stop_agent n1
  mv "$WORK/space" "$WORK/space.n1"
  as_user mkdir "$WORK/space"
  check "nor beside a node that will create it" backup_refuses "would overwrite" n2 restore --port "$SECOND_PORT" "$WORK/second"
  need "that attempt is discarded" backup_on n2 discard "$WORK/second"
  # n2 has lost its data directory, but not the volume of the tablespace.
  cp -a "$WORK/space.n1/." "$WORK/space"
  mv "$WORK/n2/data" "$WORK/n2/lost"
  check "a restore of the cluster fails at a target after the archive's end" \
    backup_refuses "the recovery failed" n2 restore-cluster --force --time "$(date -u +%FT%T.%6NZ)"
  check "and keeps a tablespace that it has not made" \
    test -n "$(find "$WORK/space" -type f)"
  mv -T "$WORK/n2/lost" "$WORK/n2/data"
  rm -r "$WORK/space"
  mv "$WORK/space.n1" "$WORK/space"
  node_start n1
  need "n1 leads again" soon gives f sql n1 "select pg_is_in_recovery()"
  need "a backup with the tablespace" backup_on n1 now --type incr
  need "its last second is over" soon has_backups '.type == "incr" and .stop + 1 < now'
  PGOPTIONS="-c default_tablespace=space" drop_table n1 100
  table_comes_back "$MOMENT" 100
  check "the node keeps its table" gives 7 sql n1 "table kept"

  kill "${BACKUP_SERVICE[@]}"
  stop_agent n1
  check "a target after the archive's end fails" backup_refuses "the recovery failed" n1 restore --port "$SECOND_PORT" --time "$(date -u +%FT%T.%6NZ)" "$WORK/second"
  check "and can be discarded" backup_on n1 discard "$WORK/second"

  backup_on n1 pgbackrest annotate --annotation=spilo-missing-file=bundle/1 \
    --set="$(backup_on n1 list --json | jq -r 'last.label')"
  check "no older backup is verified in place of an incomplete one" backup_refuses "lacks bundle/1" n1 verify
}

# The S3 server is moto. HAProxy in front of it adds TLS, which pgBackRest needs.
scenario_backup_s3() {
  local s3_port tls_port servers
  [ -d "$s3_root" ] || missing_from_debian "the S3 server moto"
  [ -z "$WORK" ] || end_cluster
  WORK=$(mktemp -d "${TMPDIR:-/tmp}/spilo-cluster-XXXXXX")
  free_port s3_port
  free_port tls_port
  openssl req -x509 -newkey rsa:2048 -nodes -keyout "$WORK/s3.key" -out "$WORK/s3.crt" -subj /CN=s3 \
    -addext subjectAltName=DNS:127.0.0.1,IP:127.0.0.1 2>/dev/null
  cat "$WORK"/s3.{crt,key} >"$WORK/s3.pem"
  PYTHONPATH=$s3_root/usr/lib/python3/dist-packages setpriv --pdeathsig TERM /usr/bin/python3 -m moto.server -H 127.0.0.1 -p "$s3_port" &>/dev/null &
  servers=($!)
  printf '%s\n' 'listen s3' ' mode http' " bind 127.0.0.1:$tls_port ssl crt $WORK/s3.pem" " server moto 127.0.0.1:$s3_port" >"$WORK/haproxy.cfg"
  PATH=$PATH:/usr/sbin setpriv --pdeathsig TERM haproxy -f "$WORK/haproxy.cfg" &>/dev/null &
  servers+=($!)
  need "a bucket" soon http PUT "$s3_port" /backups

  backup_cluster "repository: s3://backups/pg" "endpoint: https://127.0.0.1:$tls_port" "cacert: $WORK/s3.crt" "username: id" "password: seKret-of-s3"
  check "the bucket has an identifier" soon knows n1 backup_repository
  drop_table n1 100
  table_comes_back "$MOMENT" 100
  check "which the nodes find" has_no_backup_problem n1
  backup_cluster_ends
  kill "${servers[@]}"
}
