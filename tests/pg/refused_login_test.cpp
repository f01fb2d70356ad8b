// Tests a server that refuses new sessions. The agent's open session still answers.
#include <filesystem>

#include "pg/node.hpp"

namespace spilo::test {

using namespace std::chrono_literals;

TEST_CASE("each refused login is reported, but only a broken server counts as hung") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  REQUIRE(node.observe().running());
  auto admin = node.session();
  REQUIRE_OK(admin);
  const auto execute = [&](const std::string& statement) {
    REQUIRE_OK(run(bench.io, (*admin)->query(statement, bench.clock.now() + 1min)));
  };
  const auto await = [&](auto condition) {
    const auto step = [&](const NodeView& view) {
      bench.clock.ahead += 10s;
      return condition(view);
    };
    REQUIRE(node.observe_until(step, 12h));
  };
  const auto is_hung = [](const NodeView& view) { return view.process == NodeView::Process::hung; };
  const auto is_well = [](const NodeView& view) {
    return view.running() && view.configuration_problem.empty();
  };
  // Ten reports span several logins.
  const auto only_reports = [&](const char* sqlstate) {
    int reports = 0;
    await([&](const NodeView& view) {
      REQUIRE(view.running());
      return view.configuration_problem.find(sqlstate) != std::string::npos && ++reports == 10;
    });
  };
  const auto hide = [&](const std::string& file) {
    std::filesystem::rename(node.options.data_dir + file, bench.directory / "hidden");
  };
  const auto put_back = [&](const std::string& file) {
    std::filesystem::rename(bench.directory / "hidden", node.options.data_dir + file);
  };

  execute("ALTER ROLE super PASSWORD 'another'");
  only_reports("28P01");
  execute("ALTER ROLE super PASSWORD " + pg::sql_literal(node.options.superuser.password));
  await(is_well);

  execute("ALTER ROLE super SET session_preload_libraries = missing");
  only_reports("58P01");
  execute("ALTER ROLE super RESET session_preload_libraries");
  await(is_well);

  const auto database = node.value("SELECT oid FROM pg_database WHERE datname = 'postgres'");
  hide("/base/" + database + "/pg_filenode.map");
  only_reports("58P01");
  put_back("/base/" + database + "/pg_filenode.map");
  await(is_well);

  std::vector<std::unique_ptr<pg::Connection>> clients;
  await([&](const NodeView& view) {
    for (auto next = node.session(); next.has_value(); next = node.session())
      clients.push_back(std::move(*next));
    return view.configuration_problem.find("53300") != std::string::npos;
  });
  only_reports("53300");
  clients.clear();
  await(is_well);

  hide("/global/pg_filenode.map");
  await(is_hung);
  CHECK(node.last.configuration_problem.find("pg_filenode.map") != std::string::npos);
  node.agent();  // a new agent has no open session
  await(is_hung);
  put_back("/global/pg_filenode.map");
  await(is_well);
}

}  // namespace spilo::test
