# Sourced by tests: each function ends the test with status 77, which ctest shows as skipped, and
# prints the reason. In `run.sh --full` and `--long` a skip fails the run, unless its reason begins
# with "the machine lacks". Only `machine_lacks` gives such a reason.

# skip REASON: something is missing that run.sh installs or builds.
skip() {
  echo "skipped: $1" >&2
  exit 77
}
# machine_lacks WHAT: run.sh can't install it. Examples are root, micromamba and a kernel feature.
machine_lacks() { skip "the machine lacks $1"; }

# missing_from_conda WHAT: run.sh installs it only if the machine has micromamba.
missing_from_conda() {
  command -v micromamba >/dev/null || machine_lacks "micromamba, which installs $1"
  skip "$1 is missing; tests/run.sh takes it from conda-forge"
}
# missing_from_debian WHAT: run.sh installs it only on Debian.
missing_from_debian() {
  grep -qx ID=debian /etc/os-release || machine_lacks "Debian's package sources, which have $1"
  skip "$1 is missing; tests/run.sh takes it from Debian's packages"
}
# missing_postgres MAJOR: install_postgres_major has failed.
missing_postgres() {
  [ "$1" != 19 ] || missing_from_debian "PostgreSQL 19"
  missing_from_conda "PostgreSQL $1"
}
