# Sourced by story.sh: a cluster of an earlier release, and its update.

# step_released COMMIT: the release makes the cluster and a backup. Its machines then get this
# build, as the manual says, and restore that backup.
step_released() {
  local new=$bin old n time rescue=/var/lib/postgresql/rescue
  old=$(PROGRAMS='spilo-backup spilo-router spilo-setup' \
    "$top/tests/upgrade/released_programs.sh" "$new/../tests/upgrade" "$1") || exit
  for n in 1 2 3; do bin=$old new_machine $n "n$n"; done
  PATH=$old:$PATH setup create demo n{1=10.0.0.1,2=10.0.0.2,3=10.0.0.3} --pooling \
    --repository /mnt/backups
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

  ctl pause --wait
  # The writer's router goes last: the writer takes a return to an earlier host for a split brain.
  for n in 3 2 1; do
    for program in spilod spiloctl spilo-{guard,backup,router,setup} "$new"/spilo-module-*.so; do
      program=${program##*/}
      on $n sh -c "cat >/usr/bin/$program.new && chmod 755 /usr/bin/$program.new" <"$new/$program"
      on $n mv "/usr/bin/$program"{.new,}
    done
    on $n systemctl restart spilod@n$n spilo-backup@n$n
    copy_bundle $n "n$n"
    on $n spilo-setup install "n$n" --wait 0 --allow-old-etcd # writes `pooling: true`
    on $n systemctl restart spilo-router@n$n
  done
  ctl resume --wait
  healthy
  ctl restart --rolling --pending --force # loads the server module
  healthy
  no_row_is_lost # on the address that the release has printed

  install_all # the released bundles
  setup update demo
  install_all
  psql -Xc '' "$connection port=6432" # the cluster keeps its pooling
  new_application
  start_clients psql reader
  ctl switchover --force
  healthy
  stop_clients

  n=$(leader)
  as_postgres "$n" spilo-backup -c "/etc/spilo/n$n.yml" restore --time "$time" $rescue
  [ "$(as_postgres "$n" psql -XAt -h $rescue -p 5433 -c 'SELECT count(*) FROM orders' app)" = 100 ]
  as_postgres "$n" spilo-backup discard $rescue
  soon as_postgres "$n" spilo-backup -c "/etc/spilo/n$n.yml" now --type incr
}
