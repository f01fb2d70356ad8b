#!/usr/bin/env bash
# up.sh [--restart]: starts the cluster of compose.yaml, and returns when it is ready. If it runs
# already, its nodes get a new image or changed variables one by one, and the router's clients only
# wait. With --restart, unchanged nodes restart, too. You can repeat the script at any time.
set -euo pipefail
fail() { echo "up.sh: $*" >&2; exit 1; }
recreate=()
case $* in
  "") ;;
  --restart) recreate=(--force-recreate) ;;
  -h | --help) sed -n '2,/^set /s/^# //p' "$0"; exit 0 ;;
  *) fail "unknown argument '$*'; see --help" ;;
esac
cd "$(dirname "$0")"

compose=(docker compose)
"${compose[@]}" version >/dev/null 2>&1 || compose=(docker-compose)
command -v "${compose[0]}" >/dev/null || fail "install the packages docker.io and docker-compose"
compose() { "${compose[@]}" "$@" </dev/null; }
inside() { compose exec -T "$@"; }

# await NODE COUNT: waits until the router and all nodes run, and COUNT standbys are synchronous.
# Prints the number of these standbys, and the leader's name.
await() {
  inside "$1" bash -c '
    ready() {
      members=$(spiloctl list -f tsv) && : <>/dev/tcp/10.77.0.4/6434 && pg_isready -q &&
        [ "$(grep -cP "\t(Leader\trunning|streaming)\t" <<<"$members")" -ge 3 ] &&
        leader=$(grep -P "Leader\t" <<<"$members" | cut -f 2) &&
        synchronous=$(grep -P " Standby\tstreaming" <<<"$members" | wc -l) &&
        [ "$synchronous" -ge "$0" ]
    }
    until ready 2>/dev/null; do
      [ $SECONDS -lt 600 ] || { spiloctl list >&2; exit 1; }
      sleep 1
    done
    echo "$synchronous $leader"' "$2" ||
    fail "the cluster is not ready, so no further node restarts. \`${compose[*]} logs $1\` in" \
      "$PWD tells why. \`${compose[*]} up -d\` there applies changes to all containers at once."
}

update_nodes() {
  local state synchronous leader node before changed=""
  state=$(await n1 0)
  read -r synchronous leader <<<"$state"

  for node in $(printf '%s\n' n1 n2 n3 | grep -vx "$leader") "$leader"; do
    # A mere stop also hands over, but does not wait for schema changes.
    if [ -n "$changed" ] && [ "${state#* }" = "$node" ]; then
      inside "$node" spiloctl switchover --leader "$node" --wait 600 --force ||
        fail "$node still leads, and has not restarted"
      await "$node" "$synchronous" >/dev/null
    fi
    before=$(compose ps -q "$node")
    compose up -d --no-deps "${recreate[@]}" "$node"
    [ "$(compose ps -q "$node")" = "$before" ] || changed=yes
    state=$(await "$node" "$synchronous")
  done
  [ -z "$changed" ] || echo "The router, HAProxy and etcd have kept running." \
    "\`${compose[*]} up -d\` in $PWD updates them, too, which closes their connections."
}

./secrets.sh
running=$(compose ps --services --filter status=running)
node=$(grep -m 1 -x 'n[123]' <<<"$running" || true)
# The nodes of release 0.4 have no certificate, which etcd now requires.
if [ -z "$node" ] || [ "$(inside "$node" sh -c 'test -e /run/server.crt || echo old')" = old ]; then
  compose up -d
  await n1 0 >/dev/null
else
  mapfile -t stopped < <(printf '%s\n' etcd haproxy router n1 n2 n3 | grep -vxF "$running")
  [ ${#stopped[@]} = 0 ] || compose up -d --no-deps "${stopped[@]}"
  update_nodes
fi
echo "The cluster is ready: psql -h localhost -p 6434 -U shop"
