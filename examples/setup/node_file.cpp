#include "setup/node_file.hpp"

#include <fmt/args.h>

#include <algorithm>
#include <charconv>
#include <set>

#include "common/postgres/sizing.hpp"
#include "common/system/files.hpp"
#include "common/system/lookup.hpp"
#include "common/system/resources.hpp"
#include "config/installed_postgres.hpp"
#include "config/sample.hpp"
#include "config/store_settings.hpp"
#include "model/replication_defaults.hpp"
#include "os/distribution.hpp"
#include "setup/rotation.hpp"
#include "setup/zones.hpp"
#include "spilo/config/load.hpp"

namespace setup {
namespace {

// Each {name} becomes JSON, which is also YAML. The agent uses the socket, so that it can manage its
// server even with an expired certificate. With verify-full, the router would use only one replica.
constexpr const char* node_template = R"(
scope: {scope}
name: {name}
restapi:
  listen: {rest_address}
  connect_address: {rest_address}
  authentication: {{username: spilo, password: {rest}}}
  certfile: {pem}
  keyfile: {pem}
  cafile: {ca}
  verify_client: optional
ctl: {{cacert: {ca}, certfile: {pem}, keyfile: {pem}}}
bootstrap:
  initdb: [{{locale: C.UTF-8}}]
  post_bootstrap: psql -Xq -v ON_ERROR_STOP=1 -f {script}
postgresql:
  listen: {postgres_address}
  connect_address: {postgres_address}
  data_dir: {data_dir}
  use_unix_socket: true
  use_unix_socket_repl: true
  authentication:
    superuser: {{username: postgres, password: {superuser}, sslmode: verify-full, sslrootcert: {ca}}}
    replication: {{username: replicator, password: {replication}, sslmode: verify-full, sslrootcert: {ca}}}
    router: {{username: spilo_router, password: {router}, sslmode: verify-ca, sslrootcert: {ca}}}
    proxy: {{username: spilo_proxy, password: {proxy}, sslmode: verify-full, sslrootcert: {ca}}}
  parameters:
    unix_socket_directories: /var/run/postgresql
    password_encryption: scram-sha-256
    ssl: 'on'
    ssl_cert_file: {pem}
    ssl_key_file: {pem}
  pg_hba: {hba}
router:
  listen: {address}
  certfile: {pem}
  pooling: {pooling}
  access: {access}
)";

// Each client of the printed addresses has a server connection. With pooling, the three routers'
// transaction pools can take 120.
constexpr std::int64_t least_connections = 200;

Words own_networks(const Words& addresses) {
  Words out;
  for (const auto& address : addresses)
    out.push_back(address + (is_ipv6(address) ? "/128" : "/32"));
  return out;
}

Words application_rules(const Cluster& cluster) {
  Words out;
  for (const auto& networks :
       {own_networks(cluster.addresses(&Machine::postgres)), cluster.clients})
    for (const auto& network : networks)
      out.push_back(fmt::format("hostssl all all {} scram-sha-256", network));
  return out;
}

constexpr const char* local_rule = "local all,replication all scram-sha-256";

// The rules of the cluster's own roles. No rule of the user comes before them, so that the user can't
// lock out the members.
Words member_rules(const Cluster& cluster) {
  Words out = {"local all postgres peer",
               cluster.user_rules_first ? local_replication_rule : local_rule};
  for (const auto& network : own_networks(cluster.addresses(&Machine::postgres)))
    out.push_back(fmt::format(
        "hostssl all,replication postgres,replicator,spilo_router {} scram-sha-256", network));
  out.emplace_back("hostssl all postgres,replicator,spilo_router all reject");
  for (const auto& network : cluster.clients)
    out.push_back(fmt::format("hostssl spilo_router spilo_proxy {} scram-sha-256", network));
  out.emplace_back("hostssl all spilo_proxy all reject");
  return out;
}

Words hba_rules(const Cluster& cluster) {
  auto out = member_rules(cluster);
  if (cluster.user_rules_first) out.emplace_back(local_rule);
  for (auto& rule : application_rules(cluster)) out.push_back(std::move(rule));
  return out;
}

Value etcd_section(const Cluster& cluster) {
  Words hosts;
  for (const auto& address : cluster.addresses(&Machine::etcd))
    hosts.push_back(with_port(address, etcd_client_port));
  return Value()
      .set("hosts", list_of(hosts))
      .set("protocol", "https")
      .set("cacert", node_ca)
      .set("cert", node_certificate)
      .set("key", node_certificate);
}

// The files with secrets exist only on the machines, so give each such secret a value.
Value without_secret_files(const Value& document) {
  if (!document.is_object()) return document;

  auto out = Value::object();
  for (const auto& [key, value] : *document.as_object())
    if (key.ends_with("password_file") || key == "token_file")
      out.set(key.substr(0, key.rfind('_')), "in a file");
    else
      out.set(key, without_secret_files(value));
  return out;
}

// Data keep their version when a newer one is installed beside it.
std::string postgres_binaries(const std::string& data_dir) {
  if (const int major = std::atoi(common::first_line(data_dir + "/PG_VERSION").c_str())) {
    auto places = spilo::packaged_postgres_places(major);
    places.emplace_back(spilo::unversioned_postgres_programs);
    for (const auto& place : places)
      if (spilo::has_postgres_server(place)) return place;
  }
  return spilo::config::newest_installed_postgres();
}

// A bundle has this value for each distribution. fit_to_machine() replaces it.
std::string bundled_data_dir(const std::string& cluster) {
  return fmt::format("{}/{}", spilo::distributions.front().postgres_home, cluster);
}

}  // namespace

std::string node_path(const std::string& machine) {
  return fmt::format("{}/{}.yml", node_directory, machine);
}

std::string node_text(const Value& document) {
  return yaml_text(
      "From spilo-setup. To change it, edit settings.yml and run `spilo-setup update`.", document);
}

std::string store_in(const Value& settings) {
  for (const auto& section : spilo::config::store_sections(settings)) {
    const auto* store = spilo::config::store_named(section);
    const bool joins_machines = store == nullptr || store->added != nullptr || store->port != 0;
    if (joins_machines && settings.find(section) != nullptr) return section;
  }
  return {};
}

bool suits_silence_timeout(const Cluster& cluster, const Value& settings) {
  const bool has_own = settings.find_path(silence_timeout_key) != nullptr;
  if (has_own || cluster.addresses(&Machine::postgres).size() < 3) return false;

  auto document = node_document(cluster, cluster.machines.front(), {});
  spilo::json::merge_patch(document, settings);
  const auto config = expected_configuration(cluster, document);
  return config.synchronous_mode && config.fast_failover;
}

spilo::DynamicConfig expected_configuration(const Cluster& cluster, const Value& node) {
  const auto* given = node.find_path("bootstrap.dcs");
  auto first = given != nullptr && given->is_object() ? *given : Value::object();
  spilo::add_replication_defaults(first);
  if (cluster.addresses(&Machine::postgres).size() > 2) spilo::add_default_strict_mode(first);
  return spilo::parse_dynamic_config(first).value_or(spilo::DynamicConfig());
}

Value node_document(const Cluster& cluster, const Machine& machine, const Passwords& passwords) {
  const auto json = [](const char* name, const Value& value) {
    return std::pair(name, spilo::json::dump(value));
  };

  fmt::dynamic_format_arg_store<fmt::format_context> values;
  for (const auto& [name, text] :
       {json("scope", cluster.name),
        json("name", machine.name),
        json("address", machine.address),
        json("rest_address", with_port(machine.address, rest_port)),
        json("postgres_address", with_port(machine.address, postgres_port)),
        json("data_dir", bundled_data_dir(cluster.name)),
        json("pooling", cluster.pooling),
        json("rest", passwords.rest),
        json("superuser", passwords.superuser),
        json("replication", passwords.replication),
        json("router", passwords.router),
        json("proxy", passwords.proxy),
        json("hba", list_of(hba_rules(cluster))),
        json("access", list_of(application_rules(cluster))),
        json("ca", node_ca),
        json("pem", node_certificate),
        std::pair("script", std::string(application_script))})
    values.push_back(fmt::arg(name, text));

  auto document = parse_mapping(fmt::vformat(node_template, values), "the template of a node");
  if (cluster.silence_timeout) merge_at(document, silence_timeout_key, usual_silence_timeout);
  if (cluster.no_silence_timeout) merge_at(document, silence_timeout_key, 0);
  if (!passwords.former.is_null()) {
    for (const auto& [key, section] : own_passwords)
      merge_at(document, std::string(section) + ".former_password", text_at(passwords.former, key));
    document.set("tags", nested(rotation_tag, rotation_of(document, "replication")));
  }
  if (!machine.zone.empty()) document.set("site", machine.zone);
  if (const auto mode = suitable_cross_site(cluster); !mode.empty())
    merge_at(document, cross_site_key, mode);
  // The leader would wait with strict mode until two standbys stream.
  if (text_at(document, cross_site_key) == "remote_only")
    merge_at(document, "bootstrap.dcs.synchronous_mode_strict", true);
  if (cluster.store.empty()) document.set("etcd3", etcd_section(cluster));
  if (cluster.repository.empty()) return document;

  auto backup = nested("repository", cluster.repository);
  // Only a replica verifies the backups.
  if (cluster.addresses(&Machine::postgres).size() > 1) backup.set("schedule_verify", "0 4 * * 0");
  return document.set("backup", std::move(backup));
}

void apply_settings(const Cluster& cluster,
                    Value& document,
                    const Value& settings,
                    const std::string& path) {
  auto merged = document;
  spilo::json::merge_patch(merged, settings);

  // Certificates, access rules and the checks of `install` rely on these values.
  for (const char* key : {"scope",
                          "name",
                          "restapi.connect_address",
                          "postgresql.connect_address",
                          "postgresql.authentication.superuser.username",
                          "postgresql.authentication.replication.username",
                          "postgresql.authentication.router.username",
                          "postgresql.authentication.proxy.username"})
    if (text_at(merged, key) != text_at(document, key))
      fail("{}: spilo-setup chooses {} itself. Remove it from this file", path, key);

  if (document.find("site") != nullptr && text_at(merged, "site") != text_at(document, "site"))
    fail(
        "{}: remove `site`. To change a zone, use `spilo-setup update DIRECTORY --zones NAME=ZONE`",
        path);

  for (const auto& [key, kept] : {std::pair("postgresql.pg_hba", member_rules(cluster).size()),
                                  std::pair("router.access", std::size_t{0})}) {
    auto rules = words_at(document, key);
    const auto own = words_at(settings, key);
    rules.insert(cluster.user_rules_first ? rules.begin() + std::ptrdiff_t(kept) : rules.end(),
                 own.begin(),
                 own.end());
    merge_at(merged, key, list_of(rules));
  }
  // fit_to_machine() would take a missing key for `true`.
  if (merged.find_path("router.pooling") == nullptr) merge_at(merged, "router.pooling", false);
  document = std::move(merged);
}

Words check_node_document(const Value& document) {
  const auto loaded =
      spilo::config::load({}, {{"SPILO_CONFIGURATION", node_text(without_secret_files(document))}});
  Objections errors;
  Words warnings;
  for (const auto& problem : loaded.problems)
    if (problem.severity == spilo::config::Problem::Severity::error)
      errors.add("your settings: {}: {}", problem.path, problem.message);
    else
      warnings.push_back(fmt::format("{}: {}", problem.path, problem.message));

  // `install` lets spilo-backup check the rest of the section.
  const auto repository = text_at(document, "backup.repository");
  if (document.find("backup") != nullptr &&
      !common::starts_with_any(repository, {"/", "s3://", "gs://", "azure://"}))
    errors.add(
        "the repository '{}' must be an absolute path, s3://BUCKET, gs://BUCKET or "
        "azure://CONTAINER",
        repository);
  errors.fail_if_any();
  return warnings;
}

Value fit_to_machine(const Value& document, const std::string& root) {
  auto out = document;
  const auto suggest = [&](const std::string& path, const Value& value) {
    if (document.find_path(path) == nullptr) merge_at(out, path, value);
  };

  // Up to release 0.4, a bundle with the pooled ports had no such key.
  suggest("router.pooling", true);

  const auto cluster = text_at(document, "scope");
  if (text_at(document, "postgresql.data_dir") == bundled_data_dir(cluster))
    merge_at(out, "postgresql.data_dir", spilo::usual_data_directory(cluster, root));

  const auto binaries = postgres_binaries(root + text_at(out, "postgresql.data_dir"));
  if (!binaries.empty()) suggest("postgresql.bin_dir", binaries);

  // The size of the memory differs a little between kernels. That must not ask for a restart.
  constexpr std::int64_t step = 256;
  const auto mib = std::max(step, (common::memory_mib() + step / 2) / step * step);
  for (const auto& parameters : {common::parameters_for_memory(mib, 4),
                                 common::parameters_for_processors(common::processors())})
    for (const auto& [section, name, value] : parameters)
      suggest(section + ".parameters." + name,
              name == "max_connections" ? std::max(*value.as_int(), least_connections) : value);
  return out;
}

std::string application_sql(const Cluster& cluster,
                            const Passwords& passwords,
                            const std::string& ca) {
  return fmt::format(
      "-- Runs once, when the cluster is created.\n"
      "CREATE ROLE \"{0}\" LOGIN PASSWORD {2};\n"
      "CREATE DATABASE \"{1}\" OWNER \"{0}\";\n"
      "REVOKE ALL ON DATABASE \"{1}\" FROM PUBLIC;\n",
      cluster.role,
      cluster.database,
      passwords.application.empty()
          ? "NULL"
          : '\'' + scram_secret(passwords.application, ca + cluster.role) + '\'');
}

Application application_in(const std::string& sql) {
  const auto between = [&](const std::string& before, char end) {
    const auto at = sql.find(before);
    if (at == sql.npos) return std::string();
    const auto begin = at + before.size();
    return sql.substr(begin, sql.find(end, begin) - begin);
  };
  return {between("CREATE ROLE \"", '"'),
          between("CREATE DATABASE \"", '"'),
          between("PASSWORD '", '\'')};
}

RouterPorts router_ports(const Value& node) {
  const auto port = [&](std::string_view path, int usual) {
    const auto* value = node.find_path(path);
    const auto text = value != nullptr && !value->is_null() ? value->scalar_text() : "";
    std::from_chars(text.data(), text.data() + text.size(), usual);
    return usual;
  };
  const int session = port("router.session_port", router_session_port);
  const int beside_session = session == router_session_port ? router_session_read_port : 0;
  const auto* router = node.find("router");
  // A node's file lacks the key only if release 0.4 or earlier has written it, with pooling.
  const bool pooling =
      router == nullptr || router->get_bool("pooling", router->find("nodes") == nullptr);
  return {session,
          pooling ? port("router.write_port", router_write_port) : 0,
          pooling ? port("router.read_port", router_read_port) : 0,
          port("router.session_read_port", beside_session)};
}

bool router_listens(const std::string& address, const Value& node) {
  const auto ports = router_ports(node);
  return accepts_connections(address, ports.session != 0 ? ports.session : ports.write);
}

std::string connection_string(const Cluster& cluster, std::vector<int> session_ports) {
  // The router's other ports are not safe for every driver, so clients then use the nodes.
  const bool direct = std::ranges::contains(session_ports, 0);
  if (direct) session_ports = {postgres_port};
  if (std::set(session_ports.begin(), session_ports.end()).size() == 1) session_ports.resize(1);

  return fmt::format(
      "host={} port={}{} user={} dbname={} sslmode=verify-full connect_timeout=3 "
      "tcp_user_timeout=1500 keepalives_idle=1 keepalives_interval=1",
      fmt::join(cluster.addresses(&Machine::postgres), ","),
      fmt::join(session_ports, ","),
      direct ? " target_session_attrs=read-write" : "",
      cluster.role,
      cluster.database);
}

}  // namespace setup
