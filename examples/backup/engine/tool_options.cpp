#include "backup/engine/tool_options.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <cstdlib>
#include <regex>
#include <string_view>

#include "backup/engine/tools.hpp"

namespace backup {
namespace {

using namespace common;

struct RefusedOption {
  const char* pattern;
  const char* reason;
};
constexpr RefusedOption refused_options[] = {
    {"archive-push-queue-max", "would drop WAL that restores need"},
    {"repo\\d+-retention-archive.*", "would delete WAL that point-in-time recovery needs"},
    {"archive-(check|header-check|mode-check)|checksum-page|page-header-check|online|force",
     "would switch off a check of the backups"},
    {"exclude|db-(in|ex)clude", "would leave data out"},
    {"resume|expire-auto|stop-auto|repo\\d+-hardlink",
     "could damage a backup that another node makes"},
    {"archive-(mode|missing-retry)|recovery-option|target.*|repo-target-time|type|set|repo|link-.*|"
     "tablespace-map.*",
     "would change the result of a restore"},
    {"repo\\d+-host.*", "needs a repository host, which would make the backups itself"},
    {"backup-standby|compress(-type)?|process-max|"
     "repo1-(path|type|cipher-.*|retention-full.*|s3-bucket|gcs-bucket|azure-container)",
     "has a setting of its own"},
    {"pg\\d*-.*|stanza|config.*|cmd|dry-run|(lock|spool)-path|log-level-(console|stderr)|"
     "tls-server-.*",
     "is chosen by the backup service"},
    {"repo-.*", "needs the number of its repository, as in repo1-block"}};

// A user's value replaces these lines of the configuration.
constexpr std::string_view default_options[] = {"log-level-file", "start-fast", "repo1-bundle"};

std::string refusal_of(const std::string& name, const std::string& value) {
  if (!std::regex_match(name, std::regex("[a-z][a-z0-9-]*")))
    return "is not the name of an option, such as archive-async";
  for (const auto& [pattern, reason] : refused_options)
    if (std::regex_match(name, std::regex(pattern))) return reason;
  if (value.empty() || value.find_first_of("\r\n") != value.npos)
    return "needs a value of one line";
  return {};
}

// A further repository gets the retention of the first one, and must not undo its encryption.
std::string complete_repository(const Backups& plan,
                                int number,
                                std::vector<FieldProblem>& errors) {
  const auto prefix = fmt::format("repo{}-", number);
  const auto has = [&](const char* name) {
    return plan.options.tool_options.contains(prefix + name);
  };
  if (!has("path")) errors.push_back({BackupField::tool_options, prefix + "path is not set"});
  if (!has("cipher-type") && plan.own.conf.contains("\nrepo1-cipher-type="))
    errors.push_back(
        {BackupField::tool_options,
         fmt::format(
             "the first repository is encrypted, so set {0}cipher-type to aes-256-cbc, with "
             "{0}cipher-pass, or else to none",
             prefix)});
  auto out = has("bundle") ? "" : prefix + "bundle=y\n";
  if (has("retention-full") || has("retention-full-type")) return out;
  return out + fmt::format("{0}retention-full-type={1}\n{0}retention-full={2}\n",
                           prefix,
                           plan.retention.in_days ? "time" : "count",
                           plan.retention.amount);
}

}  // namespace

void add_tool_options(Backups& plan, std::vector<FieldProblem>& errors) {
  auto& conf = plan.own.conf;
  std::string lines;
  for (const auto& [name, value] : plan.options.tool_options) {
    auto refusal = refusal_of(name, value);
    if (const auto own = conf.find("\n" + name + "="); refusal.empty() && own != conf.npos) {
      if (!std::ranges::contains(default_options, name))
        refusal = "has a setting of its own";
      else
        conf.erase(own, conf.find('\n', own + 1) - own);
    }
    if (!refusal.empty())
      errors.push_back({BackupField::tool_options, fmt::format("{} {}", name, refusal)});
    // A recovery must not get old answers from a queue, so only the archiving is asynchronous.
    else if (name == "archive-async")
      conf += fmt::format("[global:archive-push]\n{}={}\n", name, value);
    else
      lines += fmt::format("{}={}\n", name, value);

    if (const int number = name.starts_with("repo") ? std::atoi(name.c_str() + 4) : 0; number > 1)
      plan.further_repositories.insert(number);
  }
  for (const int number : plan.further_repositories)
    lines += complete_repository(plan, number, errors);
  conf.insert(conf.find('\n') + 1, lines);
}

std::string tool_options_problem(const Backups& plan, const std::string& config) {
  using namespace std::chrono_literals;
  if (plan.options.tool_options.empty()) return {};
  const auto ask = [&](const Words& more) {
    Words command{"pgbackrest", "--config=" + config, fmt::format("--stanza={}", stanza)};
    command.insert(command.end(), more.begin(), more.end());
    return run(command, 1min);
  };
  const auto field = plan.names[BackupField::tool_options];

  std::string known;
  for (const char* command : {"backup", "archive-push", "archive-get", "restore", "expire"}) {
    const auto help = ask({"help", command});
    if (!help.ok()) return fmt::format("{}: pgBackRest objects: {}", field, help.words());
    known += help.output;
  }
  for (const auto& [name, value] : plan.options.tool_options)
    if (const auto plain = std::regex_replace(name, std::regex("^repo\\d+"), "repo");
        !known.contains("\n  --" + plain + " "))
      return fmt::format("{}: the installed pgBackRest has no option {}", field, name);

  // Without a file to push, this command ends right after it has checked its options.
  constexpr int first_option_status = 31, last_option_status = 37;
  const auto tried = ask({"archive-push"});
  if (tried.status < first_option_status || tried.status > last_option_status) return {};
  return fmt::format("{}: pgBackRest objects: {}", field, tried.words());
}

}  // namespace backup
