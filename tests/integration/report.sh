#!/usr/bin/env bash
# report.sh DIRECTORY: prints a new text for the README.md beside this script. It contains the outcomes that the scenarios have written to DIRECTORY,
# for each store.
set -euo pipefail
shopt -s nullglob
results=("$1"/*.tsv)
cat <<'TEXT'
# Scenarios on real clusters

Each scenario runs three `spilod` nodes with PostgreSQL on a real store. A client commits one row after the other on an open
connection, and its record decides whether the scenario passes. `scenario.sh` tells how to run one by hand. Each file in `scenarios` begins with its subject.

## A store in trouble

`tests/run.sh --long` writes this table from its own run (`report.sh`). The write outage is the longest pause between two acknowledged commits,
on a busy machine. Missing rows are acknowledged rows that the last primary does not have. Each row covers all stores in its second column.

TEXT
if [ ${#results[@]} = 0 ]; then
  echo "No run has left results in $1." >&2
  exit 1
fi
echo '| scenario | stores | outcome | longest write outage | rows missing | two primaries |'
echo '|---|---|---|---|---|---|'
# The stores with the same outcome of a scenario share a row.
sort -t $'\t' -k1,1 -k3,3 -k2,2 "${results[@]}" | awk -F '\t' '
  function row() { printf "| `%s` | %s | %s | %d ms | %d | %s |\n", scenario, stores, text, gap, missing, twice ? twice " times" : "never" }
  $1 != scenario || $3 != text { if (NR > 1) row(); scenario = $1; text = $3; stores = ""; gap = missing = twice = 0 }
  { stores = stores (stores == "" ? "" : ", ") $2; gap = $4 > gap ? $4 : gap; missing += $5; twice += $6 }
  END { row() }'
