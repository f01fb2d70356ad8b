#!/usr/bin/env bash
# prometheus_test.sh BIN: a real Prometheus scrapes a real cluster, with the files of examples/prometheus.
set -uo pipefail
BIN=$1 STORE=sqlite
here=$(cd "$(dirname "$0")" && pwd)
source "$here/../support/install.sh"
prometheus=$(prometheus_program prometheus) || missing_from_debian Prometheus
source "$here/../../examples/cluster.sh"
source "$here/../integration/checks.sh"
example=$here/../../examples/prometheus
port='' server=''
trap 'status=$?; [ -z "$server" ] || kill -9 "$server"; (exit "$status"); finish' EXIT

step() { SCENARIO=$1 && say "== $1 (${SECONDS}s)"; }
has_series() { http GET "$port" "/api/v1/query?query=$1" && [[ $HTTP_BODY = *'"value":'* ]]; }
alerts_are() { # alerts_are NAMES: exactly these alerts are pending or firing
  http GET "$port" /api/v1/alerts && [ "$(grep -oP '"alertname":"\K\w+' <<<"$HTTP_BODY" | sort -u | xargs)" = "$1" ]
}
fires() { has_series "ALERTS%7Balertname=%22$1%22,alertstate=%22firing%22%7D"; }

step "a healthy cluster"
cluster_create n1 n2
say "{\"last\": $EPOCHSECONDS, \"archived\": $EPOCHSECONDS}" >"$WORK/backup.json"
say "{\"last\": $EPOCHSECONDS}" >"$WORK/backup.json.verification"
sed -i "s|^postgresql:|&\n  backup_status: $WORK/backup.json|" "$WORK/n1.yml"
node_start n1
need "n1 leads" soon leader_is n1
node_start n2
need "n2 streams" soon replicas_stream
# Only the addresses, the times and the lack of routers differ from the example. rules_test.sh checks the times.
# The trend of the disk depends on the other tests.
sed "/# The routers/,\$d; s/15s/500ms/; s/targets: .*/targets: ['127.0.0.1:${REST_PORT[n1]}', '127.0.0.1:${REST_PORT[n2]}']/" "$example/prometheus.yml" >"$WORK/prometheus.yml"
sed 's/for: .*/for: 2s/; s/6 \* 3600/0/' "$example/alerts.yml" >"$WORK/alerts.yml"
free_port port
"$prometheus" "--config.file=$WORK/prometheus.yml" "--storage.tsdb.path=$WORK/metrics" "--web.listen-address=127.0.0.1:$port" 2>"$WORK/prometheus.out" &
server=$!
disown
while read -r metric; do
  need "the agents export $metric" soon has_series "$metric"
done < <(grep -oP '\w+(?=\{job=~"spilo)' "$example/alerts.yml" | sort -u)
need "no alert" soon alerts_are ""
need "each query of the dashboard has a result" \
  soon "$here/dashboard.py" "$example/dashboard.json" "$port" spilo-demo

step "no candidate"
node_kill n2 TERM
need "n2 ends" node_gone n2
need "the alerts tell the loss of the replica" soon alerts_are "SpiloAgentDown SpiloNoFailoverCandidate"

step "no leader"
say "tags: {nofailover: true}" >>"$WORK/n2.yml"
node_start n2
need "n2 streams" soon replicas_stream
need "the tag keeps n2 from being a candidate" soon alerts_are SpiloNoFailoverCandidate
node_kill n1 TERM
need "n1 ends" node_gone n1
need "SpiloNoLeader fires" soon fires SpiloNoLeader

step "a leader again"
sed -i '/^tags:/d' "$WORK/n2.yml"
node_kill n2 HUP
node_start n1
need "all alerts end" soon alerts_are ""
exit "$failed"
