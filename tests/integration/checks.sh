# Sourced by scenario.sh and bad_input.sh after cluster.sh. Prints the result of each check, and at the end the logs if a check has failed. SCENARIO
# is the name of the current scenario.
source "$(dirname "${BASH_SOURCE[0]}")/../support/skip.sh"
failed=0
failures=()
check() { # check TEXT COMMAND…
  local text=$1
  shift
  if "$@"; then
    say "ok: $text"
  else
    say "FAILED: $SCENARIO: $text ($*)"
    failures+=("$SCENARIO: $text")
    failed=1
  fi
}
# soon COMMAND…: repeats the command until it is successful, for at most 180 s. The limit is high enough for the slowest machine. This costs no time
# if the test passes.
soon() { wait_for 180 "$@"; }
need() { # a check that ends the script if it fails
  local before=${#failures[@]}
  check "$@"
  [ "${#failures[@]}" = "$before" ] || exit 1
}
finish() {
  local status=$?
  [ $failed = 0 ] || status=1
  if [[ $status != 0 && $status != 77 ]] || [ -n "${SHOW_LOGS:-}" ]; then
    local node
    for node in "${NODES[@]}"; do
      printf -- '---- log of %s ----\n' "$node"
      # An agent repeats its routine line, which would push out the cause during a long wait.
      uniq -f 2 "$WORK/$node.log" | tail -n "${LOG_LINES:-80}"
      printf -- '---- PostgreSQL of %s ----\n' "$node"
      tail -n 15 "$WORK/$node/data.log" "$WORK/$node/data.guard.log" 2>/dev/null
    done
    printf -- '---- FAILED: %s\n' "${failures[@]}"
  fi
  ! declare -F consumers_end >/dev/null || consumers_end
  [ -z "$WORK" ] || cluster_destroy
  ! declare -F upgrade_processes_end >/dev/null || upgrade_processes_end
  ! declare -F proxies_end >/dev/null || proxies_end
  ! declare -F network_down >/dev/null || network_down
  exit $status
}
trap finish EXIT
trap 'exit 1' INT TERM

no_secrets() { ! grep -l seKret "$WORK"/*.log "$WORK"/*/data.log 2>/dev/null; }
