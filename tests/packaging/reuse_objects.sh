#!/usr/bin/env bash
# A compiler launcher. If another build of this tree has already run the same command, it copies that build's object instead of compiling.
#   reuse_objects.sh --table BUILD_DIR COMPILER NEW_DIR >TABLE   lists each command of that build (made with Ninja) and its object
#   reuse_objects.sh TABLE COMPILER ARGUMENT…                    copies the object of that command, or compiles
# Two commands are the same if they differ only in their build directory (BUILD_DIR and NEW_DIR), and in the names of their output files. So
# the tests prove as much as after a full build.
set -euo pipefail

# Splits a compiler command into `key`, `object` and `depfile`. Commands with the same key make the same object. So the key leaves out the
# names of the output files, dependency options and precompiled headers. A unity build compiles a generated file, which lists sources and
# has another path in each build. The key has the checksum of that file instead of its path.
take_apart() {
  key="" object="" depfile=""
  while [ $# -gt 0 ]; do
    case $1 in
      -MT) shift ;;
      -MF) depfile=$2; shift ;;
      -MD | -Winvalid-pch | -Werror) ;;
      -include) shift ;;
      */Unity/unity_*) key+="$(cksum <"$1") " ;;
      -o) object=$2; shift ;;
      *) key+="$1 " ;;
    esac
    shift
  done
}

if [ "$1" = --table ]; then
  build=$2 compiler=$3 new=$4
  [ -e "$build/build.ninja" ] || exit 0
  ninja -C "$build" -t commands | grep -E -- ' -c [^ ]+\.(cpp|cxx)$' | while IFS= read -r line; do
    eval "set -- $line"
    while [ $# -gt 0 ] && [ "$1" != "$compiler" ]; do shift; done
    take_apart "$@"
    if [ -e "$build/$object" ]; then printf '%s\t%s\n' "${key//"$build/"/"$new/"}" "$build/$object"; fi
  done
  exit 0
fi

table=$1
shift
take_apart "$@"
found=$(awk -F '\t' -v key="$key" '$1 == key { print $2; exit }' "$table")
[ -n "$found" ] || exec "$@"
cp "$found" "$object"
printf '%s:\n' "$object" >"$depfile"
