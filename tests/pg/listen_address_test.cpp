// Tests an agent whose server listens at another address than the configured one.
#include "pg/node.hpp"

using namespace spilo;
using namespace spilo::test;

TEST_CASE("an agent finds the address at which its server still listens") {
  Bench bench;
  Node node(bench, "n1");
  node.options.bootstrap_pg_hba.emplace_back("local all all trust");
  node.agent();
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  CHECK(node.observe().former_url.empty());
  const auto before = node.as_upstream().conn_url;
  node.options.listen = "127.0.0.7";
  node.options.port = free_port();
  node.options.connect_address = "127.0.0.7:" + std::to_string(node.options.port);
  bool answers = true;
  SUBCASE("the server answers") {}
  SUBCASE("the server refuses the agent") {
    node.options.superuser.password = "wrong";
    answers = false;
  }
  SUBCASE("the server has no address on its command line") {
    std::ofstream(node.options.data_dir + "/postmaster.opts") << "postgres\n";
    node.options.use_unix_socket = true;
  }
  node.agent();
  const auto view = node.observe();
  CHECK(view.running());
  CHECK(view.problem.empty() == answers);
  CHECK(view.former_url == before);
}

TEST_CASE("an agent does not assume the configured host for a server that tells none") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  std::ofstream(node.options.data_dir + "/postmaster.opts") << "postgres\n";
  CHECK(node.observe().former_url.empty());
  node.options.superuser.password = "wrong";
  node.agent();
  CHECK_FALSE(node.observe().former_url.empty());
}
