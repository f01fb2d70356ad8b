#!/usr/bin/env bash
# Checks the types in the scripts of the status page.
command -v tsc >/dev/null || { echo "tsc is missing; install the package node-typescript"; exit 77; }
exec tsc -p "$(dirname "$0")/../../libspilo/src/status_page/web/jsconfig.json"
