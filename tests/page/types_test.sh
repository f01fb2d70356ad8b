#!/usr/bin/env bash
# Checks the types in the scripts of the status page.
source "$(dirname "$0")/../support/skip.sh"
command -v tsc >/dev/null || missing_from_debian node-typescript
exec tsc -p "$(dirname "$0")/../../libspilo/src/status_page/web/jsconfig.json"
