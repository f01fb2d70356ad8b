# Sourced by story.sh: its steps.

# With =newer, the machines get the etcd of Debian's next release, if it is unpacked.
step_three_nodes() {
  [ "$1" != newer ] || [ ! -x "$newer_root/usr/bin/etcd" ] || other_etcd=$newer_root/usr/bin/etcd
  for n in 1 2 3; do new_machine $n "n$n"; done
  rm machine1/usr/sbin/pgbouncer
  setup create demo n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3 --repository /mnt/backups
  unfit_machine
  install_all
  app 'SELECT 1' # at once, without a retry
  healthy
  install_on 1 | grep -x 'Nothing to change.' || die "a repetition changes something"
  [ "$(nice_of spilod) $(nice_of postgres)" = '-10 0' ] || die "the agent has no priority"
  on 1 spilo-setup install n1 --dry-run 2>warnings # an installed machine needs no option
  ! has_old_etcd || grep '^warning: .* is etcd 3.4' warnings
}

# Of the oldest process with that name: a test restore has a server of its own.
nice_of() { on 1 ps -C "$1" --sort=start_time -o ni= | awk 'NR == 1 { print $1 }'; }
has_old_etcd() { on 1 etcd --version | grep >/dev/null -E 'etcd Version: 3\.4\.([12]?[0-9]|30)$'; }
unfit_machine() {
  name_of[1]=n2
  refused 1 'which this machine lacks'
  name_of[1]=n1

  mv machine1/usr/bin/etcdctl{,.away}
  on 1 systemd-run -q -u other-etcd -p Type=notify etcd --data-dir /var/tmp/other --{listen,advertise}-client-urls=http://10.0.0.1:2379
  refused 1 'another program uses port 2379'
  grep -F 'apt install etcd-client' refusal || die "the second reason is not named"
  on 1 systemctl is-active other-etcd
  on 1 systemctl stop other-etcd
  mv machine1/usr/bin/etcdctl{.away,}

  # The first address of an interface is the source of its connections.
  ip -n machine1 -batch - <<<$'address flush dev eth0\naddress add 10.0.0.9/24 dev eth0\naddress add 10.0.0.1/24 dev eth0'
  refused 1 'connects to 10.0.0.1, 10.0.0.2, 10.0.0.3 from 10.0.0.9'
  ip -n machine1 -batch - <<<$'address flush dev eth0\naddress add 10.0.0.1/24 dev eth0'

  if has_old_etcd; then
    ! on 1 spilo-setup install n1 2>refusal || die "an old etcd is installed without the option"
    grep -E 'is etcd 3.4.*/usr/local/bin.*--allow-old-etcd' refusal
  else
    on 1 spilo-setup install n1 --dry-run
  fi

  chown root backups
  refused 1 "can't write to the repository"
  chown postgres backups

  local before
  before=$(state_of 1)
  install_on 1 --dry-run | grep '^create  a new etcd'
  [ "$(state_of 1)" = "$before" ] || die "a dry run has changed the machine"
}

# New settings are tested while the backup service runs. A renewal needs no repository.
step_repository() {
  soon has_backup 1
  cp demo/settings.yml settings.before
  echo 'backup: {encryption: {password: another}}' >demo/settings.yml
  setup update demo
  refused 1 'spilo-backup objects'
  cp settings.before demo/settings.yml
  setup update demo --repository /mnt/missing
  refused 1 '/mnt/missing: No such file'

  setup update demo --repository /mnt/backups
  setup renew demo
  on 1 mount -t tmpfs -o mode=700 tmpfs /mnt
  on 1 systemctl stop spilo-backup@n1
  install_on 1
  on 1 umount /mnt
  on 1 systemctl restart spilo-backup@n1
  install_all
}

step_two_nodes() {
  nodes=2
  for n in 1 2 3; do new_machine $n "n$n"; done
  setup create demo n1=10.0.0.1 n2=10.0.0.2 --etcd-only n3=10.0.0.3 --role shop --database orders --pooling
  for n in 3 1 2; do install_on $n; done
  healthy
  soon etcd_is 1 2 3
  [ "$(app "SELECT current_user || current_database()")" = shoporders ] || die "role or database have other names"
  soon psql -Xc '' "$connection port=6432"
  [ ! -e machine3/etc/spilo ] || die "the machine with etcd alone has a node's files"
}

# The machine n3 was replaced, and comes back with the data of a removed member.
step_comeback() {
  lose_machine 3
  setup replace demo n3=10.0.0.5
  install_on 1
  setup replace demo n3=10.0.0.3
  power_on 3
  name_of[3]=n3
  refused 3 "etcd has removed this machine's member"
  on 3 systemctl stop spilo-etcd
  on 3 mv /var/lib/spilo-etcd{,.old}
  install_all
  soon etcd_is 1 2 3
}

step_permissions() {
  chown root machine1/etc/spilo/application.sql
  chmod 644 machine1/etc/spilo/node.pem
  install_on 1
  [ "$(stat -c %U:%a machine1/etc/spilo/{application.sql,node.pem} | xargs)" = 'postgres:600 postgres:600' ] || die "owner or mode stay wrong"
}

step_ipv6() {
  nodes=2
  ip address add fd00::100/64 dev cluster nodad
  for n in 1 2 3; do
    new_machine $n "n$n"
    ip -n "machine$n" address add "fd00::$n/64" dev eth0 nodad
  done
  setup create demo n1=fd00::1 n2=fd00::2 --etcd-only n3=fd00::3
  install_all
  healthy
}

step_later_backups() {
  echo 'router: {pool_size: many}' >demo/settings.yml
  setup update demo
  refused 1 pool_size

  echo 'backup: {keep: 3}' >demo/settings.yml
  setup update demo --repository /mnt/backups
  without_errors 1 install_all
  soon restarts_are_pending
  ctl restart --pending --force
  soon has_backup 1
  healthy
}

# The store runs on the operator's machine.
step_own_store() {
  local host=10.0.0.100
  case $1 in
    etcd)
      echo "etcd3: {hosts: '$host:2379'}" >store.yml
      store=(etcd --data-dir store "--listen-client-urls=http://$host:2379" "--advertise-client-urls=http://$host:2379")
      ;;
    consul)
      echo "consul: {host: '$host:8500'}" >store.yml
      store=("$(consul_program)" agent -dev -bind 127.0.0.1 -client "$host" -hcl 'disable_update_check = true') ||
        skip "Consul is not installed"
      ;;
    zookeeper)
      echo "zookeeper: {hosts: ['$host:2181']}" >store.yml
      store=(java -Xmx64m -Dzookeeper.admin.enableServer=false -Dzookeeper.preAllocSize=1024
        -cp "$(printf '/usr/share/java/%s.jar:' zookeeper{,-jute} slf4j-{api,simple} netty-all metrics-core snappy-java)"
        org.apache.zookeeper.server.ZooKeeperServerMain 2181 store 1000)
      ;;
  esac

  nodes=2
  for n in 1 2; do new_machine $n "n$n"; done
  setup create demo n1=10.0.0.1 n2=10.0.0.2 --settings store.yml
  refused 1 'your store does not work from this machine'
  "${store[@]}" >store.log 2>&1 &
  soon on 1 spilo-setup install n1 --dry-run
  install_all
  healthy
  [ ! -e machine1/etc/spilo-etcd ] || die "the machine has got an etcd"

  mv demo first
  spilo-setup create demo m3=10.0.0.3 m4=10.0.0.4 --settings store.yml >/dev/null
  new_machine 3 m3
  refused 3 'your store has another cluster named demo'
  lose_machine 3
  rm -r demo && mv first demo
}

# A test machine has no real-time priority, and Debian 12 has an old etcd.
step_doctor() {
  is_content() { ! { ctl doctor || [ $? = 4 ] || echo 'NO ANSWER'; } | grep -E '^[A-Z]{2}' | grep -vE ' (guard-priority|store-version) '; }
  soon has_backup 1
  soon is_content
  ctl doctor --accept guard-priority,store-version
}

# The etcd of machine 1 runs as earlier releases have started it, until the operator restarts it.
step_etcd_timings() {
  local own=machine1/etc/systemd/system/spilo-etcd.service.d
  restart_with() { # restart_with LINE…: with these lines of `systemctl edit`
    printf '%s\n' '[Service]' "$@" >$own/override.conf
    on 1 systemctl daemon-reload
    on 1 systemctl restart spilo-etcd
    soon on 1 sh -c 'env $(cat /etc/spilo-etcd/etcdctl.env) etcdctl endpoint health'
  }
  finds_timing() { { ctl doctor || true; } | grep -A 1 store-timing | grep -F -- "$1"; }
  mkdir -p $own

  restart_with Environment= ExecStart= ExecStart=etcd
  install_on 1 | grep -F 'systemctl restart spilo-etcd' || die "install asks for no restart"
  restart_with 'Environment=ETCD_ELECTION_TIMEOUT=3000 ETCD_HEARTBEAT_INTERVAL=100'
  soon finds_timing '10.0.0.1:2379 has an election timeout of 3000 ms'
  restart_with
  on 1 pgrep -fx 'etcd --election-timeout=250'
  ! install_on 1 | grep -F 'systemctl restart' || die "install asks for a needless restart"
  healthy
}

denied() { ! "${@:2}" >denial 2>&1 || die "admitted: ${*:2}"; grep -E "$1" denial || die "denied for another reason: $(<denial)"; }
# A client on the network has the CA's certificate, and a certificate of its own making.
step_strangers() {
  local web=(curl -sS --noproxy '*' --max-time 20 --cacert demo/ca.crt) range=(-d '{"key": "AA==", "range_end": "AA=="}') options
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=n1 -keyout own.pem -out own.pem 2>/dev/null

  "${web[@]}" -f --cert demo/certificates/n1.pem "${range[@]}" https://10.0.0.1:2379/v3/kv/range | grep >/dev/null '"kvs"'
  for options in --fail '--fail --cert own.pem'; do
    # shellcheck disable=SC2086
    {
      denied 'curl: \((16|35|55|56)\)' "${web[@]}" $options "${range[@]}" https://10.0.0.1:2379/v3/kv/range
      denied 'curl: \((16|35|55|56)\)' "${web[@]}" $options -d '{"key": "AA=="}' https://10.0.0.1:2379/v3/kv/put
      denied 'curl: \((16|35|55|56)\)' "${web[@]}" $options https://10.0.0.1:2380/members
      denied 'error: 403|curl: \((35|52|55|56)\)' "${web[@]}" $options -X PATCH -d '{"ttl": 30}' https://10.0.0.1:8008/config
    }
  done
  denied 'error: 401' "${web[@]}" -f --cert demo/certificates/n1.pem -X POST https://10.0.0.1:8008/reload

  local login="host=10.0.0.1 dbname=app sslrootcert=demo/ca.crt sslmode=verify-full passfile=none"
  for port in 5432 6434 6435; do
    denied 'no password supplied' psql -Xwc '' "$login port=$port user=app"
    denied 'authentication failed' psql -Xwc '' "$login port=$port user=app password=guess"
    denied 'no encryption|SSL required|login rejected' psql -Xwc '' "$connection host=10.0.0.1 port=$port sslmode=disable"
  done
  PGPASSWORD=$(password superuser) denied 'pg_hba.conf rejects' psql -Xwc '' "$login user=postgres"
  PGPASSWORD=$(password replication) denied 'no pg_hba.conf entry' psql -Xwc '' "$login user=replicator replication=true"
}
password() { sed -n "s/^$1: //p" demo/passwords.yml | tr -d "'"; }

step_secrets() {
  local key
  for key in superuser replication router rest application proxy; do password $key; done >secrets
  sed -n '/BEGIN PRIVATE KEY/{n;n;p}' demo/ca.key demo/certificates/* >>secrets
  ! grep -Ff secrets all.out || die "spilo-setup has printed a secret"

  for n in "${!name_of[@]}"; do
    on "$n" grep -lFf - "/etc/spilo/${name_of[n]}.yml" <secrets || die "the search does not find a secret"
    ! on "$n" journalctl | grep -Ff secrets || die "the journal of machine $n has a secret"
    ! on "$n" ps -eww -o args | grep -Ff secrets || die "a command line on machine $n has a secret"
    [ -z "$(on "$n" grep -rlFf - /var/log <secrets)" ] || die "a log of machine $n has a secret"
    [ -z "$(on "$n" setpriv --reuid=nobody --regid=nogroup --clear-groups grep -rlsFf - -D skip /{etc,var,run,tmp,root,mnt} <secrets)" ] ||
      die "each user of machine $n can read a secret"
  done
}

serves_certificate() { # serves_certificate N PORT
  local how=()
  case $2 in 5432 | 643?) how=(-starttls postgres) ;; esac
  [ "$(openssl s_client -connect "10.0.0.$1:$2" "${how[@]}" 2>/dev/null | openssl x509 -noout -serial)" = \
    "$(openssl x509 -in "demo/certificates/${name_of[$1]}.pem" -noout -serial)" ]
}
renew_all() {
  setup renew demo
  ! serves_certificate 1 5432 || die "the certificate is not new"
  install_all
  for n in "${!name_of[@]}"; do
    for port in 2379 2380 5432 6434 8008; do soon serves_certificate "$n" $port; done
  done
}
step_renewal() { without_errors 1 renew_all; }

short_certificate() { # short_certificate N OPTION…: writes shortN.pem, with these options of `openssl ca`
  printf '%s\n' '[ca]' 'default_ca = it' '[it]' 'database = index' 'new_certs_dir = .' 'policy = any' 'copy_extensions = copy' 'rand_serial = yes' \
    '[any]' 'commonName = supplied' >ca.cnf
  touch index
  openssl req -new -key "demo/certificates/n$1.pem" -subj "/CN=n$1" -addext "subjectAltName=IP:10.0.0.$1" -out request
  openssl ca -batch -notext -md sha256 -config ca.cnf -cert demo/ca.crt -keyfile demo/ca.key -in request -out "short$1.pem" "${@:2}"
  openssl pkey -in "demo/certificates/n$1.pem" >>"short$1.pem"
}

# After a renewal, no service may go on with the old certificate, also not as a client.
step_expiry() {
  local end=$((EPOCHSECONDS + 60 + 2 * SECONDS)) # a slow machine gets more time
  for n in 1 2 3; do
    short_certificate $n -enddate "$(date -ud "@$end" +%Y%m%d%H%M%SZ)"
    cp "short$n.pem" "demo/certificates/n$n.pem"
  done
  setup update demo
  install_all
  on 1 systemctl restart spilo-router@n1
  soon app 'SELECT 1' && soon psql -Xc '' "$connection host=10.0.0.1"
  without_errors 1 outlive_certificates
}
outlive_certificates() {
  renew_all
  while openssl x509 -in short1.pem -noout -checkend 0 >/dev/null; do soon has_more_acks "$(wc -l <acks)"; done
  for n in 1 2 3; do
    on $n systemctl restart spilo-etcd
    soon on $n sh -c 'env $(cat /etc/spilo-etcd/etcdctl.env) etcdctl endpoint health'
  done
  healthy
  ctl switchover --force
  healthy
  for n in 1 2 3; do soon on $n sh -c 'curl -sS http://127.0.0.1:8009/metrics | grep -x "spilo_router_store_up 1"'; done
}

# A member that has given a failsafe promise revokes no lock.
is_armed() { # is_armed N
  curl -sS --noproxy '*' --max-time 20 --cacert demo/ca.crt "https://10.0.0.$1:8008/patroni" |
    grep -F '"leader_probe": "armed"' | grep -vF failsafe_mode_is_active
}
standby_logged() { # standby_logged PATTERN
  local n
  for n in "${!name_of[@]}"; do on "$n" journalctl -b -u 'spilod@*'; done | grep "$1"
}
step_power_loss() {
  local old name n
  healthy
  old=$(leader) name=${name_of[old]}
  for n in "${!name_of[@]}"; do
    [ "$nodes" -lt 3 ] || [ "$n" = "$old" ] || soon is_armed "$n"
  done
  local lost=$SECONDS
  lose_machine "$old"
  soon app 'CREATE TABLE IF NOT EXISTS after_power_loss ()'
  echo "psql writes again after $((SECONDS - lost)) s"
  no_row_is_lost
  [ "$nodes" -lt 3 ] || soon standby_logged "revoking the lock of $name: .* silent"

  power_on "$old"
  name_of[old]=$name
  healthy
}

# Enters no machine that shuts down. systemd stops all processes there, and nsenter would stop, too.
has_rebooted() { [ "$(systemd_of "$1")" != "${before[$1]}" ] && has_booted "$1"; }
reboot_machines() { # reboot_machines N…: all at once
  local -a before
  local n
  for n in "$@"; do before[n]=$(systemd_of "$n"); done
  for n in "$@"; do on "$n" systemctl --no-block start reboot.target; done
  for n in "$@"; do soon has_rebooted "$n"; done
}
step_reboot() {
  reboot_machines "${!name_of[@]}"
  healthy
}

# The routine of the manual. Nothing but `spilo-setup reboot` waits for the machine before.
patch_machines() {
  local -a before
  local n
  for n in "${!name_of[@]}"; do
    before[n]=$(systemd_of "$n")
    on "$n" spilo-setup reboot
  done
  for n in "${!name_of[@]}"; do soon has_rebooted "$n"; done
  on "$n" spilo-setup reboot --dry-run
}
step_patching() {
  local standby
  healthy
  standby=$(a_standby)
  on "$standby" systemctl stop "spilod@${name_of[standby]}"
  ! on "$(leader)" spilo-setup reboot --wait 0 2>refusal || die "a second machine goes down"
  grep -F "the node at 10.0.0.$standby does not stream" refusal
  on "$standby" systemctl start "spilod@${name_of[standby]}"

  local etcdctl='env $(cat /etc/spilo-etcd/etcdctl.env) etcdctl'
  on 1 sh -c "$etcdctl put spilo-setup/reboot/n9 n9"
  ! on 1 spilo-setup reboot --wait 0 2>refusal || die "two machines reboot together"
  grep -F 'n9 reboots first' refusal
  on 1 sh -c "$etcdctl del spilo-setup/reboot/n9"
  patch_machines
}
a_standby() { printf '%s\n' "${!name_of[@]}" | grep -vx "$(leader)" | sed -n 1p; }

# The etcd-only machine n3 has missed a renewal.
step_store_certificate() {
  has_warning() { ctl list | grep -F "the certificate of the store's server https://10.0.0.3:2379 expires at"; }
  alerts() { curl -sS --noproxy '*' --cacert demo/ca.crt https://10.0.0.1:8008/metrics | grep -x "spilo_certificate_problem{.*} $1"; }
  findings() { { ctl doctor -f tsv || true; } | grep '^store-certificate'; }
  alerts 0
  short_certificate 3 -startdate 20200101000000Z -enddate "$(date -ud '1 day' +%Y%m%d%H%M%SZ)"
  cat short3.pem >machine3/etc/spilo-etcd/node.pem
  findings | grep -F 'https://10.0.0.3:2379 expires at'
  soon alerts 1
  soon has_warning

  cat demo/certificates/n3.pem >machine3/etc/spilo-etcd/node.pem
  ! findings || die "the doctor objects to a renewed certificate"
  soon alerts 0
}

# A new machine gets the name and the address of the lost leader.
step_replacement() {
  local old
  old=$(leader)
  lose_machine "$old"
  new_machine "$old" "n$old"
  refused "$old" 'spilo-setup replace'
  setup replace demo "n$old"
  install_on "$old"
  healthy
  soon etcd_is 1 2 3
}

# n3 moves to the address 10.0.0.5.
step_move() {
  ctl switchover --force --candidate n1 || [ "$(leader)" = 1 ]
  setup replace demo n3=10.0.0.5
  refused 1 'still runs etcd'
  lose_machine 3
  new_machine 5 n3
  without_errors 1 install_all
  healthy
  soon etcd_is 1 2 5
}

# A fourth machine comes with etcd, and the second goes. Then only members are left that the agent of n1 did not know at its start.
step_growth() {
  setup add demo n6=10.0.0.6 --etcd
  new_machine 6 n6
  without_errors 1 install_all
  nodes=4
  healthy
  soon etcd_is 1 2 5 6

  on 2 systemctl stop spilo-router@n2 spilod@n2 spilo-etcd
  lose_machine 2
  setup remove demo n2
  without_errors 1 install_all
  nodes=3
  soon etcd_is 1 5 6

  on 1 systemctl stop spilo-etcd
  ctl switchover --force --candidate n6
  healthy
  install_on 1 | grep -x 'start   spilo-etcd.service'
}

# The database machine n6 is removed, so that two are left. A machine with etcd alone takes its place.
step_shrinking() {
  soon has_setting 'strict_by_default: true'
  setup add demo --etcd-only w=10.0.0.7
  new_machine 7 w
  install_all
  soon etcd_is 1 5 6 7

  lose_machine 6
  nodes=2
  healthy
  setup remove demo n6
  install_all
  ctl show-config >config
  ! grep synchronous_mode_strict config || die "two machines are still in strict mode"
}

step_restore() {
  local time n rescue=/var/lib/postgresql/rescue
  n=$(leader)
  local backup=(spilo-backup -c "/etc/spilo/${name_of[n]}.yml")
  soon as_postgres "$n" "${backup[@]}" now --type incr
  app 'CREATE TABLE orders AS SELECT generate_series(1, 100) AS id'
  no_row_is_lost
  soon app "SELECT 1 / (now() > '$(app "SELECT now() + '1 s'")')::int" # the end of a backup is known to the second
  time=$(app 'SELECT now()')
  app 'DROP TABLE orders'

  as_postgres "$n" "${backup[@]}" restore --time "$time" $rescue
  as_postgres "$n" pg_dump -h $rescue -p 5433 -t orders app | psql -Xq -v ON_ERROR_STOP=1 "$connection port=6434" >/dev/null
  as_postgres "$n" spilo-backup discard $rescue
  [ "$(app 'SELECT count(*) FROM orders')" = 100 ] || die "the table is not back"
}
