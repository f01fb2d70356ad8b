#include "conninfo.hpp"

#include <fmt/format.h>
#include <libpq-fe.h>

#include <set>

#include "settings.hpp"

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

std::string host_and_port(const std::string& conninfo) {
  const auto params = parse_conninfo(conninfo);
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

}  // namespace spilo::pg
