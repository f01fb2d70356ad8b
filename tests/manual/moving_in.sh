#!/usr/bin/env bash
# moving_in.sh BIN: runs the logical recipe of the manual's page "Moving in", as the page prints it.
# The old server is plain PostgreSQL, and its role is no superuser. The new cluster has two nodes.
set -uo pipefail
BIN=$1 STORE=sqlite TTL=30 REPLICATION_SETTINGS='' SCENARIO=moving_in
here=$(cd "$(dirname "$0")" && pwd)
source "$here/../../examples/cluster.sh"
source "$here/../integration/checks.sh"
page=$here/../../libspilo/manual/moving-in.md
PATH=$PG_BIN:$PATH

block() { # block NUMBER: prints that block of the page, without the indentation of its list
  awk -v wanted="$1" '/^ *```/ { ++fences; next }
    fences == 2 * wanted - 1 { sub(/^   /, ""); print }' "$page"
}
follow() { eval "$(block "$1")"; }
ask() { psql -XAtq -v ON_ERROR_STOP=1 "$1" -c "$2"; }
answers() { [ "$(ask "$1" "$2")" = "$3" ]; }

stop_old_server() {
  local status=$?
  [ ! -f "$WORK/old/postmaster.pid" ] || as_user pg_ctl stop -s -m immediate -D "$WORK/old"
  return $status
}
trap 'stop_old_server; finish' EXIT

start_old_server() {
  local port
  free_port port
  as_user initdb -D "$WORK/old" -U postgres -E UTF8 --locale=C --no-sync \
    --auth-local=trust --auth-host=scram-sha-256 >/dev/null || die "initdb has failed"
  need "the old server starts" as_user pg_ctl start -s -D "$WORK/old" -l "$WORK/old/log" \
    -o "-p $port -k $WORK/old -c listen_addresses=127.0.0.1 -c wal_level=logical -c fsync=off"
  echo '*:*:*:app:seKret' | as_user sh -c "umask 077; cat >$WORK/old.pgpass"
  provider="host=$WORK/old port=$port user=postgres"
  OLD="host=127.0.0.1 port=$port dbname=app user=app passfile=$WORK/old.pgpass"
}

# The key of `deferred` can't identify a row. `pending` has never been refreshed, and must stay so.
# The view `a_double` comes first by name, but reads `totals`. The role can't publish `settings`,
# which belongs to an extension.
create_old_database() {
  ask "$provider" "CREATE ROLE app LOGIN REPLICATION PASSWORD 'seKret'" &&
    ask "$provider" 'CREATE DATABASE app OWNER app' &&
    ask "$provider dbname=app" "CREATE EXTENSION hstore; CREATE TABLE settings (name text);
      ALTER EXTENSION hstore ADD TABLE settings" &&
    ask "$OLD" "
      CREATE TABLE orders (id serial PRIMARY KEY, amount int, notes hstore);
      CREATE SCHEMA \"Odd.Name\";
      CREATE TABLE \"Odd.Name\".\"a*b c\" (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY);
      CREATE TABLE visits (page text);
      CREATE TABLE deferred (id int PRIMARY KEY DEFERRABLE);
      CREATE TABLE indexed (id int NOT NULL UNIQUE);
      ALTER TABLE indexed REPLICA IDENTITY USING INDEX indexed_id_key;
      CREATE TABLE parted (id int PRIMARY KEY) PARTITION BY RANGE (id);
      CREATE TABLE part PARTITION OF parted DEFAULT;
      CREATE UNLOGGED TABLE cache (id serial, \"order\" int REFERENCES orders);
      CREATE SEQUENCE tickets;
      CREATE MATERIALIZED VIEW totals AS SELECT sum(amount) FROM orders;
      CREATE MATERIALIZED VIEW a_double AS SELECT 2 * sum FROM totals;
      CREATE MATERIALIZED VIEW pending AS TABLE orders WITH NO DATA"
}
work() { # the application
  ask "$OLD" "
    INSERT INTO orders (amount, notes) SELECT n, 'a=>b' FROM generate_series(1, 1000) n;
    INSERT INTO \"Odd.Name\".\"a*b c\" DEFAULT VALUES;
    INSERT INTO visits VALUES ('a'), ('b'); DELETE FROM visits WHERE page = 'a';
    UPDATE visits SET page = page || 'c';
    INSERT INTO deferred VALUES (nextval('tickets')); UPDATE deferred SET id = id + 100;
    INSERT INTO indexed VALUES (nextval('tickets')); UPDATE indexed SET id = id + 100;
    INSERT INTO parted VALUES (nextval('tickets'));
    INSERT INTO cache (\"order\") SELECT max(id) FROM orders;
    DO \$\$BEGIN PERFORM lo_from_bytea(0, 'picture'); END\$\$;
    REFRESH MATERIALIZED VIEW totals; REFRESH MATERIALIZED VIEW a_double"
}
# Prints schema, owners, rows, sequences and large objects. The order of rows does not count.
contents() {
  pg_dump "$1" | grep -vE '^\\(un)?restrict ' | sort && ask "$1" 'TABLE a_double'
}

cluster_create n1 n2
cluster_start
start_old_server
need "the old database is created" create_old_database
need "the new role is created" sql "$LEADER" 'CREATE ROLE app LOGIN'
need "the new database is created" sql "$LEADER" 'CREATE DATABASE app OWNER app'
NEW="$(conninfo "$LEADER") dbname=app"
need "commits wait for the standby" soon answers "$NEW" \
  "SELECT sync_state FROM pg_stat_replication" quorum
mkdir "$WORK/home" && cd "$WORK/home" || exit

# The first block only sets OLD and NEW.
need "the page has five blocks" test "$(grep -c '^ *```sh' "$page")" = 5
follow 2 >keyless
check "the query names the tables without a key" test "$(sort keyless | xargs)" = 'deferred visits'
need "they get an identity" ask "$OLD" \
  'ALTER TABLE visits REPLICA IDENTITY FULL; ALTER TABLE deferred REPLICA IDENTITY FULL'
check "it then names no table" test -z "$(follow 2)"
need "the application works" work
need "the replication starts" follow 3
need "the application works during the first copy" work
need "the first copy ends" follow 4

# The last changes arrive only after the recipe has begun to wait for them.
need "the subscription pauses" ask "$NEW" 'ALTER SUBSCRIPTION move DISABLE'
need "its slot is inactive" soon answers "$OLD" 'SELECT active FROM pg_replication_slots' f
need "the application works for the last time" work
sleep() { ask "$NEW" 'ALTER SUBSCRIPTION move ENABLE' && command sleep "$@"; }
need "the last step succeeds" follow 5

contents "$OLD" >old.txt || die "the old database can't be read"
contents "$NEW" >new.txt || die "the new database can't be read"
check "both databases are equal" diff old.txt new.txt
check "a view without data stays so" answers "$NEW" \
  "SELECT relispopulated FROM pg_class WHERE relname = 'pending'" f
check "the old server keeps no slot" answers "$OLD" 'SELECT count(*) FROM pg_replication_slots' 0
