# Sourced by scenario.sh: pgBackRest's own options, and backups from a replica. backup.sh,
# backup_problems.sh, restore.sh and restore_hazards.sh have the helpers.

wrong_option_is_refused() { # wrong_option_is_refused OPTION TEXT
  sed "s|archive-async: true|$1|" "$WORK/n1.yml" | as_user tee "$WORK/wrong.yml" >/dev/null
  check "$1 is refused" backup_refuses "$2" wrong list
}

scenario_backup_options() {
  local port settings
  [ -z "$WORK" ] || end_cluster
  WORK=$(mktemp -d "${TMPDIR:-/tmp}/spilo-cluster-XXXXXX")
  free_port port
  settings="from_replica: true, port: $port, keep: 1, $(distant_schedule)"
  mounted_cluster "$settings, pgbackrest: {archive-async: true, repo2-path: $WORK/far/demo}" n1 n2
  wrong_option_is_refused "archive-asink: true" "has no option archive-asink"
  wrong_option_is_refused "compress-level: much" "'much' is not valid"
  wrong_option_is_refused "repo2-type: s3" "requires option"
  need "the second repository gets a backup" soon test -e "$WORK/far/demo/backup/main/latest"
  sql n1 "create table numbers (i int)"
  archived_row n1 1
  check "the archiving is asynchronous" test -d "$WORK/n1/data.pgbackrest/archive/main/out"

  sed -i "s|keep: 1|&, schedule_incr: '* * * * *'|" "$WORK"/n?.yml
  kill -HUP "${BACKUP_SERVICE[@]}"
  need "the replica makes a backup" soon logged_since n2 0 "incremental backup to repo2 begins"
  need "in both repositories" soon eval "readlink '$WORK/far/demo/backup/main/latest' | grep I"
  check "the leader has made none" eval '! logged_since n1 0 "incremental backup"'
  archived_row n1 2
  check "it is restored" second_has 1,2 "the incr backup"

  need "a backup by hand" backup_on n1 now
  check "old backups expire in the second repository" \
    gives 1 eval "find '$WORK/far/demo/backup/main' -maxdepth 1 -name '*F' | wc -l"
  archived_row n1 3
  kill "${BACKUP_SERVICE[@]}"
  sed -i "s|^backup: .*|backup: {repository: $WORK/far}|" "$WORK/n1.yml"
  check "which restores alone" second_has 1,2,3 "from $WORK/far/demo"
}
