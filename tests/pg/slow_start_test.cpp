// Tests a postmaster that hangs before it has read its configuration.
#include "pg/node.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;

TEST_CASE("the guard finds a postmaster that still reads its configuration") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(node.stop());
  // A pipe without a writer blocks its reader, like a file server that hangs.
  const std::string pipe = bench.directory / "hanging.conf";
  REQUIRE(::mkfifo(pipe.c_str(), 0600) == 0);
  const auto program = stand_in(bench,
                                "postgres",
                                "case \"$*\" in *--version*|*'-C '*) exec $real \"$@\";; esac\n"
                                "exec $real \"$@\" --config-file=" +
                                    pipe + "\n");
  node.options.bin_name["postgres"] = program;
  node.agent();
  ha::Task task{.kind = ha::TaskKind::start};
  task.timeout = 3s;
  CHECK(node.perform(task).has_error());
  const auto view = node.observe();
  CHECK(view.process == NodeView::Process::starting);
  CHECK(node.observe_until([&](const NodeView&) { return node.server_exists(); }));
  CHECK(guard::end_server(node.options.data_dir.c_str()).killed > 0);
  CHECK_FALSE(guard::can_act(view.postmaster_pid));
  REQUIRE_OK(node.controller->kill_now());
}
