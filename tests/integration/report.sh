#!/usr/bin/env bash
# report.sh DIRECTORY: prints a new text for the README.md beside this script. It contains the outcomes that the scenarios have written to DIRECTORY,
# for each store. The section about random faults is copied from the present README.md, because tests/faults/run.py --report writes it.
set -euo pipefail
shopt -s nullglob
results=("$1"/*.tsv)
cat <<'TEXT'
# Scenarios on real clusters

Each scenario runs three `spilod` nodes with PostgreSQL on a real store. A client commits one row after the other on an open
connection, and its record decides whether the scenario passes. `scenario.sh` tells how to run one by hand. The files in `scenarios`:

- `failures.sh`: what breaks, and what is handed over in order
- `operator.sh`, `nodes.sh`, `patronictl.sh`: operators' requests, nodes that come and go, Patroni's own command
- `patroni.sh`: the move from Patroni to libspilo and back, node by node
- `programs.sh`: programs of the user's own, such as replica methods and callbacks
- `store.sh`: a store that is away for less than the lease, and for much longer
- `store_trouble.sh`: a store of three members in trouble, and nodes that are cut off, in network namespaces

## A store in trouble

`tests/run.sh --long` writes this table from its own run (`report.sh`). The write outage is the longest pause between two acknowledged commits,
on a busy machine. Missing rows are acknowledged rows that the last primary does not have.

TEXT
if [ ${#results[@]} = 0 ]; then
  echo "No run has left results in $1." >&2
  exit 1
fi
echo '| scenario | store | outcome | longest write outage | rows missing | two primaries |'
echo '|---|---|---|---|---|---|'
cat "${results[@]}" | sort -s -t $'\t' -k1,1 -k2,2 | while IFS=$'\t' read -r scenario store text gap missing double; do
  echo "| \`$scenario\` | $store | $text | $gap ms | $missing | $([ "$double" = 0 ] && echo never || echo "$double times") |"
done
page=$(dirname "$0")/README.md
! grep -q '^<!-- random faults' "$page" || { echo && sed -n '/^<!-- random faults/,/^<!-- end of random faults/p' "$page"; }
