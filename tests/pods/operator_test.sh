#!/usr/bin/env bash
# operator_test.sh BUILD_DIR: gives the appliance the environment of the Zalando operator, and sends the operator's requests. The operator itself
# does not run here.
set -euo pipefail
# shellcheck source=checks.sh
source "$(dirname "$0")/checks.sh"
objects=$(realpath "$(dirname "$0")/operator.yaml")
in_cluster 1

with_role() { k get pods -l "application=spilo,cluster-name=acid,spilo-role=$1" -o 'jsonpath={.items[*].metadata.name}'; }
has_roles() { [ "$(with_role master) $(with_role replica)" = "$1 $2" ]; }
# rest POD METHOD PATH [BODY]: plain HTTP from outside of the Pod, without credentials.
rest() { curl -sS --fail-with-body -m 30 -X "$2" ${4:+--data "$4"} "http://$(field "pod/$1" .status.podIP):8008$3"; }
shows() { rest "$1" GET "$2" | jq -e "$3"; } # shows POD PATH CONDITION
sql() { k exec acid-0 -- env PGPASSWORD=one PGCONNECT_TIMEOUT=5 psql "host=$1 sslmode=require" -XAtqc "$2"; }
service_says() { [ "$(sql "$1" "$2")" = "$3" ]; }
is_served_by() { service_says "$1" "SELECT inet_server_addr()" "$(field "pod/$2" .status.podIP)"; }

operate() { # operate CONFIGMAPS
  namespace=configmaps-${1:-false}
  kubectl create namespace "$namespace"
  sed "s/\"CONFIGMAPS\"/\"$1\"/" "$objects" | k create -f -
  if [ "$1" = true ]; then
    k set selector service acid application=spilo,cluster-name=acid,spilo-role=master
  else
    k create -f - <<<'{"apiVersion": "v1", "kind": "Endpoints",
      "metadata": {"name": "acid", "labels": {"application": "spilo", "cluster-name": "acid", "spilo-role": "master"}}}'
  fi
  await 300 has_roles acid-0 acid-1
  await 60 is_served_by acid acid-0
  await 120 is_served_by acid-repl acid-1
  same "Pods that still have the label of the bootstrap" "$(k get pods -l critical-operation -o name)" ""

  say "roles and commands"
  sql acid "CREATE ROLE reader IN ROLE zalandos ADMIN admin; GRANT cron_admin TO reader"
  same "parameters" "$(sql acid "SELECT current_setting('work_mem'), current_setting('max_connections'), current_setting('data_checksums')")" "5MB|110|on"
  same "bash" "$(k exec acid-0 -- bash -c 'df /home/postgres/pgdata | tail -1 | tee /dev/null >/dev/null && id -u' 2>&1)" 101

  say "reads"
  await 60 shows acid-0 /cluster '[.members[] | [.name, .role, .state, .timeline, .lag]] ==
    [["acid-0", "leader", "running", 1, null], ["acid-1", "sync_standby", "streaming", 1, 0]]'
  shows acid-0 /patroni '.state == "running" and .server_version > 130000 and (.cluster_unlocked | not) and
    (.patroni.version | test("^[0-9]+(\\.[0-9]+){2}$") and (split(".") | map(tonumber)) >= [3, 0, 4])'
  shows acid-0 /config '.postgresql.parameters.max_connections == "110" and .synchronous_mode == true'

  say "a cluster without a mode, as from an earlier image, gets a boolean, too"
  rest acid-0 PATCH /config '{"synchronous_mode": null, "loop_wait": 1}'
  await 60 shows acid-0 /config '.loop_wait == 1 and .synchronous_mode == true'

  say "a parameter that needs a restart"
  rest acid-0 PATCH /config '{"postgresql": {"parameters": {"max_connections": "120"}}, "standby_cluster": null}'
  for pod in acid-1 acid-0; do
    await 60 shows "$pod" /patroni .pending_restart
    rest "$pod" POST /restart '{"restart_pending": true}'
  done
  await 60 service_says acid "SHOW max_connections" 120

  say "switchover"
  await 60 shows acid-0 /cluster '.members[1] | .state == "streaming" and .role == "sync_standby"'
  rest acid-0 POST /switchover '{"leader": "acid-0", "member": "acid-1", "scheduled_at": ""}'
  await 60 has_roles acid-1 acid-0
  await 60 is_served_by acid acid-1
  k scale statefulset acid --replicas=0
}

say "with Endpoints"
operate ""
say "with ConfigMaps"
operate true
