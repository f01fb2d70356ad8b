#!/usr/bin/env bash
# layers.sh OBJECT…: fails if the files of the module call each other in a circle.
set -euo pipefail
symbols() { nm -A -g "$@" | sed -E 's|^[^:]*/([^/]*)\.o:.* |\1 |' | sort -k2; }
calls=$(join -j2 -o 1.1,2.1 <(symbols -u "$@") <(symbols --defined-only "$@"))
[ -n "$calls" ]
tsort <<<"$calls" | xargs echo "each file calls only later ones:"
