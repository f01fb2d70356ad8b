#include "pg/settings/listen_address.hpp"

#include <doctest/doctest.h>

TEST_CASE("the address of a server that has not been restarted with its configuration") {
  struct Row {
    const char* listen;  // configured, with port 5432
    const char* connect_address;
    const char* running_hosts;
    int running_port;
    std::string expected;  // empty: the configured address applies
  };
  const Row rows[] = {
      {"10.0.0.7", "10.0.0.7:5432", "10.0.0.7", 5432, ""},
      {"10.0.0.7", "10.0.0.7:5432", "*", 5432, ""},
      {"10.0.0.7", "10.0.0.7:5432", "0.0.0.0", 5432, ""},
      {"10.0.0.7", "10.0.0.7:5432", "localhost, 10.0.0.7", 5432, ""},
      {"localhost,10.0.0.7", "db1:5432", "localhost, 10.0.0.7", 5432, ""},
      {"10.0.0.7", "10.0.0.7:5432", "10.0.0.7", 5433, "10.0.0.7:5433"},
      {"10.0.0.7", "10.0.0.7:5432", "localhost,127.0.0.1,10.0.0.1", 5432, "10.0.0.1:5432"},
      {"fd00::7", "[fd00::7]:5432", "0.0.0.0,::1,fd00::1", 5433, "[fd00::1]:5433"},
      // The server's hosts are unknown, or other machines can't use them.
      {"10.0.0.7", "10.0.0.7:5432", "", 5432, "10.0.0.7:5432"},
      {"10.0.0.7", "10.0.0.7:5432", "127.0.0.1", 5432, "10.0.0.7:5432"},
      // The configured address may lead to the server through DNS or NAT.
      {"10.0.0.7", "10.0.0.7:5432", "10.0.0.1,db1", 5432, "10.0.0.7:5432"},
      {"db1", "db1:5432", "10.0.0.1", 5432, "db1:5432"},
      {"0.0.0.0", "192.0.2.1:6432", "10.0.0.1", 5433, "192.0.2.1:6432"},
  };
  for (const auto& row : rows) {
    spilo::pg::PgOptions options;
    options.listen = row.listen;
    options.port = 5432;
    options.connect_address = row.connect_address;
    INFO(options.connect_address << " with " << std::string(row.running_hosts));
    CHECK(spilo::pg::former_url(options, row.running_hosts, row.running_port) ==
          (row.expected.empty() ? "" : "postgres://" + row.expected + "/postgres"));
  }
}
