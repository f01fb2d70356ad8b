# Sourced by the tests beside this file, whose argument is BUILD_DIR. IMAGE_ROOT names other files of the image than BUILD_DIR/appliance.
build=$(realpath "${1:?the argument is the build directory}") namespace=test
# shellcheck source=../../examples/kubernetes/release.sh
source "$(dirname "${BASH_SOURCE[0]}")/../../examples/kubernetes/release.sh"
source "$(dirname "${BASH_SOURCE[0]}")/../support/skip.sh"
say() { echo "== $* ($SECONDS s)"; }
die() { echo "FAILED: $*" >&2; exit 1; }
same() { [ "$2" = "$3" ] || die "$1: expected '$3', but got '$2'"; } # same WHAT ACTUAL EXPECTED

# skip_without_cluster NODES: ends the test with status 77 and the reason, if such a cluster can't run here.
skip_without_cluster() {
  local reason
  reason=$("$cluster" check "$1" 2>&1) || case $reason in
    *micromamba) missing_from_conda "${reason%% *}" ;;
    *'install the packages'*) skip "$reason" ;;
    *) machine_lacks "root or a kernel feature: ${reason##*$'\n'}" ;;
  esac
  export IMAGE_ROOT=${IMAGE_ROOT:-$build/appliance}
}

# in_cluster NODES [ARGUMENT…]: starts this test again inside of a new cluster. There it creates the namespace, with the policy `restricted`.
in_cluster() {
  if ! is_inside_cluster; then
    skip_without_cluster "$1"
    exec "$cluster" run "$1" "$0" "$build" "${@:2}"
  fi
  make_namespace
  trap '[ $? = 0 ] || show_trouble' EXIT
}

# make_parent DIRECTORY: `helm create`'s chart, with our chart as a dependency.
make_parent() {
  "${helm:-helm}" create "$1" >/dev/null
  cp -r "$chart" "$1/charts/spilo"
  echo 'dependencies: [{name: spilo, version: ">0.0.0", condition: spilo.enabled}]' >>"$1/Chart.yaml"
}

# released_chart DIRECTORY COMMIT: unpacks the chart of this release from the git history, or ends the test with status 77.
released_chart() {
  mkdir -p "$1"
  git -c safe.directory='*' -C "$examples/.." archive "$2:examples/kubernetes/chart" | tar -x -C "$1" ||
    machine_lacks "the git history with the release $2; use a full clone"
}

# helm_refuses TEXT ARGUMENT…: Helm fails with a message that has TEXT.
helm_refuses() {
  local said
  said=$(h "${@:2}" 2>&1) && die "helm has accepted: ${*:2}"
  [[ $said = *"$1"* ]] || die "$said"
}

secret_of() { field "secret/$1" ".data.$2" | base64 -d; } # secret_of SECRET KEY

# make_certificate NAME HOST…: writes NAME.crt and NAME.key. The certificate is its own authority.
make_certificate() {
  local hosts=("${@:2}")
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 3 -subj "/CN=${1##*/}" -keyout "$1.key" -out "$1.crt" \
    -addext "subjectAltName=$(IFS=,; echo "${hosts[*]/#/DNS:}")" 2>/dev/null
}

# uninstall RELEASE: returns when its Pods are gone. With --wait, Helm 4.2 sometimes fails at once for an object that is still being deleted.
uninstall() {
  h uninstall "$1" >/dev/null
  await 400 has_no_nodes "$1"
}
has_no_nodes() { [ "$(k get pods -l "app.kubernetes.io/name=spilo,app.kubernetes.io/instance=$1" -o name | wc -l)" = 0 ]; }
