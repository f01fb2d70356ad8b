# Sourced by scenario.sh, in a mount namespace: WAL fills the disk of n1 while the archive is away.

n1_writes_wal() { sql n1 "insert into filler values (1); select from pg_switch_wal()" 2>/dev/null; }
fill_disk_of_n1() {
  local free
  touch "$WORK/away"
  for _ in {1..12}; do n1_writes_wal; done
  sql n1 checkpoint
  free=$(df -B1 --output=avail "$WORK/n1" | tail -n 1)
  fallocate -l $((free - 3500000)) "$WORK/n1/ballast"
  # One statement is faster than the agent's handover, so PostgreSQL crashes.
  need "n1 crashes" \
    eval '! sql n1 "select pg_logical_emit_message(false, chr(120), repeat(chr(120), 50000000))"'
}

scenario_full_disk() {
  [ -z "$WORK" ] || end_cluster
  WAL_SEGMENT_MB=1 cluster_create n1 n2
  mount -t tmpfs -o "size=100m,uid=$(as_user id -u)" tmpfs "$WORK/n1" || machine_lacks tmpfs
  as_user mkdir "$WORK/archive"
  "$here/../manual/merge_yaml.py" "$WORK/n1.yml" <<<"postgresql: {parameters: {archive_mode: 'on',
    archive_command: 'test ! -e $WORK/away && cp %p $WORK/archive/%f'}}"
  node_start n1
  need "n1 leads" soon leader_is n1
  sql n1 "create table filler (i int)"

  fill_disk_of_n1
  rm "$WORK/away"
  need "a node alone accepts writes again" soon n1_writes_wal
  rm "$WORK/n1/ballast"

  node_start n2
  need "n2 streams" soon replicas_stream
  set_config '{"primary_start_timeout": 0, "maximum_lag_on_failover": 100000000}' \
    primary_start_timeout
  fill_disk_of_n1
  need "n2 takes over" soon leader_is n2
  rm "$WORK/away"
  need "n1 frees the room, and recovers" soon logged_since n1 0 "rejoin n2: rewind"
  rm "$WORK/n1/ballast" # pg_rewind copies wal_keep_size, which is more than this disk's WAL
  check "n1 rejoins" soon replicas_stream
  stop_agent n1
  umount -l "$WORK/n1"
}
