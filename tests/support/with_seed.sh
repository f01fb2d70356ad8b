#!/usr/bin/env bash
# with_seed.sh COMMAND…: runs the command with `--seed` and the variable SEED, or with a fresh seed.
set -eu
seed=${SEED:-$((SRANDOM % 1000000000 + 1))}
echo "SEED=$seed"
exec "$@" --seed "$seed"
