#!/usr/bin/env bash
# report.sh DIRECTORY: prints the README.md beside this script, with a new table at its end. The
# table has the outcomes that the scenarios have written to DIRECTORY, for each store.
set -euo pipefail
shopt -s nullglob
results=("$1"/*.tsv)
if [ ${#results[@]} = 0 ]; then
  echo "No run has left results in $1." >&2
  exit 1
fi
sed '/^| scenario | stores |/,$d' "$(dirname "$0")/README.md"
echo '| scenario | stores | outcome | longest write outage | rows missing | two primaries |'
echo '|---|---|---|---|---|---|'
# The stores with the same outcome of a scenario share a row.
sort -t $'\t' -k1,1 -k3,3 -k2,2 "${results[@]}" | awk -F '\t' '
  function row() { printf "| `%s` | %s | %s | %d ms | %d | %s |\n", scenario, stores, text, gap, missing, twice ? twice " times" : "never" }
  $1 != scenario || $3 != text { if (NR > 1) row(); scenario = $1; text = $3; stores = ""; gap = missing = twice = 0 }
  { stores = stores (stores == "" ? "" : ", ") $2; gap = $4 > gap ? $4 : gap; missing += $5; twice += $6 }
  END { row() }'
