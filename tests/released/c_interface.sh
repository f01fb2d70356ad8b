#!/usr/bin/env bash
# c_interface.sh LIBRARY CC: checks that the shared library exports exactly the functions of c_interface.c, and that spilo/spilo.h agrees with
# that file. The versions of each release's symbols.txt must have exactly its symbols.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
include=$here/../../libspilo/include
die() { echo "c_interface: $*" >&2; exit 1; }
functions() { grep -oE '^(const )?[a-z0-9_*]+ spilo_[a-z_]+\(' -h "$@" | sed 's/.* //; s/($//' | sort; }
symbols() { nm -D --defined-only "$1" | awk '$2 != "A" { print $3 }' | sort; }

"$2" -std=c11 -Werror -fsyntax-only -I"$include" "$here/c_interface.c" || die "a prototype, a number or a struct has changed"
diff <(functions "$here/c_interface.c") <(functions "$include"/spilo/{spilo,store_plugin}.h) || die "the header has other functions than c_interface.c"
diff <(functions "$here/c_interface.c") <(symbols "$1" | cut -d @ -f 1 | sort) ||
  die "the library exports other symbols than c_interface.c has"
for released in "$here"/*/symbols.txt; do
  diff <(sort "$released") <(symbols "$1" | awk -F @@ 'NR == FNR { old[$2]; next } $2 in old' "$released" -) ||
    die "a version of $released has other symbols now; list a new function in a new node of exports.map"
done
readelf -d "$1" | grep >/dev/null -F 'soname: [libspilo.so.1]' || die "the soname has changed"
