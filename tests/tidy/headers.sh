#!/usr/bin/env bash
# headers.sh SOURCE_DIR CXX: checks that each installed header compiles alone as C++20, without the private ones.
set -eu
cd "$1/libspilo/include"
cxx=$(command -v clang++-22 || echo "$2") # clang++ is faster
find spilo -name '*.hpp' -print0 |
  xargs -0 -P "$(nproc)" -I '{}' "$cxx" -std=c++20 -fsyntax-only -I. -include '{}' -x c++ /dev/null
echo "headers: all compile alone"
