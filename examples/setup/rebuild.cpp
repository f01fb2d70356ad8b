#include "setup/rebuild.hpp"

#include <algorithm>

#include "os/distribution.hpp"
#include "setup/certificates.hpp"
#include "setup/etcd_files.hpp"
#include "setup/etcd_membership.hpp"
#include "setup/node_file.hpp"
#include "setup/node_tools.hpp"
#include "setup/record.hpp"

namespace setup {
namespace {

using Identities = std::map<std::string, Machine>;  // names and zones, by address

constexpr const char* rule_lists[] = {"postgresql.pg_hba", "router.access"};

// Returns the address in a text such as https://[fd00::1]:2380 or 10.0.0.1:2379.
std::string address_in(std::string text) {
  if (const auto scheme = text.find("//"); scheme != text.npos) text.erase(0, scheme + 2);
  if (ip_address(text)) return text;
  return text.starts_with('[') ? text.substr(1, text.find(']') - 1)
                               : text.substr(0, text.find(':'));
}

// The networks of the first rules that admit `users` with a password.
Words admitted_networks(const Words& rules, const std::string& users) {
  Words out;
  for (const auto& rule : rules) {
    const auto fields = split(rule, ' ');
    if (fields.size() == 5 && fields[0] == "hostssl" && fields[2] == users &&
        fields[4] == "scram-sha-256")
      out.push_back(fields[3]);
    else if (!out.empty())
      break;
  }
  return out;
}

bool has_user_rules_first(const Value& node) {
  return std::ranges::contains(words_at(node, "postgresql.pg_hba"), local_replication_rule);
}

Words client_networks(const Value& node, std::size_t machines) {
  if (has_user_rules_first(node))
    return admitted_networks(words_at(node, "postgresql.pg_hba"), "spilo_proxy");

  // Both lists begin with the database machines and the clients. The user's own rules follow.
  auto out = admitted_networks(words_at(node, "postgresql.pg_hba"), "all");
  const auto of_router = admitted_networks(words_at(node, "router.access"), "all");
  out.erase(std::ranges::mismatch(out, of_router).in1, out.end());
  out.erase(out.begin(), out.begin() + std::ptrdiff_t(std::min(machines, out.size())));
  return out;
}

// No file has all names. A later source is newer than an earlier one.
Identities known_machines(const Record& record, const Words& members, const std::string& root) {
  Identities out;
  constexpr std::string_view founders = "ETCD_INITIAL_CLUSTER=";
  for (const char* path : {etcd_settings, etcd_join_file})
    for (const auto& line : split(read_if_present(root + path).value_or(""), '\n'))
      if (line.starts_with(founders))
        for (const auto& entry : split(line.substr(founders.size()), ','))
          out[address_in(entry)].name = entry.substr(0, entry.find('='));

  if (root.empty()) {
    std::string problem;
    const Bundle bundle{.machine = {record.name, record.address, true, record.etcd},
                        .members = members};
    const EtcdMembership etcd(bundle, credentials_in("", bundle.machine));
    for (const auto& member : etcd.discover(problem).value_or(EtcdMembership::Members{}))
      if (!member.name.empty()) out[address_in(member.peer_url)].name = member.name;
    for (const auto& row : listed_members(node_path(record.name), problem).value_or(Array{}))
      out[address_in(row.get_string("Host"))] = {.name = row.get_string("Member"),
                                                 .zone = row.get_string("Site")};
  }
  out[record.address].name = record.name;
  return out;
}

std::vector<Machine> machines_of(const Value& node,
                                 const Record& record,
                                 const Words& members,
                                 const Words& given,
                                 const std::string& root) {
  std::vector<Machine> out;
  for (const auto& network :
       admitted_networks(words_at(node, "postgresql.pg_hba"), "postgres,replicator,spilo_router"))
    out.push_back({.address = network.substr(0, network.find('/'))});
  for (const auto& address : members) {
    const auto found = std::ranges::find(out, address, &Machine::address);
    (found != out.end() ? *found : out.emplace_back(Machine{.address = address, .postgres = false}))
        .etcd = true;
  }

  Objections objections;
  auto known = known_machines(record, members, root);
  known[record.address].zone = text_at(node, "site");
  for (const auto& text : given) {
    const auto machine = parse_machine(text);
    if (!std::ranges::contains(out, machine.address, &Machine::address))
      objections.add(
          "this machine's files know no machine at {}. Add it later, with `spilo-setup add`",
          machine.address);
    known[machine.address].name = machine.name;
    if (!machine.zone.empty()) known[machine.address].zone = machine.zone;
  }
  for (auto& machine : out) {
    machine.name = known[machine.address].name;
    machine.zone = known[machine.address].zone;
    machine.joins = true;
    if (machine.name.empty())
      objections.add("the name of the machine at {0} is not known. Add NAME={0} to the command",
                     machine.address);
  }
  objections.fail_if_any();
  return out;
}

// Returns the values of `installed` that `generated` lacks, or has in another way.
Value differences(const Value& installed, const Value& generated) {
  auto out = Value::object();
  for (const auto& [key, value] : *installed.as_object()) {
    const auto* other = generated.find(key);
    if (other != nullptr && other->is_object() && value.is_object()) {
      if (auto inner = differences(value, *other); inner != Value::object())
        out.set(key, std::move(inner));
    } else if (other == nullptr || *other != value) {
      out.set(key, value);
    }
  }
  return out;
}

// Returns the settings that turn `generated` into `installed`.
Value settings_between(const Value& generated, Value installed) {
  for (const char* key : rule_lists) {
    auto own = words_at(installed, key);
    // The user's list can repeat a generated rule, such as before a `reject`.
    for (const auto& rule : words_at(generated, key))
      if (const auto last = std::find(own.rbegin(), own.rend(), rule); last != own.rend())
        own.erase(std::next(last).base());
    merge_at(installed, key, own.empty() ? Value() : list_of(own));
  }
  return differences(installed, generated);
}

// Only the keys are printed, because a value may be a secret.
Words key_paths(const Value& document, const std::string& prefix = "") {
  Words out;
  for (const auto& [key, value] : *document.as_object())
    for (auto& path :
         value.is_object() ? key_paths(value, prefix + key + '.') : Words{prefix + key})
      out.push_back(std::move(path));
  return out;
}

Passwords passwords_in(const Value& node) {
  Value former;
  for (const auto& [key, section] : own_passwords)
    if (const auto* password = node.find_path(std::string(section) + ".former_password"))
      former.set(key, *password);
  return {.superuser = text_at(node, "postgresql.authentication.superuser.password"),
          .replication = text_at(node, "postgresql.authentication.replication.password"),
          .router = text_at(node, "postgresql.authentication.router.password"),
          .rest = text_at(node, "restapi.authentication.password"),
          .proxy = text_at(node, "postgresql.authentication.proxy.password"),
          .former = former};
}

Cluster cluster_of(const Value& node,
                   const Record& record,
                   const Words& machines,
                   const std::string& root) {
  const auto application = application_in(read_or_throw(root + application_script));
  const auto* silence = node.find_path(silence_timeout_key);
  Cluster out{.name = record.cluster,
              .role = application.role,
              .database = application.database,
              .names = hosts_in(read_or_throw(root + node_certificate)),
              .repository = text_at(node, "backup.repository"),
              .revision = record.revision,
              .former_cas = certificates_in(read_or_throw(root + node_ca)),
              .pooling = router_ports(node).write != 0,
              .silence_timeout = silence != nullptr && *silence != Value(0),
              .no_silence_timeout = silence != nullptr && *silence == Value(0),
              .user_rules_first = has_user_rules_first(node)};
  std::erase(out.names, record.address);

  Words members;
  if (text_at(node, "etcd3.cert") == node_certificate && text_at(node, "etcd3.cacert") == node_ca)
    for (const auto& host : words_at(node, "etcd3.hosts")) members.push_back(address_in(host));
  else
    out.store = store_in(node);
  out.machines = machines_of(node, record, members, machines, root);
  out.clients = client_networks(node, out.addresses(&Machine::postgres).size());
  return out;
}

}  // namespace

Directory rebuilt_directory(const std::string& path,
                            const Words& machines,
                            const std::string& root) {
  if (root.empty()) require_root();
  use_plain_environment();
  const auto record = read_record(root);
  if (!record || record->data_dir.empty())
    fail(
        "run this command on a database machine of the cluster. If none is left, run `spilo-setup "
        "create` with the cluster's name and repository, and then `spilo-setup recover`");

  const auto file = root + node_path(record->name);
  const auto node = parse_mapping(read_or_throw(file), file);
  const auto cluster = cluster_of(node, *record, machines, root);
  const auto passwords = passwords_in(node);
  const Machine own{
      .name = record->name, .address = record->address, .zone = text_at(node, "site")};
  auto generated = node_document(cluster, own, passwords);
  // The version of the data chooses bin_dir, so fit_to_machine() needs their real place.
  const auto usual_place =
      nested("postgresql.data_dir", spilo::usual_data_directory(cluster.name, root));
  merge_at(generated, "postgresql.data_dir", record->data_dir);
  generated = fit_to_machine(generated, root);
  spilo::json::merge_patch(generated, usual_place);

  auto settings = settings_between(generated, node);
  std::map<std::string, std::string> sources = {{passwords_source, passwords_text(passwords)}};
  if (const auto* tags = settings.find("tags")) {
    sources[machine_settings_source(record->name)] =
        yaml_text("The settings of this machine alone.", Value().set("tags", *tags));
    settings.erase("tags");
  }
  sources[settings_source] =
      yaml_text("Your own settings for all nodes, as found on " + record->name + ".", settings);
  return Directory::rebuild(path, cluster, std::move(sources));
}

void print_rebuild_advice(const std::string& path) {
  fmt::print(
      "\nBefore you install:\n"
      "- Move {0} to your own machine. It has a new CA, because no machine keeps the former key.\n"
      "- Read {0}{1}. Move what applies only to one machine into settings.NAME.yml.\n"
      "- The application's password stays, but no machine keeps it. For client/pgpass, write it\n"
      "  into {0}{2}.\n"
      "- After these edits, run `spilo-setup update {3}`.\n",
      path,
      settings_source,
      passwords_source,
      shell_word(path));
}

void check_no_setting_is_lost(Objections& out,
                              const Machine& machine,
                              const Files& writes,
                              const std::string& root) {
  const auto file = std::ranges::find(writes, node_path(machine.name), &File::path);
  const auto present = file == writes.end() ? std::nullopt : read_if_present(root + file->path);
  if (!present) return;

  // The generated rules and hosts change with `replace`, which may have followed the rebuild.
  auto installed = parse_mapping(*present, root + file->path);
  installed.erase(store_in(installed));
  merge_at(installed, "router.nodes", Value());
  for (const char* key : rule_lists) {
    auto rules = words_at(installed, key);
    std::erase_if(rules, [](const std::string& rule) {
      return (rule.starts_with("hostssl all") || rule.starts_with("hostssl spilo_router ")) &&
             rule.ends_with(" scram-sha-256");
    });
    merge_at(installed, key, list_of(rules));
  }

  const auto lost = settings_between(parse_mapping(file->content, file->path), installed);
  if (lost != Value::object())
    out.add(
        "the rebuilt directory lacks or changes settings of this machine: {}. Copy them from {} to "
        "settings.{}.yml, and run `spilo-setup update`. To give them up, first delete the former "
        "file",
        fmt::join(key_paths(lost), ", "),
        root + file->path,
        machine.name);
}

}  // namespace setup
