#include "appliance/settings/configure.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <functional>
#include <iterator>
#include <set>
#include <string_view>
#include <utility>

#include "appliance/settings/backup_variables.hpp"
#include "appliance/settings/steps.hpp"
#include "appliance/settings/variables.hpp"
#include "common/postgres/data_directory.hpp"
#include "config/node_options.hpp"
#include "config/sample.hpp"
#include "config/yaml.hpp"
#include "model/spelling.hpp"

namespace appliance {

using namespace common;
using namespace spilo;

namespace {

void refuse_foreign(Draft& draft) {
  // Several variables can have the same reason to stop the node, which is reported only once.
  std::set<std::string_view> said;
  for (const auto& [name, text] : draft.environment) {
    if (text.empty() || find_variable(name) != nullptr) continue;
    const auto* entry = find_foreign(name);
    // A kind of repository that can't hold backups can't be the source of a clone either.
    if (name.starts_with("CLONE_WAL"))
      if (const auto* plain = find_foreign(name.substr(6)); plain != nullptr && plain->stops)
        entry = plain;
    if (entry == nullptr || flag_of(text) == false) continue;
    if (!entry->stops)
      draft.warning(name, entry->reason);
    else if (said.insert(entry->reason).second)
      draft.error(name, entry->reason);
  }
}

// Returns true if the name begins like the settings of this image, of the Spilo image, of wal-g or
// of other images of PostgreSQL. The agent checks its own variables and those of the stores.
bool looks_like_setting(const Draft& draft, std::string_view name) {
  // Scripts get the variables of AWS, so these are settings only if a repository is in S3.
  if (name.starts_with("AWS_"))
    return draft.out.backups.own.address.starts_with("s3:") ||
           draft.out.backups.source.address.starts_with("s3:");
  return starts_with_any(
      name,
      {"AZURE_",      "BACKUP_", "CLONE_",      "DCS_",        "EIP_",     "ENABLE_", "GCS_",
       "GOOGLE_",     "INITDB_", "KUBERNETES_", "LOG_",        "PAM_",     "PG_",     "PGDATABASE_",
       "PGPASSWORD_", "PGUSER_", "POSTGRES_",   "POSTGRESQL_", "RESTAPI_", "S3_",     "SSL_",
       "SWIFT_",      "USE_",    "WAL_",        "WALE_",       "WALG_"});
}

// Returns true if a variable is served without a step that reads it: it asks for what happens
// anyway, OpenSSL reads it, or it names the file of a secret.
bool is_served(std::string_view name) {
  if (name.starts_with("CLONE_") && !name.starts_with("CLONE_PASSWORD")) name.remove_prefix(6);
  const auto* row =
      name.ends_with("_FILE") ? find_variable(name.substr(0, name.size() - 5)) : nullptr;
  return (row != nullptr && row->type == Type::secret) || name == "WALG_S3_SSE" ||
         starts_with_any(name,
                         {"USE_WAL",
                          "WALG_DISABLE_S3_SSE",
                          "SSL_CERT_FILE",
                          "SSL_CERT_DIR",
                          "AWS_STS_REGIONAL_ENDPOINTS"});
}

// Names each setting that no step has read, and that no other warning names.
void warn_of_unused(Draft& draft) {
  for (const auto& [name, text] : draft.environment) {
    if (text.empty() || !looks_like_setting(draft, name) || is_service_link(name, text)) continue;
    if (draft.lookup.used.contains(name) || is_served(name) || find_foreign(name) != nullptr)
      continue;
    const auto start = name + ":";
    if (std::ranges::none_of(draft.out.warnings,
                             [&](const auto& said) { return said.starts_with(start); }))
      draft.warning(name,
                    "has no effect: this image does not know it, or does not use it with the other "
                    "variables; see `spilo-appliance --help`");
  }
}

void check_switches(Draft& draft) {
  for (const auto& row : variables())
    if (const auto* text = draft.given(row.name);
        row.type == Type::flag && text != nullptr && !flag_of(*text))
      draft.error(row.name, fmt::format("must be true or false, but is \"{}\"", *text));
}

// Refuses addresses with a port, because the port has its own variable. Such an address has exactly
// one colon; an IPv6 address has more.
void check_hosts(Draft& draft) {
  for (const auto& [name, port] : {std::pair("POD_IP", "PGPORT"),
                                   std::pair("CLONE_HOST", "CLONE_PORT"),
                                   std::pair("STANDBY_HOST", "STANDBY_PORT")})
    if (const auto* text = draft.given(name);
        text != nullptr && std::ranges::count(*text, ':') == 1)
      draft.error(
          name,
          fmt::format("must be an address without a port, but is \"{}\"; set {}", *text, port));
}

// Warns of a placeholder that was not replaced, because it would become a part of the repository's
// path. Kubernetes replaces $(SCOPE), and compose replaces ${SCOPE}. Only variables for backups are
// checked here; the agent checks its own settings.
void check_placeholders(Draft& draft) {
  for (const auto& [name, text] : draft.environment) {
    std::string_view own = name;
    if (own.starts_with("CLONE_")) own.remove_prefix(6);
    if (!own.starts_with("WAL") && !own.starts_with("BACKUP_") && !own.starts_with("AWS_"))
      continue;
    const auto* row = find_variable(own);
    if (row == nullptr || row->type == Type::secret) continue;
    if (const auto place = placeholder(text); !place.empty())
      draft.warning(name,
                    fmt::format("still has the placeholder {}: write the real value there", place));
  }
}

// True if the table contains the default value itself. For some variables it only contains a
// description, such as "POD_IP:PGPORT".
bool is_literal(const Variable& row) {
  return !row.otherwise.empty() && !row.otherwise.contains(':');
}

// Adds the port to an address that has none. An IPv6 address also gets brackets.
std::string with_port(const std::string& address, std::int64_t port) {
  const auto colons = std::ranges::count(address, ':');
  if (colons == 1 || address.contains("]:")) return address;
  const bool bare = colons > 1 && !address.starts_with('[');
  return fmt::format("{}{}{}:{}", bare ? "[" : "", address, bare ? "]" : "", port);
}

void set_identity(Draft& draft) {
  for (const auto& row : variables())
    if (!row.place.empty() && row.type != Type::path && (draft.given(row.name) || is_literal(row)))
      draft.set(row.place, draft.value(row.name), draft.source(row.name));
  // The agent has the same default. Written out, it would replace the namespace of Kubernetes.
  if (draft.given("NAMESPACE") == nullptr) draft.out.document.erase("namespace");
  const auto* host_name = draft.given("HOSTNAME");
  draft.set("name",
            host_name != nullptr ? *host_name : draft.facts.host_name,
            host_name != nullptr ? "HOSTNAME" : "host name of the container");

  const auto postgres_port = draft.port("PGPORT");
  const auto agent_port = draft.port("APIPORT");
  draft.set("postgresql.listen", fmt::format("*:{}", postgres_port), draft.source("PGPORT"));
  draft.set("restapi.listen", fmt::format("*:{}", agent_port), draft.source("APIPORT"));

  const auto* ip = draft.given("POD_IP");
  const auto own = ip != nullptr ? *ip : draft.facts.address;
  const std::string from = ip != nullptr ? "POD_IP" : "address of the container";
  const auto set_address = [&](const char* variable, const char* key, std::int64_t port) {
    const auto* given = draft.given(variable);
    const auto& address = given != nullptr ? *given : own;
    if (!address.empty())
      draft.set(key, with_port(address, port), given != nullptr ? variable : from);
  };
  set_address("PG_CONNECT_ADDRESS", "postgresql.connect_address", postgres_port);
  set_address("RESTAPI_CONNECT_ADDRESS", "restapi.connect_address", agent_port);
}

// Returns the port of PostgreSQL. SPILO_CONFIGURATION can set another one than PGPORT.
std::string server_port(const Draft& draft) {
  const auto listen = draft.text("postgresql.listen");  // such as *:5432
  const auto colon = listen.rfind(':');
  return colon == listen.npos ? "5432" : listen.substr(colon + 1);
}

// Returns the first directory in which PostgreSQL makes its socket.
std::string socket_directory(const Draft& draft) {
  const auto* all = draft.parameter("unix_socket_directories");
  const auto text = all == nullptr ? draft.out.run_dir : all->scalar_text();
  return text.substr(0, text.find(','));
}

// Sets the options for archiving, backups and clones that make_backups() returns. Values that the user
// has set are kept, except for archive_mode.
void set_backups(Draft& draft) {
  backup::Server server;
  server.scope = draft.text("scope");
  server.name = draft.text("name");
  server.run_dir = draft.out.run_dir;
  server.node_file = configuration_file(server.run_dir);
  server.data_dir = draft.text("postgresql.data_dir");
  server.bin_dir = draft.text("postgresql.bin_dir");
  server.port = server_port(draft);
  server.socket_dir = socket_directory(draft);
  server.address = draft.text("postgresql.connect_address");
  server.address.resize(std::min(server.address.rfind(':'), server.address.size()));
  server.user = draft.text("postgresql.authentication.superuser.username");
  server.processors = draft.facts.processors;
  for (const auto& [major, programs] : usable_engines(draft)) {
    server.majors.push_back(major);
    if (programs == server.bin_dir) server.major = major;
  }
  auto made = make_backups(draft.environment, server);
  draft.out.backups = std::move(made.backups);
  draft.lookup.used.merge(made.used);
  const auto& plan = draft.out.backups;
  for (const char* other : {"archive_command", "archive_library"})
    if (!plan.own.address.empty() && draft.parameter(other) != nullptr)
      draft.error(plan.names[backup::BackupField::repository],
                  fmt::format("can't be used together with {}; keep one of them", other));
  // An existing cluster must still start: its repository is not encrypted, and can't change.
  const auto passphrase = draft.environment.find("BACKUP_PASSPHRASE");
  if (!plan.own.address.empty() && passphrase != draft.environment.end() &&
      passphrase->second.empty())
    (draft.facts.strict ? made.errors : made.warnings)
        .emplace_back(
            "BACKUP_PASSPHRASE: is empty, so the backups are not encrypted; set a passphrase for a "
            "new "
            "repository, or remove the variable");
  for (auto& row : made.rows)
    if (row.key.ends_with("archive_mode") || draft.find(row.key) == nullptr)
      draft.set(row.key, std::move(row.value), row.source);

  draft.out.helm_release = draft.value("HELM_RELEASE");
  draft.out.wording = made.wording;
  if (!plan.own.address.empty() && !plan.source.address.empty())
    draft.set("bootstrap.clone.wording", draft.out.wording, "CLONE_METHOD");
  std::ranges::move(made.errors, std::back_inserter(draft.out.errors));
  std::ranges::move(made.warnings, std::back_inserter(draft.out.warnings));
}

// Returns the environment of the jobs in CRONTAB, in which `psql` and `spiloctl` reach this node
// without arguments.
std::map<std::string, std::string> client_environment(const Draft& draft) {
  const auto* path = draft.given("PATH");
  return {{"PATH", path != nullptr ? *path : "/usr/bin"},
          {"PGHOST", socket_directory(draft)},
          {"PGPORT", server_port(draft)},
          {"PGUSER", draft.text("postgresql.authentication.superuser.username")},
          {"PGDATABASE", "postgres"},
          {"SPILOCTL_CONFIG_FILE", configuration_file(draft.out.run_dir)}};
}

void set_jobs(Draft& draft) {
  const auto* text = draft.given("CRONTAB");
  if (text == nullptr) return;
  const auto parsed = config::parse_yaml(*text);
  const auto* lines = parsed ? parsed->value.as_array() : nullptr;
  if (lines == nullptr)
    return draft.error("CRONTAB", "must be a list in YAML, such as [\"0 3 * * * vacuumdb --all\"]");
  auto environment = client_environment(draft);
  // PostgreSQL's programs have the version of this node's data, which an upgrade changes.
  std::function<std::string()> programs = [engines = usable_engines(draft),
                                           data_dir = draft.text("postgresql.data_dir"),
                                           configured = draft.text("postgresql.bin_dir")] {
    const auto found = engines.find(data_major(data_dir));
    return found == engines.end() ? configured : found->second;
  };
  for (const auto& line : *lines) {
    const auto entry = line.scalar_text();
    // As in a crontab, a line NAME=value sets a variable for the lines below it.
    const auto equals = entry.find('=');
    if (equals != entry.npos && equals > 0 &&
        entry.find_first_not_of(
            "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz_0123456789") == equals) {
      environment[entry.substr(0, equals)] = entry.substr(equals + 1);
      if (entry.starts_with("PATH=")) programs = nullptr;
      continue;
    }
    auto job = parse_crontab_line(entry);
    if (!job)
      return draft.error("CRONTAB", fmt::format("needs a schedule and a command in \"{}\"", entry));
    job->environment = environment;
    job->programs = programs;
    draft.out.jobs.push_back(std::move(*job));
  }
}

std::string first_source(const Draft& draft, const std::string& section) {
  if (draft.store_switches.contains(section)) return draft.store_switches.at(section);
  const auto found = draft.out.sources.lower_bound(section + ".");
  return found == draft.out.sources.end() ? section : found->second;
}

void require_what_is_needed(Draft& draft) {
  const auto missing = [&](const std::string& key) { return draft.text(key).empty(); };
  if (missing("scope"))
    draft.error("SCOPE",
                "is not set; it is the name of the cluster, the same on each of its nodes");
  for (const auto& [name, account] : {std::pair("PGPASSWORD_SUPERUSER", "superuser"),
                                      std::pair("PGPASSWORD_STANDBY", "replication")}) {
    const auto key = fmt::format("postgresql.authentication.{}", account);
    if (missing(key + ".password") && missing(key + ".password_file") && missing(key + ".sslcert"))
      draft.error(name, "is not set; all nodes of the cluster need the same password");
  }
  if (missing("postgresql.connect_address") || missing("restapi.connect_address"))
    draft.error("POD_IP",
                "is not set, and this container has no address that other nodes could reach");
  std::vector<std::string> stores;
  for (const auto& name : config::store_sections(draft.out.document))
    if (const auto* section = draft.find(name); section != nullptr && section->is_object())
      stores.emplace_back(name);
  if (stores.empty() && !draft.incomplete)
    draft.error(
        "ETCD3_HOSTS",
        "is not set; name the store that all nodes of the cluster share, here or in CONSUL_HOST, "
        "ZOOKEEPER_HOSTS or DCS_ENABLE_KUBERNETES_API. For a cluster of one node, set "
        "SPILO_SQLITE_PATH instead");
  if (stores.size() > 1)
    draft.error(first_source(draft, stores[0]),
                fmt::format("names one store, and {} another one; keep one of them",
                            first_source(draft, stores[1])));
}

// Checks the configuration with the agent's own rules. Each message begins with the name of the
// environment variable that has set the wrong value.
void check_with_agent(Draft& draft) {
  config::Environment whole{
      {"SPILO_CONFIGURATION", config::dump_yaml(draft.out.document, config::KeyOrder::as_is)}};
  if (const auto* directory = draft.given("CREDENTIALS_DIRECTORY"))
    whole.emplace("CREDENTIALS_DIRECTORY", *directory);
  const auto loaded = config::load({}, whole);
  // The agent has read the password, which can be in a file.
  if (loaded.config)
    draft.out.backups.server.password = loaded.config->node->postgresql.superuser.password;
  for (const auto& problem : loaded.problems) {
    auto sentence = fmt::format("{} {}", problem.path, problem.message);
    auto name = std::string("configuration");
    for (std::string key = problem.path; !key.empty();) {
      const auto found = draft.out.sources.lower_bound(key);
      if (found != draft.out.sources.end() &&
          (found->first == key || found->first.starts_with(key + "."))) {
        name = found->second;
        break;
      }
      const auto cut = key.find_last_of(".[");
      key = cut == key.npos ? "" : key.substr(0, cut);
    }
    if (problem.severity == config::Problem::Severity::error)
      draft.error(name, sentence);
    else
      draft.warning(name, sentence);
  }
}

}  // namespace

Configuration configure(const config::Environment& environment, const Facts& facts) {
  const auto variables = with_pod_namespace(environment);
  Draft draft(variables, facts);
  refuse_foreign(draft);
  check_switches(draft);
  check_hosts(draft);
  check_placeholders(draft);
  draft.lookup.used.clear();  // a check of its value gives a variable no effect
  set_identity(draft);
  set_engine_defaults(draft);
  set_store(draft);
  set_kubernetes(draft);
  set_agent_variables(draft);
  set_free_configuration(draft);
  // The following steps need all values that the user has set. The user can set the same value in
  // several ways, and the steps above read all of them.
  choose_engine(draft);
  choose_copy_program(draft);
  set_memory(draft);
  keep_values_out_of_log(draft);
  check_shared_memory(draft);
  set_backups(draft);
  set_archiving(draft);
  set_wal_directory(draft);
  complete_initdb(draft);
  set_clone(draft);
  set_standby_cluster(draft);
  set_roles(draft);
  set_declarations(draft);
  set_tls(draft);
  require_channel_binding(draft);
  set_access(draft);
  set_rest_access(draft);
  set_jobs(draft);
  require_what_is_needed(draft);
  if (draft.out.errors.empty()) check_with_agent(draft);
  if (draft.out.errors.empty()) warn_of_unused(draft);  // an error ends a step early
  return std::move(draft.out);
}

std::string configuration_file(const std::string& run_dir) {
  return run_dir + "/node.yml";
}
std::string roles_file(const std::string& run_dir) {
  return run_dir + "/roles.sql";
}
std::string clone_file(const std::string& run_dir) {
  return run_dir + "/clone.sh";
}

}  // namespace appliance
