# Sourced by the tests beside this file, whose argument is BUILD_DIR. IMAGE_ROOT names other files of the image than BUILD_DIR/appliance.
build=$(realpath "${1:?the argument is the build directory}") namespace=test
# shellcheck source=../../examples/kubernetes/release.sh
source "$(dirname "${BASH_SOURCE[0]}")/../../examples/kubernetes/release.sh"
say() { echo "== $* ($SECONDS s)"; }
die() { echo "FAILED: $*" >&2; exit 1; }
same() { [ "$2" = "$3" ] || die "$1: expected '$3', but got '$2'"; } # same WHAT ACTUAL EXPECTED

# skip_without_cluster NODES: ends the test with status 77 and the reason, if such a cluster can't run here.
skip_without_cluster() {
  "$cluster" check "$1" || exit 77
  export IMAGE_ROOT=${IMAGE_ROOT:-$build/appliance}
}

# in_cluster NODES: starts this test again inside of a new cluster. There it creates the namespace, with the policy `restricted`.
in_cluster() {
  if ! is_inside_cluster; then
    skip_without_cluster "$1"
    exec "$cluster" run "$1" "$0" "$build"
  fi
  make_namespace
  trap '[ $? = 0 ] || show_trouble' EXIT
}
