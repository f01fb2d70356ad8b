# Sourced by the tests of the rollout, after checks.sh.
# With the default ttl, a leader on a busy machine can lose its lease, and the tests count promotions.
# shellcheck disable=SC2034
patient=settings.ttl=40,settings.retry_timeout=15,resources.requests.cpu=100m

nodes() { k get pods -l app.kubernetes.io/name=spilo,app.kubernetes.io/instance=db "$@"; }
uids() { nodes -o 'jsonpath={range .items[*]}{.metadata.uid}{"\n"}{end}' | sort; }
replaced_since() { comm -23 <(echo "$1") <(uids) | wc -l; } # replaced_since UIDS
has_replaced() { [ "$(replaced_since "$1")" = "$2" ]; }     # has_replaced UIDS NUMBER
on_each() { for pod in $(nodes -o name); do k exec "$pod" -- psql -XAtqc "$1"; done | xargs; }
setting() { k exec service/db -- spiloctl show-config -f json | jq -r ".$1"; }
job_pod() { k get pods -l app.kubernetes.io/name=spilo-hook --field-selector status.phase=Running -o name | grep db-rollout; }
job_says() { k logs "$(job_pod)" | grep -F "$1"; }

leads() { [ "$(leader)" = "$1" ]; }
# A switchover can succeed after its command has given up.
hands_over() { leads "$1" || k exec service/db -- spiloctl switchover --force --candidate "$1"; }
lead() { await 300 hands_over "$1" && await 60 leads "$1" && await 300 is_whole "$2"; } # lead POD NODES

# rolls_in_order COMMAND…: the command replaces all Pods, the leader's last, with one promotion.
rolls_in_order() {
  local before old first
  before=$(uids) old=$(leader) first=$(timeline)
  "$@"
  same "replaced Pods" "$(replaced_since "$before")" "$(wc -l <<<"$before")"
  same "the youngest Pod" "$(nodes --sort-by .metadata.creationTimestamp -o name | tail -n 1)" "pod/$old"
  same "promotions" $(($(timeline) - first)) 1
}
