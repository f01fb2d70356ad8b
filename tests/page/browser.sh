# Sourced by the tests of the status page, whose argument is the directory of spilod. Gives them a cluster on etcd and a browser.
# With SPILO_SCREENSHOTS=DIRECTORY, the tests keep their screenshots there.
BIN=$1 STORE=etcd
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
source "$here/../support/skip.sh"
chromium=$(command -v chromium-headless-shell || command -v chromium) ||
  missing_from_debian chromium-headless-shell
source "$here/../../examples/cluster.sh"
source "$here/../integration/checks.sh"

step() { SCENARIO=$1 && say "== $1 (${SECONDS}s)"; }
ctl() { as_user "$BIN/spiloctl" -c "$WORK/n1.yml" "$@" </dev/null >/dev/null; }
configure() { printf '%s\n' "${@:2}" >>"$WORK/$1.yml"; } # configure NODE LINE…
lose() { node_kill "$1" KILL && node_gone "$1" && server_kill "$1"; }

# The browser ends with this shell, because its input ends then.
browser_start() { coproc BROWSER { "$here/browser.py" "$chromium" "$WORK/profile" 2>"$WORK/browser.out"; }; }
browser() { # browser COMMAND…: sets SAID to the answer, see browser.py
  say "$*" >&"${BROWSER[1]}"
  read -r -t 120 -u "${BROWSER[0]}" SAID || die "the browser does not answer: $(tail -n 5 "$WORK/browser.out")"
}
open_page() { browser open "http://127.0.0.1:${REST_PORT[$1]}/status"; }
holds() { browser value "$1" && [ "$SAID" = true ]; } # holds EXPRESSION
shows() { # shows SELECTOR PATTERN
  browser value "[...document.querySelectorAll('$1')].map((element) => element.innerText).join(' ')"
  [[ $SAID =~ $2 ]]
}
expect() { need "$1 shows: $2" expected "$@"; } # expect SELECTOR PATTERN: waits until the page shows this
expected() { wait_for 90 shows "$@" || { say "$1 shows: $SAID" && false; }; }
console_is_clean() { browser errors && { [ -z "$SAID" ] || ! say "$SAID"; }; }

# look NAME: makes screenshots for a wide screen and for a phone. Nothing may stick out of either.
look() {
  local screen fits='[document.documentElement, document.querySelector(".tree")].every((e) => e.scrollWidth <= e.clientWidth)'
  for screen in "390 dark" "1280 light"; do
    browser screenshot "$screen ${SPILO_SCREENSHOTS:-$WORK}/$1-${screen#* }.png"
    check "the page fits a width of ${screen% *}" holds "$fits"
  done
}
