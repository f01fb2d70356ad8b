#!/usr/bin/env bash
# Checks that names.py reports each kind of change that breaks a user's program, and accepts additions.
set -euo pipefail
names=$(dirname "$0")/names.py
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
headers=$work/libspilo/include/spilo
mkdir -p "$headers"
release() {
  echo '#pragma once' | tee "$headers/b.hpp" >"$headers/a.hpp"
  cat >>"$headers/a.hpp" <<'CPP'
#define SPILO_CHECK 1
namespace spilo {
enum class Step { follow, rewind };
struct Status { bool reachable; bool answered; };
class Book { public: int find(int key, bool exact = true) const; private: int size_; };
using Number = int;
}
CPP
}
release
"$names" "$work" --print >"$work/list"

reports() { # reports TEXT: checks that the present headers fail with this text
  local said status=0
  said=$("$names" "$work" "$work/list") || status=$?
  [[ $status = 1 && $said == *"$1"* ]] || { echo "expected '$1', but the status is $status: $said"; exit 1; }
  release
}
edit() { sed -i "$1" "$headers/a.hpp"; }

edit 's/bool answered/bool named; &/' && reports '`bool named` in the place of `bool answered`'
edit 's/rewind/trim, &/' && reports '`trim` in the place of `rewind`'
edit 's/rewind/& = 7/' && reports 'has lost `rewind`'
edit 's/bool answered;//' && reports 'has lost `bool answered`'
edit 's/bool answered/int answered/' && reports 'has lost `bool answered`'
edit 's/bool answered;/& Status();/' && reports 'has lost `{}`'
edit 's/int key/long key/' && reports 'has lost `find(int, bool=)const`'
edit 's/ = true//' && reports 'has lost `find(int, bool=)const`'
edit 's/public://' && reports 'has lost `find(int, bool=)const`'
edit '/define/d' && reports 'has lost `SPILO_CHECK`'
edit '/Number/d' && echo 'namespace spilo { using Number = int; }' >>"$headers/b.hpp" && reports 'has lost `Number`'
rm "$headers/b.hpp" && reports 'spilo/b.hpp is gone'

edit 's/rewind/&, trim/; s/bool answered;/& bool named;/; s/= true/&, int limit = 0/; s/size_/count_/; s/using Number.*//'
echo '#include "spilo/b.hpp"' >>"$headers/a.hpp"
echo 'namespace spilo { using Number = int; }' >>"$headers/b.hpp"
"$names" "$work" "$work/list"
