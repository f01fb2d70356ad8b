#include "config_texts.hpp"

using namespace spilo;
using namespace spilo::config;
using namespace spilo::test;
using namespace std::chrono_literals;

TEST_CASE("config: a path after ZooKeeper's hosts is the root of everything") {
  const auto text = [](std::string_view hosts) {
    return fmt::format(R"(
scope: s
name: n
restapi: {{listen: 'localhost:8008'}}
zookeeper: {{hosts: {}}}
postgresql:
  listen: localhost
  data_dir: data
  superuser: {{username: su}}
  replication: {{username: re, password: x}}
)",
                       hosts);
  };
  const auto list = loaded(text("['10.0.0.1:2181', 'z2', '[::1]:2183/apps/pg/']")).store;
  CHECK(hosts_of(list) == std::vector<std::string>{"10.0.0.1:2181", "z2:2181", "[::1]:2183"});
  CHECK(list.own_settings.get_string("chroot") == "apps/pg");
  const auto line = loaded(text("'z1:2181,z2:2181/pg'")).store;
  CHECK(hosts_of(line) == std::vector<std::string>{"z1:2181", "z2:2181"});
  CHECK(line.own_settings.get_string("chroot") == "pg");
  CHECK(shown(load_text(text("[z1/a, z2/b]")).problems).find("one path for all hosts") !=
        std::string::npos);
}

TEST_CASE("config: consul's servers, with Patroni's keys and as a list") {
  const Directory directory;
  struct Row {
    const char* section;
    std::vector<std::string> servers;
  };
  const Row rows[] = {
      {"{}", {"http://127.0.0.1:8500"}},
      {"{token: t}", {"http://127.0.0.1:8500"}},
      {"{host: c1}", {"http://c1:8500"}},
      {"{host: 'c1:18500', scheme: https}", {"https://c1:18500"}},
      {"{host: c1, port: 18500}", {"http://c1:18500"}},
      {"{url: 'https://c1:443', host: c2}", {"https://c1:443"}},
      {"{hosts: [c1, 'c2:18500', '[::1]']}",
       {"http://c1:8500", "http://c2:18500", "http://[::1]:8500"}},
      {"{hosts: 'c1, c2', host: c3}", {"http://c1:8500", "http://c2:8500"}},
  };
  for (const auto& row : rows) {
    CAPTURE(row.section);
    const auto file =
        directory.write("ctl.yml", std::string("scope: s\nconsul: ") + row.section + "\n");
    const auto result = load_ctl({file}, {});
    REQUIRE_MESSAGE(result.config.has_value(), shown(result.problems));
    CHECK(hosts_of(result.config->store) == row.servers);
  }
  const auto file = directory.write("ctl.yml", "scope: s\n");
  const auto result = load_ctl({file}, {{"PATRONI_CONSUL_HOSTS", "'h1:8500','h2:8500'"}});
  REQUIRE_MESSAGE(result.config.has_value(), shown(result.problems));
  CHECK(hosts_of(result.config->store).size() == 2);
  for (const char* bad : {"{host: 'a b'}", "{hosts: ['c1', 'ftp://x']}", "{scheme: ftp}"}) {
    const auto wrong = directory.write("ctl.yml", std::string("scope: s\nconsul: ") + bad + "\n");
    CHECK_MESSAGE(!load_ctl({wrong}, {}).config.has_value(), bad);
  }
}

TEST_CASE("config: a store of the program reads its own section") {
  const Directory directory;
  const auto with = [&](std::string_view section) {
    return load({directory.write("node.yml", replaced("sqlite: {path: /tmp/store.db}", section))},
                {},
                {"directory", "memory"});
  };
  const auto result = with("directory: {path: /srv/keys, level: 3}");
  REQUIRE_MESSAGE(result.config.has_value(), shown(result.problems));
  CHECK(shown(result.problems).find("directory") == std::string::npos);
  CHECK(result.config->store.own_section == "directory");
  CHECK(result.config->store.own_settings.get_string("path") == "/srv/keys");
  CHECK(result.config->store.scope == Scope("batman"));
  const auto twice = with("directory: {path: /srv/keys}\netcd3: {host: h}");
  CHECK(!twice.config.has_value());
  CHECK(shown(twice.problems).find("a second store beside directory") != std::string::npos);
  // A program with its own store can still be configured to use one of libspilo's stores.
  CHECK(with("sqlite: {path: /tmp/store.db}").config->store.own_section == "sqlite");
}

TEST_CASE("config: the store as a URL") {
  struct Row {
    const char* url;
    const char* section;
    const char* place;
    const char* name_space;
  };
  const Row rows[] = {
      {"etcd3://h:2380/ns/", "etcd3", "http://h:2380", "ns"},
      {"etcd://h", "etcd3", "http://h:2379", "service"},
      {"h:2379", "etcd3", "http://h:2379", "service"},
      {"h:8500", "consul", "http://h:8500", "service"},
      {"consul://h", "consul", "http://h:8500", "service"},
      {"zookeeper://[::1]", "zookeeper", "[::1]:2181", "service"},
      {"h:2181/a", "zookeeper", "h:2181", "a"},
      {"etcd3://a:1,b:2/ns", "etcd3", "http://a:1 http://b:2", "ns"},
      {"etcd3://a,b:2380,", "etcd3", "http://a:2379 http://b:2380", "service"},
      {"etcd3://u:p@[::1], [fd00::2]:7",
       "etcd3",
       "http://[::1]:2379 http://[fd00::2]:7",
       "service"},
      {"consul://a,b", "consul", "http://a:8500 http://b:8500", "service"},
      {"zookeeper://a:2181,b:2182/x/y", "zookeeper", "a:2181 b:2182", "x/y"},
      {"a,b:2181", "zookeeper", "a:2181 b:2181", "service"},
      {"etcd3://", "etcd3", "http://localhost:2379", "service"},
      {"sqlite:///srv/a,b@c.db", "sqlite", "/srv/a,b@c.db", "service"},
      {"sqlite:///srv/x.db", "sqlite", "/srv/x.db", "service"},
  };
  for (const auto& row : rows) {
    CAPTURE(row.url);
    const auto store = parse_store_url(row.url);
    REQUIRE(store.has_value());
    CHECK(store->own_section == row.section);
    CHECK(store->name_space == row.name_space);
    auto places = hosts_of(*store);
    if (places.empty()) places = {store->own_settings.get_string("path")};
    CHECK(fmt::format("{}", fmt::join(places, " ")) == row.place);
  }
  for (const char* bad : {"ftp://h",
                          "etcd3://a b",
                          "sqlite://",
                          "h:port",
                          "etcd3://,",
                          "etcd3://a,b:x",
                          "etcd3://a:1,etcd3://b:2"})
    CHECK_MESSAGE(parse_store_url(bad).has_error(), bad);
}

// Watches share their connections, and a reload changes nothing, only if the options are equal.
TEST_CASE("config: a URL and a section with the same meaning give equal options") {
  const Directory directory;
  const std::pair<const char*, const char*> rows[] = {
      {"etcd3://u:p@h", "etcd3: {password: p, verify: 'on', host: h, username: u}"},
      {"consul://:t@h", "consul: {token: t, url: 'http://h:8500', consistency: Default}"},
      {"zookeeper://u:p@a,b", "zookeeper: {auth_data: {digest: 'u:p'}, hosts: 'a,b:2181'}"},
      {"sqlite:///srv/x.db", "sqlite: {path: /srv/./x.db}"}};
  for (const auto& row : rows) {
    CAPTURE(row.first);
    const auto result = load_ctl({directory.write("ctl.yml", row.second)}, {});
    REQUIRE_MESSAGE(result.config.has_value(), shown(result.problems));
    CHECK(result.config->store == parse_store_url(row.first).value());
  }
}

TEST_CASE("config: a URL that asks for TLS is refused") {
  for (const char* url : {"https://h:2379",
                          "etcd3://h?tls=true",
                          "etcd3://u:p@h:2379/?protocol=https",
                          "consul://h/ns?scheme=https",
                          "zookeeper://a,b:2281?use_ssl=true",
                          "h:2379/ns?cacert=/etc/ca.pem"}) {
    CAPTURE(url);
    const auto refused = parse_store_url(url);
    REQUIRE(refused.has_error());
    CHECK(refused.error().text().find("can't ask for TLS") != std::string::npos);
  }
  for (const char* url :
       {"etcd3s://h", "etcd3+tls://h", "etcd3://https://h", "consul://a,https://b"})
    CHECK_MESSAGE(parse_store_url(url).has_error(), url);
  CHECK(parse_store_url("etcd3://u:why?@h").has_value());
}

TEST_CASE("config: the login in the URL of a store") {
  const auto etcd = parse_store_url("etcd3://root:a,b:%40%2F@a,b").value();
  CHECK(etcd.own_settings.get_string("username") == "root");
  CHECK(etcd.own_settings.get_string("password") == "a,b:@/");
  CHECK(hosts_of(etcd).size() == 2);
  CHECK(parse_store_url("consul://:token@a,b")->own_settings.get_string("token") == "token");
  const auto keeper = parse_store_url("zookeeper://u:p@a,b")->own_settings;
  CHECK(json::dump(*keeper.find("auth_data")) == R"({"digest":"u:p"})");

  for (const char* bad : {"etcd3://u:seKret@a b",
                          "etcd3://u:seKret@a,u:seKret@b",
                          "etcd3://a,u:seKret@b",
                          "etcd3://u:seKret/x@a",
                          "etcd3://:seKret@a",
                          "consul://seKret@a",
                          "redis://u:seKret@a",
                          "u:seKret@a:x"}) {
    CAPTURE(bad);
    const auto refused = parse_store_url(bad);
    REQUIRE(refused.has_error());
    CHECK(refused.error().text().find("seKret") == std::string::npos);
  }
}
