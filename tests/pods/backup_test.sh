#!/usr/bin/env bash
# backup_test.sh BUILD_DIR: the values `backups` and `clone` of the chart, and its checks that protect existing data.
set -euo pipefail
# shellcheck source=checks.sh
source "$(dirname "$0")/checks.sh"
in_cluster 1
install() { h install "$1" "$chart" --set "nodes=1,resources=null,router.enabled=false,$2" --wait --timeout 10m >/dev/null; }

say "backups go to a claim"
k create -f - <<<'{"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "shared"},
  "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}}'
install db backups.claim=shared
has_backup() { k exec db-0 -- pgbackrest info | grep "full backup"; }
await 300 has_backup
query "CREATE TABLE precious AS SELECT generate_series(1, 1000) AS id"
moment=$(query "SELECT clock_timestamp()")
query "DELETE FROM precious WHERE id > 10"
last=$(query "SELECT pg_walfile_name(pg_switch_wal())")
await 120 answers "SELECT last_archived_wal >= '$last' FROM pg_stat_archiver" t

say "a clone shows an earlier moment"
install rescue "backups.claim=shared,clone.release=db,clone.time=$moment"
await 120 answers "SELECT count(*), pg_is_in_recovery() FROM precious" "1000|f" rescue

say "a clone of the running server, with passwords of the user"
k create secret generic source --from-literal CLONE_USER=standby \
  --from-literal "CLONE_PASSWORD=$(secret_of db-passwords PGPASSWORD_STANDBY)"
k create secret generic own --from-literal PGPASSWORD_SUPERUSER=one --from-literal PGPASSWORD_STANDBY=two
install copy "clone.host=db.$namespace.svc,envSecret=source,passwordSecret=own"
copied() { [ "$(k exec db-0 -- env PGPASSWORD=one psql -h copy -XAtc "SELECT count(*) FROM precious")" = 10 ]; }
await 120 copied
uninstall rescue
uninstall copy

say "fewer nodes must not remove the leader"
upgrade --set nodes=2
await 300 is_whole 2
lead() { await 120 k exec service/db -- spiloctl switchover --force --candidate "$1" && await 60 is_led_by "$1" && await 300 is_whole 2; }
is_led_by() { [ "$(leader)" = "$1" ]; }
lead db-1
helm_refuses "nodes=1 would remove the leader db-1" upgrade db "$chart" --reuse-values --set nodes=1
lead db-0
upgrade --set nodes=1

say "old volumes need their passwords"
uninstall db
k get secret db-passwords -o json | jq '.metadata = {name: "kept"}' | k create -f -
k delete secret db-passwords
helm_refuses "the volume data-db-0 exists, but the Secret db-passwords does not" install db "$chart"

say "an install over old state writes its settings"
install db backups.claim=shared,passwordSecret=kept,settings.ttl=17
same "the ttl" "$(k exec db-0 -- spiloctl show-config -f json | jq .ttl)" 17
await 120 answers "SELECT count(*) FROM precious" 10

say "a release that has lost everything but the claim comes back under its name"
query "CREATE TABLE newest ()" # without new WAL, there is no file to wait for
last=$(query "SELECT pg_walfile_name(pg_switch_wal())")
await 120 answers "SELECT last_archived_wal >= '$last' FROM pg_stat_archiver" t
commands=$(h get notes db | grep ' delete ')
uninstall db
eval "$commands"
install db backups.claim=shared,clone.release=db
await 120 answers "SELECT count(*) FROM precious" 10
