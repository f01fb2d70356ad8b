#include "access.hpp"

#include <arpa/inet.h>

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
  if (plain.empty() || plain.find('"') != plain.npos || (quoted && in_quotes(plain) != name))
    fail("the quotes in {} are wrong", name);

  const bool keyword = name == "samerole" || name == "samegroup" || name == "replication";
  if (name.front() == '+' || name.front() == '@' || plain.front() == '/' ||
      (is_database && keyword))
    fail("PgBouncer does not support {}; list the names", name);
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

  const int family = text.find(':') == text.npos ? AF_INET : AF_INET6;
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

std::string checked_rule(const std::string& rule, bool has_certificate) {
  const auto fields = split(rule, " \t");
  if (fields.size() != 5) fail("a rule has five fields: TYPE DATABASES ROLES NETWORK METHOD");

  const auto& type = fields[0];
  const auto& method = fields[4];
  if (type != "host" && type != "hostssl" && type != "hostnossl")
    fail("the type must be host, hostssl or hostnossl");
  if (type == "hostssl" && !has_certificate) fail("hostssl needs router.certfile");
  if (method != "scram-sha-256" && method != "md5" && method != "reject")
    fail("the method must be scram-sha-256, md5 or reject");

  std::string lines;
  for (const auto& network : checked_networks(fields[3]))
    lines += fmt::format("{} {} {} {} {}\n",
                         type,
                         checked_names(fields[1], true),
                         checked_names(fields[2], false),
                         network,
                         method);
  return lines;
}

}  // namespace

std::string access_file(const std::string& rules, bool has_certificate) {
  std::string lines;
  for (const auto& rule : split_entries(rules)) {
    try {
      lines += checked_rule(rule, has_certificate);
    } catch (const std::runtime_error& error) {
      fail("router.access: '{}': {}", rule, error.what());
    }
  }
  if (lines.empty())
    fail(
        "router.access (SPILO_ROUTER_ACCESS) has no rule, so no client could connect; add one such "
        "as 'host all all 127.0.0.1/32 scram-sha-256'");
  return checked_rule("host pgbouncer,spilo_router all all reject", false) + lines;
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
