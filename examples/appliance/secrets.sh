#!/usr/bin/env bash
# secrets.sh [DIRECTORY]: writes what compose.yaml needs before its first start: random passwords
# into .env, and certificates into secrets/. Only you can read them. The script keeps each value
# that .env or the environment has. DIRECTORY is where it writes; default: beside compose.yaml.
set -euo pipefail
[[ ${1:-} != -* ]] || { sed -n '2,/^set /s/^# //p' "$0"; exit 0; }
cd "${1:-$(dirname "$0")}"
umask 077
touch .env
chmod 600 .env
[ -z "$(tail -c 1 .env)" ] || echo >>.env

value() { printenv "$1" || sed -nE "s/^(export )?$1=//p" .env | tail -n 1 | tr -d "\"'\r"; }
add() { [ -n "$(value "$1")" ] || echo "$1=$2" >>.env; }

# docker-compose 1 refuses the project's name in compose.yaml.
add COMPOSE_PROJECT_NAME spilo
project=$(value COMPOSE_PROJECT_NAME)
if ! volumes=$(docker volume ls -q 2>&1); then
  if [[ ${volumes,,} = *"permission denied"* ]]; then
    echo "docker refuses this user, so the script can't look for an existing cluster." \
      "Run it as the user that runs Compose." >&2
    exit 1
  fi
  volumes=$(podman volume ls -q 2>/dev/null) ||
    echo "docker does not answer. If a cluster has run here before," \
      "write its passwords into .env." >&2
fi

if grep -qx "${project}_n[123]" <<<"$volumes" &&
  { [ -z "$(value PGPASSWORD_SUPERUSER)" ] || [ ! -e secrets/etcd.crt ]; }; then
  # Up to release 0.4, compose.yaml had these defaults. Others would lock the applications out.
  add PGPASSWORD_SUPERUSER change-me
  add PGPASSWORD_STANDBY change-me-too
  add SHOP_PASSWORD change-me-three
  [ -z "$(value ROUTER_PASSWORD)" ] || add ROUTER_POOLING true
  echo "The volumes of $project exist, so .env has the passwords of earlier releases unless you" \
    "had set others. Check them, and replace each one that begins with change-me." >&2
fi
for name in PGPASSWORD_SUPERUSER PGPASSWORD_STANDBY SHOP_PASSWORD ROUTER_PASSWORD; do
  password=$(openssl rand -hex 16)
  add "$name" "$password"
done

# certificate NAME HOSTS: the certificate is its own CA. The containers' users must read the files,
# so the directory protects them.
certificate() {
  local file=secrets/$1 said
  # Compose creates a directory in place of a missing file.
  [ ! -d "$file.crt" ] || rmdir "$file.crt" "$file.key"
  [ -s "$file.crt" ] ||
    said=$(openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 10950 \
      -subj "/CN=$1" -addext "subjectAltName=$2" -keyout "$file.key" -out "$file.crt" 2>&1) ||
    { echo "$said" >&2; exit 1; }
  chmod 644 "$file".{key,crt}
}
mkdir -p secrets
chmod 700 secrets
certificate etcd IP:10.77.0.2,IP:127.0.0.1 # also for etcd's clients
certificate server "DNS:localhost,IP:127.0.0.1,DNS:router,IP:10.77.0.4,DNS:$HOSTNAME"
# Compose refuses to start without this line. It would create directories for missing files.
add SECRETS_DIRECTORY ./secrets
echo "The passwords are in $PWD/.env. Keep a copy of this file."
