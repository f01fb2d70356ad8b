#include "setup/access_rules.hpp"

#include <unistd.h>

#include <algorithm>
#include <iostream>
#include <iterator>
#include <ranges>
#include <sstream>

namespace setup {
namespace {

// The options of a rule can have a password.
std::string without_options(const std::string& rule) {
  const auto equals = rule.find('=');
  return equals == rule.npos ? rule : rule.substr(0, rule.find_last_of(" \t", equals));
}

bool operator_agrees() {
  fmt::print(stderr, "Put these rules first? [y/N] ");
  std::string answer;
  std::getline(std::cin, answer);
  return answer == "y" || answer == "Y" || answer == "yes";
}

// Removes the generated rules at both ends of the list.
Words rules_of_user(const Value& node, const Value& generated, const char* key) {
  auto rules = words_at(node, key);
  auto usual = words_at(generated, key);
  for (; !usual.empty() && rules.back() == usual.back(); usual.pop_back()) rules.pop_back();
  rules.erase(rules.begin(), rules.begin() + std::ptrdiff_t(usual.size()));
  return rules;
}

// The router knows no groups, files, patterns or host names.
bool suits_router(const Words& fields) {
  return fields.size() == 5 && !fields[0].contains("gss") &&
         (fields[1] + fields[2]).find_first_of("+@/\"") == std::string::npos &&
         std::ranges::none_of(split(fields[1], ','),
                              [](const std::string& name) {
                                return name == "replication" || name == "samerole" ||
                                       name == "samegroup";
                              }) &&
         fields[3].contains('/');
}

// A netmask can precede the method, and options can follow it.
bool asks_more_than_password(const Words& fields) {
  const auto is_met = [](const std::string& word) {
    return word == "scram-sha-256" || word == "md5" || word == "password" || word == "trust";
  };
  const auto rest = fields | std::views::drop(4);
  return std::ranges::none_of(rest, is_met) ||
         std::ranges::any_of(rest, [](auto& word) { return word.starts_with("clientcert"); });
}

}  // namespace

Words repeat_rejections(Value& node, const Value& generated) {
  auto access = rules_of_user(node, generated, "router.access");
  const bool has_own_access = !access.empty();
  const bool pools = node.find("router")->get_bool("pooling");
  Words missing;
  bool has_exception = false;
  for (const auto& rule : rules_of_user(node, generated, "postgresql.pg_hba")) {
    std::istringstream text(rule.substr(0, rule.find('#')));
    const Words fields(std::istream_iterator<std::string>(text), {});
    if (fields.size() < 5 || !fields[0].starts_with("host")) continue;

    // PostgreSQL applies such a rule to the router's connection, too.
    const bool binds_router = fields[3] == "all" && !has_exception;
    if (fields.back() != "reject") {
      if (pools && !binds_router && fields[1] != "replication" && asks_more_than_password(fields))
        missing.push_back(without_options(rule));
      has_exception = true;
    } else if (binds_router) {
      continue;
    } else if (has_exception || !suits_router(fields)) {
      missing.push_back(rule);
    } else if (!std::ranges::contains(access, rule)) {
      access.push_back(rule);
    }
  }

  for (auto& rule : words_at(generated, "router.access")) access.push_back(std::move(rule));
  merge_at(node, "router.access", list_of(access));
  return has_own_access ? Words{} : missing;
}

void settle_rule_order(Cluster& cluster,
                       const std::map<std::string, Value>& settings,
                       const std::string& directory,
                       bool may_ask) {
  if (cluster.user_rules_first) return;

  std::string rules;
  for (const auto& [path, document] : settings)
    for (const char* key : {"postgresql.pg_hba", "router.access"})
      for (const auto& rule : words_at(document, key))
        rules += fmt::format("  {}, {}: {}\n", path, key, without_options(rule));
  if (!rules.empty())
    fmt::print(stderr,
               "warning: these rules come after the generated ones, which admit each role from the "
               "database machines and from --clients. In first place, they begin to match these "
               "connections, and can lock an application out:\n{}",
               rules);

  cluster.user_rules_first =
      rules.empty() || (may_ask && ::isatty(STDIN_FILENO) == 1 && operator_agrees());
  if (!cluster.user_rules_first)
    fmt::print(stderr,
               "They stay last until you run `spilo-setup update {} --my-rules-first`.\n",
               shell_word(directory));
}

}  // namespace setup
