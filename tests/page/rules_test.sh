#!/usr/bin/env bash
# rules_test.sh file|chart: checks the alerts with promtool, as the file has them or as the Helm chart installs them.
set -euo pipefail
cd "$(dirname "$0")/../.."
source tests/support/install.sh
die() { echo "FAILED: $*" >&2; exit 1; }
promtool=$(prometheus_program promtool) || missing_from_debian promtool
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
rules=examples/prometheus/alerts.yml
values_of() { sed -n "s/^ *\(- \)\?$1: //p" "$2"; } # values_of KEY FILE

check_file() {
  local alert
  "$promtool" check config examples/prometheus/prometheus.yml
  "$promtool" test rules tests/page/alerts_test.yml
  for alert in $(values_of alert $rules); do
    grep -qx " *- alertname: $alert" tests/page/alerts_test.yml || die "no test lets $alert fire"
  done
  [ "$(values_of runbook_url $rules | grep -c '#')" = "$(values_of alert $rules | wc -l)" ] || die "an alert links to no paragraph"
  values_of runbook_url $rules | sed "s|.*|[runbook]($(realpath --relative-to="$work" .)/&)|" >"$work/runbooks.md"
  tests/tidy/links.py "$work/runbooks.md"
  # The chart replaces this selector. A metric without it would count the nodes of other releases.
  ! grep -v '^ *#' $rules | grep -P '\b(up|(patroni|spilo)_\w++)(?!\{job=~"(router-)?spilo\.\*"[,}])[ )[{]' || die "a metric has another selector"
}

# render VALUES: writes the objects to $work/objects, and the rules in them to $work/rules.yml.
render() {
  "$helm" template db examples/kubernetes/chart --namespace shop --set "monitoring.enabled=true,$1" \
    --show-only templates/monitoring.yaml >"$work/objects"
  sed -n '/^  groups:/,$s/^  //p' "$work/objects" >"$work/rules.yml"
  "$promtool" check rules "$work/rules.yml"
}
check_chart() {
  helm=$(kubernetes_program helm) || missing_from_conda Helm
  export KUBECONFIG=/dev/null
  [[ $("$helm" template db examples/kubernetes/chart) != *monitoring.coreos.com* ]] || die "the default needs the Prometheus operator"
  render monitoring.manualUrl=https://git.example/spilo/,monitoring.labels.release=metrics,router.enabled=true
  diff <(values_of alert $rules) <(values_of alert "$work/rules.yml") || die "the chart has other alerts"
  grep -q 'replacement: "spilo/shop/db"' "$work/objects" || die "the Pods do not get the job of the release"
  [ "$(grep -o 'job=[^}]*' "$work/rules.yml" | sed 's/,.*//' | sort -u | xargs)" = 'job=router-spilo/shop/db job=spilo/shop/db' ] ||
    die "the rules select another job"
  [ "$(grep -c '"release":"metrics"' "$work/objects")" = 3 ] || die "monitoring.labels has no effect"
  grep -q 'runbook_url: https://git.example/spilo/libspilo/manual/troubleshooting.md#' "$work/rules.yml" || die "monitoring.manualUrl has no effect"
  render nodes=1,router.enabled=false
  ! grep SpiloRouter "$work/rules.yml" || die "a release without routers has their alerts"
  ! grep SpiloNoFailoverCandidate "$work/rules.yml" || die "a single node would have this alert for ever"
}
"check_$1"
