// Checks that the page libspilo/manual/reference/settings.md, the sample configuration and the variables PATRONI_*
// match the tables of settings in the code, and that a node uses the defaults of these tables.
#include <doctest/doctest.h>

#include <algorithm>
#include <cstdlib>
#include <fstream>
#include <map>
#include <sstream>
#include <string>
#include <vector>

#include "config/node_options.hpp"
#include "config/sample.hpp"
#include "config/sources.hpp"
#include "config/store_settings.hpp"
#include "config/yaml.hpp"
#include "config_texts.hpp"
#include "model/cluster_settings.hpp"
#include "model/dynamic_config.hpp"
#include "model/replication_defaults.hpp"
#include "model/setting_places.hpp"
#include "model/spelling.hpp"

using namespace spilo;
using config::default_value;
using config::Key;
using config::keys_of;
using config::Use;

namespace {

std::string settings_page() {
  std::ostringstream text;
  text << std::ifstream(SPILO_SETTINGS_PAGE).rdbuf();
  return text.str();
}

// Collects the rows that settings.md must have.
class PageTable {
 public:
  // A key with an empty `about` is another name of the previous key, and is shown in the same row.
  void add(std::string_view name, std::string_view initial, std::string_view about) {
    const auto key = "`" + std::string(name) + "`";
    if (about.empty()) {
      REQUIRE(!rows_.empty());
      rows_.back().keys += ", " + key;
    } else {
      rows_.push_back({key, std::string(initial), std::string(about)});
    }
  }
  std::string text() const {
    std::string out;
    for (const auto& row : rows_)
      out += "| " + row.keys + " |" + (row.initial.empty() ? "" : " " + row.initial) + " | " +
             row.about + " |\n";
    return out;
  }

 private:
  struct Row {
    std::string keys;
    std::string initial;
    std::string about;
  };
  std::vector<Row> rows_;
};

// Compares the table with the one below this heading. With SPILO_REWRITE, replaces that one.
void compare(const std::string& heading, const PageTable& table) {
  auto page = settings_page();
  const auto before = page.find("\n| `", page.find("\n## " + heading + "\n"));
  REQUIRE(before != page.npos);
  const auto length = page.find("\n\n", before) - before;

  if (std::getenv("SPILO_REWRITE") != nullptr) {
    std::ofstream(SPILO_SETTINGS_PAGE) << page.replace(before + 1, length, table.text());
  } else {
    CHECK_MESSAGE(page.substr(before + 1, length) == table.text(),
                  "run tests/manual/references.py build/bin");
  }
}

struct PageSection {
  const char* heading;
  const char* name;
};
constexpr PageSection page_sections[] = {{"The node", ""},
                                         {"`restapi`", "restapi"},
                                         {"`ctl`", "ctl"},
                                         {"`postgresql`", "postgresql"},
                                         {"`bootstrap`", "bootstrap"},
                                         {"`backup`", "backup"},
                                         {"`watchdog`", "watchdog"},
                                         {"`log`", "log"}};

}  // namespace

TEST_CASE("settings: the page shows the table of each section") {
  for (const auto& section : page_sections) {
    CAPTURE(section.heading);
    PageTable rows;
    for (const Key& key : keys_of(section.name))
      if (key.use == Use::used || !key.about.empty()) rows.add(key.name, key.initial, key.about);
    compare(section.heading, rows);
  }
  for (const auto& store : config::store_settings()) {
    const auto heading = "`" + std::string(store.sections.front()) + "`";
    CAPTURE(heading);
    PageTable rows;
    for (const Key& key : store.keys) rows.add(key.name, key.initial, key.about);
    compare(heading, rows);
  }
  PageTable rows;
  for (const auto& setting : cluster_settings)
    if (setting.listed) rows.add(setting.name, setting.initial, setting.about);
  compare("The cluster", rows);
}

TEST_CASE("settings: the page names each key without effect") {
  const auto page = settings_page();
  for (const auto& section : page_sections)
    for (const Key& key : keys_of(section.name)) {
      if (key.use != Use::ignored && key.use != Use::not_yet) continue;
      const auto path =
          (*section.name == '\0' ? "" : section.name + std::string(".")) + std::string(key.name);
      CHECK_MESSAGE(page.find("`" + path + "`") != page.npos, path);
    }
}

TEST_CASE("settings: a default on the page is what a node uses") {
  const test::Directory directory;
  const auto node = directory.write("1.yml", std::string(test::least) + "bootstrap: {dcs: {}}\n");
  const auto with = [&](const std::string& setting) {
    auto result = config::load({node, directory.write("2.yml", setting)}, {});
    REQUIRE_MESSAGE(result.config.has_value(), test::shown(result.problems));
    result.config->document = json::Value();
    result.config->node->postgresql.local_document = json::Value();
    return *result.config;
  };
  const auto usual = with("x-nothing: 1\n");
  int compared = 0;
  for (const auto& section : page_sections)
    for (const Key& key : keys_of(section.name)) {
      const std::string value(default_value(key.initial));
      // Leave out create_replica_methods. Its default is the method `basebackup`, which is used
      // even if the list is empty. So a list with only this method has the same effect, but is not
      // equal to the default.
      if (value.empty() || key.name == "create_replica_methods") continue;
      const auto line = std::string(key.name) + ": " + value;
      CAPTURE(line);
      CHECK((with(*section.name == '\0' ? line : section.name + (": {" + line + "}")) == usual));
      ++compared;
    }
  CHECK(compared > 15);

  for (const auto& store : config::store_settings()) {
    // Remove the port from the example, so that the default of `port` is used.
    auto example = std::string(store.example);
    if (const auto port = example.find(":" + std::to_string(store.port)); port != example.npos)
      example.erase(port, 1 + std::to_string(store.port).size());
    const auto opened = [&](const std::string& setting) {
      const auto section = example.substr(0, example.size() - 1) + setting + "}";
      return test::loaded(test::replaced("sqlite: {path: /tmp/store.db}",
                                         std::string(store.sections.front()) + ": " + section))
          .store;
    };
    for (const Key& key : store.keys) {
      const auto value = default_value(key.initial);
      if (value.empty()) continue;
      const auto setting = ", " + std::string(key.name) + ": '" + std::string(value) + "'";
      CAPTURE(setting);
      CHECK((opened(setting) == opened("")));
    }
  }

  const auto without_document = [](const json::Value& document) {
    auto out = parse_dynamic_config(document).value();
    out.document = json::Value();
    return out;
  };
  auto defaults = json::Value::object();
  add_replication_defaults(defaults);
  for (const auto& setting : cluster_settings) {
    const auto value = default_value(setting.initial);
    if (value.empty()) continue;
    CAPTURE(setting.name);
    auto document = defaults;
    document.set(std::string(setting.name), config::parse_yaml_value(value).value());
    CHECK((without_document(document) == without_document(defaults)));
  }
}

TEST_CASE("settings: the sample configuration loads, also with all defaults that it shows") {
  const auto sample = config::sample_config("node1", "/usr/lib/postgresql/17/bin");
  for (const auto& section : page_sections)
    for (const Key& key : keys_of(section.name)) {
      const auto value = default_value(key.initial);
      if (value.empty() || key.use != Use::used) continue;
      const auto line = "#" + std::string(key.name) + ": " + std::string(value) + "\n";
      CHECK_MESSAGE(sample.find(line) != sample.npos, line);
    }

  std::string with_defaults;
  std::istringstream lines(sample);
  for (std::string line; std::getline(lines, line);) {
    const auto begin = line.find_first_not_of(' ');
    const bool store = line.find(": {") != line.npos;  // stays a comment: a node has only one store
    if (begin != line.npos && line[begin] == '#' && line[begin + 1] != ' ' && !store)
      line.erase(begin, 1);
    with_defaults += line + "\n";
  }
  CHECK(with_defaults != sample);
  const auto usual = test::load_text(sample);
  const auto same = test::load_text(with_defaults);
  CHECK(test::shown(usual.problems) == "");
  CHECK(test::shown(same.problems) == "");
  REQUIRE(usual.config.has_value());
  REQUIRE(same.config.has_value());
  CHECK((same.config->store == usual.config->store));
  CHECK((same.config->restapi == usual.config->restapi));
  CHECK((same.config->ctl == usual.config->ctl));
  CHECK((same.config->watchdog == usual.config->watchdog));
  CHECK((same.config->log == usual.config->log));
  CHECK(same.config->node->identity.timing == usual.config->node->identity.timing);
}

TEST_CASE("settings: each sample has its own passwords, and those of old samples get a warning") {
  const auto one = test::loaded(config::sample_config("node1", "/usr/bin"));
  const auto other = test::loaded(config::sample_config("node1", "/usr/bin"));
  CHECK(one.restapi.password != other.restapi.password);
  CHECK(one.node->postgresql.superuser.password != other.node->postgresql.superuser.password);
  CHECK(one.node->postgresql.replication.password != other.node->postgresql.replication.password);

  const auto old = test::load_text(
      test::replaced("username: postgres", "username: postgres, password: change-me-too"));
  CHECK(old.config.has_value());
  REQUIRE(old.problems.size() == 1);
  CHECK(old.problems.front().path == "postgresql.authentication.superuser.password");
}

TEST_CASE("settings: each variable that Patroni reads sets its key") {
  const std::string account =
      "USERNAME PASSWORD PASSWORD_FILE SSLMODE SSLCERT SSLKEY SSLPASSWORD SSLPASSWORD_FILE "
      "SSLROOTCERT SSLCRL SSLCRLDIR GSSENCMODE CHANNEL_BINDING SSLNEGOTIATION";
  const std::string etcd =
      "HOST HOSTS PORT PROTOCOL SRV SRV_SUFFIX URL PROXY USE_PROXIES CACERT CERT KEY KEY_PASSWORD "
      "KEY_PASSWORD_FILE VERIFY USERNAME PASSWORD PASSWORD_FILE";
  struct Row {
    std::string prefix;
    std::string section;
    std::string names;
  };
  const Row rows[] = {
      {"", "", "NAME NAMESPACE SCOPE THREAD_POOL_SIZE THREAD_STACK_SIZE GUARD"},
      {"RESTAPI_",
       "restapi.",
       "LISTEN CONNECT_ADDRESS CERTFILE KEYFILE KEYFILE_PASSWORD KEYFILE_PASSWORD_FILE CAFILE "
       "CIPHERS VERIFY_CLIENT HTTP_EXTRA_HEADERS HTTPS_EXTRA_HEADERS ALLOWLIST "
       "ALLOWLIST_INCLUDE_MEMBERS REQUEST_QUEUE_SIZE SERVER_TOKENS"},
      {"RESTAPI_", "restapi.authentication.", "USERNAME PASSWORD PASSWORD_FILE"},
      {"CTL_", "ctl.", "INSECURE CACERT CERTFILE KEYFILE KEYFILE_PASSWORD KEYFILE_PASSWORD_FILE"},
      {"CTL_", "ctl.authentication.", "USERNAME PASSWORD PASSWORD_FILE"},
      {"POSTGRESQL_",
       "postgresql.",
       "LISTEN CONNECT_ADDRESS PROXY_ADDRESS CONFIG_DIR DATA_DIR PGPASS BIN_DIR"},
      {"POSTGRESQL_BIN_",
       "postgresql.bin_name.",
       "PG_CTL INITDB PG_CONTROLDATA PG_BASEBACKUP POSTGRES PG_ISREADY PG_REWIND"},
      {"LOG_",
       "log.",
       "TYPE LEVEL TRACEBACK_LEVEL FORMAT DATEFORMAT STATIC_FIELDS MAX_QUEUE_SIZE DIR MODE "
       "FILE_SIZE FILE_NUM LOGGERS DEDUPLICATE_HEARTBEAT_LOGS"},
      {"REPLICATION_", "postgresql.authentication.replication.", account},
      {"SUPERUSER_", "postgresql.authentication.superuser.", account},
      {"REWIND_", "postgresql.authentication.rewind.", account},
      {"ROUTER_", "postgresql.authentication.router.", account},
      {"PROXY_", "postgresql.authentication.proxy.", account},
      {"ETCD_", "etcd.", etcd},
      {"ETCD3_", "etcd3.", etcd},
      {"CONSUL_",
       "consul.",
       "HOST HOSTS PORT URL TOKEN TOKEN_FILE VERIFY CACERT CERT KEY KEY_PASSWORD KEY_PASSWORD_FILE "
       "DC CONSISTENCY CHECKS REGISTER_SERVICE SERVICE_TAGS SERVICE_CHECK_INTERVAL "
       "SERVICE_CHECK_TLS_SERVER_NAME"},
      {"ZOOKEEPER_",
       "zookeeper.",
       "HOSTS USE_SSL CACERT CERT KEY KEY_PASSWORD KEY_PASSWORD_FILE VERIFY SET_ACLS AUTH_DATA"},
      {"KUBERNETES_",
       "kubernetes.",
       "NAMESPACE LABELS SCOPE_LABEL ROLE_LABEL LEADER_LABEL_VALUE FOLLOWER_LABEL_VALUE "
       "STANDBY_LEADER_LABEL_VALUE TMP_ROLE_LABEL BOOTSTRAP_LABELS USE_ENDPOINTS POD_IP PORTS "
       "CACERT CONTEXT BYPASS_API_SERVICE RETRIABLE_HTTP_CODES"},
      {"SQLITE_", "sqlite.", "PATH"},
  };
  std::map<std::string, std::string> known;
  for (const auto& variable : config::variables()) known[variable.name] = variable.path;
  for (const auto& row : rows) {
    std::istringstream names(row.names);
    for (std::string name; names >> name;) {
      const auto variable = row.prefix + name;
      CHECK_MESSAGE(known[variable] == row.section + lower_case(name), variable);
    }
  }
  // Patroni ignores these variables. libspilo must ignore them, too, or a node that moves from
  // Patroni to libspilo would change its settings.
  CHECK(known.count("CONSUL_SCHEME") == 0);
  CHECK(known.count("POSTGRESQL_PARAMETERS") == 0);
  CHECK(known.count("TAGS") == 0);
}

TEST_CASE("the section of each store is recognized in the cluster's configuration") {
  for (const auto& store : config::store_settings())
    for (const auto name : store.sections) {
      CAPTURE(std::string(name));  // if this fails: add it to SECTIONS in backends/CMakeLists.txt
      CHECK(right_place(name, Document::cluster) ==
            "has no effect here; it belongs to the file of each node, as " + std::string(name));
    }
}

// Otherwise a reload would ignore the new value of a key whose name is misspelled in the list.
TEST_CASE("config: each key that a reload applies is a key of its store") {
  for (const auto& store : config::store_settings())
    for (const auto key : store.reloadable)
      CHECK_MESSAGE(std::ranges::count(store.keys, key, &Key::name) == 1, std::string(key));
}
