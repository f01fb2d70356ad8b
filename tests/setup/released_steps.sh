# Sourced by story.sh: a cluster of an earlier release, and its update.

# The nodes admit the application's role only from the routers' addresses. The routers admit this
# script, too.
admit_only_routers() {
  local n
  {
    echo 'router: {access: [hostssl all all 10.0.0.0/24 scram-sha-256]}'
    printf '%s\n' postgresql: '  pg_hba:'
    for n in 1 2 3 "$application"; do echo "  - hostssl all app 10.0.0.$n/32 scram-sha-256"; done
    echo '  - hostssl all app all reject'
  } >>demo/settings.yml
  setup update demo
}

# Two clients log in three times a second, through a node's router and through the application's.
# Each exits at its first failure.
start_logins() {
  local pgbench=("$(postgres_programs)/pgbench" -nC -R 3 -T 3600 -f login.sql)
  echo 'SELECT 1' >login.sql
  "${pgbench[@]}" "$connection connect_timeout=120" >logins0.log 2>&1 &
  logins=($!)
  become_client "${pgbench[@]}" "$local_connection connect_timeout=120" >logins1.log 2>&1 &
  logins+=($!)
}
stop_logins() {
  local n
  kill -ALRM "${logins[@]}" || true
  for n in 0 1; do wait "${logins[n]}" || die "a login has failed: $(<"logins$n.log")"; done
  grep processed logins?.log
}

replace_programs() { # replace_programs N
  local program
  for program in spilod spiloctl spilo-{guard,backup,router,setup} "$bin"/spilo-module-*.so; do
    program=${program##*/}
    on "$1" sh -c "cat >/usr/bin/$program.new && chmod 755 /usr/bin/$program.new" <"$bin/$program"
    on "$1" mv "/usr/bin/$program"{.new,}
  done
}

# The servers know the client now, and only log that their rules refuse it.
check_clients_after_update() {
  [ "$(app 'SELECT inet_client_addr()')" = 10.0.0.100 ] || die "the server does not know the client"
  { ctl doctor || true; } | grep -F 'from 10.0.0.100' || die "doctor does not name the client"
  ctl switchover --force # with the application's router of the release
  healthy
  replace_programs "$application"
  renew_router restart
}

# step_released COMMIT: the release makes the cluster and a backup. Its machines then get this
# build, as the manual says, and restore that backup.
step_released() {
  local old n time rescue=/var/lib/postgresql/rescue
  local logs_in=true
  [ "$1" != 05f38def ] || logs_in=false # its routers close their ports in a restart
  old=$("$top/tests/upgrade/released_programs.sh" "$bin/../tests/upgrade" "$1") || exit
  for n in 1 2 3; do bin=$old new_machine $n "n$n"; done
  PATH=$old:$PATH setup create demo n{1=10.0.0.1,2=10.0.0.2,3=10.0.0.3} --pooling \
    --repository /mnt/backups
  ! $logs_in || PATH=$old:$PATH admit_only_routers
  for n in 1 2 3; do
    soon has_booted $n
    copy_bundle $n "n$n"
    on $n spilo-setup install "n$n" --wait 240 --allow-old-etcd
  done
  healthy
  start_writer
  soon has_backup 1
  app 'CREATE TABLE orders AS SELECT generate_series(1, 100) AS id'
  soon app "SELECT 1 / (now() > '$(app "SELECT now() + '1 s'")')::int" # backups end to the second
  time=$(app 'SELECT now()')
  app 'DROP TABLE orders'

  if $logs_in; then
    bin=$old new_application
    start_logins
  fi
  ctl pause --wait
  # The writer's router goes last: the writer takes a return to an earlier host for a split brain.
  for n in 3 2 1; do
    replace_programs $n
    on $n systemctl restart spilod@n$n spilo-backup@n$n
    copy_bundle $n "n$n"
    on $n spilo-setup install "n$n" --wait 0 --allow-old-etcd # writes `pooling: true`
    on $n systemctl restart spilo-router@n$n
  done
  ctl resume --wait
  healthy
  ctl restart --rolling --force # loads the new server module
  healthy
  no_row_is_lost # on the address that the release has printed
  ! $logs_in || check_clients_after_update

  install_all # the released bundles
  setup update demo
  install_all
  psql -Xc '' "$connection port=6432" # the cluster keeps its pooling
  if $logs_in; then install_application; else new_application; fi
  start_clients psql reader
  ctl switchover --force
  healthy
  stop_clients
  ! $logs_in || stop_logins

  n=$(leader)
  as_postgres "$n" spilo-backup -c "/etc/spilo/n$n.yml" restore --time "$time" $rescue
  [ "$(as_postgres "$n" psql -XAt -h $rescue -p 5433 -c 'SELECT count(*) FROM orders' app)" = 100 ]
  as_postgres "$n" spilo-backup discard $rescue
  soon as_postgres "$n" spilo-backup -c "/etc/spilo/n$n.yml" now --type incr
}
