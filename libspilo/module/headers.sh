#!/usr/bin/env bash
# headers.sh MAJOR…: unpacks the server headers of these versions of PostgreSQL below
# /var/cache/spilo, where CMake finds them. Debian's package would also install LLVM.
# Needs Debian or Ubuntu, and root or sudo.
set -euo pipefail
[[ $* =~ ^[0-9]+( [0-9]+)*$ ]] || { sed -n '2,/^set /s/^# //p' "$0" >&2; exit 2; }
# shellcheck source=../../tests/support/install.sh
source "$(dirname "$0")/../../tests/support/install.sh"
for major in "$@"; do install_server_headers "$major"; done
