#include "access.hpp"

#include <arpa/inet.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <charconv>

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
  const bool quoted = name.front() == '"';
  const auto plain = quoted ? without_quotes(name) : name;
  if (plain.empty() || plain.contains('"') || (quoted && in_quotes(plain) != name))
    fail("the quotes in {} are wrong", name);

  const bool keyword = name == "samerole" || name == "samegroup" || name == "replication";
  if (name.front() == '+' || name.front() == '@' || plain.front() == '/' ||
      (is_database && keyword))
    fail("a rule can't have a group, a file, a pattern or a keyword such as {}; list the names",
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

  const int family = text.contains(':') ? AF_INET6 : AF_INET;
  const unsigned width = family == AF_INET ? 32 : 128;
  const auto slash = text.find('/');
  const char* end = text.data() + text.size();
  unsigned char bytes[16] = {};
  unsigned bits = width + 1;
  if (slash == text.npos || std::from_chars(text.data() + slash + 1, end, bits).ptr != end ||
      bits > width || ::inet_pton(family, text.substr(0, slash).c_str(), bytes) != 1)
    fail("{} is not a network; write it like 10.0.0.0/24, or `all`", text);

  // PostgreSQL ignores the bits after the prefix. In PgBouncer they would keep the rule from matching.
  for (unsigned bit = bits; bit < width; ++bit)
    bytes[bit / 8] &= static_cast<unsigned char>(~(0x80U >> (bit % 8)));
  char address[INET6_ADDRSTRLEN];
  return {fmt::format("{}/{}", ::inet_ntop(family, bytes, address, sizeof address), bits)};
}

using Rule = std::vector<std::string>;  // TYPE DATABASES ROLES NETWORK METHOD

// Returns one rule for each network.
std::vector<Rule> checked_rule(const std::string& rule, bool has_certificate) {
  const auto fields = split(rule, " \t");
  const auto& type = fields.front();
  const auto& method = fields.back();
  if (type == "local" && fields.size() != 4)
    fail("a local rule has four fields: local DATABASES ROLES METHOD");
  if (type != "local" && fields.size() != 5)
    fail("a rule has five fields: TYPE DATABASES ROLES NETWORK METHOD");

  if (type != "host" && type != "hostssl" && type != "hostnossl" && type != "local")
    fail("the type must be host, hostssl, hostnossl or local");
  if (type == "hostssl" && !has_certificate) fail("hostssl needs router.certfile");
  if (method != "scram-sha-256" && method != "md5" && method != "password" && method != "reject")
    fail("the method must be scram-sha-256, md5, password or reject");

  std::vector<Rule> rules;
  for (const auto& network : type == "local" ? Rule{""} : checked_networks(fields[3]))
    rules.push_back(
        {type, checked_names(fields[1], true), checked_names(fields[2], false), network, method});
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

bool applies_to(const Rule& rule, const Peer& peer) {
  if (rule[0] == "local" || peer.address.empty()) return rule[0] == "local" && peer.address.empty();
  return rule[0] != (peer.tls ? "hostnossl" : "hostssl") && is_in_network(peer.address, rule[3]);
}

bool lists(const std::string& names, const std::string& name, const std::string& role) {
  return std::ranges::any_of(split(names, ","), [&](const std::string& entry) {
    return entry == "all" || entry == in_quotes(name) || (entry == "sameuser" && name == role);
  });
}

}  // namespace

std::string access_file(const std::string& rules, bool has_certificate) {
  std::string lines;
  for (auto& rule : checked_rules(rules, has_certificate)) {
    // PgBouncer would take a password in clear text from any network.
    if (rule[4] == "password") rule[4] = "md5";
    if (rule[0] != "local") lines += fmt::format("{}\n", fmt::join(rule, " "));
  }
  return lines;
}

bool Peer::is_private() const {
  return tls || address.empty() || is_in_network(address, "127.0.0.0/8") ||
         is_in_network(address, "::1/128");
}

std::string Peer::describe() const {
  if (address.empty()) return "the Unix socket";
  char text[INET6_ADDRSTRLEN];
  return ::inet_ntop(address.size() == 4 ? AF_INET : AF_INET6, address.data(), text, sizeof text);
}

AccessRules::AccessRules(const std::string& rules, bool has_certificate)
    : rules_(checked_rules(rules, has_certificate)) {}

Method AccessRules::method_for(const Peer& peer,
                               const std::string& database,
                               const std::string& role) const {
  for (const auto& rule : rules_) {
    if (!applies_to(rule, peer) || !lists(rule[1], database, role) || !lists(rule[2], role, role))
      continue;
    if (rule[4] == "scram-sha-256") return Method::scram;
    if (rule[4] == "md5") return Method::md5;
    return rule[4] == "password" ? Method::password : Method::reject;
  }
  return Method::reject;
}

bool AccessRules::needs_secrets() const {
  return std::ranges::any_of(
      rules_, [](const Rule& rule) { return rule[4] != "password" && rule[4] != "reject"; });
}

Logins with_revoked(Logins now, const Logins& before, const std::string& unguessable) {
  // PgBouncer stops reading at a secret that is too long for it, and a role can choose its secret.
  constexpr std::size_t longest_secret = 512;
  std::erase_if(
      now, [](const Logins::value_type& login) { return login.second.size() > longest_secret; });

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
