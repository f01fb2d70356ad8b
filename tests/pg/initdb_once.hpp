// initdb takes a second of processor time, and most test cases need a new cluster.
#pragma once

#include <sys/stat.h>

#include <fstream>
#include <string>

#include "support/child.hpp"
#include "support/postgres.hpp"

namespace spilo::test {

// Returns a program that runs initdb once for each data directory's name, options and password.
// Later calls get a copy of that result. Nodes with different names get different clusters.
inline std::string initdb_once() {
  static const TempDir results;
  static const std::string program = [] {
    const auto path = results / "initdb";
    std::ofstream(path) << "#!/bin/bash\nset -eu\nPATH=" << programs_directory() << ":$PATH\n"
                        << R"script(key=""
for argument in "$@"; do
  case $argument in
    --waldir*) exec initdb "$@" ;;
    --pgdata=*) data=${argument#*=} && key+=${data##*/} ;;
    --pwfile=*) key+=$(<"${argument#*=}") ;;
    *) key+=$argument ;;
  esac
done
result=$0-$(cksum <<<"$key")
[ ! -d "$result" ] || exec cp -aT "$result" "$data"
initdb "$@"
cp -aT "$data" "$result.$$"
mv -T "$result.$$" "$result"
)script";
    ::chmod(path.c_str(), 0700);
    return path;
  }();
  return program;
}

}  // namespace spilo::test
