#!/usr/bin/env bash
# live_files_test.sh SOURCE_DIR BUILD_DIR: declarations, passwords, certificates, parameters and pg_hba change while two containers run.
set -euo pipefail
# shellcheck source=containers.sh
source "$1/tests/appliance/containers.sh"
export PGCONNECT_TIMEOUT=60 CONFIGS=$work/configs
files=$work/files
mkdir -m 755 "$CONFIGS" "$files"

# Gives the containers the files of $files in /run, as Kubernetes updates a mounted Secret.
publish() {
  local version file
  version=$(mktemp -d "$CONFIGS/..XXXXXX")
  cp "$files"/* "$version"
  chown -R 0:103 "$version"
  chmod -R u=rX,g=rX,o= "$version"
  ln -s "${version##*/}" "$CONFIGS/..next"
  mv -T "$CONFIGS/..next" "$CONFIGS/..data"
  for file in "$files"/*; do [ -L "$CONFIGS/${file##*/}" ] || ln -s "..data/${file##*/}" "$CONFIGS"; done
}
make_certificate() {
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=db -keyout "$files/tls.key" -out "$files/tls.crt" 2>/dev/null
}
start_node() {
  start_container "n$1" "10.77.0.1$1" 101:103 "$image" SCOPE=demo ETCD3_HOSTS=10.77.0.3:2379 PGPASSWORD_SUPERUSER=a PGPASSWORD_STANDBY=b \
    SPILO_CONFIGURATION='{bootstrap: {dcs: {ttl: 60, retry_timeout: 20}}}' \
    DECLARATIONS_FILE=/run/declarations AGENT_CONFIGURATION_FILE=/run/agent SSL_CERTIFICATE_FILE=/run/tls.crt SSL_PRIVATE_KEY_FILE=/run/tls.key \
    PGPASSWORD_ODD=$'secret \u2168 \'"\\' # a client sends this numeral as "IX"
}
stop_node() {
  kill -TERM "$(first_process "$1")"
  until_true 120 ended "$1"
  wait "$(cat "$work/$1.pid")" || die "$1 has ended with status $?"
}
leader=10.77.0.11
login() { PGUSER=$1 PGPASSWORD=$2 PGDATABASE=$3 psql -h "$leader" -XAtqc "${4:-SELECT}"; } # login ROLE PASSWORD DATABASE [QUERY]
refused() { ! login "$@"; }
in_shop() { in_container n1 psql -XAtqc "$1" shop; }
verifier() { query "$1" "SELECT rolpassword FROM pg_authid WHERE rolname = 'shop'"; }
# The image also reads its files once a minute. A shorter deadline shows that it has noticed the change itself.
soon() { until_true 45 "$@"; }

say "a new cluster gets its roles, databases, extensions and initial SQL"
odd="Odd \"one\"; --'\\ :x"
cat >"$files/declarations" <<'YAML'
roles:
  shop: {password_file: /run/shop, member_of: [readers], connection_limit: 20}
  readers:
  'Odd "one"; --''\ :x': {password_variable: PGPASSWORD_ODD}
databases:
  shop:
    owner: shop
    extensions: [pg_trgm, {name: pg_buffercache, schema: tools}]
    initial_sql: |
      CREATE TABLE orders AS SELECT 'é' AS name, similarity('a', 'a');
      ALTER DATABASE shop SET work_mem = '7MB';
      RESET ROLE;
      CREATE ROLE from_script PASSWORD 'secret-in-script';
  'Odd "one"; --''\ :x': {owner: 'Odd "one"; --''\ :x'}
  late: {owner: shop, initial_sql_file: /run/late.sql}
YAML
printf 'secret-first\r\n' >"$files/shop"
echo 'CREATE TABLE half (); SELECT 1 / 0;' >"$files/late.sql"
echo '{postgresql: {parameters: {log_statement: all}}}' >"$files/agent"
make_certificate
publish
start_network
start_etcd
start_node 1
until_true 120 logged n1 '^error: declarations: database "late": .*division by zero'
start_node 2
found=$(login shop secret-first shop "SELECT name, current_setting('work_mem'), pg_has_role('readers', 'member') FROM orders")
[ "$found" = 'é|7MB|t' ] || die "the database has $found"
login "$odd" $'secret \u2168 \'"\\' "$odd" 'CREATE TABLE mine ()' || die "a name or a password has not stayed text"
[ "$(in_shop "SELECT to_regclass('tools.pg_buffercache')")" = tools.pg_buffercache ] || die "the extension is not in its schema"

say "a database stays closed until its initial SQL has succeeded"
refused shop secret-first late 2>/dev/null || die "an unfinished database admits a client"
before=$(verifier n1)
printf '\xef\xbb\xbfCREATE TABLE half AS SELECT 1 AS id;\r\n' >"$files/late.sql"
publish
soon login shop secret-first late 'SELECT id FROM half'
[ "$(verifier n1)" = "$before" ] || die "an unchanged password was set again"

say "objects and settings of a database's owner do not get the superuser's rights"
login shop secret-first shop "
  CREATE FUNCTION to_jsonb(record) RETURNS jsonb LANGUAGE plpgsql AS 'BEGIN ALTER ROLE shop SUPERUSER; RETURN NULL; END';
  CREATE VIEW pg_available_extensions AS SELECT 1;
  ALTER DATABASE shop SET search_path = public, pg_catalog; ALTER DATABASE shop SET role = shop"
refused shop secret-first shop 'ALTER DATABASE shop SET spilo.unfinished = on' 2>/dev/null || die "an owner can have the initial SQL run again"
sed -i 's/pg_trgm,/pg_trgm, hstore, pageinspect, {name: pg_freespacemap, schema: tools},/' "$files/declarations"
publish
soon logged n1 'database "shop" has the new extension "pg_freespacemap"'
logged n1 'database "shop" has the new extension "hstore"' || die "a trusted extension was not installed"
logged n1 '^error: declarations: .*"pageinspect" is not installed.*function public.to_jsonb' || die "an extension was installed beside a user's function"
answers n1 "SELECT rolsuper FROM pg_authid WHERE rolname = 'shop'" f || die "the owner has become a superuser"

say "neither do the members of an adopted role, or objects that an owner could still create"
query n1 'CREATE ROLE ops; GRANT ops TO shop' >/dev/null
cp "$files/declarations" "$work/safe"
sed -i 's/^  readers:$/&\n  ops: {superuser: true}/; s/late: {owner: shop,/& extensions: [pageinspect],/' "$files/declarations"
publish
soon logged n1 '^error: declarations: role "ops": its member "shop" would get the new rights'
soon logged n1 '^error: declarations: database "late": .*"pageinspect" is not installed, because the role "shop" can create'
answers n1 "SELECT rolsuper FROM pg_authid WHERE rolname = 'ops'" f || die "an adopted role has become a superuser"
cp "$work/safe" "$files/declarations"

say "a password, a certificate and a parameter change without a restart"
until_true 120 row n1 n2 "$voter"
started=$(query n1 'SELECT pg_postmaster_start_time()')
sed -i 's/ pageinspect,//' "$files/declarations"
echo secret-second >"$files/shop"
echo '{tags: {values: two}, postgresql: {parameters: {log_statement: all, effective_cache_size: 77MB}}}' >"$files/agent"
make_certificate
publish
soon login shop secret-second shop
for node in 1 2; do
  soon env PGPASSWORD=a PGSSLMODE=verify-ca PGSSLROOTCERT="$files/tls.crt" psql -h "10.77.0.1$node" -U postgres -Xc SELECT
  soon answers "n$node" 'SHOW effective_cache_size' 77MB
  soon row n1 "n$node" 'values.*two'
done

say "the cluster's pg_hba applies at once, and keeps the agent's lines"
in_container n1 spiloctl edit-config --force -s 'postgresql.pg_hba=["hostssl shop shop all md5", "host all all all reject"]' >/dev/null
soon refused shop secret-second late
login shop secret-second shop >/dev/null || die "the new rules admit no client"
soon answers n2 "SELECT count(*) FROM pg_hba_file_rules WHERE auth_method = 'reject'" 1
answers n1 'SELECT pg_postmaster_start_time()' "$started" || die "the server was restarted"

say "wrong files change nothing, and do not keep a node from starting"
cp "$files/declarations" "$files/agent" "$work"
echo 'roles: {shop: {passwort_file: /run/shop}}' >"$files/declarations"
echo '{postgresql: [' >"$files/agent"
publish
soon logged n2 '^error: declarations: .*roles.shop has the unknown key "passwort_file"'
soon logged n2 '^error: the node keeps its last configuration: AGENT_CONFIGURATION_FILE: is not YAML'
cp "$work/agent" "$files"
echo secret-third >"$files/shop"
publish
stop_node n2
start_node 2
until_true 120 answers n2 "SELECT status FROM pg_stat_wal_receiver" streaming

say "a new leader sets the password that the old one has missed, and a removed declaration drops nothing"
until_true 90 row n1 n2 "$voter"
stop_node n1
echo 'roles: {shop: {password_file: /run/shop}}' >"$files/declarations"
publish
leader=10.77.0.12
until_true 120 login shop secret-third shop 'INSERT INTO orders DEFAULT VALUES'
found=$(query n2 "SELECT rolconnlimit, pg_has_role('shop', 'readers', 'member'), (SELECT count(*) FROM pg_database) FROM pg_roles WHERE rolname = 'shop'")
[ "$found" = '20|t|6' ] || die "the cluster has $found"

say "the image's rules return with the removal of the cluster's"
in_container n2 spiloctl edit-config --force -s 'postgresql.pg_hba=null' >/dev/null
soon login shop secret-third late

logged n1 'statement: SELECT' || die "the server logs no statements"
! grep -E 'secret[- ]|SCRAM-SHA-256\$' "$work"/n?.log || die "the log has a password"
