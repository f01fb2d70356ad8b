#!/usr/bin/env bash
# story_test.sh BUILD_DIR: the chart in Pods, from an install without values to an upgrade, a deleted leader and an API server that is away.
set -euo pipefail
# shellcheck source=checks.sh
source "$(dirname "$0")/checks.sh"
hostile=$(realpath "$(dirname "$0")/hostile.yaml")
in_cluster 3

say "install without values"
notes=$(h install db "$chart" --wait --timeout 10m)
await 300 is_whole 3
same "machines" "$(for pod in db-0 db-1 db-2; do node_of "$pod" && echo; done | sort | xargs)" "n1 n2 n3"
same "psql of the notes" "$(eval "$(grep -e '-- psql$' <<<"$notes") -At" <<<'SELECT pg_is_in_recovery()')" f
password=$(eval "$(grep PGPASSWORD_APP <<<"$notes")")
# recovers SERVICE ANSWER: an application asks the server behind this name whether it is a replica.
recovers() { [ "$(k exec db-0 -- env "PGPASSWORD=$password" psql -h "$1.$namespace.svc" -U app -XAtc 'SELECT pg_is_in_recovery()')" = "$2" ]; }
await 60 recovers db f
await 60 recovers db-replicas t
await 60 k exec db-0 -- env "PGPASSWORD=$password" psql "$(grep -o 'host=db-router.*' <<<"$notes")" -c "SELECT 1"
same "silence_timeout" "$(k exec db-0 -- spiloctl show-config -f json | jq .silence_timeout)" '"500ms"'
same "evictions that the budget allows" "$(field pdb/db .status.disruptionsAllowed)" 1
await 60 answers "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum'" 2
await 60 k exec db-0 -- spiloctl doctor --accept guard-priority,wal-archive
start_client

say "an upgrade changes settings and parameters, and restarts all Pods"
upgrade --values "$hostile" --set synchronousMode=quorum,parameters.max_connections=123
await 300 is_whole 3
await 60 answers "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum'" 2
same "a parameter of the cluster" "$(query "SHOW max_connections")" 123
same "a parameter of the node" "$(query "SHOW log_line_prefix")" 'a: b" '\'' # {{ fail 1 }} $(SCOPE) $$ `id` \ <é> %p '
same "a setting" "$(k exec db-0 -- spiloctl show-config -f json | jq -r .postgresql.parameters.application_name)" '$(SPILO_CONFIGURATION) $$ '\'' "'
await 60 recovers db f

say "a deleted leader hands over"
old=$(leader)
k delete pod "$old"
await 60 leader_is_not "$old"
await 300 is_whole 3
await 60 goes_on "$(rows)"

say "the primary outlives its lease while the API server is away"
address=$(field "pod/$(leader)" .status.podIP) started=$(query "SELECT pg_postmaster_start_time()")
in_failsafe_mode() { curl -sf -m 5 "http://$address:8008/metrics" | grep '^patroni_failsafe_mode_is_active.* 1$'; }
"$cluster" kill-api
await 60 in_failsafe_mode
failed_probes=0
lease_is_long_over() { # the ttl is 10 s
  curl -sf -m 5 "http://$address:8008/{liveness,primary}" --fail-early || failed_probes=$((failed_probes + 1))
  curl -s -m 5 "http://$address:8008/patroni" | jq -en 'input | now - .dcs_last_seen > 20'
}
await 120 lease_is_long_over
same "failed probes of the primary" "$failed_probes" 0
"$cluster" start-api
await 300 is_whole 3
await 60 goes_on "$(rows)"
same "start of the primary" "$(query "SELECT pg_postmaster_start_time()")" "$started"
same "restarts of containers" "$(field pods '.items[*].status.containerStatuses[0].restartCount')" "0 0 0 0 0 0 0 0"
same "lost rows" "$(lost_rows)" 0
say "done"
