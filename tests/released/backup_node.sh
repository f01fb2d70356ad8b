# Sourced by record_backups.sh and backups_test.sh: one node of PostgreSQL 15 with backups.
STORE=sqlite TTL=5
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
source "$here/../support/install.sh"
PG_BIN=$(major_programs 15)
source "$here/../../examples/cluster.sh"
source "$here/../integration/checks.sh"
source "$here/../integration/scenarios/backup.sh"

create_backup_node() {
  install_postgres_major 15 || missing_postgres 15
  WAL_SEGMENT_MB=1 cluster_create n1
  # Without compression, the archive of the whole repository is a third of the size.
  echo "backup: {repository: $WORK/repository, compression: none}" >>"$WORK/n1.yml"
}
start_backup_node() {
  (become setpriv --pdeathsig TERM "$BIN/spilo-backup" -c "$WORK/n1.yml" run \
    >>"$WORK/n1.log" 2>&1 </dev/null) &
  backup_service=$!
  disown $!
  node_start n1
  need "n1 leads" soon leader_is n1
}
