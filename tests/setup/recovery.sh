# Sourced by story.sh: its steps for disasters, and for a change of the CA.

recover_on() { # recover_on N OPTION…
  soon has_booted "$1"
  copy_bundle "$1" "${name_of[$1]}"
  on "$1" spilo-setup recover "${name_of[$1]}" --wait "${patience:-240}" --allow-old-etcd \
    "${@:2}" | tee recovered
}
recovery_refused() { # recovery_refused N TEXT OPTION…
  local before
  soon has_booted "$1"
  before=$(state_of "$1")
  ! recover_on "$1" "${@:3}" 2>refusal || die "the recovery runs, despite '$2'"
  grep -F -- "$2" refusal || die "'$2' is not the reason: $(<refusal)"
  [ "$(state_of "$1")" = "$before" ] || die "a refused recovery has changed the machine"
}
# The cables go at the same time, so that the cluster can't react in between.
lose_machines() {
  local n
  for n in "$@"; do ip link set "cable$n" down; done
  for n in "$@"; do lose_machine "$n"; done
}
break_unit() { # break_unit N UNIT: the unit does not start until mend_unit
  mkdir "machine$1/etc/systemd/system/$2.service.d"
  printf '[Service]\nExecStartPre=false\n' >"machine$1/etc/systemd/system/$2.service.d/broken.conf"
}
mend_unit() { rm -r "machine$1/etc/systemd/system/$2.service.d"; }
superuser() { # superuser N SQL: also reads commits that no standby has confirmed
  as_postgres "$1" PGOPTIONS='-c spilo.internal=on' psql -XAtq -v ON_ERROR_STOP=1 app -c "$2"
}
is_primary() { [ "$(superuser "$1" 'SELECT pg_is_in_recovery()')" = f ]; }
router_is_open() { timeout 5 bash -c ": </dev/tcp/10.0.0.$1/6434"; }
has_rows() { spilo-writer report --file "$1" --node "$connection" >lost || die "$(<lost)"; }

# After a disaster that may lose rows, story.sh begins with a new writer.
end_writer() {
  kill -KILL "$writer"
  wait "$writer" || true
  writer=""
  rm acks
}

has_setting() { ctl show-config >config && grep -x "$1" config; }
is_strict() {
  soon has_setting 'synchronous_mode_strict: true'
  grep -x 'synchronous_mode: quorum' config
}
install_new() { # install_new N…
  local n
  for n in "$@"; do new_machine "$n" "n$n"; done
  for n in "$@"; do install_on "$n"; done
  healthy
}

# The leader survives alone, and new machines get the former bundles.
step_leader_survives() {
  local survivor n others=()
  healthy
  survivor=$(leader)
  for n in 1 2 3; do [ "$n" = "$survivor" ] || others+=("$n"); done
  ctl edit-config --force -s primary_start_timeout=77
  recovery_refused "$survivor" 'the cluster still runs at'

  lose_machines "${others[@]}"
  soon eval "! is_primary $survivor"
  recover_on "$survivor"
  grep -F 'No acknowledged commit is lost' recovered
  grep -F 'Commits wait until the first standby' recovered
  recovery_refused "$survivor" 'needs no recovery'

  install_new "${others[@]}"
  etcd_is 1 2 3
  is_strict
  grep -x 'primary_start_timeout: 77' config || die "the cluster's configuration is lost"
  on "$survivor" systemctl restart spilo-etcd
  soon etcd_is "$survivor" "${others[@]}"
}

# A standby survives, and lacks the last commits. Its router is the last in the connection string.
# The two lost machines then come back with their etcd and data.
step_standby_survives() {
  local n rows
  ctl switchover --force --candidate n1 || [ "$(leader)" = 1 ]
  healthy
  app 'CREATE TABLE sent AS SELECT generate_series(1, 100) AS id'
  cp acks acks.survivor
  app 'CREATE TABLE marker ()'
  soon superuser 3 'TABLE marker'
  ip link set cable3 down
  app 'INSERT INTO sent VALUES (101)'
  lose_machines 1 2
  end_writer
  ip link set cable3 up
  rows=$(superuser 3 'SELECT count(*) FROM sent')
  [ "$rows" = 100 ] || die "the survivor has $rows rows"

  recovery_refused 3 'applies only to an empty' --time '2026-01-01 00:00:00+00'
  recover_on 3 --dry-run | grep '^keep .* whose last replayed commit is of 2'
  recover_on 3
  grep -F 'may be lost, even acknowledged ones' recovered
  grep -E 'last leader: +n1' recovered
  grep -E 'commits after 2[0-9]{3}-' recovered
  has_rows acks.survivor

  for n in 1 2; do power_on $n && name_of[n]=n$n; done
  for n in 1 2; do
    soon on $n sh -c 'journalctl -u spilo-etcd | grep "permanently removed"'
    soon superuser $n 'SELECT 1'
  done
  keeps_own_commits() { as_postgres 3 spiloctl -c /etc/spilo/n3.yml why demo n1 | grep -F reinit; }
  soon keeps_own_commits
  [ "$(superuser 1 'SELECT count(*) FROM sent')" = 101 ] || die "n1 has given up its commit"
  soon app 'SET synchronous_commit = local; INSERT INTO sent VALUES (102)'
  [ "$(superuser 3 'SELECT max(id) FROM sent')" = 102 ] || die "a client has another primary"

  for n in 1 2; do rejoin $n; done
  for n in 1 2; do soon ctl reinit --force demo n$n; done
  healthy
  soon etcd_is 1 2 3
  is_strict
}
rejoin() {
  refused "$1" "etcd has removed this machine's member"
  on "$1" sh -c "$(sed -n 's/.*Run `\([^`]*\)`.*/\1/p' refusal)"
  on "$1" mv /var/lib/spilo-etcd "/var/lib/spilo-etcd.$SRANDOM"
  patience=0 install_on "$1"
}

# Sets acks.archived to rows that the archive has.
archive_rows() {
  local n segment
  n=$(leader)
  soon has_backup "$n"
  no_row_is_lost
  cp acks acks.archived
  segment=$(superuser "$n" 'SELECT pg_walfile_name(pg_switch_wal())')
  soon superuser "$n" "SELECT 1 / (last_archived_wal >= '$segment')::int FROM pg_stat_archiver"
}

# All machines are lost. The first attempt is cut short by a loss of power.
step_all_lost() {
  archive_rows
  lose_machines 1 2 3
  end_writer
  new_machine 2 n2
  refused 2 'the repository has backups of demo'

  if [ "$1" = interrupted ]; then
    recover_on 2 >/dev/null 2>&1 &
    soon test -e machine2/var/lib/postgresql/demo.restoring/restored
    power_off 2
    power_on 2
    refused 2 'a recovery has begun'
    ! router_is_open 2 || die "the router is open before the recovery has ended"
    break_unit 2 spilod@n2
    ! patience=1 recover_on 2 2>refusal || die "a recovery without a leader is reported as done"
    grep -F 'n2 does not lead' refusal
    ! on 2 systemctl is-enabled spilo-router@n2 || die "the router starts before the node leads"
    mend_unit 2 spilod@n2
  fi
  recover_on 2
  ! grep -F 'other passwords' recovered || die "passwords were changed without need"
  has_rows acks.archived
  install_new 1 3
  soon etcd_is 1 2 3
  is_strict
}

# One new machine is recovered. Then the two other lost machines come back, with a majority of the
# former etcd.
step_ghosts() {
  local n
  ctl switchover --force --candidate n1 || [ "$(leader)" = 1 ]
  healthy
  archive_rows
  lose_machines 1 2 3
  end_writer
  new_machine 3 n3
  recover_on 3

  # An agent that starts before the former etcd works would choose the new one.
  for n in 1 2; do break_unit $n spilod@n$n && power_on $n && name_of[n]=n$n; done
  for n in 1 2; do soon etcdctl_on $n endpoint health; done
  for n in 1 2; do mend_unit $n spilod@n$n && on $n systemctl daemon-reload; done
  for n in 1 2; do
    soon on $n sh -c "journalctl -b -u spilod@n$n | grep 'not taking the lock: .*n3'"
    ! is_primary $n || die "n$n is a second primary"
  done
  for n in 1 2; do rejoin $n; done
  for n in 1 2; do soon ctl reinit --force demo n$n; done
  healthy
  soon etcd_is 1 2 3
  has_rows acks.archived
}

# Only the repository is left, and the recovery has a target.
step_only_repository() {
  local time
  soon has_backup 1
  app 'CREATE TABLE kept AS SELECT 1 AS id'
  soon app "SELECT 1 / (now() > '$(app "SELECT now() + '1 s'")')::int"
  cp acks acks.target
  time=$(app 'SELECT now()')
  app 'DROP TABLE kept'
  archive_rows
  lose_machines 1 2 3
  end_writer
  rm -r demo

  setup create demo n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.5 --repository /mnt/backups
  new_machine 1 n1
  refused 1 'the repository has backups of demo'
  recovery_refused 1 'with its zone' --time yesterday
  recover_on 1 --time "$time"
  grep -F 'passwords.yml: postgres, replicator, spilo_router, app' recovered
  has_rows acks.target
  app 'TABLE kept'
  new_machine 5 n3
  install_on 5
  install_new 2
}

# The survivor is a database machine that is not a member of etcd.
step_survivor_without_etcd() {
  setup add demo n4=10.0.0.4
  new_machine 4 n4
  install_all
  nodes=4
  healthy
  cp acks acks.survivor
  app 'CREATE TABLE marker4 ()'
  soon superuser 4 'TABLE marker4'
  lose_machines 1 2 3
  end_writer

  recovery_refused 4 'recover --etcd-only'
  new_machine 1 n1
  recovery_refused 1 'the cluster still runs at 10.0.0.4'
  on 4 systemctl stop 'spilo*'
  recover_on 1 --etcd-only
  recover_on 4
  has_rows acks.survivor
  install_on 1
  install_new 2 3
}

# Both machines of a paused cluster are lost. The user's store still has the cluster's keys.
step_store_survives() {
  setup update demo --repository /mnt/backups
  install_all
  soon restarts_are_pending
  ctl restart --pending --force
  healthy
  archive_rows
  ctl pause
  lose_machines 1 2
  end_writer

  new_machine 1 n1
  soon recover_on 1 --dry-run
  refused 1 'the repository has backups of demo'
  recover_on 1
  has_rows acks.archived
  install_new 2
}
restarts_are_pending() { [ "$(ctl list | grep -c archive_mode:)" = 2 ]; }

# A new member whose etcd does not start has no vote.
step_learner() {
  setup add demo n4=10.0.0.4 --etcd
  install_all
  new_machine 4 n4
  break_unit 4 spilo-etcd
  ! install_on 4 2>refusal || die "a member that does not run is reported as installed"
  grep -F 'only a learner' refusal

  on 3 systemctl stop spilo-etcd
  soon etcdctl_on 1 put two-of-three votes
  on 3 systemctl start spilo-etcd

  mend_unit 4 spilo-etcd
  install_on 4
  nodes=4
  healthy
  [ "$(etcdctl_on 1 member list | grep -c 'started.*false$')" = 4 ] || die "n4 has no vote"
}
etcdctl_on() {
  local variables
  mapfile -t variables < <(grep -v ENDPOINTS "machine$1/etc/spilo-etcd/etcdctl.env")
  on "$1" env "${variables[@]}" etcdctl "--endpoints=https://10.0.0.$1:2379" "${@:2}"
}

# The directory is lost. A rebuilt one changes the CA under a client, and shuts the former one out.
step_lost_directory() {
  local port
  cp -a demo former
  find demo -mindepth 1 -maxdepth 1 -not -name client -exec rm -r {} +
  on 2 spilo-setup rebuild demo
  cp -a machine2/root/demo/. demo
  grep '^application: ' former/passwords.yml >>demo/passwords.yml
  sed -i "/^application: ''/d" demo/passwords.yml
  setup update demo
  without_errors 1 change_ca

  for port in 2379 8008; do
    ! curl -sS --noproxy '*' --cacert demo/ca.crt --cert former/certificates/n2.pem \
      "https://10.0.0.1:$port/health" || die "port $port admits the former CA"
    curl -sS --noproxy '*' --cacert demo/ca.crt --cert demo/certificates/n2.pem \
      "https://10.0.0.1:$port/health"
  done
}
change_ca() {
  local n
  install_on 1
  setup change-ca demo --step 2
  refused 1 'could not talk to 10.0.0.2, 10.0.0.3'
  setup change-ca demo --step 1
  on 3 systemctl stop spilo-etcd
  refused 2 'would then lack a majority'
  install_on 3
  install_all

  setup change-ca demo --step 2
  install_on 1
  setup change-ca demo --step 3
  refused 1 'could not talk to 10.0.0.2, 10.0.0.3'
  setup change-ca demo --step 2
  install_all
  setup change-ca demo --step 3
  install_all

  ctl switchover --force
  healthy
  for n in 1 2 3; do
    soon on $n sh -c 'curl -sS http://127.0.0.1:8009/metrics | grep -x "spilo_router_store_up 1"'
    soon psql -Xc 'SELECT 1' "$connection host=10.0.0.$n"
  done
}
