#include <doctest/doctest.h>

#include <unistd.h>

#include <filesystem>

#include "common/system/files.hpp"
#include "pooler/pgbouncer.hpp"
#include "pooler/pooler_file.hpp"
#include "router/access.hpp"
#include "settings.hpp"
#include "system.hpp"

namespace router {
namespace {

Settings router_settings(const std::string& document, const Values& variables = {}) {
  return parse_settings({"postgresql: {authentication: {router: {password: secret}}}\n"
                         "router: {pooling: true, access: ['host all all all md5']}",
                         document},
                        variables);
}

TEST_CASE("router: variables override the file") {
  const auto settings = router_settings(
      "x-base: &base {pool_size: 7, max_lag: 1}\r\n"
      "router: {<<: *base, max_lag: 2kB, write_port: 1, listen: ['::1', 10.0.0.1]}\r\n",
      {{"SPILO_ROUTER_WRITE_PORT", "5432"},
       {"SPILO_ROUTER_READ_PORT", "0"},
       {"SPILO_ROUTER_STATUS_LISTEN", "[::]:80"},
       {"SPILO_ROUTER_SSLROOTCERT", "/ca"},
       {"SPILO_ROUTER_PGBOUNCER", "verbose = 1; server_lifetime=5"}});

  CHECK(settings.pool_size == 7);
  CHECK(settings.policy.max_lag == 2048);
  CHECK(settings.place.listen == std::vector<std::string>{"::1", "10.0.0.1"});
  CHECK(settings.place.ports == std::map<Service, int>{{Service::write, 5432},
                                                       {Service::session, 6434},
                                                       {Service::session_read, 6435}});
  CHECK(settings.place.status == Endpoint{"::", 80});
  CHECK(settings.account.sslmode == "verify-full");
  CHECK(settings.pgbouncer == Values{{"verbose", "1"}, {"server_lifetime", "5"}});
}

TEST_CASE("router: only `pooling: true` opens the pooled ports") {
  const Values needed = {{"SPILO_ROUTER_PASSWORD", "p"},
                         {"SPILO_ROUTER_ACCESS", "local all all md5"}};
  const std::map<Service, int> sessions = {{Service::session, 6434}, {Service::session_read, 6435}};
  CHECK(parse_settings({}, needed).place.ports == sessions);
  CHECK(parse_settings({}, needed).warning.empty());

  const auto with_port = parse_settings({"router: {write_port: 7432}"}, needed);
  CHECK(with_port.place.ports == sessions);
  CHECK(with_port.warning.starts_with("router.write_port has no effect"));
  CHECK(parse_settings({"router: {pooling: true}"}, needed).place.ports.size() == 4);
}

TEST_CASE("router: times and sizes take the units of a node's file") {
  const auto settings =
      router_settings("router: {failover_timeout: 2min, shutdown_timeout: 500ms, max_lag: 1.5 GB}");
  CHECK(settings.policy.failover_timeout.count() == 120'000);
  CHECK(settings.shutdown_timeout.count() == 500);
  CHECK(settings.policy.max_lag == 3 << 29);
}

TEST_CASE("router: its zone is the top-level setting site") {
  CHECK(router_settings("{}", {}).policy.zone.empty());
  CHECK(router_settings("site: a", {{"PATRONI_SITE", ""}}).policy.zone == "a");
  CHECK(router_settings("site: a", {{"PATRONI_SITE", "b"}}).policy.zone == "b");
  CHECK(router_settings("{}", {{"PATRONI_SITE", "b"}, {"SPILO_SITE", "c"}}).policy.zone == "c");
  CHECK_THROWS_WITH(router_settings("site: [a]", {}), doctest::Contains("a single value"));
  CHECK_THROWS_WITH(router_settings("site: a,b", {}), doctest::Contains("name one zone"));
}

TEST_CASE("router: without a store, it has the role proxy and knows no secrets") {
  const std::string file =
      "{scope: demo, postgresql: {authentication: {proxy: {password: p, sslrootcert: /ca}}},"
      " router: {pooling: false, nodes: ['https://[::1]:8008/patroni'], access: [local all all "
      "password]}}";
  const auto settings = router_settings(file, {{"SPILO_PROXY_PASSWORD", "q"}});
  CHECK(settings.nodes == std::vector<std::string>{"https://[::1]:8008"});
  CHECK(settings.nodes_cafile == "/ca");
  CHECK(settings.account.username == "spilo_proxy");
  CHECK(settings.account.password == "q");
  CHECK_FALSE(settings.place.ports.contains(Service::write));

  const Values cases = {{"router: {pooling: true}", "false with router.nodes"},
                        {"router: {nodes: '10.0.0.1:8008'}", "URLs such as"},
                        {"router: {nodes: 'http://a:b@10.0.0.1'}", "without a login"},
                        {"router: {access: [local all all md5]}", "use the method password"},
                        {"scope: ''", "needs `scope`"}};
  for (const auto& entry : cases)
    CHECK_THROWS_WITH(parse_settings({file, entry.first}, {}),
                      doctest::Contains(entry.second.c_str()));
}

TEST_CASE("router: a wrong setting is refused with its cure") {
  const Values cases = {
      {"acces: []", "--help"},
      {"access: []", "has no rule"},
      {"access: ['host all +staff all reject']", "pooled ports can't enforce a group"},
      {"access: ['host all all samenet reject']", "pooled ports can't enforce samenet"},
      {"access: ['hostssl all all all md5 clientcert=verify-full'], certfile: c, cafile: c",
       "pooled ports can't enforce clientcert"},
      {"access: ['hostssl all all all md5 clientcert=verify-ca'], certfile: c", "cafile"},
      {"access: ['host all all all md5 clientcert=verify-ca']", "type hostssl"},
      {"access: ['host all @staff all reject']", "list the names"},
      {"access: ['host +staff all all reject']", "list the names"},
      {"load_balancers: all", "a list of IP addresses"},
      {"access: ['host samerole all all reject']", "list the names"},
      {"access: ['host all all office.example reject']", "not a network"},
      {"access: ['host all all 10.0.0.0/33 reject']", "not a network"},
      {"access: ['host all all 10.0.0.0/ md5']", "not a network"},
      {R"(access: ['host "a all all md5', 'host b" all all md5'])", "five fields"},
      {"access: ['host all all all trust']", "the method must be"},
      {"access: ['host all all all md5 clientcert=1']", "only the options"},
      {"access: ['hostssl all all all md5']", "certfile"},
      {"write_port: 0", "from 1 to 65535"},
      {"read_port: 6432", "other ports"},
      {"pool_size: 99999999999999999999", "whole number"},
      {"max_lag: 5s", "bytes"},
      {"status_listen: 8009", "ADDRESS:PORT"},
      {"status_listen: 'localhost:8009'", "an IP address"},
      {"listen: localhost", "without host names"},
      {"listen: '127.0.0.1:6434'", "without host names and ports"},
      {"listen: ['*', '::1']", "covers ::1 only once"},
      {"failover_timeout: 2h", "from 1 to 3600 seconds"},
      {"keyfile: k", "certfile"},
      {"pgbouncer: {auth_type: any}", "router itself sets"},
      {"pgbouncer: ['%include x=y']", "NAME=VALUE"},
  };
  for (const auto& one : cases) {
    CAPTURE(one.first);
    CHECK_THROWS_WITH(router_settings("router: {" + one.first + "}"),
                      doctest::Contains(one.second.c_str()));
  }
}

TEST_CASE("router: access rules mean what they mean in PostgreSQL") {
  const auto file = access_file(
      "host all \"a, b\",\"all\" 10.1.2.3/12 reject # why\nhost sameuser all all md5", false);
  CHECK(file.substr(file.find("host all")) ==
        "host all \"a, b\",\"all\" 10.0.0.0/12 reject\n"
        "host sameuser all 0.0.0.0/0 md5\nhost sameuser all ::/0 md5\n");
}

TEST_CASE("router: a comment switches no rule on or off") {
  const auto access = [](const std::string& text) {
    return router_settings("", {{"SPILO_ROUTER_ACCESS", text}}).access;
  };
  const auto plain = access("host all barred all reject; host shop all all md5");

  for (const char* text : {
           "# off since May; host all all all md5\nhost all barred all reject\nhost shop all all "
           "md5",
           "# the 19\" rack\r\nhost all barred all reject\r\nhost shop all all md5 # 19\"\r\n",
           "host all barred all reject # was; host all all all md5\rhost shop all all md5",
           "host all barred all reject;host shop all all md5;# ; host all all all md5",
       }) {
    CAPTURE(text);
    CHECK(access(text) == plain);
  }
  CHECK(access(R"(host all "a #;b" all md5)").ends_with("host all \"a #;b\" ::/0 md5\n"));
  CHECK(
      router_settings("router: {pgbouncer: ['verbose=1 # was; verbose=2', '# 19\"']}").pgbouncer ==
      Values{{"verbose", "1"}});
}

TEST_CASE("router: a typo does not print the password") {
  const auto in_account = [](const std::string& text) {
    return "postgresql:\n  authentication:\n    router: " + text;
  };
  const Values cases = {
      {in_account("{password:seKret}"), "line 3, column 14"},
      {in_account("{password: ab,seKret}"), "line 3, column 27"},
      {in_account("{sslmode: require password:seKret}"), "sslmode (SPILO_ROUTER_SSLMODE) must be"},
      {in_account("{password_file: seKret}"), "readable file"},
      {"router: {password:seKret}", "line 1, column 10"},
  };

  for (const auto& one : cases) {
    std::string message;
    try {
      router_settings(one.first);
    } catch (const std::runtime_error& error) {
      message = error.what();
    }
    CAPTURE(message);
    CHECK(message.find(one.second) != message.npos);
    CHECK(message.find("seKret") == message.npos);
  }
}

TEST_CASE("router: it reads the same files as a node, and names the same mistakes") {
  const auto path =
      std::filesystem::temp_directory_path() / fmt::format("router-{}.yml", ::getpid());
  common::write_or_throw(path, "scope: a\nrouter:\n  access: x\n\tlisten: y\n", common::unsynced);
  CHECK_THROWS_WITH(load_settings(path), doctest::Contains("line 4, column 1: a tab"));
  common::write_or_throw(path, "scope: a\n---\nrouter: {}\n", common::unsynced);
  CHECK_THROWS_WITH(load_settings(path), doctest::Contains("2 YAML documents"));

  const std::string text =
      "postgresql: {authentication: {router: {password: p}}}\rrouter:\r  max_clients: 7\r"
      "  access: [local all all md5]\r";
  std::string wide = "\xFF\xFE";
  for (const char c : text) wide += {c, '\0'};
  for (const auto& file : {text, wide}) {
    common::write_or_throw(path, file, common::unsynced);
    CHECK(load_settings(path).max_clients == 7);
  }
  std::filesystem::remove(path);
}

TEST_CASE("router: a file with ports of its own gets no further port") {
  for (const char* file : {"router: {session_port: 7434}", "router: {read_port: 6435}"})
    CHECK(!router_settings(file).place.ports.contains(Service::session_read));
  CHECK(router_settings("router: {pooling: false}").place.ports ==
        std::map<Service, int>{{Service::session, 6434}, {Service::session_read, 6435}});
}

TEST_CASE("router: PgBouncer gets no rule for a password in clear text") {
  CHECK(router_settings("router: {access: ['local all all md5', 'host all all all password']}")
            .access == router_settings("").access);
}

TEST_CASE("router: only a configured size limits the sessions") {
  CHECK(router_settings("router: {max_clients: 3000}").session_pool_size == 3000);
  CHECK(router_settings("router: {session_pool_size: 20}").session_pool_size == 20);
}

TEST_CASE("router: an operator's list of parameters keeps that of the drivers") {
  CHECK(with_drivers_parameter({{"track_extra_parameters", "search_path"}}, true) ==
        Values{{"track_extra_parameters", "search_path, extra_float_digits"}});
  CHECK(with_drivers_parameter({}, false) ==
        Values{{"ignore_startup_parameters", "extra_float_digits"}});
}

TEST_CASE("router: the versions of PgBouncer that lose SCRAM keys are known") {
  for (const char* text : {"PgBouncer 1.25.1", "PgBouncer 1.25.2\nlibevent 2.1"})
    CHECK(defect_of(parse_version(text)).find("SCRAM") != std::string_view::npos);
  for (const char* text : {"PgBouncer 1.24.1", "PgBouncer 1.25.0", "PgBouncer 1.26.0"})
    CHECK(defect_of(parse_version(text)).empty());
}

TEST_CASE("router: no role can damage the list of logins") {
  const Logins odd = {{"a\" \"b\n\"c", "x"}, {" ", "y"}};
  CHECK(parse_logins(logins_file(odd)) == odd);
  CHECK(with_revoked({{"kept", "new"}, {"ldap", ""}, {"long", std::string(5000, 'x')}},
                     {{"kept", "old"}, {"gone", "old"}},
                     "?") == Logins{{"kept", "new"}, {"gone", "?"}, {"pgbouncer", "?"}});
}

}  // namespace
}  // namespace router
