#!/usr/bin/env bash
# files_test.sh BIN: what spilo-setup writes and what it refuses, without a server or systemd.
set -euo pipefail
PATH=$(realpath "$1"):$PATH
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
trap 'echo "FAILED in line $LINENO: $BASH_COMMAND" >&2' ERR
set -E
umask 022
three=(n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3)
node=etc/spilo/n1.yml

die() { echo "FAILED: $*" >&2; exit 1; }
setup() { spilo-setup "$@" >"$work/out" 2>&1 || die "spilo-setup $*: $(<"$work/out")"; }
says() { grep -qF -- "$1" "$work/out" || die "the output lacks '$1': $(<"$work/out")"; }
has() { grep -qF -- "$2" "$1" || die "$1 lacks '$2'"; }
lacks() { ! grep -rqF -- "$2" "$1" || die "$1 has '$2'"; }
snapshot() { find . -type d -o -type f -exec cksum {} + | sort; find . | sort; }
unchanged() { local before && before=$(snapshot); "$@"; [ "$(snapshot)" = "$before" ] || die "files have changed: $*"; }
fails() { local status=0; spilo-setup "$@" >"$work/out" 2>&1 || status=$?; [ $status = 1 ] || die "status $status: spilo-setup $*"; }
refuses() { unchanged fails "${@:2}"; says "$1"; } # refuses TEXT ARGUMENT…
password() { sed -n "s/^$1: //p" demo/passwords.yml | tr -d "'"; }

test_bundles() {
  unchanged setup create demo "${three[@]}" --dry-run
  says 'write   demo/bundles/n3/'
  setup create demo "${three[@]}" --etcd-only w=10.0.0.4 --names db.example.org,10.0.0.100 --repository /mnt/backups
  says 'host=10.0.0.1,10.0.0.2,10.0.0.3 port=6434 user=app dbname=app sslmode=verify-full'
  [ -z "$(find demo -perm /077)" ]
  lacks demo/bundles "$(sed -n 3p demo/ca.key)"
  lacks demo/bundles "$(password application)"
  lacks demo/bundles/w "$(password superuser)"
  lacks demo/bundles/n2 "$(tail -3 demo/certificates/n1.pem | sed -n 1p)"
  has demo/client/pgpass "app:$(password application)"

  local verify=(openssl verify -x509_strict -CAfile demo/client/ca.crt)
  "${verify[@]}" -purpose sslserver -verify_ip 10.0.0.1 -verify_hostname db.example.org demo/bundles/n1/etc/spilo/node.pem
  "${verify[@]}" -purpose sslclient -verify_ip 10.0.0.4 demo/bundles/w/etc/spilo-etcd/node.pem
  ! "${verify[@]}" -verify_ip 10.0.0.2 demo/bundles/n1/etc/spilo/node.pem 2>/dev/null || die "n1 can pose as n2"

  has demo/bundles/n1/bundle.yml spilo-backup@n1
  lacks demo/bundles/n3/bundle.yml spilo-etcd # an even number of members would tolerate no further failure
}

test_app_router() {
  local key bundle=demo/bundles/app_router file=etc/spilo/app_router.yml
  setup create demo "${three[@]}" --role shop --database orders
  says 'host=127.0.0.1 port=6434 user=shop dbname=orders sslmode=disable'
  says 'jdbc:postgresql://127.0.0.1:6434/orders?user=shop&sslmode=disable'
  for key in superuser replication router rest application; do lacks $bundle "$(password $key)"; done
  lacks $bundle 'PRIVATE KEY'
  has $bundle/$file "$(password proxy)"
  has demo/bundles/n1/$node 'pooling: false'

  echo 'router: {custom_parameters: [app.tenant], pool_size: 3}' >demo/settings.yml
  echo 'router: {session_port: 7000, listen: [172.17.0.1]}' >demo/settings.app_router.yml
  setup replace demo n3=10.0.0.5
  says 'postgresql://shop@127.0.0.1:7000/orders'
  mkdir root
  setup install $bundle --root root
  for key in app.tenant https://10.0.0.5:8008 172.17.0.1 127.0.0.1; do has root/$file $key; done
  lacks root/$file pool_size
  sed "s|/etc/spilo/|$PWD/root&|" root/$file >router.yml
  spilo-router --validate-config router.yml
  unchanged setup install $bundle --root root

  refuses "can't also be an application's machine" install demo/bundles/n1 --root root
  setup create demo "${three[@]}" --directory other --pooling
  has other/bundles/n1/$node 'pooling: true'
  refuses 'with another CA' install other/bundles/app_router --root root
  echo 'router: {session_port: 0}' >demo/settings.app_router.yml
  refuses 'need router.session_port' update demo
}

test_silence_timeout() {
  setup create demo "${three[@]}"
  says 'silence_timeout is on'
  has demo/bundles/n1/$node 'silence_timeout: 500ms'
  refuses 'other machines or options' create demo "${three[@]}" --no-silence-timeout

  echo 'bootstrap: {dcs: {synchronous_mode: false}}' >async.yml
  setup create off "${three[@]}" --no-silence-timeout
  setup update off
  setup create two "${three[@]:0:2}" --etcd-only w=10.0.0.4
  setup create async "${three[@]}" --settings async.yml
  has off/bundles/n1/$node 'silence_timeout: 0'
  for name in two async; do lacks $name silence_timeout; done
}

test_repetition() {
  setup create demo "${three[@]}"
  unchanged setup create demo "${three[@]}"
  says 'up to date'
  unchanged setup update demo/
  cp demo/bundles/n1/etc/spilo/application.sql .
  sed -i 's/^superuser: .*/superuser: guessable/' demo/passwords.yml
  setup update demo
  cmp {.,demo/bundles/n1/etc/spilo}/application.sql # the public salt tells nothing about that password
  refuses 'has a cluster with other machines' create demo "${three[@]}" n4=10.0.0.4

  setup create demo "${three[@]}" --directory "it's other"
  says "sslrootcert=it\\'\\''s\\ other/client/ca.crt"
  lacks "it's other" "$(password superuser)"
}

test_bad_input() {
  refuses 'name the machines' create demo
  refuses 'NAME=ADDRESS' create demo n1 n2 n3
  refuses 'Use an IP address' create demo n1=db1.example.org "${three[@]:1}"
  refuses 'without a port' create demo n1=10.0.0.1:5432 "${three[@]:1}"
  refuses "can't reach '127.0.0.1'" create demo n1=127.0.0.1 "${three[@]:1}"
  refuses 'either IPv4 or IPv6' create demo "${three[@]}" n4=fd00::4
  refuses "can't name a cluster" create ../demo "${three[@]}"
  refuses "can't name a machine" create demo "${three[@]}" 'N 4=10.0.0.4'
  refuses 'two machines are named n1' create demo "${three[@]}" n1=10.0.0.2
  says 'two machines have the address 10.0.0.2'
  refuses '--etcd-only' create demo "${three[@]:1}"
  refuses 'two database machines' create demo n1=10.0.0.1 --etcd-only a=10.0.0.2 --etcd-only b=10.0.0.3
  refuses 'reserved' create demo "${three[@]}" --role postgres
  refuses 'small letters' create demo "${three[@]}" --database 'a"; DROP ROLE x; --'
  refuses 'like 10.0.0.0/24' create demo "${three[@]}" --clients 10.0.0.0/33
  refuses 'DNS name' create demo "${three[@]}" --names 'a b'
  refuses 'absolute path' create demo "${three[@]}" --repository backups
  refuses 'does not exist' create demo "${three[@]}" --settings none.yml
  refuses 'spilo-setup create' renew none
  mkdir demo && touch demo/notes
  refuses 'is not empty' create demo "${three[@]}"
}

test_ipv6() {
  setup create demo n1=FD00:0::1 n2=fd00::2 n3=fd00::3
  has demo/bundles/n1/$node "connect_address: '[fd00::1]:5432'"
  has demo/bundles/n1/$node 'fd00::2/128'
  has demo/bundles/n1/etc/spilo-etcd/etcd.env 'n2=https://[fd00::2]:2380'
}

test_settings() {
  printf '\xef\xbb\xbf# ours\r\nconsul: {host: "10.0.0.9:8500", token_file: /etc/spilo/token}\r\nnamespace: /ours/\r\n' >own.yml
  refuses 'your own consul' create demo "${three[@]}" --settings own.yml --etcd-only w=10.0.0.4
  setup create demo "${three[@]:0:2}" --settings own.yml
  cmp own.yml demo/settings.yml
  has demo/bundles/n1/$node 'token_file: /etc/spilo/token'
  lacks demo/bundles etcd3

  echo "postgresql: {parameters: {application_name: '010'}, pg_hba: [host all all 10.9.0.0/16 md5]}" >>demo/settings.yml
  echo 'tags: {nofailover: true}' >demo/settings.n2.yml
  touch demo/settings.n2.yaml
  setup update demo --clients 10.8.0.0/16
  says 'settings.n2.yaml is not used'
  has demo/bundles/n1/$node "application_name: '010'"
  has demo/bundles/n1/$node 'host all all 10.9.0.0/16 md5'
  has demo/bundles/n1/$node 'hostssl all all 10.8.0.0/16'
  lacks demo/bundles/n1 192.168.0.0
  lacks demo/bundles/n1 nofailover
  has demo/bundles/n2/etc/spilo/n2.yml 'nofailover: true'

  echo 'postgresql: {paramters: {}}' >demo/settings.n1.yml
  setup update demo --dry-run
  says 'did you mean postgresql.parameters'

  refuses_settings() { echo "$2" >demo/settings.n1.yml && refuses "$1" update demo; }
  refuses_settings 'demo/settings.n1.yml' 'tags: [a'
  refuses_settings 'key: value' 'tags'
  refuses_settings 'restapi.verify_client' 'restapi: {verify_client: sometimes}'
  refuses_settings 'chooses scope itself' 'scope: other'
  refuses_settings 'second cluster' 'namespace: /other/'
  refuses_settings 'keeps the store' 'etcd3: {host: 10.0.0.9}'
  refuses_settings 'list of texts' 'postgresql: {pg_hba: trust}'
}

# in_order FILE TEXT…: each text is in a line after that of the text before it.
in_order() {
  local text rest
  rest=$(<"$1")
  for text in "${@:2}"; do
    [[ $rest = *"$text"* ]] || die "$1 lacks '$text' in its place: $(<"$1")"
    rest=${rest#*"$text"}
  done
}
write_rules() {
  cat >demo/settings.yml <<'END'
postgresql:
  pg_hba:
  - local all guest reject
  - hostssl all contractor 10.9.0.0/16 reject
  - hostssl all all 10.0.0.0/8 scram-sha-256
  - hostssl all +staff 172.16.0.0/12 ldap ldapbindpasswd=seKret
END
  echo 'postgresql: {pg_hba: [hostssl all reports all reject]}' >demo/settings.n1.yml
  echo 'router: {access: [host all guest 127.0.0.1/32 reject]}' >demo/settings.app_router.yml
}

test_access_rules() {
  setup create demo "${three[@]}"
  write_rules
  setup update demo
  in_order demo/bundles/n1/$node 'spilo_proxy all reject' reports guest contractor +staff \
    'local all,replication all' 'hostssl all all 10.0.0.1/32' \
    access: 'contractor 10.9.0.0/16 reject' 'hostssl all all 10.0.0.1/32'
  in_order demo/bundles/app_router/etc/spilo/app_router.yml guest 'host all all'

  mkdir root
  setup install demo/bundles/n1 --root root
  setup rebuild again --root root
  rules() { grep -E '^ *- .?(local|host)' "$1/bundles/n1/$node"; }
  diff <(rules demo) <(rules again)

  echo '  - hostssl all all 172.16.0.0/12 reject' >>demo/settings.yml
  refuses "could evade 'hostssl all all 172.16.0.0/12 reject'" update demo
}

test_access_rules_with_pooling() {
  local rule
  setup create demo "${three[@]}" --pooling
  with_rule() { echo "postgresql: {pg_hba: ['hostssl all all $1']}" >demo/settings.yml; }
  for rule in '10.9.0.0/16 md5' '10.9.0.0 255.255.0.0 scram-sha-256' 'all ldap ldapserver=a'; do
    with_rule "$rule"
    setup update demo
  done
  for rule in cert 'md5 clientcert=verify-ca' 'ldap ldapbindpasswd=seKret'; do
    with_rule "10.9.0.0/16 $rule"
    refuses "could evade 'hostssl all all 10.9.0.0/16 ${rule%% *}'" update demo
  done
  echo 'router: {access: [hostssl all all 10.9.0.0/16 reject]}' >>demo/settings.yml
  setup update demo
}

test_access_rules_of_earlier_release() {
  setup create demo "${three[@]}"
  sed -i /user_rules_first/d demo/cluster.yml
  write_rules
  setup update demo </dev/null
  says 'settings.n1.yml, postgresql.pg_hba: hostssl all reports all reject'
  says 'settings.app_router.yml, router.access: host all guest'
  says --my-rules-first
  lacks "$work/out" seKret
  in_order demo/bundles/n1/$node 'hostssl all all fc00::/7' contractor reports
  cp -r demo flag
  setup update flag --my-rules-first
  in_order flag/bundles/n1/$node reports contractor 'hostssl all all fc00::/7'

  script -qec 'spilo-setup update demo' /dev/null <<<n >"$work/out"
  has demo/cluster.yml 'user_rules_first: false'
  script -qec 'spilo-setup update demo' /dev/null <<<y >"$work/out"
  cmp {demo,flag}/bundles/n1/$node
}

test_router_ports() {
  setup create demo "${three[@]}"
  echo 'router: {session_port: 7000}' >demo/settings.yml
  setup update demo
  says ' port=7000 user=app'
  echo "router: {session_port: '7002'}" >demo/settings.n2.yml
  setup update demo
  says ' port=7000,7002,7000 user=app'
  echo 'router: {session_port: 0}' >demo/settings.n3.yml
  setup update demo
  says ' port=5432 target_session_attrs=read-write user=app'
  has demo/bundles/n1/bundle.yml port=5432
}

test_machines() {
  setup create demo "${three[@]}"
  cp -r demo before
  unchanged setup add demo n4=10.0.0.4 --etcd --dry-run
  setup add demo n4=10.0.0.4 --etcd
  unchanged setup add demo n4=10.0.0.4 --etcd
  has demo/bundles/n1/$node 10.0.0.4/32
  has demo/bundles/n4/etc/spilo-etcd/etcd.env STATE=existing
  cmp {before,demo}/bundles/n1/etc/spilo-etcd/etcd.env
  cmp {before,demo}/bundles/n1/etc/spilo/node.pem
  refuses 'two machines are named n4' add demo n4=10.0.0.5

  refuses 'Its machines are n1, n2, n3, n4' replace demo n9
  refuses 'two machines have the address' replace demo n3=10.0.0.1
  setup replace demo n3=10.0.0.5
  has demo/bundles/n3/etc/spilo-etcd/etcd.env STATE=existing
  lacks demo/bundles/n1/$node 10.0.0.3
  openssl verify -CAfile demo/ca.crt -verify_ip 10.0.0.5 demo/bundles/n3/etc/spilo/node.pem

  setup remove demo n4
  [ ! -e demo/bundles/n4 ]
  refuses 'etcd needs three machines' remove demo n3
  setup add demo --etcd-only w=10.0.0.6
  setup remove demo n3
  says synchronous_mode_strict=null
}

test_renewal() {
  setup create demo "${three[@]}"
  cp -r demo before
  mv demo/ca.key .
  unchanged setup update demo
  refuses 'needs demo/ca.key' renew demo
  tail -5 demo/certificates/n1.pem >demo/ca.key
  refuses 'must be the key of ca.crt' renew demo
  mv ca.key demo

  echo '# mine' >>demo/bundles/n1/$node
  refuses "$node was edited" renew demo
  rm demo/bundles/n1/$node
  setup renew demo --days 2
  ! openssl x509 -noout -checkend $((3 * 86400)) -in demo/bundles/n2/etc/spilo/node.pem || die "--days has no effect"
  cmp {before,demo}/bundles/n1/$node
  cmp {before,demo}/client/ca.crt
}

test_home_of_postgres() {
  mkdir -p root/var/lib/pgsql
  setup create demo "${three[@]}"
  setup install demo/bundles/n1 --root root
  grep -q 'data_dir: /var/lib/pgsql/demo$' root/$node

  mkdir -p root/var/lib/{pgsql/demo,postgresql}
  unchanged setup install demo/bundles/n1 --root root
}

test_installation() {
  local install=(install demo/bundles/n1 --root root)
  mkdir -p root/var/lib/{postgresql/demo/lost+found,spilo-etcd} root/etc/spilo
  setup create demo "${three[@]}"
  refuses 'such as demo/bundles/n1' install demo --root root

  touch root/var/lib/postgresql/demo/PG_VERSION root/var/lib/spilo-etcd/member root/etc/spilo/ca.crt
  refuses 'postgresql/demo has data' "${install[@]}" --keep-edited
  says 'spilo-etcd has data'
  says 'ca.crt exists, and is not from spilo-setup'
  rm root/var/lib/postgresql/demo/PG_VERSION root/var/lib/spilo-etcd/member root/etc/spilo/ca.crt

  cp -r demo/bundles/n1 windows && sed -i 's/$/\r/' windows/{bundle.yml,$node}
  refuses 'line ends' install windows --root root

  unchanged setup "${install[@]}" --dry-run
  says "write   root/$node"
  setup "${install[@]}"
  grep -qE 'shared_buffers: [0-9]+MB' root/$node
  [ "$(stat -c %a root/etc/spilo/{n1.yml,node.pem,ca.crt} root/etc/spilo-etcd{,/node.pem} | xargs)" = '600 600 644 755 600' ]
  touch root/var/lib/postgresql/demo/PG_VERSION
  unchanged setup "${install[@]}"
  says 'Nothing to change'

  refuses 'this machine is n1' install demo/bundles/n2 --root root
  setup create demo "${three[@]}" --directory other
  refuses 'another `spilo-setup create`' install other/bundles/n1 --root root

  cp -a demo/bundles/n1 old
  setup renew demo
  setup "${install[@]}"
  refuses 'this is the older 1' install old --root root

  echo 'postgresql: {data_dir: /srv/demo}' >demo/settings.yml
  setup update demo
  refuses 'Put the former data_dir back' "${install[@]}"
}

test_edited_files() {
  local install=(install demo/bundles/n1 --root root)
  mkdir root
  setup create demo "${three[@]}"
  setup "${install[@]}"
  echo 'tags: {nosync: true}' >>root/$node

  setup renew demo
  setup "${install[@]}"
  says "keep    root/$node"
  cmp demo/certificates/n1.pem root/etc/spilo/node.pem

  echo 'postgresql: {parameters: {shared_buffers: 123MB}}' >demo/settings.yml
  setup update demo
  refuses "$node was edited" "${install[@]}"
  setup "${install[@]}" --keep-edited
  has root/$node nosync
  has root/$node.new 'shared_buffers: 123MB'
  unchanged setup "${install[@]}"
}

cas_in() { grep -c 'BEGIN CERTIFICATE' "$1"; }
test_change_of_ca() {
  local install=(install demo/bundles/n1 --root root)
  mkdir root late
  setup create demo "${three[@]}"
  setup "${install[@]}"
  setup install demo/bundles/n2 --root late
  cp -r demo before
  rm demo/ca.key

  refuses 'change-ca demo --step 1' change-ca demo --step 2
  unchanged setup change-ca demo --step 1 --dry-run
  setup change-ca demo --step 1
  unchanged setup change-ca demo --step 1
  cp before/ca.crt demo # as if the command was interrupted before its last source
  setup change-ca demo --step 1
  setup "${install[@]}"
  cmp before/certificates/n1.pem root/etc/spilo/node.pem
  cmp before/certificates/n1.pem root/etc/spilo-etcd/node.pem
  [ "$(cas_in demo/client/ca.crt) $(cas_in root/etc/spilo-etcd/ca.crt)" = '2 2' ]
  refuses 'with another CA' install before/bundles/n1 --root root

  refuses 'change-ca demo --step 2' change-ca demo --step 3
  setup change-ca demo --step 2
  setup "${install[@]}"
  openssl verify -CAfile demo/ca.crt root/etc/spilo/node.pem
  openssl verify -CAfile root/etc/spilo/ca.crt before/certificates/n2.pem

  setup change-ca demo --step 3
  setup "${install[@]}"
  cmp demo/ca.crt root/etc/spilo/ca.crt
  ! cmp -s {before,demo}/ca.crt || die "the CA is the former one"
  setup install demo/bundles/n2 --root late
}

test_rebuild() {
  local machine
  cat >own.yml <<'END'
postgresql: {data_dir: /srv/demo, parameters: {work_mem: 7MB}, pg_hba: [hostssl all all 10.9.0.0/16 scram-sha-256]}
backup: {keep: 3}
namespace: /ours/
END
  setup create first n{1=fd00::1,2=fd00::2} --etcd-only w=fd00::3 --settings own.yml --role shop --database orders \
    --names db.example.org,fd00::9 --clients fd00::/64,10.8.0.0/16 --repository /mnt/backups
  setup add first n4=fd00::4
  echo 'tags: {nosync: true}' >first/settings.n1.yml
  echo 'postgresql: {parameters: {work_mem: 9MB}}' >first/settings.n2.yml
  setup update first
  for machine in n1 n2 w; do mkdir $machine && setup install first/bundles/$machine --root $machine; done

  refuses 'on a database machine' rebuild demo --root w
  refuses 'Add NAME=fd00::4' rebuild demo --root n1
  refuses 'know no machine at fd00::7' rebuild demo n4=fd00::4 n7=fd00::7 --root n1
  refuses 'is not empty' rebuild first n4=fd00::4 --root n1
  unchanged setup rebuild demo n4=fd00::4 --root n1 --dry-run
  setup rebuild demo n4=fd00::4 --root n1
  [ -z "$(find demo -perm /077)" ]
  [ ! -e demo/client/pgpass ]
  lacks demo/settings.yml shared_buffers
  for machine in n1 n4; do diff <(sort first/bundles/$machine/etc/spilo/$machine.yml) <(sort demo/bundles/$machine/etc/spilo/$machine.yml); done
  has demo/bundles/n1/etc/spilo/application.sql 'DATABASE "orders" OWNER "shop"'
  openssl verify -CAfile demo/ca.crt -verify_hostname db.example.org -verify_ip fd00::9 demo/certificates/n2.pem

  setup install demo/bundles/n1 --root n1
  setup install demo/bundles/w --root w
  refuses postgresql.parameters.work_mem install demo/bundles/n2 --root n2
  cp first/settings.n2.yml demo
  setup replace demo n4=fd00::5
  setup install demo/bundles/n2 --root n2
}

test_zones() {
  setup create demo n1=10.0.0.1@a n2=10.0.0.2@a n3=10.0.0.3@b n4=10.0.0.4@b n5=10.0.0.5@1
  lacks "$work/out" warning
  has demo/bundles/n1/$node 'site: a'
  has demo/bundles/n1/$node 'synchronous_cross_site: remote_only'
  has demo/bundles/n1/$node 'synchronous_mode_strict: true'
  has demo/bundles/app_router@b/etc/spilo/app_router.yml 'site: b'
  lacks demo/bundles/app_router/etc site:
  [ "$(cd demo/bundles && echo */etc/spilo-etcd)" = "$(echo n{1,3,5}/etc/spilo-etcd)" ]
  unchanged setup create demo n1=10.0.0.1@a n2=10.0.0.2@a n3=10.0.0.3@b n4=10.0.0.4@b n5=10.0.0.5@1
  mkdir n1 app
  setup install demo/bundles/n1 --root n1
  setup install demo/bundles/app_router@b --root app
  setup rebuild again n2=10.0.0.2@a n3=10.0.0.3@b n4=10.0.0.4@b n5=10.0.0.5@1 --root n1
  diff <(sort demo/bundles/n3/etc/spilo/n3.yml) <(sort again/bundles/n3/etc/spilo/n3.yml)

  refuses 'write a zone after the @' add demo n6=10.0.0.6@
  refuses "can't name a zone" add demo n6=10.0.0.6@../x
  refuses 'differ only in case' add demo n6=10.0.0.6@A
  refuses 'write NAME=ZONE' update demo --zones a
  echo 'site: c' >demo/settings.n2.yml
  refuses --zones update demo
  rm demo/settings.n2.yml

  setup add demo n6=10.0.0.6
  says 'have no zone: n6'
  setup replace demo n3=10.0.0.7
  has demo/bundles/n3/etc/spilo/n3.yml 'site: b'
  setup remove demo n6
  setup replace demo n5@b
  says 'synchronous_cross_site=prefer_remote` first'
  says "zone b has 2 of etcd's 3 members"
  [ ! -e demo/bundles/app_router@1 ]

  setup create two n1=fd00::1@a n2=fd00::2@a n3=fd00::3@b --etcd-only w=fd00::4@c
  has two/bundles/n1/$node 'synchronous_cross_site: prefer_remote'
  says 'without zone a, commits wait'
  lacks "$work/out" "etcd's"

  setup create later "${three[@]}"
  lacks later/bundles/n1/$node site
  setup update later --zones n1=a,n2=b,n3=c
  says synchronous_cross_site=remote_only
  has later/bundles/n1/$node 'site: a'
}

test_rotation() {
  local before application during
  setup create demo "${three[@]}"
  before=$(password replication) application=$(password application)
  unchanged setup rotate demo --finish
  unchanged setup rotate demo --dry-run

  setup rotate demo
  says 'spilo-setup rotate demo --finish'
  during=$(password replication)
  [[ $during != "$before" && $(password application) = "$application" ]]
  has demo/bundles/n1/$node "$before"
  has demo/bundles/n1/$node "$during"
  has demo/bundles/app_router/etc/spilo/app_router.yml former_password
  unchanged setup rotate demo

  setup rotate demo --finish
  lacks demo "$before"
  lacks demo/bundles former_password
  has demo/bundles/n1/$node "$during"

  echo 'restapi: {authentication: {password: mine}}' >demo/settings.yml
  refuses 'sets restapi.authentication.password' rotate demo
}

for name in $(compgen -A function test_); do
  echo "== $name"
  mkdir "$work/$name" && cd "$work/$name"
  "$name"
done
