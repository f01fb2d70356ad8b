#!/usr/bin/env bash
# with_own_mounts.sh COMMAND…: runs a test in a mount namespace, so that its mounts end with it.
set -eu
source "$(dirname "$0")/../support/skip.sh"
unshare --mount true || machine_lacks "root or mount namespaces"
exec unshare --mount "$@"
