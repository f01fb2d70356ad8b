#!/usr/bin/env bash
# secrets_test.sh SOURCE_DIR: what secrets.sh writes for a new cluster, and for an existing one.
set -Eeuo pipefail
script=$(realpath "$1")/examples/appliance/secrets.sh
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
trap 'echo "FAILED in line $LINENO: $BASH_COMMAND" >&2' ERR
cd "$work"
mkdir bin new other old denied
printf '#!/bin/sh\necho "$VOLUMES"\nexit "${STATUS:-0}"\n' >bin/docker
chmod +x bin/docker
# secrets DIRECTORY VARIABLE=VALUE…
secrets() { env -i PATH="$work/bin:$PATH" "${@:2}" "$script" "$1"; }

echo "a new cluster gets private, random passwords, and keeps them"
secrets new VOLUMES=other_n1
secrets other
[ "$(cat {new,other}/.env | grep -E 'PASSWORD.*=[0-9a-f]{32}$' |
  cut -d = -f 2 | sort -u | wc -l)" = 8 ]
[ "$(stat -c %a new/.env new/secrets | xargs)" = '600 700' ]
[ "$(cat new/secrets/{etcd,server}.key | grep -c 'BEGIN PRIVATE KEY')" = 2 ]
cp -r new before
secrets new VOLUMES=spilo_n1
diff -r before new

echo "a cluster of release 0.4 keeps its passwords and its pooled ports"
printf 'COMPOSE_PROJECT_NAME=db\nPGPASSWORD_SUPERUSER=mine\nROUTER_PASSWORD=r' >old/.env
secrets old VOLUMES=db_n2 SHOP_PASSWORD=exported
diff old/.env - <<'END'
COMPOSE_PROJECT_NAME=db
PGPASSWORD_SUPERUSER=mine
ROUTER_PASSWORD=r
PGPASSWORD_STANDBY=change-me-too
ROUTER_POOLING=true
SECRETS_DIRECTORY=./secrets
END

echo "a user who can't list the volumes gets no new passwords"
if secrets denied VOLUMES='Got permission denied' STATUS=1; then false; fi
if grep PASSWORD denied/.env; then false; fi
if grep -E 'PASSWORD[A-Z_]*:-[^}]' "${script%/*}/compose.yaml"; then false; fi
