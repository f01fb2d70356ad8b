#include "generated_config.hpp"

#include <arpa/inet.h>
#include <fmt/format.h>
#include <ifaddrs.h>
#include <net/if.h>

#include <algorithm>
#include <cctype>
#include <filesystem>
#include <fstream>
#include <sstream>
#include <stdexcept>

#include "config/sample.hpp"
#include "config/yaml.hpp"
#include "model/recovery_parameters.hpp"
#include "model/shared_parameters.hpp"
#include "running_server.hpp"
#include "sample_config.hpp"

namespace spilod {
namespace {

using spilo::json::Value;

constexpr const char* loopback = "127.0.0.1";

std::string first_network_address() {
  ifaddrs* all = nullptr;
  if (::getifaddrs(&all) != 0) return loopback;

  char text[INET_ADDRSTRLEN] = {};
  for (const auto* one = all; one != nullptr && *text == '\0'; one = one->ifa_next)
    if (one->ifa_addr != nullptr && one->ifa_addr->sa_family == AF_INET &&
        (one->ifa_flags & (IFF_UP | IFF_LOOPBACK)) == IFF_UP)
      ::inet_ntop(AF_INET,
                  &reinterpret_cast<const sockaddr_in*>(one->ifa_addr)->sin_addr,
                  text,
                  sizeof text);
  ::freeifaddrs(all);
  return *text != '\0' ? text : loopback;
}

// The host at which other machines reach a server with these listen_addresses.
std::string reachable_host(const std::string& listen) {
  std::istringstream hosts(listen);
  for (std::string host; std::getline(hosts, host, ',');) {
    if (host == "*" || host == "0.0.0.0" || host == "::") return first_network_address();
    if (host != "localhost" && host != loopback && host != "::1") return host;
  }
  return loopback;
}

// The lines of pg_hba.conf or pg_ident.conf, without comments.
Value rules_in(const std::string& path) {
  std::ifstream file(path);
  if (!file) throw std::runtime_error(path + " can't be read. Run this command as its owner");

  auto out = Value::array();
  std::string rule;
  for (std::string line; std::getline(file, line);) {
    rule += line.substr(0, line.find_last_not_of('\r') + 1);
    if (rule.ends_with('\\')) {
      rule.pop_back();
      continue;
    }
    const auto first = rule.find_first_not_of(" \t");
    if (first != rule.npos && rule[first] != '#') out.push(rule.substr(first));
    rule.clear();
  }
  return out;
}

// Paths belong to this machine. Commands and the parameters of extensions can contain secrets, which
// each reader of the store would see.
bool stays_in_file(const std::string& name, const std::string& value) {
  return value.starts_with('/') || name.ends_with("_command") || name.contains('.') ||
         name.starts_with("ssl") || name == "synchronous_standby_names";
}

class NodeFile {
 public:
  NodeFile(RunningServer server, const Value& variables)
      : server_(std::move(server)), variables_(variables) {
    add_names();
    add_addresses();
    add_store();
    add_accounts();
    add_files();
    add_parameters();

    steps_.emplace_back("Disable the server's old service, so that only the agent starts it.");
    if (server_.in_recovery)
      steps_.emplace_back("This server is a standby: start the agent of its primary first.");
    document_.set("postgresql", postgresql_);
    spilo::json::merge_patch(document_, variables);
  }

  std::string steps() const {
    std::string out = "# Before you start the agent:\n";
    for (const auto& step : steps_) out += "# - " + step + "\n";
    return out;
  }
  std::string yaml() const {
    return spilo::config::dump_yaml(document_, spilo::config::KeyOrder::as_is);
  }

 private:
  // Removes a parameter for which the node's file has a key of its own.
  std::string take(const char* name) { return server_.parameters.extract(name).mapped(); }

  static Value new_account(const char* user) {
    return Value::object().set("username", user).set("password", spilo::config::random_password());
  }

  void add_names() {
    auto scope = take("cluster_name");  // "15/main" on Debian
    std::ranges::replace_if(
        scope, [](unsigned char c) { return std::isalnum(c) == 0 && c != '_'; }, '-');
    document_.set("scope", scope.empty() ? "main" : scope).set("name", own_host_name());
    if (variables_.find("scope") == nullptr)
      steps_.emplace_back("Check that no other cluster in the store has this `scope`.");
  }

  void add_addresses() {
    auto listen = take("listen_addresses");
    std::erase(listen, ' ');
    const auto port = std::stoi(take("port"));
    const auto host = reachable_host(listen);
    const auto at = [&host](int number) {
      return spilo::config::to_text(spilo::config::Address{host, number});
    };

    postgresql_.set("listen", fmt::format("{}:{}", listen.empty() ? loopback : listen, port));
    postgresql_.set("connect_address", at(port));
    auto api = Value::object().set("listen", at(8008)).set("connect_address", at(8008));
    document_.set("restapi", api.set("authentication", new_account("spilo")));
    if (host == loopback)
      steps_.emplace_back(
          "For nodes on other machines, change both `listen` and `connect_address`.");
  }

  void add_store() {
    for (const auto& section : spilo::config::store_sections(variables_))
      if (variables_.find(section) != nullptr) return;
    document_.set("etcd3", Value::object().set("hosts", Value::array().push("127.0.0.1:2379")));
    steps_.emplace_back("Replace the section `etcd3` with your store.");
  }

  void add_accounts() {
    auto accounts = Value::object().set("superuser", server_.account);
    postgresql_.set("authentication", accounts.set("replication", new_account("replicator")));
    if (server_.by_socket) postgresql_.set("use_unix_socket", true);
    if (server_.database != "postgres") postgresql_.set("database", server_.database);

    if (variables_.find_path("postgresql.authentication.replication") == nullptr)
      steps_.emplace_back(
          "Run `createuser --replication --pwprompt replicator` with its password in the file.");
    if (server_.account.find("password") == nullptr)
      steps_.emplace_back("Give the superuser a password, and add it here: pg_rewind needs it.");
    steps_.emplace_back("Let `pg_hba` admit the superuser and replication from all nodes.");
  }

  void add_files() {
    const auto data_dir = take("data_directory");
    const std::filesystem::path main_file = take("config_file");
    const auto config_dir = main_file.parent_path();
    postgresql_.set("data_dir", data_dir).set("bin_dir", server_.bin_dir);
    if (config_dir != data_dir) postgresql_.set("config_dir", config_dir.string());
    if (main_file.stem() != "postgresql")
      postgresql_.set("config_base_name", main_file.stem().string());

    // The agent writes these files only at their usual place. Elsewhere the parameter stays.
    for (const auto& [parameter, key] :
         {std::pair("hba_file", "pg_hba"), std::pair("ident_file", "pg_ident")}) {
      if (server_.parameters.at(parameter) != config_dir / (key + std::string(".conf"))) continue;
      const auto rules = rules_in(take(parameter));
      if (!rules.as_array()->empty()) postgresql_.set(key, rules);
    }
  }

  void add_parameters() {
    auto shared = Value::object();
    Value local;
    Value recovery;
    for (const auto& [name, value] : server_.parameters) {
      const auto* rule = spilo::shared_parameter(name);
      if (rule != nullptr && !spilo::usable_value(*rule, value))
        steps_.push_back(fmt::format("Plan a restart: {} becomes {}.", name, rule->fallback));
      else if (!spilo::is_recovery_parameter(name))
        (stays_in_file(name, value) ? local : shared).set(name, value);
      else if (name.ends_with("_command") || name == "recovery_min_apply_delay")
        recovery.set(name, value);
    }

    const auto cluster =
        Value::object().set("postgresql", Value::object().set("parameters", shared));
    document_.set("bootstrap", Value::object().set("dcs", cluster));
    if (!local.is_null()) postgresql_.set("parameters", local);
    if (!recovery.is_null()) postgresql_.set("recovery_conf", recovery);

    if (!local.get_string("synchronous_standby_names").empty())
      steps_.emplace_back("Replace synchronous_standby_names with bootstrap.dcs.synchronous_mode.");
    if (!server_.altered.empty())
      steps_.push_back(
          "Plan an ALTER SYSTEM RESET of these parameters, which override the agent's: " +
          server_.altered);
  }

  RunningServer server_;
  const Value& variables_;
  Value document_;
  Value postgresql_;
  std::vector<std::string> steps_;
};

}  // namespace

int write_generated_config(const std::string& path,
                           const std::string& dsn,
                           const spilo::config::Environment& environment) try {
  const auto variables = spilo::config::read_variables(environment);
  for (const auto& problem : variables.problems)
    if (problem.severity == spilo::config::Problem::Severity::error)
      throw std::runtime_error(to_text(problem));

  const NodeFile file(read_running_server(dsn), variables.document);
  const int status = write_new_config(path, file.steps() + "\n" + file.yaml());
  if (status == 0 && !path.empty()) fmt::print("{}", file.steps());
  return status;
} catch (const std::runtime_error& error) {
  fmt::print(stderr, "spilod: {}\n", error.what());
  return 1;
}

}  // namespace spilod
