# Sourced by the tests with real containers, whose arguments are SOURCE_DIR and BUILD_DIR. Sets these variables:
#   appliance   the directory examples/appliance in SOURCE_DIR
#   image       the directory with the files of the image
#   work        a temporary directory, which is removed when the script ends. All containers end then, too.
# Ends the script with status 77 if it can't create namespaces, which needs root or sudo.
# Set IMAGE_ROOT=DIR in the environment to test an image that was made with build.sh --root DIR. The default is the image that the test
# appliance_files makes.
source "$(dirname "${BASH_SOURCE[0]}")/../support/skip.sh"
if [ "${SPILO_INSIDE:-}" != yes ]; then
  become_root=()
  [ "$(id -u)" = 0 ] || become_root=(sudo -n)
  "${become_root[@]}" unshare --net --mount --pid --fork true ||
    machine_lacks "root or kernel namespaces"
fi
appliance=$1/examples/appliance
# shellcheck source=../../examples/appliance/namespaces.sh
source "$appliance/namespaces.sh"
image=${IMAGE_ROOT:-$2/appliance}
[ -d "$image/usr" ] || { echo "$image does not exist; the test appliance_files makes it" >&2; exit 1; }
work=$(mktemp -d "${TMPDIR:-/var/tmp}/spilo-appliance.XXXXXX")
chmod 755 "$work"
trap 'end_everything; rm -rf --one-file-system "$work"' EXIT

die() {
  echo "failed: $*" >&2
  ps -eo pid,ppid,stat,etimes,wchan:20,args --forest | cut -c1-200 >&2
  tail -n 40 "$work"/*.log >&2
  exit 1
}
until_true() { # until_true SECONDS COMMAND…
  local end=$((SECONDS + $1)) output=$work/output.$BASHPID.${#FUNCNAME[@]}
  shift
  until "$@" >"$output" 2>&1; do
    [ "$SECONDS" -lt "$end" ] || die "not reached in time: $*: $(tail -n 20 "$output")"
    read -rt 0.3 <> <(:) || true
  done
}
say() { echo "== $* (${SECONDS} s)"; }

voter='Quorum Standby.*streaming' # for `row`: a replica that a failover can elect

# The first argument of each function below is the name of a container.
ended() { ! kill -0 "$(cat "$work/$1.pid")"; }
logged() { grep -qE "$2" "$work/$1.log"; }
query() { in_container "$1" psql -XAtqc "$2" postgres; }
answers() { [ "$(query "$1" "$2")" = "$3" ]; }
row() { in_container "$1" spiloctl list -f tsv | grep -E "$2.*$3"; }
backups() { in_container "$1" pgbackrest info | grep -c "${2:-}backup: "; }
at_least() { [ "$(backups "$1" "${3:-}")" -ge "$2" ]; }
