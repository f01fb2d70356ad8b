#include "settings.hpp"

#include <arpa/inet.h>
#include <unistd.h>
#include <yaml-cpp/yaml.h>

#include <algorithm>
#include <charconv>
#include <filesystem>
#include <span>

#include "access.hpp"
#include "config/yaml.hpp"
#include "config/yaml_text.hpp"
#include "credentials.hpp"
#include "model/written_values.hpp"
#include "model/zone_name.hpp"
#include "net/http.hpp"
#include "pooler/pooler_file.hpp"
#include "system.hpp"

namespace router {
namespace {

using namespace std::chrono_literals;

struct Key {
  std::string_view name, fallback, meaning;
};

constexpr Key router_keys[] = {
    {"access", "", "lines as in pg_hba.conf; required"},
    {"nodes", "", "URLs of the agents, for a router without a store"},
    {"nodes_cafile", "", "their CA certificate; default: sslrootcert"},
    {"listen", "127.0.0.1", "IP addresses for clients, or * for all"},
    {"session_port", "6434", "the primary, for any client; 0: off"},
    {"session_read_port", "", "the replicas, for any client; default: 6435 beside 6434"},
    {"socket_dir", "", "directory for Unix sockets of these two ports"},
    {"custom_parameters", "", "has no effect: a move keeps each custom parameter"},
    {"pooling", "false", "opens the next two ports, and needs PgBouncer"},
    {"write_port", "6432", "the primary, in transaction mode: not for all drivers"},
    {"read_port", "6433", "the replicas, in transaction mode; 0: off"},
    {"status_listen", "127.0.0.1:8009", "address of /health, /liveness and /metrics"},
    {"certfile", "", "certificate for TLS with clients"},
    {"keyfile", "", "its key, unless certfile contains it"},
    {"cafile", "", "CA certificate; each client then needs a certificate"},
    {"load_balancers", "", "addresses that must send a PROXY header to a session port"},
    {"log_logins", "false", "logs each login on the session ports"},
    {"pool_size", "20", "transaction mode: connections for each role and database"},
    {"session_pool_size", "", "the same for the session ports; default: max_clients"},
    {"max_clients", "10000", "client connections for each port"},
    {"max_lag", "16MB", "a replica that lacks more WAL gets no reads"},
    {"max_lag_time", "10", "seconds; a replica that is further behind gets no reads"},
    {"max_staleness", "0", "seconds or `unlimited`; session_read_port may miss such commits"},
    {"failover_timeout", "60", "seconds for which clients wait for a primary"},
    {"shutdown_timeout", "10", "seconds for clients to leave after SIGTERM"},
    {"run_dir", "", "private directory; default: that of systemd, or in /tmp"},
    {"pgbouncer_binary", "pgbouncer", "PgBouncer 1.18 or later"},
    {"pgbouncer", "", "further settings of PgBouncer, as NAME=VALUE"},
};
constexpr Key account_keys[] = {
    {"username", "", "the router's role; default: spilo_router or spilo_proxy"},
    {"password", "", "its password, as on the nodes"},
    {"password_file", "", "or a file with that password"},
    {"former_password", "", "during a rotation: is tried after the password"},
    {"former_password_file", "", "or a file with that password"},
    {"sslmode", "", "default: prefer, or verify-full with sslrootcert"},
    {"sslrootcert", "", "CA certificate of the PostgreSQL servers"},
    {"sslcert", "", "client certificate for the PostgreSQL servers"},
    {"sslkey", "", "its key"},
};

std::string variable_of(std::string_view key,
                        std::string_view section = "router",
                        std::string name = "SPILO_") {
  for (const char c : fmt::format("{}_{}", section, key))
    name += static_cast<char>(std::toupper(c));
  return name;
}

bool has_key(std::span<const Key> keys, std::string_view name) {
  return std::ranges::contains(keys, name, &Key::name);
}

bool is_ipv6(const std::string& host) {
  return host.contains(':');
}

bool is_listen_address(const std::string& host) {
  in6_addr bytes{};
  if (!is_ipv6(host)) return host == "*" || ::inet_pton(AF_INET, host.c_str(), &bytes) == 1;
  return ::inet_pton(AF_INET6, host.substr(0, host.find('%')).c_str(), &bytes) == 1;
}

bool includes_address(const std::string& wide, const std::string& host) {
  return wide == "*" || wide == host || wide == (is_ipv6(host) ? "::" : "0.0.0.0");
}

struct Entry {
  YAML::Mark position;  // of the key
  YAML::Node value;
};

// The entries of a YAML map, with those of its merge key.
std::map<std::string, Entry> entries_of(const YAML::Node& node, int depth = 0) {
  if (depth > 16) fail("the merge keys (<<) of the configuration form a loop");
  std::map<std::string, Entry> entries;
  if (node.IsSequence() && depth > 0)
    for (const auto& item : node) entries.merge(entries_of(item, depth + 1));
  if (!node.IsMap()) return entries;

  for (const auto& entry : node)
    entries.emplace(entry.first.Scalar(), Entry{entry.first.Mark(), entry.second});
  if (const auto merged = entries.extract("<<"))
    entries.merge(entries_of(merged.mapped().value, depth + 1));
  return entries;
}

// Gives a list or a map the form that it has in a variable.
std::string flat_text(const std::string& key, const YAML::Node& node) {
  const auto scalar = [&](const YAML::Node& item) {
    if (!item.IsScalar()) fail("router.{}: each entry must be a single value", key);
    return item.Scalar();
  };
  if (node.IsScalar()) return node.Scalar();

  std::string text;
  if (node.IsSequence())
    for (const auto& item : node) text += scalar(item) + '\n';
  for (const auto& [name, item] : entries_of(node)) text += name + '=' + scalar(item.value) + '\n';
  return text;
}

// The text of each setting.
class Given {
 public:
  Given(const std::vector<std::string>& documents, const Values& variables) {
    add("router", router_keys, documents);
    add_variables("router", router_keys, variables);
    add(account_section(), account_keys, documents);
    add_variables(account(), account_keys, variables);
  }

  bool has_store() const { return text("nodes").empty(); }
  std::string account() const { return has_store() ? "router" : "proxy"; }
  std::string account_section() const { return "postgresql.authentication." + account(); }

  bool has(const std::string& key) const { return set_.contains(key); }
  const std::string& text(const std::string& key) const { return values_.at(key); }

  [[noreturn]] void refuse(const std::string& key, std::string_view expected) const {
    // After a typo, the password can be a part of any value in its section.
    if (has_key(account_keys, key))
      fail("{}.{} ({}) must be {}", account_section(), key, variable_of(key, account()), expected);
    fail("{} ({}) is '{}', but must be {}", key, variable_of(key), text(key), expected);
  }

  int number(const std::string& key, int least, int most) const {
    const auto [value, rest] = leading_number(text(key));
    if (!rest.empty() || value < least || value > most)
      refuse(key, fmt::format("a whole number from {} to {}", least, most));
    return static_cast<int>(value);
  }

  bool flag(const std::string& key) const {
    bool value = false;
    if (!YAML::convert<bool>::decode(YAML::Node(text(key)), value)) refuse(key, "true or false");
    return value;
  }

  std::int64_t bytes(const std::string& key) const {
    const auto value = spilo::parse_bytes(spilo::json::Value(text(key)));
    if (!value || *value < 0) refuse(key, "a number of bytes, or a size such as 16MB");
    return *value;
  }

  Duration time(const std::string& key,
                std::chrono::seconds least,
                std::chrono::seconds most) const {
    const auto value = spilo::parse_duration(spilo::json::Value(text(key)));
    if (!value || *value < least || *value > most)
      refuse(key,
             fmt::format("from {} to {} seconds, or such a time with a unit, as in 2min",
                         least.count(),
                         most.count()));
    return std::chrono::duration_cast<Duration>(*value);
  }

  Endpoint endpoint(const std::string& key) const {
    const std::string_view all = text(key);
    const auto colon = all.rfind(':');
    const auto [port, rest] = leading_number(all.substr(colon + 1));
    if (colon == all.npos || !rest.empty() || port < 1 || port > 65535) refuse(key, "ADDRESS:PORT");

    std::string host(all.substr(0, colon));
    std::erase_if(host, [](char c) { return c == '[' || c == ']'; });
    if (!is_listen_address(host)) refuse(key, "ADDRESS:PORT, with an IP address or *");
    return {host, static_cast<int>(port)};
  }

  std::string path(const std::string& key) const {
    if (text(key).find_first_of("\r\n") != std::string::npos) refuse(key, "one line");
    return text(key).empty() ? "" : std::filesystem::absolute(text(key)).string();
  }

 private:
  // Returns -1 if the text does not begin with a number.
  static std::pair<std::int64_t, std::string_view> leading_number(std::string_view text) {
    std::int64_t value = -1;
    const char* end = text.data() + text.size();
    const char* rest = std::from_chars(text.data(), end, value).ptr;
    return {value, std::string_view(rest, end)};
  }

  void set(const std::string& key, std::string text) {
    values_[key] = std::move(text);
    set_.insert(key);
  }

  void add(std::string_view section,
           std::span<const Key> keys,
           const std::vector<std::string>& documents) {
    for (const auto& key : keys) values_.emplace(key.name, key.fallback);
    for (const auto& document : documents) {
      auto entries = entries_of(YAML::Load(document));
      for (const auto& name : split(section, ".")) entries = entries_of(entries[name].value);

      for (const auto& [name, entry] : entries) {
        // The message omits the name, because `{password:abc}` makes a key of the password.
        if (!has_key(keys, name))
          fail(
              "the section {} has an unknown key in line {}, column {}; `spilo-router --help` "
              "lists the settings. Write a space after each colon, and quote a value that has a "
              "comma",
              section,
              entry.position.line + 1,
              entry.position.column + 1);
        if (!entry.value.IsNull()) set(name, flat_text(name, entry.value));
      }
    }
  }

  void add_variables(std::string_view section, std::span<const Key> keys, const Values& variables) {
    for (const auto& key : keys)
      for (const char* prefix : {"PATRONI_", "SPILO_"})
        if (const auto at = variables.find(variable_of(key.name, section, prefix));
            at != variables.end() && !at->second.empty())
          set(std::string(key.name), at->second);
  }

  Values values_;
  std::set<std::string> set_;  // the keys whose value is not the fallback
};

Place place_of(const Given& given, const Values& variables) {
  Place place;
  place.listen = split(given.text("listen"), ",\n");
  if (place.listen.empty() || !std::ranges::all_of(place.listen, is_listen_address))
    given.refuse("listen", "* or a list of IP addresses, without host names and ports");
  for (const auto& host : place.listen)
    for (const auto& other : place.listen)
      if (&host != &other && includes_address(other, host))
        given.refuse("listen", fmt::format("a list that covers {} only once", host));
  place.status = given.endpoint("status_listen");

  const bool pooling = given.flag("pooling");
  if (pooling && !given.has_store())
    given.refuse("pooling", "false with router.nodes: PgBouncer needs the password hashes");

  std::set<int> taken = {place.status.port};
  for (const auto service : services) {
    const auto key = fmt::format("{}_port", name_of(service));
    if (is_pooled(service) && !pooling) continue;
    if (service == Service::session_read && given.text(key).empty()) continue;
    const int port = given.number(key, service == Service::write ? 1 : 0, 65535);
    if (port == 0) continue;
    if (!taken.insert(port).second) given.refuse(key, "different from the router's other ports");
    place.ports[service] = port;
  }

  if (place.ports.empty()) given.refuse("session_port", "a port, unless pooling is true");
  // A file with ports of its own may belong to one of several routers on the machine.
  if (given.text("session_read_port").empty() && given.text("session_port") == "6434" &&
      !taken.contains(6435))
    place.optional_port = place.ports[Service::session_read] = 6435;

  place.socket_dir = given.path("socket_dir");
  if (place.socket_dir.size() > 90) given.refuse("socket_dir", "at most 90 bytes long");
  place.run_dir = given.path("run_dir");
  if (place.run_dir.empty() && variables.contains("RUNTIME_DIRECTORY"))
    place.run_dir = variables.at("RUNTIME_DIRECTORY");
  if (place.run_dir.empty())
    place.run_dir =
        fmt::format("/tmp/spilo-router-{}-{}", ::geteuid(), place.ports.begin()->second);
  if (place.run_dir.size() > 80) given.refuse("run_dir", "at most 80 bytes long: it holds sockets");
  return place;
}

std::string password_of(const Given& given, const std::string& key, const Values& variables) {
  std::filesystem::path file = given.text(key + "_file");
  if (file.empty()) return given.text(key);

  // For LoadCredential= of systemd. An absolute path stays as it is.
  if (variables.contains("CREDENTIALS_DIRECTORY"))
    file = variables.at("CREDENTIALS_DIRECTORY") / file;
  if (::access(file.c_str(), R_OK) != 0)
    given.refuse(key + "_file", "the path of a readable file: " + last_system_error());
  auto password = read_user_file(file);
  password.erase(password.find_last_not_of("\r\n") + 1);
  return password;
}

Account account_of(const Given& given, const Values& variables) {
  Account account{given.text("username"),
                  password_of(given, "password", variables),
                  given.text("sslmode"),
                  given.path("sslrootcert"),
                  given.path("sslcert"),
                  given.path("sslkey"),
                  given.has_store()};
  account.former_password = password_of(given, "former_password", variables);
  if (account.username.empty()) account.username = "spilo_" + given.account();
  if (account.password.empty() && account.sslcert.empty())
    fail("{}.password ({}) is not set; give the router and each node the same one",
         given.account_section(),
         variable_of("password", given.account()));

  if (account.sslmode.empty())
    account.sslmode = account.sslrootcert.empty() ? "prefer" : "verify-full";
  // libpq does the same. PgBouncer would not verify.
  if (account.sslmode == "require" && !account.sslrootcert.empty()) account.sslmode = "verify-ca";
  const std::set<std::string> modes = {"disable", "prefer", "require", "verify-ca", "verify-full"};
  if (!modes.contains(account.sslmode))
    given.refuse("sslmode", "disable, prefer, require, verify-ca or verify-full");
  if (account.sslmode.starts_with("verify") && account.sslrootcert.empty())
    given.refuse("sslrootcert", "set for sslmode " + account.sslmode);
  return account;
}

// Reads a setting outside the section `router`, which a node's file has, too.
std::string top_level_text(const std::string& key,
                           const std::vector<std::string>& documents,
                           const Values& variables) {
  std::string text;
  for (const auto& document : documents) {
    const auto node = entries_of(YAML::Load(document))[key].value;
    if (node.IsSequence() || node.IsMap()) fail("`{}` must be a single value", key);
    if (node.IsScalar()) text = node.Scalar();
  }
  for (const char* prefix : {"PATRONI", "SPILO"})
    if (const auto at = variables.find(variable_of(key, prefix, ""));
        at != variables.end() && !at->second.empty())
      text = at->second;
  return text;
}

void read_nodes(const Given& given, Settings& settings) {
  for (const auto& text : split(given.text("nodes"), ", \n")) {
    const auto url = spilo::net::Url::parse(text);
    // The message omits the text, which can have a password.
    if (!url || !url->user().empty())
      fail("router.nodes must list URLs such as https://10.0.0.1:8008, without a login");
    settings.nodes.push_back(url->origin());
  }
  if (settings.nodes.empty()) given.refuse("nodes", "a list of URLs");
  if (settings.scope.empty()) fail("router.nodes needs `scope`, the name of the cluster");
  if (settings.rules->needs_secrets())
    fail("router.access: a router with `nodes` knows no password hashes; use the method password");
  settings.nodes_cafile =
      given.path(given.text("nodes_cafile").empty() ? "sslrootcert" : "nodes_cafile");
}

Values further_settings(const Given& given) {
  Values values;
  for (const auto& line : split_entries(given.text("pgbouncer"))) {
    const auto equals = line.find('=');
    const auto name =
        line.substr(0, line.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789_"));
    if (name.empty() || equals == line.npos || line.find_first_not_of(' ', name.size()) != equals)
      given.refuse("pgbouncer", "a list of NAME=VALUE");
    if (is_reserved(name)) fail("router.pgbouncer: the router itself sets {}; remove it", name);

    auto value = line.substr(equals + 1);
    values[name] = value.erase(0, value.find_first_not_of(' '));
  }
  return values;
}

std::string find_pgbouncer(const std::string& name, const std::string& search_path) {
  for (const auto& directory : split(search_path + ":/usr/sbin", ":")) {
    const auto path = name.contains('/') ? name : directory + '/' + name;
    if (::access(path.c_str(), X_OK) == 0) return path;
  }
  fail(
      "the binary {} was not found; install the package pgbouncer, set router.pgbouncer_binary, "
      "or set router.pooling to false",
      name);
}

// Accepts the same files as a node. The messages of yaml-cpp can quote a part of a password, and
// often name the wrong place.
std::string read_yaml(const std::string& path) {
  const auto text = read_user_file(path);
  const auto parsed = spilo::config::parse_yaml(text);
  if (!parsed) fail("{}: not YAML: {}", path, parsed.error().detail());
  if (!parsed->value.is_null() && !parsed->value.is_object())
    fail("{}: must hold keys and values, such as `scope: demo`", path);
  return spilo::config::as_utf8(text);
}

}  // namespace

const char* name_of(Service service) {
  return std::array{"write", "read", "session", "session_read"}.at(
      static_cast<std::size_t>(service));
}

Settings parse_settings(const std::vector<std::string>& documents, const Values& variables) {
  const Given given(documents, variables);
  Settings settings;
  settings.place = place_of(given, variables);
  settings.account = account_of(given, variables);
  for (const char* key : {"write_port", "read_port", "pool_size", "pgbouncer"})
    if (given.has(key) && !given.has("pooling"))
      settings.warning = fmt::format(
          "router.{} has no effect: the pooled ports are closed unless router.pooling is true",
          key);

  settings.certfile = given.path("certfile");
  settings.keyfile = given.path(given.text("keyfile").empty() ? "certfile" : "keyfile");
  settings.cafile = given.path("cafile");
  if (settings.certfile.empty() && !(settings.keyfile + settings.cafile).empty())
    given.refuse("certfile", "set together with keyfile or cafile");
  if (given.flag("pooling"))
    settings.access = access_file(given.text("access"), !settings.certfile.empty());
  settings.rules = std::make_shared<AccessRules>(given.text("access"), !settings.certfile.empty());
  if (settings.rules->needs_certificates() && settings.cafile.empty())
    given.refuse("cafile", "set for a rule with clientcert");
  settings.log_logins = given.flag("log_logins");
  try {
    settings.load_balancers = networks_in(given.text("load_balancers"));
  } catch (const std::runtime_error&) {
    given.refuse("load_balancers", "a list of IP addresses, or of networks like 10.0.0.0/24");
  }

  settings.policy.failover_timeout = given.time("failover_timeout", 1s, 1h);
  settings.policy.max_lag = given.bytes("max_lag");
  settings.policy.max_lag_time = given.time("max_lag_time", 2s, 8760h);
  settings.policy.max_staleness = given.text("max_staleness") == "unlimited"
                                      ? Duration::max()
                                      : given.time("max_staleness", 0s, longest_staleness);
  settings.policy.zone = top_level_text("site", documents, variables);
  if (const auto problem = spilo::zone_name_problem(settings.policy.zone); !problem.empty())
    fail("site (SPILO_SITE) {}", problem);
  // PgBouncer compares a server's certificate with the whole list of hosts, as if it were one name.
  settings.policy.several_readers =
      settings.account.sslmode != "verify-full" || !settings.place.ports.contains(Service::read);
  settings.shutdown_timeout = given.time("shutdown_timeout", 0s, 24h);

  settings.pool_size = given.number("pool_size", 1, 100'000);
  settings.max_clients = given.number("max_clients", 1, 1'000'000);
  // A session keeps its server connection, so a client beyond the pool's size could wait for ever.
  settings.session_pool_size = given.text("session_pool_size").empty()
                                   ? settings.max_clients
                                   : given.number("session_pool_size", 1, 100'000);
  if (!given.has_store()) {
    settings.scope = top_level_text("scope", documents, variables);
    read_nodes(given, settings);
  }
  settings.binary = given.text("pgbouncer_binary");
  settings.pgbouncer = further_settings(given);
  return settings;
}

Settings load_settings(const std::string& path) {
  Values variables;
  for (char** entry = environ; *entry != nullptr; ++entry) {
    const std::string_view text = *entry;
    variables.emplace(text.substr(0, text.find('=')), text.substr(text.find('=') + 1));
  }

  std::set<std::string> files;
  if (std::error_code ignored; std::filesystem::is_directory(path, ignored)) {
    for (const auto& file : std::filesystem::directory_iterator(path))
      if (file.path().extension() == ".yml" || file.path().extension() == ".yaml")
        files.insert(file.path());
  } else if (!path.empty()) {
    files.insert(path);
  }
  std::vector<std::string> documents;
  for (const auto& file : files) documents.push_back(read_yaml(file));

  auto settings = parse_settings(documents, variables);
  if (!settings.warning.empty()) log_line("WARNING", settings.warning);
  if (settings.place.ports.contains(Service::write))
    settings.binary = find_pgbouncer(settings.binary, variables["PATH"]);
  if (!settings.nodes_cafile.empty()) read_user_file(settings.nodes_cafile);
  check_tls_files(read_tls_files(settings), settings);
  return settings;
}

std::string describe_settings() {
  std::string text;
  const auto add = [&](std::string_view section, std::span<const Key> keys) {
    text += fmt::format("Settings in the section `{}`:\n", section);
    for (const auto& key : keys)
      text += fmt::format("  {:<18} {:<15} {}\n", key.name, key.fallback, key.meaning);
    text += '\n';
  };
  add("router", router_keys);
  add("postgresql.authentication.router", account_keys);
  return text +
         "With `nodes`, that section is `postgresql.authentication.proxy`, and its variables "
         "begin\n"
         "with SPILO_PROXY_.\n"
         "With the top-level setting `site`, or SPILO_SITE, reads prefer the replicas of that "
         "zone.\n"
         "Each setting is also a variable, such as SPILO_ROUTER_WRITE_PORT. There, separate the\n"
         "entries of `access` and `pgbouncer` by semicolons or line breaks.";
}

}  // namespace router
