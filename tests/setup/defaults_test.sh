#!/usr/bin/env bash
# defaults_test.sh BIN: spilod, spilo-setup, the image and the chart leave the safe defaults to the
# library. They differ only in the keys that are listed here, each for the reason beside it.
set -euo pipefail
top=$(cd "$(dirname "$0")/../.." && pwd)
# shellcheck source=../support/install.sh
source "$top/tests/support/install.sh"
PATH=$(realpath "$1"):$PATH
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
die() { echo "FAILED: $*" >&2; exit 1; }

# Turns a node's file into lines such as `a.b: value`, as the image prints them.
flat() {
  awk '/^ *(#|$)/ { next }
    /^ *- / { print path ": " $0; next }
    { match($0, /^ */); depth = RLENGTH / 2; key = $1; sub(/:$/, "", key); keys[depth] = key
      path = keys[0]; for (i = 1; i <= depth; ++i) path = path "." keys[i]
      sub(/^ *[^ ]+ */, ""); if ($0 != "") print path ": " $0 }' "$1"
}
print_config() {
  env -i PATH="$PATH" HOSTNAME=n1 POD_IP=10.0.0.1 PGPASSWORD_SUPERUSER=a PGPASSWORD_STANDBY=b "$@" \
    spilo-appliance --print-config
}

# check WAY KEY…: the way's first configuration of a cluster has only these keys.
check() {
  local keys risky='log_(min_duration_[a-z]+|statement|lock_waits|temp_files)\b|synchronous_commit'
  risky+='|fsync|no-data-checksums|host[^,]* trust|pooling: true|change-me'
  keys=$(IFS='|' && echo "${*:2}")
  ! sed -n 's/^bootstrap\.dcs\.//p' "$1" | grep -vE "^($keys): " || die "$1 has defaults of its own"
  grep -qE '^restapi\.authentication.*password' "$1" || die "$1 has no REST password"
  ! grep -E "$risky" "$1" || die "$1 is not safe"
}

spilod --generate-sample-config sample.yml
flat sample.yml |
  sed -E 's/: \{parameters: \{(max_connections: [0-9]+)\}\}$/.parameters.\1/' >sample
sizes='postgresql.parameters.max_[a-z_]+'
check sample "$sizes"

# spilo-setup knows that it has three machines, and a fast etcd.
spilo-setup create demo n{1=10.0.0.1,2=10.0.0.2,3=10.0.0.3} >/dev/null
flat demo/bundles/n1/etc/spilo/n1.yml >setup
check setup silence_timeout

# The image has no CA for its nodes, and keeps the tuning of the Spilo image.
of_image=("$sizes" x-image-defaults postgresql.channel_binding
  postgresql.parameters.{password_encryption,wal_compression,huge_pages,log_checkpoints}
  postgresql.parameters.{tcp_keepalives,autovacuum,log_autovacuum}'_[a-z_]+')
print_config SCOPE=demo ETCD3_HOSTS=10.0.0.9:2379 >image
check image "${of_image[@]}"

helm=$(kubernetes_program helm) || { echo "skipped: the chart, because Helm is missing"; exit 0; }
KUBECONFIG=/dev/null "$helm" template demo "$top/examples/kubernetes/chart" >objects
login=$(sed -n 's/.*RESTAPI_LOGIN, value: "\([a-z]*\)".*/\1/p' objects)
configuration=$(sed -n 's/\\//g; s/^  SPILO_CONFIGURATION: "\(.*\)"$/\1/p' objects)
print_config SCOPE=demo "RESTAPI_LOGIN=$login" "SPILO_CONFIGURATION=$configuration" >chart
check chart "${of_image[@]}" silence_timeout
grep -qF '\"pooling\": false' objects || die "the chart opens the pooled ports"
