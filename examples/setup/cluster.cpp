#include "setup/cluster.hpp"

#include <algorithm>
#include <set>

#include "core/numbers.hpp"
#include "model/spelling.hpp"

namespace setup {
namespace {

constexpr std::size_t etcd_members = 3;

bool is_word(std::string_view text, std::string_view further_characters, std::size_t longest) {
  const auto fits = [&](char c) {
    return (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || further_characters.contains(c);
  };
  return !text.empty() && text.size() <= longest && text[0] != '-' &&
         std::ranges::all_of(text, fits);
}

// Such a name is valid as a file, a systemd instance, a key of each store, and in a slot's name.
void check_name(Objections& out, std::string_view what, const std::string& name) {
  if (!is_word(name, "-", 40))
    out.add("'{}' can't name a {}. Use at most 40 small letters, digits and hyphens", name, what);
}

void check_sql_name(Objections& out, std::string_view option, const std::string& name) {
  const std::set<std::string> taken = {"postgres",
                                       "replicator",
                                       "spilo_router",
                                       "spilo_proxy",
                                       "pgbouncer",
                                       "template0",
                                       "template1",
                                       "public",
                                       "none"};
  if (!is_word(name, "_", 63))
    out.add("{} '{}': use at most 63 small letters, digits and underscores", option, name);
  else if (taken.contains(name) || name.starts_with("pg_"))
    out.add("{} '{}': this name is reserved. Choose another", option, name);
}

// A zone is also a part of a bundle's file name.
void check_zone(Objections& out, const Machine& machine) {
  if (!machine.zone.empty() && !is_word(machine.zone, "-_.ABCDEFGHIJKLMNOPQRSTUVWXYZ", 63))
    out.add(
        "{}: '{}' can't name a zone. Use at most 63 letters, digits, dots, hyphens and underscores",
        machine.name,
        machine.zone);
}

// Removes @ZONE from the end of the text, and returns the zone.
std::string take_zone(std::string& text) {
  const auto at = text.find('@');
  if (at == text.npos) return {};
  auto zone = text.substr(at + 1);
  if (zone.empty()) fail("'{}': write a zone after the @, such as n1=10.0.0.1@a", text);
  text.resize(at);
  return zone;
}

bool is_network(const std::string& text) {
  const auto slash = text.find('/');
  if (slash == text.npos || !ip_address(text.substr(0, slash))) return false;

  const auto bits = spilo::exact_number<unsigned>(text.substr(slash + 1));
  return bits && *bits <= (is_ipv6(text) ? 128U : 32U);
}

bool is_reachable_address(const std::string& address) {
  return ip_address(address) == address && !address.starts_with("127.") &&
         !address.starts_with("0.") && !address.starts_with("::") && !address.starts_with("fe80:");
}

void check_machines(Objections& out, const Cluster& cluster) {
  std::set<std::string> names;
  std::set<std::string> addresses;
  for (const auto& machine : cluster.machines) {
    check_name(out, "machine", machine.name);
    check_zone(out, machine);
    // The nodes compare zones exactly, and would take a misspelt zone for a further one.
    for (const auto& other : cluster.machines)
      if (machine.zone < other.zone &&
          spilo::lower_case(machine.zone) == spilo::lower_case(other.zone))
        out.add("the zones of {} and {} differ only in case. Spell them alike",
                machine.name,
                other.name);
    if (!is_reachable_address(machine.address))
      out.add("{}: other machines can't reach '{}'. Use the machine's address in your network",
              machine.name,
              machine.address);
    else if (is_ipv6(machine.address) != is_ipv6(cluster.machines.front().address))
      out.add("{}: use either IPv4 or IPv6 for all machines", machine.name);
    if (!names.insert(machine.name).second)
      out.add("two machines are named {}. Give each its own name", machine.name);
    if (!addresses.insert(machine.address).second)
      out.add("two machines have the address {}. Give each its own", machine.address);
  }

  if (cluster.addresses(&Machine::postgres).size() < 2)
    out.add("a failover needs at least two database machines. Add one");
  const auto members = cluster.addresses(&Machine::etcd).size();
  if (cluster.store.empty() && members < etcd_members)
    out.add(
        "etcd needs three machines to survive the loss of one, but would have {}. Add a small "
        "machine with `--etcd-only NAME=ADDRESS`",
        members);
  if (!cluster.store.empty() && members > 0)
    out.add("the cluster uses your own {}, so no machine runs etcd for it. Drop --etcd[-only]",
            cluster.store);
}

std::vector<Machine>::iterator machine_named(Cluster& cluster, const std::string& name) {
  const auto found = std::ranges::find(cluster.machines, name, &Machine::name);
  if (found != cluster.machines.end()) return found;

  Words names;
  for (const auto& machine : cluster.machines) names.push_back(machine.name);
  fail("{} has no machine '{}'. Its machines are {}", cluster.name, name, fmt::join(names, ", "));
}

}  // namespace

Words Cluster::addresses(bool Machine::* flag) const {
  Words out;
  for (const auto& machine : machines)
    if (flag == nullptr || machine.*flag) out.push_back(machine.address);
  return out;
}

Machine parse_machine(const std::string& text) {
  auto rest = text;
  auto zone = take_zone(rest);
  const auto equals = rest.find('=');
  const auto address = equals == rest.npos ? std::nullopt : ip_address(rest.substr(equals + 1));
  if (!address)
    fail(
        "'{}': write a machine as NAME=ADDRESS, such as n1=10.0.0.1, or n1=10.0.0.1@a in zone a. "
        "Use an IP address without a "
        "port, so that a failure of DNS can't stop the cluster",
        text);
  return {.name = rest.substr(0, equals), .address = *address, .zone = std::move(zone)};
}

void place_etcd(Cluster& cluster) {
  if (!cluster.store.empty()) return;

  auto& machines = cluster.machines;
  // The first machine of the zone with the fewest members is next. An unknown zone may be any.
  const auto turn = [&](const Machine& one) {
    const auto beside = [&](const Machine& other) { return other.etcd && other.zone == one.zone; };
    return std::tuple(one.etcd, std::ranges::count_if(machines, beside), one.zone.empty());
  };
  while (cluster.addresses(&Machine::etcd).size() < std::min(etcd_members, machines.size()))
    std::ranges::min_element(machines, {}, turn)->etcd = true;

  for (const auto& machine : machines)
    if (machine.etcd) cluster.founders.push_back(machine.name + '=' + peer_url(machine.address));
}

bool add_machine(Cluster& cluster, Machine machine) {
  machine.joins = true;
  if (std::ranges::contains(cluster.machines, machine)) return false;

  if (machine.etcd) std::erase(cluster.retired, machine.address);
  cluster.machines.push_back(std::move(machine));
  return true;
}

std::string replace_machine(Cluster& cluster, const std::string& text) {
  auto rest = text;
  const auto zone = take_zone(rest);
  auto& machine = *machine_named(cluster, rest.substr(0, rest.find('=')));
  if (machine.etcd) cluster.retired.push_back(machine.address);

  if (rest != machine.name) machine.address = parse_machine(text).address;
  if (!zone.empty()) machine.zone = zone;
  machine.joins = true;
  if (machine.etcd) std::erase(cluster.retired, machine.address);
  return machine.name;
}

void move_machine(Cluster& cluster, const std::string& text) {
  const auto equals = text.find('=');
  if (equals == text.npos) fail("--zones '{}': write NAME=ZONE, such as n1=a", text);
  machine_named(cluster, text.substr(0, equals))->zone = text.substr(equals + 1);
}

void remove_machine(Cluster& cluster, const std::string& name) {
  const auto machine = machine_named(cluster, name);
  if (machine->etcd) cluster.retired.push_back(machine->address);
  cluster.machines.erase(machine);
}

void check_cluster(const Cluster& cluster) {
  Objections out;
  check_name(out, "cluster", cluster.name);
  check_machines(out, cluster);
  check_sql_name(out, "--role", cluster.role);
  check_sql_name(out, "--database", cluster.database);

  for (const auto& network : cluster.clients)
    if (!is_network(network)) out.add("--clients '{}': write a network like 10.0.0.0/24", network);
  for (const auto& name : cluster.names)
    if (!ip_address(name) && !is_word(name, "-.", 253))
      out.add("--names '{}': write an IP address, or a DNS name in small letters", name);
  out.fail_if_any();
}

std::string cluster_text(const Cluster& cluster) {
  Value machines;
  for (const auto& machine : cluster.machines) {
    auto entry = Value()
                     .set("name", machine.name)
                     .set("address", machine.address)
                     .set("postgres", machine.postgres)
                     .set("etcd", machine.etcd)
                     .set("joins", machine.joins);
    if (!machine.zone.empty()) entry.set("zone", machine.zone);
    machines.push(std::move(entry));
  }

  auto document = Value()
                      .set("name", cluster.name)
                      .set("machines", machines)
                      .set("store", cluster.store)
                      .set("namespace", cluster.name_space)
                      .set("role", cluster.role)
                      .set("database", cluster.database)
                      .set("clients", list_of(cluster.clients))
                      .set("names", list_of(cluster.names))
                      .set("repository", cluster.repository)
                      .set("founders", list_of(cluster.founders))
                      .set("retired", list_of(cluster.retired))
                      .set("revision", cluster.revision)
                      .set("pooling", cluster.pooling)
                      .set("user_rules_first", cluster.user_rules_first);
  if (cluster.silence_timeout) document.set("silence_timeout", true);
  if (cluster.no_silence_timeout) document.set("no_silence_timeout", true);
  if (cluster.ca_step != CaStep::none)
    document.set("ca_step", static_cast<int>(cluster.ca_step))
        .set("former_cas", list_of(cluster.former_cas))
        .set("rebuilt", cluster.rebuilt);
  return yaml_text(
      "The commands of spilo-setup keep this file. Your own settings go into settings.yml.",
      document);
}

Cluster parse_cluster(const std::string& text, const std::string& path) {
  const auto document = parse_mapping(text, path);
  const auto* machines = document.find("machines");
  if (machines == nullptr || !machines->is_array())
    fail("{} lists no machines. Restore it from your copy", path);

  Cluster out{.name = text_at(document, "name"),
              .store = text_at(document, "store"),
              .name_space = text_at(document, "namespace"),
              .role = text_at(document, "role"),
              .database = text_at(document, "database"),
              .clients = words_at(document, "clients"),
              .names = words_at(document, "names"),
              .repository = text_at(document, "repository"),
              .founders = words_at(document, "founders"),
              .retired = words_at(document, "retired"),
              .revision = document.get_int("revision").value_or(0),
              .ca_step = static_cast<CaStep>(document.get_int("ca_step").value_or(0)),
              .former_cas = words_at(document, "former_cas"),
              .rebuilt = document.get_bool("rebuilt"),
              .pooling = document.get_bool("pooling", true),  // 0.3 had no choice
              .silence_timeout = document.get_bool("silence_timeout"),
              .no_silence_timeout = document.get_bool("no_silence_timeout"),
              .user_rules_first = document.get_bool("user_rules_first")};
  for (const auto& one : *machines->as_array())
    out.machines.push_back({text_at(one, "name"),
                            text_at(one, "address"),
                            one.get_bool("postgres"),
                            one.get_bool("etcd"),
                            one.get_bool("joins"),
                            text_at(one, "zone")});
  return out;
}

std::string peer_url(const std::string& address) {
  return "https://" + with_port(address, etcd_peer_port);
}

std::string client_url(const std::string& address) {
  return "https://" + with_port(address, etcd_client_port);
}

}  // namespace setup
