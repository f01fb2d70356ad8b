// Helpers for the tests of programs that the user configures.
#pragma once

#include <sys/stat.h>

#include "pg/node.hpp"

namespace spilo::test {

// Creates a script that runs `body`, in which each argument is a variable: --datadir=/x is
// $datadir.
inline std::string script(const Bench& bench, const std::string& name, const std::string& body) {
  const auto path = bench.directory / name;
  std::ofstream(path) << "#!/bin/bash\nset -eu\nPATH=" << programs_directory()
                      << ":$PATH\nfor a in \"$@\"; do a=${a#--}; printf -v \"${a%%=*}\" %s "
                         "\"${a#*=}\"; done\n"
                      << body << "\n";
  ::chmod(path.c_str(), 0700);
  return path;
}

inline DirectoryMethod method(const std::string& name, const std::string& command) {
  DirectoryMethod out;
  out.name = name;
  out.command = command;
  return out;
}

// A primary with the table `t`.
struct Source {
  explicit Source(Bench& bench) : a(bench, "n1") {
    REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
    REQUIRE_OK(a.sql("CREATE TABLE t AS SELECT 1 AS row"));
  }
  Node a;
};

}  // namespace spilo::test
