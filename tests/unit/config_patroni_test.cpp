// Spellings that Patroni reads, and that libspilo reads in the same way.
#include "config_texts.hpp"

#include "config/node_options.hpp"

using namespace spilo;
using namespace spilo::config;
using namespace spilo::test;

TEST_CASE("config: words are read in any letter case, with Patroni's other spellings") {
  using Mode = spilo::config::WatchdogOptions::Mode;
  const std::pair<const char*, Mode> modes[] = {{"{mode: Automatic}", Mode::automatic},
                                                {"{mode: auto}", Mode::automatic},
                                                {"{mode: REQUIRED}", Mode::required},
                                                {"{mode: require}", Mode::required},
                                                {"{mode: disabled}", Mode::off},
                                                {"{mode: 'Off'}", Mode::off},
                                                {"off", Mode::off}};
  for (const auto& row : modes) {
    CAPTURE(row.first);
    const auto config =
        loaded(replaced("name: n1", std::string("name: n1\nwatchdog: ") + row.first));
    CHECK(config.watchdog.mode == row.second);
  }
  const auto config = loaded(replaced(
      "'127.0.0.1:8008'}",
      "'127.0.0.1:8008', verify_client: Optional, certfile: /c, keyfile: /k, cafile: /a}"));
  CHECK(config.restapi.verify_client == VerifyClient::optional);
}

TEST_CASE("config: an IPv6 address needs no brackets before its port") {
  const auto config = loaded(replaced("{listen: '127.0.0.1:8008'}\nsqlite: {path: /tmp/store.db}",
                                      "{listen: '::1:8008', connect_address: "
                                      "'fe80::1%eth0:8008'}\netcd: {hosts: ['::1:2380', '::1']}"));
  CHECK(config.restapi.listen == Address{"::1", 8008});
  CHECK(config.restapi.connect_address == Address{"fe80::1%eth0", 8008});
  CHECK(hosts_of(config.store) ==
        std::vector<std::string>{"http://[::1]:2380", "http://[::1]:2379"});
}

TEST_CASE("config: a log file of size 0 is never replaced") {
  CHECK(loaded(replaced("name: n1", "name: n1\nlog: {file_size: 0}")).log.file_bytes ==
        std::int64_t{1} << 40);
}

TEST_CASE("config: a relative hba_file begins at config_dir") {
  const auto parameter = [](const char* more) {
    return loaded(replaced("  listen: 127", std::string(more) + "\n  listen: 127"))
        .node->postgresql.parameters.get_string("hba_file");
  };
  CHECK(parameter("  parameters: {hba_file: own.conf}") == "/tmp/data/own.conf");
  CHECK(parameter("  config_dir: /etc/pg\n  parameters: {hba_file: own.conf}") ==
        "/etc/pg/own.conf");
  CHECK(parameter("  parameters: {hba_file: /own.conf}") == "/own.conf");
  const auto config =
      loaded(replaced("  listen: 127", "  parameters_replica: {ident_file: own}\n  listen: 127"));
  const auto* of_role = config.node->postgresql.local_document.find("parameters_replica");
  REQUIRE(of_role != nullptr);
  CHECK(of_role->get_string("ident_file") == "/tmp/data/own");
}

TEST_CASE("config: variables of Kubernetes, and a list as the format of the log") {
  const auto result = load_text(replaced("sqlite: {path: /tmp/store.db}", "etcd: {host: h}"),
                                {{"PATRONI_ETCD_PORT", "tcp://10.0.0.3:2379"},
                                 {"PATRONI_LOG_TYPE", "json"},
                                 {"PATRONI_LOG_FORMAT", "message, {levelname: severity}"}});
  REQUIRE_MESSAGE(result.config.has_value(), shown(result.problems));
  CHECK(shown(result.problems) ==
        "warning: PATRONI_ETCD_PORT: has no effect: it is not a number but an address, which "
        "Kubernetes sets for a service of that name\n");
  CHECK(hosts_of(result.config->store) == std::vector<std::string>{"http://h:2379"});
  CHECK(result.config->log.fields == std::vector<std::pair<std::string, std::string>>{
                                         {"message", "message"}, {"levelname", "severity"}});
}
