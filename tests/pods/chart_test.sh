#!/usr/bin/env bash
# chart_test.sh BUILD_DIR: what Helm alone can tell of the chart. It needs no cluster and no rights.
set -euo pipefail
# shellcheck source=checks.sh
source "$(dirname "$0")/checks.sh"
# shellcheck source=../support/install.sh
source "$examples/../tests/support/install.sh"
helm=$(kubernetes_program helm) || { echo "helm is missing; put it into the PATH, or install micromamba"; exit 77; }
export KUBECONFIG=/dev/null

"$helm" lint --strict --quiet "$chart"

# refused VALUES TEXT [RELEASE]: Helm refuses these values with a message that has TEXT.
refused() {
  local said
  ! said=$("$helm" template "${3:-db}" "$chart" --set "$1" 2>&1) || die "$1 was accepted"
  [[ $said = *"$2"* ]] || die "the refusal of $1 does not say '$2': $said"
}
refused nodes=0 nodes
refused nodes=16 nodes
refused nodes=three nodes
refused replicas=3 replicas
refused synchronousMode=maybe synchronousMode
refused volume.size=10 size
refused user=0 user
refused "image=a b" image
refused "parameters.a b=1" "a b"
refused parameters.work_mem.deep=1 work_mem
refused spread.zones=always zones
refused backups.repository=ftp://host/path repository
refused backups.schedule=nightly schedule
refused backups.repository=s3://bucket,backups.claim=shared "keep one of them"
refused "backups.claim=shared,clone.release=old,clone.time=2026-05-06 07:08:00" time
refused clone.release=old "set backups.repository or backups.claim"
refused clone.release=old,clone.host=old "keep one of them"
refused "backups.claim=shared,clone.release=db,clone.time=2026-05-06 07:08:00+00" backups.suffix
refused "clone.time=2026-05-06 07:08:00+00" "without clone.release"
refused env.SCOPE=other "is set by the chart"
refused env.AWS_SECRET_ACCESS_KEY=key envSecret
refused env.PGPASSWORD_SUPERUSER=word passwordSecret
refused nodes=3 "begin it with a letter" 1db

# has VALUES LINE…: the variables of the image have these lines.
has() {
  local line variables
  variables=$("$helm" template db "$chart" --namespace shop --set "$1" --show-only templates/environment.yaml)
  for line in "${@:2}"; do [[ $variables = *"$line"* ]] || die "$1 does not give $line: $variables"; done
}
has backups.repository=s3://b/p/,backups.retain=0 '"WALG_S3_PREFIX": "s3://b/p/shop-db"' '"BACKUP_NUM_TO_RETAIN": "0"'
has backups.repository=azure://c,clone.release=db,clone.namespace=old '"CLONE_WALG_AZ_PREFIX": "azure://c/old-db"'
has env.AWS_WEB_IDENTITY_TOKEN_FILE=/token '"AWS_WEB_IDENTITY_TOKEN_FILE": "/token"'
has synchronousMode=false '\"synchronous_mode\":false'
has nodes=3 '\"dcs\":{}'
