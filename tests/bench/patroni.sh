#!/usr/bin/env bash
# patroni.sh BIN [ROUNDS]: measures the same rows of spilo-bench with spilod and with Patroni, and
# prints their ratios. It takes the Patroni that `tests/run.sh --full` unpacks, or the Python
# package in the directory PATRONI.
set -euo pipefail
source "$(dirname "$0")/../support/install.sh"
bin=$(realpath "$1") patroni=${PATRONI:-$newer_root/usr/lib/python3/dist-packages}
[ -d "$patroni/patroni" ] || missing_from_debian "Patroni 4"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
chmod 755 "$work"

# spilo-bench starts the spilod in its own directory. Patroni gets its shortest loop_wait and ttl.
cp "$bin"/spilo-{bench,guard,writer} "$work"
cat >"$work/spilod" <<'END'
#!/bin/sh
sed -i 's/ loop_wait: 2$/ loop_wait: 1/; s/ ttl: 10$/ ttl: 20/' "$1"
HOME=${1%.yml} PYTHONPATH=$PATRONI exec /usr/bin/python3 -m patroni "$1"
END
chmod 755 "$work/spilod"

options=(--rounds "${2:-5}" --idle-seconds 5
  --only "switchover-quorum,postmaster-kill-quorum,node-kill-quorum,idle")
"$bin/spilo-bench" "${options[@]}" --json "$work/ours.json"
PATRONI=$patroni "$work/spilo-bench" "${options[@]}" --json "$work/patroni.json"

PYTHONPATH=$patroni /usr/bin/python3 -m patroni --version | sed 's/.* /libspilo against Patroni /'
jq -rs 'map([.. | objects | select(.median? > 0)] | INDEX(.id)) as [$ours, $theirs]
  | $ours[] | select(.id | test("quorum$|^floor|^rss$"))
  | [.id, (.median, $theirs[.id].median, .median / $theirs[.id].median | . * 100 | round / 100)]
  | "\(.[0]): \(.[1]) against \(.[2]), a ratio of \(.[3])"' "$work"/{ours,patroni}.json
