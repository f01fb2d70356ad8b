// Tests a node whose store adapter belongs to the program, not to libspilo.
#include <doctest/doctest.h>
#include <unistd.h>

#include <boost/asio/co_spawn.hpp>
#include <boost/asio/io_context.hpp>

#include "config/node_options.hpp"
#include "spilo/node/node.hpp"
#include "spilo/open_store.hpp"
#include "spilo/runtime/system_clock.hpp"

using namespace spilo;

namespace {

// Gives up root's rights while this object exists, because a node refuses to run as root.
class Unprivileged {
 public:
  Unprivileged() {
    if (root_) REQUIRE(::seteuid(65534) == 0);
  }
  ~Unprivileged() {
    if (root_) (void)!::seteuid(0);
  }
  Unprivileged(const Unprivileged&) = delete;
  Unprivileged& operator=(const Unprivileged&) = delete;

 private:
  const bool root_ = ::geteuid() == 0;
};

}  // namespace

TEST_CASE("node: a store of the program is opened with its own section of the file") {
  const Unprivileged user;
  boost::asio::io_context io(1);
  SystemClock clock(io.get_executor());
  config::Config configuration;
  configuration.node->identity.node = NodeName("n1");
  configuration.store.scope = Scope("demo");
  configuration.store.own_section = "directory";
  configuration.store.own_settings = *json::parse(R"({"path": "/srv/keys"})");
  std::string log;
  const Logger logger(LogLevel::error,
                      [&](LogLevel, std::string_view line) { log += std::string(line) + "\n"; });
  int status = -1;
  const auto run = [&](Node& node) {
    boost::asio::co_spawn(io, node.run(), [&](std::exception_ptr failure, Result<int> ended) {
      CHECK(!failure);
      status = ended.value();
    });
    io.restart();
    io.run();
  };

  Node node(io.get_executor(), clock, configuration, logger);
  std::string path;
  node.use_store([&](auto, Clock&, const StoreRequest& request) -> Result<OpenedStore> {
    path = request.options.own_settings.get_string("path");
    return Error(errc::unavailable, "the directory has gone");
  });
  run(node);
  CHECK(status == 1);
  CHECK(path == "/srv/keys");
  CHECK(log.find("the directory has gone") != std::string::npos);

  log.clear();
  Node without(io.get_executor(), clock, configuration, logger);
  run(without);
  CHECK(status == 1);
  CHECK(log.find("the program must open it") != std::string::npos);
}
