#include "base/conninfo.hpp"

#include <fmt/format.h>
#include <libpq-fe.h>

#include <algorithm>
#include <iomanip>
#include <set>
#include <sstream>

#include "core/comma_list.hpp"

namespace spilo::pg {

namespace {

bool libpq_knows(const std::string& option) {
  static const auto known = [] {
    std::set<std::string> out;
    PQconninfoOption* all = PQconndefaults();
    for (auto* one = all; one != nullptr && one->keyword != nullptr; ++one)
      out.insert(one->keyword);
    PQconninfoFree(all);
    return out;
  }();
  return known.contains(option);
}

}  // namespace

std::string conninfo_text(const std::vector<Assignment>& pairs) {
  std::string out;
  for (const auto& [key, value] : pairs) {
    if (!out.empty()) out += ' ';
    out += key + '=';

    const bool plain = !value.empty() && value.find_first_of(" '\\\t\n") == std::string::npos;
    out += plain ? value : (std::ostringstream() << std::quoted(value, '\'')).str();
  }
  return out;
}

std::vector<Assignment> conninfo_pairs(std::string_view text) {
  constexpr std::string_view blank = " \t\n\r\f\v";
  std::vector<Assignment> out;
  std::size_t at = 0;
  while ((at = text.find_first_not_of(blank, at)) != text.npos) {
    const auto equals = text.find('=', at);
    if (equals == text.npos) return {};
    const auto key = text.substr(at, equals - at);

    at = text.find_first_not_of(blank, equals + 1);
    const bool quoted = at < text.size() && text[at] == '\'';
    if (quoted) ++at;
    std::string value;
    for (; at < text.size(); ++at) {
      if (quoted ? text[at] == '\'' : blank.contains(text[at])) break;
      if (text[at] == '\\' && at + 1 < text.size()) ++at;
      value += text[at];
    }
    if (quoted) ++at;
    out.emplace_back(key.substr(0, key.find_last_not_of(blank) + 1), std::move(value));
  }
  return out;
}

std::optional<ConnectParams> parse_conninfo(const std::string& text) {
  char* problem = nullptr;
  PQconninfoOption* parsed = PQconninfoParse(text.c_str(), &problem);
  if (problem != nullptr) PQfreemem(problem);
  ConnectParams out;
  if (parsed == nullptr) {
    // The text may come from a server that is newer than our libpq. If it has an option that libpq
    // does not know, such as sslnegotiation, libpq refuses the whole text. Then use the options
    // that libpq knows.
    for (const auto& [key, value] : conninfo_pairs(text))
      if (libpq_knows(key)) out.set(key, value);
    if (out.find("host") == nullptr) return std::nullopt;
    return out;
  }
  for (auto* option = parsed; option->keyword != nullptr; ++option)
    if (option->val != nullptr) out.set(option->keyword, option->val);
  PQconninfoFree(parsed);
  return out;
}

std::vector<ConnectParams> each_host(const ConnectParams& params) {
  const auto* host = params.find("host");
  const auto* port = params.find("port");
  if (host == nullptr) return {params};
  std::string hosts = *host;
  std::string ports = port != nullptr ? *port : std::string();
  std::vector<ConnectParams> out;
  for (auto left = std::ranges::count(hosts, ',') + 1; left > 0; --left) {
    out.push_back(params);
    out.back().set("host", hosts.substr(0, hosts.find(',')));
    if (port != nullptr) out.back().set("port", ports.substr(0, ports.find(',')));
    hosts.erase(0, hosts.find(',') + 1);
    // One port can apply to all hosts.
    if (const auto comma = ports.find(','); comma != std::string::npos) ports.erase(0, comma + 1);
  }
  return out;
}

std::optional<ConnectParams> host_list_in(const std::string& conninfo) {
  ConnectParams out;
  for (const auto& [key, value] : conninfo_pairs(conninfo))
    if ((key == "host" || key == "port") && out.find(key) == nullptr) out.set(key, value);
  if (out.find("port") == nullptr || each_host(out).size() == 1) return std::nullopt;
  return out;
}

std::string host_first(const ConnectParams& list, const ConnectParams& chosen) {
  auto hosts = each_host(list);
  const auto found = std::ranges::find_if(hosts, [&](const ConnectParams& one) {
    return std::ranges::all_of(one.all(), [&](const auto& pair) {
      const auto* value = chosen.find(pair.first);
      return value != nullptr && *value == pair.second;
    });
  });
  if (found == hosts.begin() || found == hosts.end()) return {};
  std::rotate(hosts.begin(), found, found + 1);
  std::vector<Assignment> address;
  for (const char* key : {"host", "port"}) {
    std::string values;
    for (const auto& one : hosts) values += "," + *one.find(key);
    address.emplace_back(key, values.substr(1));
  }
  return " " + conninfo_text(address);
}

std::string host_and_port(const std::string& conninfo) {
  auto params = host_list_in(conninfo);
  if (!params) params = parse_conninfo(conninfo);
  if (!params) return {};
  const auto* host = params->find("host");
  const auto* port = params->find("port");
  if (host == nullptr) return {};
  return fmt::format("{}:{}", *host, port != nullptr ? *port : "5432");
}

bool accepts_standby(const std::string& conninfo) {
  const auto params = parse_conninfo(conninfo);
  const auto* wanted = params ? params->find("target_session_attrs") : nullptr;
  return wanted != nullptr && *wanted == "any";
}

std::string application_name_in(const std::string& conninfo) {
  const auto params = parse_conninfo(conninfo);
  const auto* name = params ? params->find("application_name") : nullptr;
  return name != nullptr ? *name : std::string();
}

std::string external_name(std::string_view pattern, const PgOptions& options) {
  // A member of the other cluster might have the same name as this node. So the default has the scope.
  if (pattern.empty()) pattern = "SCOPE/NAME";

  for (std::string out;; out += '/') {
    const std::string part(pattern.substr(0, pattern.find('/')));
    out += part == "SCOPE" ? options.scope.str() : part == "NAME" ? options.name.str() : part;
    if (part.size() == pattern.size()) return out;
    pattern.remove_prefix(part.size() + 1);
  }
}

std::string with_application_name(const std::string& conninfo, const std::string& name) {
  if (application_name_in(conninfo) == name) return conninfo;

  auto pairs = conninfo_pairs(conninfo);
  std::erase_if(pairs, [](const Assignment& pair) { return pair.first == "application_name"; });
  pairs.emplace_back("application_name", name);
  return conninfo_text(pairs);
}

void add_account(ConnectParams& params, const Credentials& account) {
  const auto add = [&](const char* key, const std::string& value) {
    if (!value.empty()) params.set(key, value);
  };
  add("user", account.username);
  add("password", account.password);
  add("sslmode", account.sslmode);
  add("sslcert", account.sslcert);
  add("sslkey", account.sslkey);
  add("sslpassword", account.sslpassword);
  add("sslrootcert", account.sslrootcert);
  add("sslcrl", account.sslcrl);
  add("sslcrldir", account.sslcrldir);
  if (PQlibVersion() >= 170000) add("sslnegotiation", account.sslnegotiation);
  add("gssencmode", account.gssencmode);
  add("channel_binding", account.channel_binding);
}

std::string local_address(std::string_view listen_addresses) {
  std::string first;
  for (const auto& address : split_list(listen_addresses)) {
    if (address == "*" || address == "localhost" || address == "0.0.0.0" || address == "127.0.0.1")
      return "localhost";
    if (first.empty()) first = address;
  }
  if (first == "::") return "::1";
  return first.empty() ? "localhost" : first;
}

}  // namespace spilo::pg
