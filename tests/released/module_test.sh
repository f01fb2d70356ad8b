#!/usr/bin/env bash
# module_test.sh BIN FOLDER: the module reads the markers and the reports of a release, as it must
# in a rolling update. record_module.sh has made the folder's files.
set -uo pipefail
BIN=$(realpath "$1") SCENARIO=released_module
source "$(dirname "$0")/module_server.sh"

need "the archive unpacks" as_user tar -xJ --no-same-owner -C "$WORK/n1" <"$2/module.tar.xz"
need "the server recovers" start_server
check "the sessions and the verdicts are those of the release" \
  play_router released_router.py "$2/module.json"
exit $failed
