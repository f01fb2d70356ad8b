#include "setup/directory.hpp"

#include <fcntl.h>
#include <fmt/chrono.h>
#include <sys/file.h>
#include <sys/stat.h>

#include <algorithm>
#include <ctime>
#include <filesystem>
#include <set>

#include "common/postgres/tls.hpp"
#include "model/replication_defaults.hpp"
#include "setup/access_rules.hpp"
#include "setup/app_router.hpp"
#include "setup/etcd_files.hpp"
#include "setup/node_file.hpp"
#include "setup/zones.hpp"

namespace setup {
namespace {

constexpr const char* cluster_source = "/cluster.yml";
constexpr const char* ca_source = "/ca.crt";
constexpr const char* ca_key_source = "/ca.key";
constexpr const char* checksums_source = "/checksums.yml";
constexpr int ca_days = 30 * 365;

constexpr const char* empty_settings =
    R"(# Your own settings for all nodes, with the keys of a node's file. Those for one machine go into
# settings.NAME.yml. After a change, run `spilo-setup update`, and install the bundles again.
#
# postgresql:
#   parameters: {work_mem: 16MB}
# backup: {keep: 7}
)";

std::string namespace_in(const Value& document) {
  const auto* value = document.find("namespace");
  return value == nullptr || value->is_null() ? "" : value->scalar_text();
}

std::string certificate_source(const std::string& machine) {
  return "/certificates/" + machine + ".pem";
}

std::string certificate_hosts(const Cluster& cluster, const Machine& machine) {
  auto out = "IP:" + machine.address;
  if (machine.postgres)
    for (const auto& name : cluster.names) out += (ip_address(name) ? ",IP:" : ",DNS:") + name;
  return out;
}

std::string with_backslashes(std::string_view text, std::string_view special) {
  std::string out;
  for (const char c : text) {
    if (c == '\\' || special.contains(c)) out += '\\';
    out += c;
  }
  return out;
}

std::string day_after(int days) {
  const std::time_t end = std::time(nullptr) + std::time_t{days} * 86400;
  return fmt::format("{:%Y-%m-%d}", fmt::gmtime(end));
}

void refuse_edits(const std::string& root, const FilePlan& plan) {
  Objections out;
  auto paths = plan.edited;
  paths.insert(paths.end(), plan.foreign.begin(), plan.foreign.end());
  for (const auto& file : plan.conflicts) paths.push_back(file.path);
  for (const auto& path : paths)
    out.add("{}{} was edited. Move your change to settings.yml, and delete the file", root, path);
  out.fail_if_any();
}

// Returns the files that can have the user's settings.
Words settings_sources(const Cluster& cluster) {
  Words out = {settings_source, machine_settings_source(app_router.name)};
  for (const auto& machine : cluster.machines)
    if (machine.postgres) out.push_back(machine_settings_source(machine.name));
  return out;
}

void warn_of_unused_settings(const std::string& root, const Cluster& cluster) {
  const auto used = settings_sources(cluster);

  std::error_code absent;
  for (const auto& entry : std::filesystem::directory_iterator(root, absent))
    if (const auto name = '/' + entry.path().filename().string();
        name.starts_with("/settings.") && !std::ranges::contains(used, name))
      fmt::print(stderr,
                 "warning: {}{} is not used. Name it settings.NAME.yml after a database machine\n",
                 root,
                 name);
}

// A bundle's files are summed up in one line.
void print_changes(const std::string& root, const FilePlan& plan) {
  std::set<std::string> shown;
  const auto show = [&](const char* verb, std::string path) {
    constexpr std::string_view bundles = "/bundles/";
    if (path.starts_with(bundles)) path.resize(path.find('/', bundles.size()) + 1);
    if (shown.insert(path).second) fmt::print("{:<8}{}{}\n", verb, root, path);
  };
  for (const auto& file : plan.writes) show("write", file.path);
  for (const auto& path : plan.deletions) show("delete", path);
}

}  // namespace

std::string machine_settings_source(const std::string& machine) {
  return "/settings." + machine + ".yml";
}

Directory::Directory(std::string path) : path_(std::move(path)) {
  if (path_.empty()) fail("the name of the directory is empty");
  while (path_.size() > 1 && path_.ends_with('/')) path_.pop_back();
}

Directory Directory::open(const std::string& path) {
  Directory out(path);
  // The lock lasts as long as this process.
  ::flock(::open(path.c_str(), O_RDONLY | O_CLOEXEC), LOCK_EX);

  const auto text = out.source(cluster_source);
  if (!text)
    fail(
        "{}{} does not exist. Name the directory that `spilo-setup create` has written. If it is "
        "lost, run `spilo-setup rebuild` on a database machine",
        out.path_,
        cluster_source);
  out.cluster = parse_cluster(*text, out.path_ + cluster_source);
  out.former_cross_site_ = suitable_cross_site(out.cluster);
  out.former_databases_ = out.cluster.addresses(&Machine::postgres).size();
  return out;
}

Directory Directory::create(const std::string& path,
                            Cluster cluster,
                            const std::string& settings_file) {
  const auto settings = settings_file.empty() ? empty_settings : read_or_throw(settings_file);
  const auto document = parse_mapping(settings, settings_file);
  cluster.store = store_in(document);
  cluster.name_space = namespace_in(document);
  place_etcd(cluster);
  check_cluster(cluster);
  cluster.silence_timeout = cluster.silence_timeout && suits_silence_timeout(cluster, document);

  Directory out(path);
  if (out.source(cluster_source)) {
    out = open(path);
    // An earlier release has written the directory without this setting.
    if (!out.cluster.silence_timeout) cluster.silence_timeout = false;
    if (!out.cluster.silence_timeout) cluster.no_silence_timeout = out.cluster.no_silence_timeout;
    cluster.revision = out.cluster.revision;
    cluster.pooling |= out.cluster.pooling;
    cluster.user_rules_first = out.cluster.user_rules_first;
    if (cluster != out.cluster ||
        (!settings_file.empty() && out.source(settings_source) != settings))
      fail(
          "{} has a cluster with other machines or options. Change that cluster with `add`, "
          "`replace`, `remove` or `update`, or choose another --directory",
          path);
    return out;
  }
  if (has_entries(path)) fail("{} is not empty. Choose another --directory", path);

  out.cluster = std::move(cluster);
  out.is_new_ = true;
  out.new_sources_ = {{passwords_source, new_passwords_text()}, {settings_source, settings}};
  return out;
}

Directory Directory::rebuild(const std::string& path,
                             Cluster cluster,
                             std::map<std::string, std::string> sources) {
  if (has_entries(path)) fail("{} is not empty. Name a new directory", path);

  Directory out(path);
  out.new_sources_ = std::move(sources);
  cluster.name_space = namespace_in(parse_mapping(out.required_source(settings_source), path));
  cluster.ca_step = CaStep::trust_both;
  cluster.rebuilt = true;
  out.cluster = std::move(cluster);
  out.is_new_ = true;
  return out;
}

void Directory::change_ca(CaStep step) {
  const int next = static_cast<int>(cluster.ca_step) % static_cast<int>(CaStep::trust_new) + 1;
  const bool begins = next == 1 && step == CaStep::trust_both;
  if (static_cast<int>(step) != next && step > cluster.ca_step)
    fail("the next step is `spilo-setup change-ca {} --step {}`", shell_word(path_), next);

  if (begins) {
    cluster.former_cas = {required_source(ca_source)};
    cluster.rebuilt = false;
  }
  cluster.ca_step = step;
}

void Directory::rotate(bool finishes) {
  auto next = passwords();
  if (!next.former.is_null()) {
    next.former = {};
    if (finishes) new_sources_[passwords_source] = passwords_text(next);
    return;
  }
  if (finishes) return;

  Objections out;
  for (const auto& [path, settings] : all_settings())
    for (const auto& [key, section] : own_passwords)
      for (const char* name : {"password", "password_file"})
        if (settings.find_path(fmt::format("{}.{}", section, name)) != nullptr)
          out.add("{} sets {}.{}. Move that password to passwords.yml", path, section, name);
  out.fail_if_any();
  begin_rotation(next);
  new_sources_[passwords_source] = passwords_text(next);
}

void Directory::renew(const std::string& machine) {
  renewals_.push_back(machine);
}

void Directory::save(bool dry_run) {
  check_cluster(cluster);
  warn_of_unused_settings(path_, cluster);
  settle_rule_order(cluster, all_settings(), path_, !dry_run);
  issue_ca();
  issue_certificates();
  std::vector<Bundle> bundles;
  for (const auto& machine : cluster.machines) bundles.push_back(bundle_of(machine));
  bundles.push_back(bundle_of(app_router));
  for (const auto& zone : zones_of(cluster)) bundles.push_back(bundle_of(app_router_in(zone)));

  const auto last = parse_mapping(source(checksums_source).value_or(""), path_ + checksums_source);
  const auto written = checksums_in(&last);
  if (checksums_of(generate(bundles)) != written) ++cluster.revision;
  const auto files = generate(bundles);
  auto plan = plan_files(path_, files, written);
  refuse_edits(path_, plan);

  // The sources come first, so that `update` can complete an interrupted command.
  new_sources_[cluster_source] = cluster_text(cluster);
  const auto sources = changed_sources();
  plan.writes.insert(plan.writes.begin(), sources.begin(), sources.end());

  print_changes(path_, plan);
  for (const auto& warning : zone_warnings(cluster, first_node(), former_cross_site_))
    fmt::print(stderr, "warning: {}\n", warning);
  if (former_databases_ > 2 && cluster.addresses(&Machine::postgres).size() == 2)
    fmt::print(
        "Switch the removed machine off first: `install` then ends the default strict mode. If "
        "you or an earlier release have set strict mode, commits wait whenever the only standby "
        "is down. End it with:\n  {}\n",
        spilo::end_of_strict_mode);
  if (dry_run) return fmt::print("This was a dry run: nothing was changed.\n");

  ::umask(077);
  apply_plan(path_, plan);
  put_file(path_,
           {checksums_source,
            yaml_text("By these checksums, spilo-setup recognises edited files.",
                      checksums_document(checksums_of(files)))});
  if (plan.writes.empty()) fmt::print("The bundles were up to date.\n");
  print_next_steps();
}

std::optional<std::string> Directory::source(const std::string& name) const {
  const auto found = new_sources_.find(name);
  return found != new_sources_.end() ? found->second : read_if_present(path_ + name);
}

std::string Directory::required_source(const std::string& name) const {
  auto text = source(name);
  if (!text) fail("this command needs {}{}. Restore it from your copy", path_, name);
  return std::move(*text);
}

Files Directory::changed_sources() const {
  Files out;
  for (const auto& [name, text] : new_sources_)
    if (read_if_present(path_ + name) != text) out.push_back({name, text});

  // While ca.crt is the former one, each command makes the new CA and all certificates again.
  if (cluster.ca_step == CaStep::trust_both) {
    std::stable_partition(
        out.begin(), out.end(), [](const File& file) { return file.path == cluster_source; });
    std::stable_partition(
        out.begin(), out.end(), [](const File& file) { return file.path != ca_source; });
  }
  return out;
}

void Directory::issue_ca() {
  if (!is_new_ && !std::ranges::contains(cluster.former_cas, required_source(ca_source))) return;

  // Some clients choose among their CAs only by the name.
  auto name = "CA of " + cluster.name;
  if (!cluster.former_cas.empty())
    name += fmt::format(" {:.8}", sha256_text(cluster.former_cas.back()));
  const auto [ca, key] =
      common::make_certificate({.name = name, .days = ca_days}, std::time(nullptr));
  if (ca.empty()) fail("OpenSSL can't make a certificate");

  new_sources_[ca_source] = ca;
  new_sources_[ca_key_source] = key;
  for (const auto& machine : cluster.machines) renew(machine.name);
}

std::string Directory::trusted_cas() const {
  const auto former = cluster.ca_step == CaStep::trust_new ? Words{} : cluster.former_cas;
  return fmt::format("{}{}", fmt::join(former, ""), required_source(ca_source));
}

void Directory::issue_certificates() {
  for (const auto& machine : cluster.machines) {
    const auto name = certificate_source(machine.name);
    if (source(name) && !std::ranges::contains(renewals_, machine.name)) continue;

    const auto [certificate, key] = common::make_certificate(
        {.name = machine.name,
         .hosts = certificate_hosts(cluster, machine),
         .days = certificate_days,
         .issuer = required_source(ca_source) + required_source(ca_key_source)},
        std::time(nullptr));
    if (certificate.empty())
      fail("{}{} must be the key of ca.crt, without a passphrase. Restore both from your copy",
           path_,
           ca_key_source);
    new_sources_[name] = certificate + key;
    renew(machine.name);
  }
}

Value Directory::settings_in(const std::string& name) const {
  auto settings = parse_mapping(source(name).value_or(""), path_ + name);
  const auto store = store_in(settings);
  if (store != cluster.store && (!store.empty() || name == settings_source))
    fail("{}{}: a cluster keeps the store that it was created with. {}",
         path_,
         name,
         store.empty() ? "Put the section " + cluster.store + " back"
                       : "Remove the section " + store);
  return settings;
}

std::map<std::string, Value> Directory::all_settings() const {
  std::map<std::string, Value> out;
  for (const auto& name : settings_sources(cluster)) out[path_ + name] = settings_in(name);
  return out;
}

std::string Directory::connection() const {
  std::vector<int> ports;
  for (const auto& machine : cluster.machines) {
    if (!machine.postgres) continue;
    auto settings = settings_in(settings_source);
    spilo::json::merge_patch(settings, settings_in(machine_settings_source(machine.name)));
    ports.push_back(router_ports(settings).session);
  }
  return connection_string(cluster, std::move(ports));
}

Passwords Directory::passwords() const {
  return parse_passwords(required_source(passwords_source), path_ + passwords_source);
}

Value Directory::node_of(const Machine& machine) const {
  const auto generated = node_document(cluster, machine, passwords());
  auto node = generated;
  for (const auto& name : Words{settings_source, machine_settings_source(machine.name)})
    apply_settings(cluster, node, settings_in(name), path_ + name);
  if (!cluster.user_rules_first) return node;

  if (const auto missing = repeat_rejections(node, generated); !missing.empty())
    fail(
        "the settings of {}: pg_hba can't see all clients of a router, so the router's clients "
        "could evade '{}'. Write the rules for them into router.access",
        machine.name,
        missing.front());
  return node;
}

Value Directory::first_node() const {
  return node_of(*std::ranges::find_if(cluster.machines, &Machine::postgres));
}

Value Directory::app_router_of_nodes() const {
  std::vector<Value> nodes;
  for (const auto& machine : cluster.machines)
    if (machine.postgres) nodes.push_back(node_of(machine));
  const auto name = machine_settings_source(app_router.name);
  return app_router_document(cluster, nodes, settings_in(name), path_ + name);
}

Bundle Directory::bundle_of(const Machine& machine) const {
  const auto ca = required_source(ca_source);
  Bundle out{.cluster = cluster.name,
             .authority = sha256_text(ca),
             .machine = machine,
             .nodes = cluster.addresses(&Machine::postgres),
             .keeps_certificate = cluster.ca_step == CaStep::trust_both,
             .rebuilt = cluster.rebuilt};
  for (const auto& former : cluster.former_cas)
    out.former_authorities.push_back(sha256_text(former));
  if (machine.is_application()) {
    auto document = app_router_of_nodes();
    if (!machine.zone.empty()) document.set("site", machine.zone);
    out.connection = app_router_addresses(cluster, document);
    out.files = app_router_files(document, trusted_cas());
    out.units = {router_unit(machine)};
    return out;
  }

  const auto pem = required_source(certificate_source(machine.name));
  out.members = cluster.addresses(&Machine::etcd);
  out.retired = cluster.retired;
  out.connection = connection();
  if (machine.etcd) {
    out.files = etcd_files(cluster, machine, trusted_cas(), pem);
    out.units.emplace_back(etcd_unit);
  }
  if (!machine.postgres) return out;

  const auto node = node_of(machine);
  if (namespace_in(node) != cluster.name_space)
    fail("the settings of {} change `namespace`, which would make a second cluster. Undo that",
         machine.name);
  for (const auto& warning : check_node_document(node))
    fmt::print(stderr, "warning: the settings of {}: {}\n", machine.name, warning);

  out.files.insert(out.files.end(),
                   {{node_ca, trusted_cas(), "root", 0644},
                    {node_certificate, pem, "postgres"},
                    {application_script, application_sql(cluster, passwords(), ca), "postgres"},
                    {node_path(machine.name), node_text(node), "postgres"}});
  if (node.find("backup") != nullptr) out.units.push_back(backup_unit(machine));
  out.units.insert(out.units.end(), {agent_unit(machine), router_unit(machine)});
  return out;
}

Files Directory::generate(const std::vector<Bundle>& bundles) const {
  Files out;
  for (auto bundle : bundles) {
    bundle.revision = cluster.revision;
    for (const auto& file : bundle_files(bundle))
      out.push_back({"/bundles/" + bundle_name(bundle.machine) + file.path, file.content});
  }

  const auto password = with_backslashes(passwords().application, ":");
  out.push_back({"/client/ca.crt", trusted_cas()});
  if (!password.empty())
    out.push_back({"/client/pgpass", fmt::format("*:*:*:{}:{}\n", cluster.role, password)});
  return out;
}

void Directory::print_ca_steps() const {
  if (cluster.ca_step == CaStep::trust_both)
    fmt::print(
        "\nThe machines then trust the former CA and the new one. Install one machine at a time.\n"
        "Install app_router again, and give {}/client/ca.crt, which has both, to all other\n"
        "clients. Only then run:\n"
        "  spilo-setup change-ca {} --step 2\n",
        path_,
        shell_word(path_));
  if (cluster.ca_step == CaStep::new_certificates)
    fmt::print(
        "\nThe machines then use certificates of the new CA. To shut out the former CA, run:\n"
        "  spilo-setup change-ca {} --step 3\n",
        shell_word(path_));
}

void Directory::print_rotation_steps() const {
  if (passwords().former.is_null()) return;
  fmt::print(
      "\nThe passwords are being rotated. Install app_router first. The last `install` on a "
      "database\nmachine changes the roles, and says so. Only then run:\n"
      "  spilo-setup rotate {} --finish\n",
      shell_word(path_));
}

void Directory::print_next_steps() const {
  if (!renewals_.empty())
    fmt::print("The new certificates expire on {}. Run `spilo-setup renew` before that day.\n",
               day_after(certificate_days));
  if (is_new_)
    fmt::print("Keep {} secret, and keep a copy: it has the CA's key and all passwords.\n", path_);
  if (const auto mode = text_at(first_node(), cross_site_key);
      is_new_ && !cluster.rebuilt && !mode.empty())
    fmt::print("synchronous_cross_site is {}. The manual's page on zones explains it.\n", mode);
  if (is_new_ && cluster.silence_timeout)
    fmt::print(
        "\nsilence_timeout is on: a leader whose machine is silent for {} is replaced at once.\n"
        "To do without: create the cluster with --no-silence-timeout,\n"
        "or run `spiloctl edit-config -s silence_timeout=0` later.\n",
        usual_silence_timeout);

  fmt::print("\nCopy each bundle to its machine, and install it there:\n");
  auto machines = cluster.machines;
  // The other machines must admit a new one first.
  std::stable_partition(machines.begin(), machines.end(), [&](const Machine& machine) {
    return !std::ranges::contains(renewals_, machine.name);
  });
  for (const auto& machine : machines)
    fmt::print("  {} -> {}: sudo spilo-setup install {}\n",
               shell_word(path_ + "/bundles/" + machine.name),
               machine.address,
               machine.name);
  fmt::print("  {} -> each application's machine: sudo spilo-setup install {}\n",
             shell_word(path_ + "/bundles/" + app_router.name),
             app_router.name);
  for (const auto& zone : zones_of(cluster))
    fmt::print("  {} -> instead, to prefer the replicas of zone {} for reads\n",
               shell_word(path_ + "/bundles/" + bundle_name(app_router_in(zone))),
               zone);

  print_ca_steps();
  print_rotation_steps();
  print_addresses();
}

void Directory::print_addresses() const {
  fmt::print(
      "\nApplications connect to the router on their own machine, with the password in {}:\n{}",
      shell_word(path_ + "/client/pgpass"),
      app_router_addresses(cluster, app_router_of_nodes()));

  const auto client = with_backslashes(path_ + "/client", " '");
  fmt::print(
      "\nClients may be in {}.\n"
      "One without a router of its own must reconnect when a machine fails or reboots:\n  psql "
      "{}\n",
      fmt::join(cluster.clients, ", "),
      shell_word(
          fmt::format("{0} sslrootcert={1}/ca.crt passfile={1}/pgpass", connection(), client)));
}

}  // namespace setup
