# Sourced by story.sh: who gets in, and what the servers know of the client. logins.py plays the
# clients, which have the addresses 10.77.0.200 to 10.77.0.219.

BY_LDAP='ldap ldapserver=10.77.0.2 ldapport=1389 ldapprefix="cn=" ldapsuffix=",dc=test"'

check_logins() { CLIENTS=logins.py check_sessions "$1"; }
add_client_addresses() {
  local at
  for at in {200..219}; do need ip address replace "10.77.0.$at/24" dev bridge; done
}

# start_own_router N SETTING…: without pooling, on port 700N of 127.0.0.1
start_own_router() {
  local setting
  for setting in POOLING=false "SESSION_PORT=700$1" "STATUS_LISTEN=127.0.0.$1:8009" "${@:2}"; do
    local -x "SPILO_ROUTER_$setting"
  done
  router_start "$1"
  soon in_phase "$1" serving
}
stop_own_router() { router_kill "$1" && unset "ROUTER[$1]"; }

has_node_rules() { # has_node_rules COUNT
  local node
  for node in "${NODES[@]}"; do
    is "$1" sql "$node" "SELECT count(*) FROM pg_hba_file_rules WHERE user_name = '{tester}'" &&
      is t sql "$node" "SELECT pg_conf_load_time() >= modification
                        FROM pg_stat_file(current_setting('hba_file'))" || return 1
  done
}
use_node_rules() { # use_node_rules RULE…: for the role tester, before all other rules
  local rule script='/^  - .* tester /d'
  for rule in "$@"; do script+=$'\n'"/^  pg_hba:/a\\  - $rule"; done
  edit_nodes "$script"
  soon has_node_rules $#
}
has_setting() { is "$2" sql "$LEADER" "SHOW $1"; }
findings() { as_user "$BIN/spiloctl" -c "$WORK/n1.yml" doctor -f tsv | grep hba-router || :; }
as_if_from_release_0_5() {
  as_superuser ALTER ROLE spilo_router RESET spilo.checks_clients
  stop_own_router 3
  start_own_router 3 'ACCESS=host all all all scram-sha-256'
}
enforce_rules() {
  configure -p spilo.client_rules=enforce
  soon has_setting spilo.client_rules enforce
}

step_node_rules() {
  add_client_addresses
  signed_certificate tester tester
  certificate other_ca other
  certificate stranger tester -CA "$WORK/other_ca.crt" -CAkey "$WORK/other_ca.key"
  cat "$WORK"/{ca,other_ca}.crt >"$WORK/both.crt"
  as_superuser "CREATE ROLE tester LOGIN PASSWORD 'x'"
  configure -p "ssl_ca_file=$WORK/ca.crt"
  use_node_rules \
    'host all tester 10.77.0.200/32 reject' \
    'hostssl all tester 10.77.0.201/32 reject' \
    'hostnossl all tester 10.77.0.202/32 reject' \
    'host template1 tester 10.77.0.203/32 reject' \
    "host all tester 10.77.0.204/32 $BY_LDAP" \
    'host all tester 10.77.0.205/32 md5' \
    'host all tester 10.77.0.206/32 trust' \
    'hostssl all tester 10.77.0.207/32 scram-sha-256 clientcert=verify-ca' \
    'hostssl all tester 10.77.0.208/32 scram-sha-256 clientcert=verify-full' \
    'hostssl all tester 10.77.0.209/32 cert'
  soon has_setting ssl_ca_file "$WORK/ca.crt"
  start_own_router 3 'ACCESS=host all all all scram-sha-256'
  start_own_router 4 'ACCESS=host all all all scram-sha-256' "CAFILE=$WORK/both.crt"
  check_logins node_rules
  stop_own_router 3
  stop_own_router 4
  use_node_rules
}

# start_balancer [LINE…]: the recipe of the manual, before router 3, and further lines.
start_balancer() {
  recipe 'listen routers' | sed '/server r2/d; s/10.77.0.11:6434/127.0.0.1:7003 source 10.77.0.219/
    s/check port/check addr 127.0.0.3 port/' >"$WORK/haproxy.cfg"
  printf '%s\n' "$@" >>"$WORK/haproxy.cfg"
  helper haproxy haproxy -f "$WORK/haproxy.cfg"
  BALANCER=$HELPER
  soon app 1 5000 'SELECT 1'
}

step_router_rules() {
  local bound='host=127.0.0.1 port=6434 channel_binding=require'
  add_client_addresses
  signed_certificate member member
  as_superuser "CREATE ROLE staff; CREATE ROLE team IN ROLE staff; CREATE ROLE banned"
  need is 1 "$PG_BIN/psql" -XAt "$bound" -c 'SELECT 1'

  start_own_router 3 LOG_LOGINS=true LOAD_BALANCERS=10.77.0.219 "ACCESS=host all +banned all reject
    host all app 192.0.2.9/32 reject; host all app 127.0.0.0/8 password
    host all app all scram-sha-256; host all +staff samenet scram-sha-256"
  start_own_router 4 "CAFILE=$WORK/ca.crt" 'ACCESS=hostssl all all all md5 clientcert=verify-full'
  start_balancer
  check_logins router_rules
  need logged 3 'role "app", database "postgres", method scram-sha-256 with channel binding, TLS'
  kill "$BALANCER"
  stop_own_router 3
  stop_own_router 4
}

start_directory() { # start_directory PASSWORD: of the role tester
  [ -z "${DIRECTORY:-}" ] || { kill "$DIRECTORY" && soon gone "$DIRECTORY"; }
  mkdir -p "$WORK/directory"
  printf '%s\n' 'include /etc/ldap/schema/core.schema' 'modulepath /usr/lib/ldap' \
    'moduleload back_mdb' 'database mdb' 'suffix dc=test' 'rootdn cn=tester,dc=test' "rootpw $1" \
    "directory $WORK/directory" >"$WORK/slapd.conf"
  helper slapd slapd -d stats -f "$WORK/slapd.conf" -h ldap://10.77.0.2:1389
  DIRECTORY=$HELPER
  soon grep -q 'slapd starting' "$WORK/slapd.log"
}
count_failed_binds() { grep -c 'tag=97 err=49' "$WORK/slapd.log" || :; }
is_audited() { grep -q "^\[$1\] LOG:  AUDIT: .*${*:2}" "$WORK/$LEADER/data.log"; }
count_sessions() { # count_sessions PATTERN
  as_user "$BIN/spiloctl" -c "$WORK/n1.yml" sessions -f tsv | grep -cP "$1" || :
}

step_audit() {
  local library=$pgaudit_root/usr/lib/postgresql/15/lib/pgaudit.so
  command -v slapd >/dev/null || missing_from_debian slapd
  [ -f "$library" ] || missing_from_debian pgaudit
  add_client_addresses
  start_directory first
  as_superuser "CREATE ROLE tester LOGIN; CREATE ROLE reader ROLE tester"
  use_node_rules "hostssl all tester 10.77.0.0/24 $BY_LDAP"
  configure -p "shared_preload_libraries=$library" -p pgaudit.log=all -p 'log_line_prefix="[%h] "'
  operate restart --force --rolling
  start_own_router 3 'ACCESS=hostssl all all all password'
  check_logins audit
  stop_own_router 3
}
