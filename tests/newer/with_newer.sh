#!/usr/bin/env bash
# with_newer.sh COMMAND…: runs a test with the servers that install_newer (../support/install.sh) has unpacked. Without such servers
# the exit status is 77, which ctest shows as skipped.
set -eu
source "$(dirname "$0")/../support/install.sh"
[ -d "$newer_root" ] || missing_from_debian "the set of newer servers"
PG_BIN=$(echo "$newer_root"/usr/lib/postgresql/*/bin)
export PG_BIN SPILO_TEST_PG_BIN=$PG_BIN
export SPILO_TEST_ETCD=$newer_root/usr/bin/etcd SPILO_TEST_ZOOKEEPER=$newer_root/usr/share/java
export PATRONI=$newer_root/usr/lib/python3/dist-packages
export PATH=$newer_root/usr/bin:$PATH
exec "$@"
