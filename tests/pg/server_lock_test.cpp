// Two servers must never use one data directory, even if they can't see each other's processes.
#include "../../libspilo/src/pg/server_lock.hpp"

#include <fcntl.h>

#include "../../libspilo/src/pg/file_descriptor.hpp"
#include "pg/pair.hpp"

using namespace spilo;
using namespace spilo::test;

TEST_CASE("the agent keeps its lock between two servers, and checks for another before a start") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(node.stop());
  pg::FileDescriptor other(::open(node.options.data_dir.c_str(), O_RDONLY | O_CLOEXEC));
  struct flock byte {};
  byte.l_type = F_WRLCK;
  REQUIRE(::fcntl(other.get(), F_OFD_GETLK, &byte) == 0);
  REQUIRE(byte.l_type == F_RDLCK);
  ++byte.l_start;  // another PID namespace
  byte.l_pid = 0;
  REQUIRE(::fcntl(other.get(), F_OFD_SETLK, &byte) == 0);
  const auto refused = node.start_as_primary();
  REQUIRE(refused.has_error());
  CHECK(refused.error().text().find("in another container") != std::string::npos);
  other.reset();
  REQUIRE_OK(node.start_as_primary());
}
