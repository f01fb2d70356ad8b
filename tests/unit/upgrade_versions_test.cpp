// Tests where an agent looks for the programs of another major version.
#include <cstdlib>

#include "config_texts.hpp"
#include "pg/base/versions.hpp"

namespace spilo::test {
namespace {

// Returns `first`, and after them the places of Debian and Red Hat.
std::vector<std::string> and_usual_places(std::vector<std::string> first) {
  first.insert(first.end(), {"/usr/lib/postgresql/18/bin", "/usr/pgsql-18/bin"});
  return first;
}

}  // namespace

TEST_CASE("versions: the last major version in the configured path is replaced") {
  const std::vector<std::pair<std::string, std::string>> paths{
      {"/opt/pg13/bin", "/opt/pg18/bin"},
      {"/opt/postgresql@17/bin/", "/opt/postgresql@18/bin/"},
      {"/home/user14/pg/15/bin", "/home/user14/pg/18/bin"},
      {"/opt/15/x86_64/build-2016/v2", "/opt/18/x86_64/build-2016/v2"},
      {"/my programs/{15}", "/my programs/{18}"},
      {"15", "18"}};
  for (const auto& path : paths) {
    CAPTURE(path.first);
    CHECK(pg::places_of_programs(path.first, 18) == and_usual_places({path.first, path.second}));
  }
}

TEST_CASE("versions: a path without another major version gives only the usual places") {
  for (const std::string path : {"/usr/local/pgsql/bin",
                                 "/opt/18/bin",
                                 "/opt/12/bin",
                                 "/opt/2015/150/bin",
                                 "/opt/99999999999999999999",
                                 "/",
                                 "1"}) {
    CAPTURE(path);
    CHECK(pg::places_of_programs(path, 18) == and_usual_places({path}));
  }
}

TEST_CASE("versions: no place of programs is listed twice") {
  CHECK(pg::places_of_programs("/usr/lib/postgresql/15/bin", 18) ==
        and_usual_places({"/usr/lib/postgresql/15/bin"}));
  CHECK(pg::places_of_programs("/usr/lib/postgresql/18/bin", 18) == and_usual_places({}));
  CHECK(pg::places_of_programs("/usr/pgsql-15/bin", 18) ==
        std::vector<std::string>{
            "/usr/pgsql-15/bin", "/usr/pgsql-18/bin", "/usr/lib/postgresql/18/bin"});
}

TEST_CASE("versions: without a configured path the target of `postgres` in PATH counts") {
  const Directory directory;
  const auto& top = directory.path();
  fs::create_directories(top + "/15/bin");
  const std::string own_path = std::getenv("PATH") != nullptr ? std::getenv("PATH") : "";
  ::setenv("PATH", top.c_str(), 1);
  CHECK(pg::places_of_programs("", 18) == and_usual_places({""}));
  fs::create_symlink(directory.write("15/bin/postgres", "", 0700), top + "/postgres");
  CHECK(pg::places_of_programs("", 18) == and_usual_places({"", top + "/18/bin"}));
  ::setenv("PATH", own_path.c_str(), 1);
}

}  // namespace spilo::test
