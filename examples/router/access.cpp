#include "access.hpp"

#include <arpa/inet.h>
#include <fmt/ranges.h>
#include <ifaddrs.h>

#include <algorithm>
#include <bit>
#include <charconv>
#include <memory>
#include <set>

#include "system.hpp"

namespace router {
namespace {

std::string without_quotes(std::string_view text) {
  std::string out;
  for (std::size_t at = 1; at + 1 < text.size(); at += text[at] == '"' ? 2U : 1U) out += text[at];
  return out;
}

std::string checked_name(const std::string& name, bool is_database) {
  if (name == "all" || (is_database && name == "sameuser")) return name;
  if (!is_database && name.size() > 1 && name[0] == '+' && name[1] != '+')
    return '+' + (name == "+all" ? in_quotes("all") : checked_name(name.substr(1), false));
  const bool quoted = name.front() == '"';
  const auto plain = quoted ? without_quotes(name) : name;
  if (plain.empty() || plain.contains('"') || (quoted && in_quotes(plain) != name))
    fail("the quotes in {} are wrong", name);

  const bool keyword = name == "samerole" || name == "samegroup" || name == "replication";
  if (name.front() == '+' || name.front() == '@' || plain.front() == '/' ||
      (is_database && keyword))
    fail("the router can't enforce a file, a pattern or a keyword such as {}; list the names",
         name);
  return in_quotes(plain);
}

std::string checked_names(const std::string& list, bool is_database) {
  std::string out;
  for (const auto& name : split(list, ","))
    out += (out.empty() ? "" : ",") + checked_name(name, is_database);
  if (out.empty() || list.ends_with(',')) fail("a name is missing in {}", list);
  return out;
}

std::vector<std::string> checked_networks(const std::string& text) {
  if (text == "all") return {"0.0.0.0/0", "::/0"};
  if (text == "samenet") return {text};

  const int family = text.contains(':') ? AF_INET6 : AF_INET;
  const unsigned width = family == AF_INET ? 32 : 128;
  const auto slash = text.find('/');
  const char* end = text.data() + text.size();
  unsigned char bytes[16] = {};
  unsigned bits = width + 1;
  if (slash == text.npos || std::from_chars(text.data() + slash + 1, end, bits).ptr != end ||
      bits > width || ::inet_pton(family, text.substr(0, slash).c_str(), bytes) != 1)
    fail("{} is not a network; write it like 10.0.0.0/24, `samenet` or `all`", text);

  // PostgreSQL ignores the bits after the prefix. In PgBouncer they would keep the rule from matching.
  for (unsigned bit = bits; bit < width; ++bit)
    bytes[bit / 8] &= static_cast<unsigned char>(~(0x80U >> (bit % 8)));
  char address[INET6_ADDRSTRLEN];
  return {fmt::format("{}/{}", ::inet_ntop(family, bytes, address, sizeof address), bits)};
}

using Rule = std::vector<std::string>;  // TYPE DATABASES ROLES NETWORK METHOD OPTION

// Returns one rule for each network.
std::vector<Rule> checked_rule(const std::string& rule, bool has_certificate) {
  auto fields = split(rule, " \t");
  const auto type = fields.front();
  std::string option;
  if (fields.size() > 4 && fields.back().contains('=')) {
    option = std::move(fields.back());
    fields.pop_back();
    if (option != "clientcert=verify-full" && option != "clientcert=verify-ca")
      fail("the router can enforce only the options clientcert=verify-full and verify-ca");
    if (type != "hostssl") fail("clientcert needs the type hostssl");
  }
  const auto& method = fields.back();
  if (type == "local" && fields.size() != 4)
    fail("a local rule has four fields: local DATABASES ROLES METHOD");
  if (type != "local" && fields.size() != 5)
    fail("a rule has five fields: TYPE DATABASES ROLES NETWORK METHOD");

  if (type != "host" && type != "hostssl" && type != "hostnossl" && type != "local")
    fail("the type must be host, hostssl, hostnossl or local");
  if (type == "hostssl" && !has_certificate) fail("hostssl needs router.certfile");
  if (method != "scram-sha-256" && method != "md5" && method != "password" && method != "reject")
    fail(
        "the method must be scram-sha-256, md5, password or reject, because a move logs in without "
        "the client. For LDAP, use password here, and ldap in the nodes' pg_hba");

  std::vector<Rule> rules;
  for (const auto& network : type == "local" ? Rule{""} : checked_networks(fields[3]))
    rules.push_back({type,
                     checked_names(fields[1], true),
                     checked_names(fields[2], false),
                     network,
                     method,
                     option});
  return rules;
}

std::vector<Rule> checked_rules(const std::string& text, bool has_certificate) {
  if (split_entries(text).empty())
    fail(
        "router.access (SPILO_ROUTER_ACCESS) has no rule, so no client could connect; add one such "
        "as 'host all all 127.0.0.1/32 scram-sha-256'");

  std::vector<Rule> rules;
  const std::string own =
      "host pgbouncer,spilo_router all all reject\nlocal spilo_router all reject\n";
  for (const auto& entry : split_entries(own + text)) {
    try {
      for (auto& rule : checked_rule(entry, has_certificate)) rules.push_back(std::move(rule));
    } catch (const std::runtime_error& error) {
      fail("router.access: '{}': {}", entry, error.what());
    }
  }
  return rules;
}

bool is_in_network(const std::string& address, const std::string& network) {
  const auto slash = network.find('/');
  unsigned char bytes[16] = {};
  const int family = address.size() == 4 ? AF_INET : AF_INET6;
  if (::inet_pton(family, network.substr(0, slash).c_str(), bytes) != 1) return false;

  for (auto bit = std::stoul(network.substr(slash + 1)); bit-- > 0;)
    if (((bytes[bit / 8] ^ static_cast<unsigned char>(address[bit / 8])) & (0x80 >> bit % 8)) != 0)
      return false;
  return true;
}

std::string bytes_of(const sockaddr& address, int family) {
  const auto* bytes = reinterpret_cast<const char*>(&address);
  if (family == AF_INET) return {bytes + offsetof(sockaddr_in, sin_addr), 4};
  return {bytes + offsetof(sockaddr_in6, sin6_addr), 16};
}

// Leaves the list as it is, and returns false, if the system does not tell the interfaces.
bool read_own_networks(std::vector<std::string>& networks) {
  ifaddrs* first = nullptr;
  if (::getifaddrs(&first) != 0) return false;
  const std::unique_ptr<ifaddrs, void (*)(ifaddrs*)> owner(first, ::freeifaddrs);

  networks.clear();
  for (const auto* next = first; next != nullptr; next = next->ifa_next) {
    if (next->ifa_addr == nullptr || next->ifa_netmask == nullptr) continue;
    const int family = next->ifa_addr->sa_family;
    if (family != AF_INET && family != AF_INET6) continue;
    const Peer own{bytes_of(*next->ifa_addr, family)};
    std::size_t bits = 0;
    for (const char byte : bytes_of(*next->ifa_netmask, family))
      bits += static_cast<std::size_t>(std::popcount(static_cast<unsigned char>(byte)));
    networks.push_back(
        fmt::format("{}/{}", own.describe(), bits > 0 ? bits : 8 * own.address.size()));
  }
  return true;
}

// As in PostgreSQL, a role is a member of itself, and of the groups of its groups.
bool is_member(const std::string& role, const std::string& group, const Memberships& memberships) {
  std::set<std::string> seen = {role};
  for (std::vector<std::string> open = {role}; !open.empty();) {
    const auto [first, end] = memberships.equal_range(open.back());
    open.pop_back();
    for (auto at = first; at != end; ++at)
      if (seen.insert(at->second).second) open.push_back(at->second);
  }
  return seen.contains(group);
}

bool lists(const std::string& names,
           const std::string& name,
           const std::string& role,
           const Memberships& memberships) {
  return std::ranges::any_of(split(names, ","), [&](const std::string& entry) {
    if (entry.starts_with('+'))
      return is_member(role, without_quotes(entry.substr(1)), memberships);
    return entry == "all" || entry == in_quotes(name) || (entry == "sameuser" && name == role);
  });
}

bool names_group(const Rule& rule) {
  return std::ranges::any_of(split(rule[2], ","),
                             [](const std::string& entry) { return entry.starts_with('+'); });
}

}  // namespace

std::string access_file(const std::string& rules, bool has_certificate) {
  std::string lines;
  for (auto& rule : checked_rules(rules, has_certificate)) {
    if (rule[0] == "local") continue;
    const char* beyond = names_group(rule)                     ? "a group"
                         : rule[3] == "samenet"                ? "samenet"
                         : rule[5] == "clientcert=verify-full" ? "clientcert=verify-full"
                                                               : nullptr;
    if (beyond != nullptr)
      fail(
          "router.access: the pooled ports can't enforce {}; remove it, or set router.pooling to "
          "false",
          beyond);
    rule.pop_back();  // with router.cafile, each client needs a certificate
    // PgBouncer would take a password in clear text from any network.
    if (rule[4] == "password") rule[4] = "md5";
    lines += fmt::format("{}\n", fmt::join(rule, " "));
  }
  return lines;
}

std::vector<std::string> networks_in(const std::string& list) {
  std::vector<std::string> networks;
  for (const auto& entry : split(list, ", \n")) {
    const char* prefix = entry.contains('/') ? "" : entry.contains(':') ? "/128" : "/32";
    networks.push_back(checked_networks(entry + prefix).front());
  }
  return networks;
}

bool Peer::is_local() const {
  return address.empty() || is_in({"127.0.0.0/8", "::1/128"});
}

bool Peer::is_in(const std::vector<std::string>& networks) const {
  return !address.empty() && std::ranges::any_of(networks, [&](const std::string& network) {
    return is_in_network(address, network);
  });
}

bool Peer::is_private() const {
  return tls || is_local();
}

std::string Peer::describe() const {
  if (address.empty()) return "the Unix socket";
  char text[INET6_ADDRSTRLEN];
  return ::inet_ntop(address.size() == 4 ? AF_INET : AF_INET6, address.data(), text, sizeof text);
}

AccessRules::AccessRules(const std::string& rules, bool has_certificate)
    : rules_(checked_rules(rules, has_certificate)),
      has_groups_(std::ranges::any_of(rules_, names_group)) {
  const auto has_samenet = [](const Rule& rule) { return rule[3] == "samenet"; };
  if (std::ranges::any_of(rules_, has_samenet) && !read_own_networks(own_networks_))
    fail("router.access: samenet needs this machine's interfaces: {}", last_system_error());
}

bool AccessRules::applies_to(const Rule& rule, const Peer& peer) const {
  if (rule[0] == "local" || peer.address.empty()) return rule[0] == "local" && peer.address.empty();
  if (rule[0] == (peer.tls ? "hostnossl" : "hostssl")) return false;
  if (rule[3] != "samenet") return is_in_network(peer.address, rule[3]);

  // After each change of a role, all sessions are checked.
  if (clock_now() >= own_networks_expire_ && read_own_networks(own_networks_))
    own_networks_expire_ = clock_now() + std::chrono::seconds(1);
  return peer.is_in(own_networks_);
}

AccessRules::Demand AccessRules::demand_for(const Peer& peer,
                                            const std::string& database,
                                            const std::string& role,
                                            const Memberships& memberships) const {
  for (const auto& rule : rules_) {
    if (!applies_to(rule, peer) || !lists(rule[1], database, role, memberships) ||
        !lists(rule[2], role, role, memberships))
      continue;
    const auto method = rule[4] == "scram-sha-256" ? Method::scram
                        : rule[4] == "md5"         ? Method::md5
                        : rule[4] == "password"    ? Method::password
                                                   : Method::reject;
    return {method, rule[5] == "clientcert=verify-full"};
  }
  return {};
}

bool AccessRules::needs_certificates() const {
  return std::ranges::any_of(rules_, [](const Rule& rule) { return !rule[5].empty(); });
}

bool AccessRules::needs_secrets() const {
  return std::ranges::any_of(
      rules_, [](const Rule& rule) { return rule[4] != "password" && rule[4] != "reject"; });
}

Logins with_revoked(Logins now, const Logins& before, const std::string& unguessable) {
  // PgBouncer stops reading at a secret that is too long for it, and a role can choose its secret.
  constexpr std::size_t longest_secret = 512;
  std::erase_if(now, [](const Logins::value_type& login) {
    return login.second.empty() || login.second.size() > longest_secret;
  });

  for (const auto& [role, secret] : before) now.emplace(role, unguessable);
  now.emplace("pgbouncer", unguessable);  // PgBouncer always has this role
  return now;
}

std::string logins_file(const Logins& logins) {
  std::string file;
  for (const auto& [role, secret] : logins)
    file += in_quotes(role) + ' ' + in_quotes(secret) + '\n';
  return file;
}

Logins parse_logins(const std::string& file) {
  Logins logins;
  const auto words = split(file, " \n");
  for (std::size_t at = 0; at + 1 < words.size(); at += 2)
    logins[without_quotes(words[at])] = without_quotes(words[at + 1]);
  return logins;
}

}  // namespace router
