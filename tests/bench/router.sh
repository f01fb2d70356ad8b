#!/usr/bin/env bash
# router.sh BIN [OPTION…]: starts three nodes on loopback, and runs router.py on them.
set -uo pipefail
here=$(cd "$(dirname "$0")" && pwd)
BIN=$(realpath "$1") STORE=sqlite TTL=30 LOOP_WAIT=5 RETRY_TIMEOUT=10 PATH=$PATH:/usr/sbin
REPLICATION_SETTINGS='synchronous_mode: quorum'
shift
source "$here/../../examples/cluster.sh"
trap cluster_destroy EXIT
trap 'exit 130' INT TERM
ulimit -n 8192 || die "the benchmark needs 8192 descriptors"

cluster_create n1 n2 n3
install -D -t "$WORK/bin" "$BIN"/{spilod,spilo-guard,spilo-module-*.so,spiloctl,spilo-router}
BIN=$WORK/bin
as_user openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=bench \
  -keyout "$WORK/tls.key" -out "$WORK/tls.crt" 2>"$WORK/openssl.log" || die "no certificate"
admit_router seKret-of-router
sed -i "s/max_connections: 50/max_connections: 1200/
  s|shared_buffers:|ssl: on, ssl_cert_file: $WORK/tls.crt, ssl_key_file: $WORK/tls.key, &|" \
  "$WORK"/n?.yml
cluster_start

ports=()
for _ in router status pgbouncer; do free_port port && ports+=("$port"); done
install -t "$WORK/bin" "$here/router.py"
cd "$WORK" || exit
as_user env "PATH=$PG_BIN:$BIN:$PATH" "HOME=$WORK" "PGPASSWORD=$SUPERUSER_PASSWORD" \
  python3 "$BIN/router.py" --ports "${ports[@]}" "$@"
