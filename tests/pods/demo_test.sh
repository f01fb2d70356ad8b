#!/usr/bin/env bash
# demo_test.sh BUILD_DIR: runs the demonstration, which fails if a row is lost or the cluster does not heal.
set -euo pipefail
# shellcheck source=checks.sh
source "$(dirname "$0")/checks.sh"
skip_without_cluster 3
exec "$examples/kubernetes/demo.sh"
