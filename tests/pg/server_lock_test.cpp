// Two servers must never use one data directory, even if they can't see each other's processes.
#include "pg/server/server_lock.hpp"

#include <fcntl.h>

#include "os/file_descriptor.hpp"
#include "pg/pair.hpp"

using namespace spilo;
using namespace spilo::test;

TEST_CASE("the agent keeps its lock between two servers, and checks for another before a start") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(node.stop());
  FileDescriptor other(::open(node.options.data_dir.c_str(), O_RDONLY | O_CLOEXEC));
  struct flock byte{};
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

TEST_CASE("a server whose processes can't be seen is found by the files that it has open") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  CHECK(!pg::has_invisible_server(node.options.data_dir));
  // The same files in a directory where no process works.
  const std::string view = bench.directory / "view";
  const auto link = "cp -al " + node.options.data_dir + "/global " + view;
  std::filesystem::create_directory(view);
  REQUIRE(std::system(link.c_str()) == 0);
  std::ofstream(view + "/postmaster.pid") << "1\n";  // the first process of its container
  CHECK(node.observe_until([&](const NodeView&) { return pg::has_invisible_server(view); }));
  {
    // With the lock of this PID namespace, the writer is a program that our last server has left.
    const FileDescriptor inherited(pg::open_server_lock(view));
    CHECK(!pg::has_invisible_server(view));
  }
  REQUIRE_OK(node.stop());
  const std::ifstream backup_program(view + "/global/1262");
  REQUIRE(backup_program.is_open());
  CHECK(!pg::has_invisible_server(view));
}

TEST_CASE("an agent on the host finds a server that runs in a container") {
  Bench bench;
  Node node(bench, "n1");
  const auto& data_dir = node.options.data_dir;
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  CHECK(!pg::has_server_in_container(data_dir));
  REQUIRE_OK(node.stop());
  node.controller.reset();
  const auto in_container = [](std::vector<std::string> command) {
    command.insert(command.begin(),
                   {"unshare", "--user", "--map-current-user", "--pid", "--fork", "--kill-child"});
    return command;
  };
  Process container(in_container({programs_directory() + "/postgres", "-D", data_dir}),
                    bench.directory / "container.log");
  REQUIRE(wait_until([&] { return !container.running() || node.session().has_value(); },
                     std::chrono::minutes(2)));
  if (container.log().starts_with("unshare: ")) {
    MESSAGE("skipped: no namespaces here: " << container.log());
    return;
  }
  CHECK(pg::has_server_in_container(data_dir));
  CHECK(!pg::has_server_in_container(bench.directory.path()));
  end_postgres(data_dir);

  const auto single_user = "tail -f /dev/null | " + programs_directory() +
                           "/postgres --single -D " + data_dir + " postgres";
  const Process repair(in_container({"sh", "-c", single_user}), bench.directory / "repair.log");
  REQUIRE(wait_until([&] { return repair.log().find("backend>") != std::string::npos; },
                     std::chrono::minutes(2)));
  CHECK(pg::has_server_in_container(data_dir));
  end_postgres(data_dir);

  const auto script =
      stand_in(bench, "postgres_backup.sh", "cd " + data_dir + "; echo ready; tail -f /dev/null\n");
  const Process sidecar(in_container({script}), bench.directory / "sidecar.log");
  REQUIRE(wait_until([&] { return sidecar.log().starts_with("ready"); }, std::chrono::minutes(2)));
  CHECK(!pg::has_server_in_container(data_dir));
}
