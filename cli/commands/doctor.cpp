// The command `doctor`.
#include "control/inspect/doctor.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <tuple>

#include "cli/commands/commands.hpp"

namespace spilo::cli {
namespace {

// Prints a finding once for all members that have it.
void print_findings(App& app, const std::vector<doctor::Finding>& findings) {
  constexpr const char* headings[] = {"PROBLEM", "ADVICE", "NOT CHECKED"};
  int counts[std::size(headings)] = {};
  const auto content = [](const doctor::Finding& one) {
    return std::tie(one.level, one.code, one.problem, one.fix);
  };

  for (auto next = findings.begin(); next != findings.end();) {
    const auto& first = *next;
    std::string members;
    for (; next != findings.end() && content(*next) == content(first); ++next)
      if (!next->member.empty()) members += (members.empty() ? " on " : ", ") + next->member;

    const auto level = static_cast<std::size_t>(first.level);
    ++counts[level];
    app.say(fmt::format("{} {}{}\n  {}\n  Fix: {}\n",
                        headings[level],
                        first.code,
                        members,
                        first.problem,
                        first.fix));
  }
  app.say(
      fmt::format("Problems: {}. Advice: {}. Not checked: {}.", counts[0], counts[1], counts[2]));
}

Table table_of_findings(const std::vector<doctor::Finding>& findings) {
  Table table;
  table.columns = {{"code"}, {"level"}, {"member"}, {"problem"}, {"fix"}};
  for (const auto& one : findings)
    table.rows.push_back({one.code, doctor::name_of(one.level), one.member, one.problem, one.fix});
  return table;
}

}  // namespace

Exit examine_cluster(App& app, const VerbOptions& options) {
  Cluster cluster(app, load_settings(app), cluster_word(options));
  auto findings = examine(cluster, cluster.load().view);
  if (options.format_given)
    app.print(render(table_of_findings(findings), options.format));
  else
    print_findings(app, findings);

  for (const auto& code : options.accepted) {
    const auto count = std::erase_if(findings, [&](const auto& one) { return one.code == code; });
    if (count > 0 && !options.format_given) app.say(fmt::format("Accepted: {}.", code));
  }

  if (std::ranges::contains(findings, doctor::Level::problem, &doctor::Finding::level))
    return Exit::failed;
  // Other gaps can be permanent, such as the machine below a container.
  for (const auto& gap : {doctor::check::cluster, doctor::check::member, doctor::check::server})
    if (std::ranges::contains(findings, gap.code, &doctor::Finding::code)) return Exit::unknown;
  return Exit::done;
}

}  // namespace spilo::cli
