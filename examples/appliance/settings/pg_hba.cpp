// The rules of pg_hba.conf: the image's own, or those in the cluster's settings. Also how nodes log in
// to each other.
#include <arpa/inet.h>
#include <fmt/format.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "appliance/settings/steps.hpp"

namespace appliance {

using namespace spilo;

namespace {

// A connection that another node or a router must be able to make.
struct Need {
  std::string database;  // or `replication`
  std::string role;
};

// Splits a rule into its fields, and each field at its commas. Removes quotes and the comment.
std::vector<std::vector<std::string>> fields_of(std::string_view rule) {
  std::vector<std::vector<std::string>> out;
  bool quoted = false;
  bool in_field = false;
  for (const char letter : rule) {
    if (!quoted && letter == '#') break;
    if (!quoted && (letter == ' ' || letter == '\t')) {
      in_field = in_field && out.back().back().empty();  // a list continues after "a, "
      continue;
    }

    if (!std::exchange(in_field, true)) out.push_back({""});
    if (letter == '"')
      quoted = !quoted;
    else if (letter == ',' && !quoted)
      out.back().emplace_back();
    else
      out.back().back() += letter;
  }
  return out;
}

// Returns true if the user has decided from where this connection may come: the rule admits it from
// another machine, or rejects its role by name.
bool decides(std::string_view rule, const Need& need) {
  const auto fields = fields_of(rule);
  if (fields.size() < 5 || !fields[0][0].starts_with("host")) return false;
  const auto has = [&](std::size_t field, std::string_view word) {
    return field < fields.size() && std::ranges::contains(fields[field], word);
  };
  if (!has(1, need.database) && (need.database == "replication" || !has(1, "all"))) return false;

  const auto& address = fields[3][0];
  if (address.starts_with("127.") || address.starts_with("::1/") || address == "::1" ||
      address == "localhost" || address == "samehost")
    return false;

  const bool rejects = has(4, "reject") || has(5, "reject");
  return has(2, need.role) || (has(2, "all") && !rejects);
}

std::vector<Need> needs_of(const Draft& draft) {
  const std::string accounts = "postgresql.authentication.";
  const auto rewind = draft.text(accounts + "rewind.username");
  std::vector<Need> out{
      {"replication", draft.text(accounts + "replication.username")},
      {"postgres", rewind.empty() ? draft.text(accounts + "superuser.username") : rewind}};

  for (const std::string name : {"router", "proxy"})
    if (const auto* account = draft.find(accounts + name))
      out.push_back({"spilo_router", account->get_string("username", "spilo_" + name)});
  return out;
}

// Returns the list in the cluster's settings, or null. Until the agent has read the store, the list
// for a new cluster counts.
const json::Array* rules_of_cluster(const Draft& draft) {
  const auto& settings = draft.facts.cluster_settings;
  const auto* value = settings.is_null() ? draft.find("bootstrap.dcs.postgresql.pg_hba")
                                         : settings.find_path("postgresql.pg_hba");
  const auto* rules = value == nullptr ? nullptr : value->as_array();
  return rules == nullptr || rules->empty() ? nullptr : rules;
}

// Returns true if the rule admits the connection without SCRAM.
bool skips_scram(std::string_view rule, const Need& need) {
  const auto fields = fields_of(rule);
  const auto is_password_or_refusal = [](const std::vector<std::string>& field) {
    return field[0] == "md5" || field[0] == "scram-sha-256" || field[0] == "reject";
  };
  return decides(rule, need) &&
         (fields[0][0] == "hostnossl" || std::ranges::none_of(fields, is_password_or_refusal));
}

constexpr const char* private_networks[] = {
    "samenet", "10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "fc00::/7"};

// `address` has a port. A host name does not count.
bool is_private(std::string address) {
  address.resize(std::min(address.rfind(':'), address.size()));
  std::erase_if(address, [](char letter) { return letter == '[' || letter == ']'; });
  unsigned char bytes[16] = {};
  if (::inet_pton(AF_INET6, address.c_str(), bytes) == 1) return bytes[0] >> 1 == 0xfc >> 1;
  return ::inet_pton(AF_INET, address.c_str(), bytes) == 1 &&
         (bytes[0] == 10 || bytes[0] == 127 || (bytes[0] == 172 && bytes[1] >> 4 == 1) ||
          (bytes[0] == 192 && bytes[1] == 168) || (bytes[0] == 100 && bytes[1] >> 6 == 1));
}

// The method md5 also accepts passwords that are stored as SCRAM. A data directory that comes from
// the Spilo image can contain both md5 and SCRAM passwords.
json::Array rules_of_image(const Draft& draft,
                           const std::string& host,
                           const std::string& superuser,
                           const std::string& replica) {
  json::Array rules{"local all all trust",
                    fmt::format("local replication {} trust", replica),
                    "host all all 127.0.0.1/32 md5",
                    "host all all ::1/128 md5",
                    fmt::format("{} replication {} all md5", host, replica)};
  // pg_rewind logs in as the superuser, so this limit needs nodes in private networks.
  if (has_present_defaults(draft) && is_private(draft.text("postgresql.connect_address"))) {
    for (const char* network : private_networks)
      rules.emplace_back(fmt::format("{} all {} {} md5", host, superuser, network));
    rules.emplace_back(fmt::format("host all {} all reject", superuser));
  }
  rules.emplace_back(fmt::format("{} all all all md5", host));
  return rules;
}

}  // namespace

// The nodes can't verify each other's own certificates. With channel binding, a server proves instead
// that it has the role's SCRAM secret. Existing data and the source of a standby cluster can have md5
// passwords. The key is in the cluster's settings, so that it applies to a node's first base backup.
void require_channel_binding(Draft& draft) {
  const char* key = "bootstrap.dcs.postgresql.channel_binding";
  const auto* hashes = draft.parameter("password_encryption");
  if (draft.facts.data_major != 0 || draft.find(key) != nullptr ||
      draft.find("bootstrap.dcs.standby_cluster") != nullptr ||
      !switched_on(draft.parameter("ssl")) || hashes == nullptr ||
      hashes->scalar_text() != "scram-sha-256")
    return;

  for (const char* account : {"superuser", "replication", "rewind"})
    if (const auto mode = draft.text(fmt::format("postgresql.authentication.{}.sslmode", account));
        mode == "disable" || mode == "allow")
      return;
  for (const char* list : {"postgresql.pg_hba", "bootstrap.dcs.postgresql.pg_hba"})
    if (const auto* rules = draft.find(list); rules != nullptr && rules->is_array())
      for (const auto& rule : *rules->as_array())
        for (const auto& need : needs_of(draft))
          if (skips_scram(rule.scalar_text(), need)) return;
  draft.set(key, "require", by_default);
}

void set_access(Draft& draft) {
  if (draft.find("postgresql.pg_hba") != nullptr) return;

  const bool plain = draft.flag("ALLOW_NOSSL");
  const bool tls = switched_on(draft.parameter("ssl"));
  const auto* own = rules_of_cluster(draft);
  if (!plain && !tls && draft.find("bootstrap.dcs.postgresql.pg_hba") == nullptr)
    return draft.error("ALLOW_NOSSL",
                       "is not true, and SPILO_CONFIGURATION switches ssl off, so no client could "
                       "connect");

  const auto replica = quoted_name(draft.text("postgresql.authentication.replication.username"));
  const std::string host = plain || !tls ? "host" : "hostssl";
  const auto superuser = quoted_name(draft.text("postgresql.authentication.superuser.username"));
  if (own == nullptr)
    return draft.set("postgresql.pg_hba",
                     rules_of_image(draft, host, superuser, replica),
                     draft.source("ALLOW_NOSSL"));

  json::Array rules{fmt::format("local all {} trust", superuser),
                    fmt::format("local replication {} trust", replica)};
  for (const auto& need : needs_of(draft))
    if (std::ranges::none_of(*own,
                             [&](const auto& rule) { return decides(rule.scalar_text(), need); }))
      rules.emplace_back(
          fmt::format("{} {} {} all md5", host, need.database, quoted_name(need.role)));

  for (const auto& rule : *own)
    if (rule.is_string()) rules.push_back(rule);
  draft.set("postgresql.pg_hba", std::move(rules), "settings of the cluster");
}

}  // namespace appliance
