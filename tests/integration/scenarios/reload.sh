# Sourced by scenario.sh: what a reload changes in a running agent, and what the agent reports. Each scenario creates its own cluster.

reload_node() { as_user "$BIN/spilod" --reload "${SPILOD[$1]}" "$WORK/$1.yml"; }
reload_logs() { # reload_logs NODE PATTERN
  local mark
  mark=$(log_mark "$1")
  reload_node "$1" && soon logged_since "$1" "$mark" "$2"
}
store_api() { # store_api METHOD PATH BODY [HEADER]: prints the answer's body
  local request
  printf -v request '%s /%s HTTP/1.0\r\nHost: 127.0.0.1\r\n%s\r\nContent-Length: %s\r\n\r\n%s' "$1" "$2" "${4:-Accept: */*}" ${#3} "$3"
  exchange "$STORE_PORT" "$request" && [[ $ANSWER == HTTP/1.?' 200'* ]] && echo "${ANSWER#*$'\r\n\r\n'}"
}

# For each store: STORE_protect gives the node `one` the secret seKret-old, STORE_admit lets the store accept seKret-new, and STORE_revoke ends the
# old secret.
etcd_protect() {
  store_api POST v3/auth/role/add '{"name":"root"}' && store_api POST v3/auth/user/add '{"name":"root","password":"seKret-old"}' &&
    store_api POST v3/auth/user/grant '{"user":"root","role":"root"}' && store_api POST v3/auth/enable '{}' &&
    edit one 's/^etcd3: {/&username: root, password: seKret-old, /'
}
etcd_admit() {
  local token
  token=$(store_api POST v3/auth/authenticate '{"name":"root","password":"seKret-old"}' | sed 's/.*"token":"\([^"]*\)".*/\1/')
  store_api POST v3/auth/user/changepw '{"name":"root","password":"seKret-new"}' "Authorization: $token"
}
etcd_revoke() { :; } # a user has only one password

consul_admin() { store_api "$@" 'X-Consul-Token: admin'; }
consul_token() { consul_admin PUT v1/acl/create "{\"ID\":\"$1\",\"Type\":\"management\"}"; }
consul_protect() {
  store_stop
  CONSUL_SETTINGS='"primary_datacenter": "dc1", "acl": {"enabled": true, "default_policy": "deny", "tokens": {"master": "admin", "agent": "admin"}},' store_start
  soon consul_token seKret-old && edit one 's/^consul: {/&token: seKret-old, /'
}
consul_admit() { consul_token seKret-new; }
consul_revoke() { consul_admin PUT v1/acl/destroy/seKret-old ''; }

zookeeper_admin() { as_user java -cp "$(printf '/usr/share/java/%s.jar:' zookeeper zookeeper-jute slf4j-api commons-cli netty-all)" org.apache.zookeeper.ZooKeeperMain -server "127.0.0.1:$STORE_PORT" 2>&1; }
zookeeper_protect() { edit one "s/^zookeeper: {/&auth_data: {digest: 'node:seKret-old'}, set_acls: {'auth:': [ALL]}, /"; }
zookeeper_admit() { printf '%s\n' 'addauth digest node:seKret-'{old,new} 'setAcl -R /service auth::cdrwa' quit | zookeeper_admin; }
zookeeper_revoke() { printf '%s\n' 'addauth digest node:seKret-new' 'setAcl -R /service auth::cdrwa' quit | zookeeper_admin; }

reload_consul_service() {
  services_match() { [[ $(consul_admin GET v1/agent/services '') =~ $1 ]]; }
  edit one 's/^consul: {/&service_tags: [blue], /'
  reload_node one
  check "the service gets its new tag" soon services_match '"blue","primary"'
  edit one 's/register_service: true/register_service: false/'
  reload_node one
  check "the service is removed" soon services_match '^\{\}$'
  edit one 's/register_service: false/register_service: true/'
  reload_node one
  check "and registered again" soon services_match '"blue","primary"'

  # Consul deletes a service's checks with the service.
  consul_admin PUT v1/agent/check/register \
    '{"Name": "witness", "ServiceID": "rotated/one", "TTL": "1h"}' >/dev/null
  node_kill one KILL && node_gone one
  edit one s/blue/green/
  node_start one
  check "the next agent registers the service" soon services_match '"green","primary"'
  check "without removing it first" grep -q witness <(consul_admin GET v1/agent/checks '')
}

scenario_reload_credentials() {
  own_cluster rotated
  node_create one
  "${STORE}_protect" >/dev/null || need "the store asks for credentials" false
  node_start one
  need "a leader" soon leader_is one
  local server
  server=$(postmaster one)

  edit one s/seKret-old/seKret-new/
  check "credentials that the store refuses are reported" reload_logs one "ERROR.*keeps the old ones"
  set_config '{"maximum_lag_on_failover": 1001}'

  "${STORE}_admit" >/dev/null || need "the store gets the new credentials" false
  check "they are used once the store accepts them" soon logged_since one 0 "using the new settings"
  "${STORE}_revoke" >/dev/null || need "the store drops the old credentials" false
  set_config '{"maximum_lag_on_failover": 1002}'
  check "the node still leads" leader_is one
  check "with the same server" test "$(postmaster one)" = "$server"
  [ "$STORE" != consul ] || reload_consul_service
}

scenario_reload_settings() {
  own_cluster reloaded
  local node status=0
  for node in one two; do
    node_create "$node"
    edit "$node" "s/max_connections: 50/&, archive_mode: 'on', archive_command: 'false'/"
  done
  node_start one
  need "a leader" soon leader_is one
  node_start two
  need "a replica" soon streams two

  archive_fails() { ctl_says 0 list && [ "$(grep -c 'WAL archiving fails' <<<"$CTL")" = "$1" ]; }
  check "list shows the failing archive of the primary" soon archive_fails 1
  ctl edit-config -q --force -p archive_command=/bin/true
  sql one "create table archived(); select pg_switch_wal()" >/dev/null
  check "until it is repaired" soon archive_fails 0
  ctl edit-config -q --force -p archive_command=/no/such/command
  need "the server has the command" soon logged_since one/data 0 /no/such/command
  sql one "drop table archived; select pg_switch_wal()" >/dev/null
  check "and a missing command, which pg_stat_archiver does not count" soon archive_fails 1

  watchdog_failed() { [ "$(value_of two watchdog_failed)" = "$1" ]; }
  edit two "1i watchdog: {mode: required, device: $WORK/missing}\nlog: {type: json}"
  check "the log gets its new format" reload_logs two '"levelname"'
  check "a replica tests a watchdog that is required now" soon watchdog_failed true
  edit two '/^watchdog:/d'
  reload_node two
  check "and can lead again without it" soon watchdog_failed ""

  edit two '1i broken: ['
  reload_node two || status=$?
  check "the reload of a broken file fails" test "$status" = 1
}
