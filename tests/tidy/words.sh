#!/usr/bin/env bash
# words.sh PAGE…: checks that these pages, which are the whole manual, stay short enough to be read. Run it at the top of the source tree.
set -uo pipefail
bad=0
at_most() { # at_most WORDS NAME PAGE…
  local limit=$1 name=$2 words
  shift 2
  # In the locale C, wc does not count a word that has no ASCII character.
  words=$(cat -- "$@" | LC_ALL=C.UTF-8 wc -w) || exit 2
  [ "$words" -le "$limit" ] && return 0
  printf '%s have %d words, and the limit is %d. Merge or remove text:\n%s\n\n' "$name" "$words" "$limit" "$(LC_ALL=C.UTF-8 wc -w -- "$@")"
  bad=1
}
at_most 6000 "the pages of the guarantees" libspilo/{guarantees,procedures,limits}.md
at_most 650 "the page for embedders and its programs" libspilo/embedding.md
at_most 30000 "all pages together" "${@:?name the pages}"
exit "$bad"
