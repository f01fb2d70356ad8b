// Commands that ask members to do something: restart, reinit, reload, flush.
#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <random>

#include "cli/commands/commands.hpp"
#include "cli/interrupt.hpp"
#include "cli/schedule.hpp"
#include "control/base/cluster.hpp"
#include "control/base/member_request.hpp"
#include "control/handover/withdraw.hpp"
#include "control/members/reinit.hpp"
#include "control/members/reload.hpp"
#include "control/members/restart.hpp"
#include "control/plan/planner.hpp"

namespace spilo::cli {
namespace {

using namespace std::chrono_literals;

void ask_consent(App& app,
                 const VerbOptions& options,
                 const std::string& action,
                 const std::vector<Member>& members) {
  const auto question =
      fmt::format("Are you sure you want to {} members {}?", action, names_of(members));
  require_yes(app, options, question, "Aborted " + action);
}

RestartPlan plan_restart(App& app,
                         const VerbOptions& options,
                         const ClusterView& view,
                         const std::string& when) {
  RestartPlan plan;
  plan.no_wait = options.no_wait;
  plan.replaces_schedule = options.force;
  if (options.pending) plan.body.set("restart_pending", true);
  std::string version = options.pg_version;
  if (version.empty() && !options.force)
    version = app.ask("Restart if the PostgreSQL version is less than provided (e.g. 15.2)", "");
  if (!version.empty()) plan.body.set("postgres_version", version);
  if (when != "now") schedule_restart(plan, view, scheduled_time(app, when));
  if (!options.restart_timeout.empty()) plan.body.set("timeout", options.restart_timeout);
  return plan;
}

// With --compat the cluster must be named: patronictl refuses restart, reinit, reload and flush
// without a cluster name, and scripts rely on that.
std::string named_cluster(const App& app, const VerbOptions& options) {
  if (app.compat() && options.words.empty())
    throw WrongArguments("Missing argument 'CLUSTER_NAME'.");
  return cluster_word(options);
}

}  // namespace

void require_role(const std::string& role) {
  constexpr std::array<std::string_view, 9> known = {"",
                                                     "any",
                                                     "leader",
                                                     "primary",
                                                     "master",
                                                     "standby-leader",
                                                     "standby_leader",
                                                     "replica",
                                                     "standby"};
  if (!std::ranges::contains(known, role))
    throw WrongArguments(
        fmt::format("There is no role '{}'. Roles are leader, primary, standby-leader, replica, "
                    "standby and any.",
                    role));
}

void require_yes(App& app,
                 const VerbOptions& options,
                 const std::string& question,
                 const std::string& refusal) {
  if (!options.force && !app.confirm(question)) throw Stop(Exit::error, Reason::cancelled, refusal);
}

std::string schedule_text(App& app, const VerbOptions& options, std::string_view action) {
  if (!options.scheduled.empty()) return options.scheduled;
  if (options.force) return "now";
  const std::string example = app.stamp().substr(0, 16).replace(10, 1, "T");
  return app.ask(fmt::format("When should the {} take place (e.g. {} )", action, example), "now");
}

WallTime scheduled_time(const App& app, const std::string& text) {
  if (const auto at = parse_schedule(text, app.clock().wall_now())) return *at;
  throw Stop(Exit::usage,
             fmt::format("Unable to parse scheduled timestamp ({}). It should be in an "
                         "unambiguous format, e.g. 2026-05-06T07:08+02:00",
                         text));
}

Patience patience_in(const App& app, const VerbOptions& options) {
  const bool terminates = options.terminate || (app.compat() && !options.no_terminate);
  return patience_of(options.no_terminate,
                     terminates,
                     from_seconds(options.no_wait ? 0 : options.work_wait_s.value_or(600)));
}

std::string cluster_word(const VerbOptions& options) {
  return options.words.empty() ? std::string() : options.words.front();
}

std::vector<std::string> member_words(const VerbOptions& options) {
  if (options.words.empty()) return {};
  return {options.words.begin() + 1, options.words.end()};
}

Exit restart(App& app, const VerbOptions& options) {
  if (options.rolling) return rolling_restart(app, options);
  Cluster cluster(app, load_settings(app), named_cluster(app, options));
  const Picture picture = cluster.load();
  require_members(cluster, picture.view);
  show_members(app, cluster, picture);
  auto members = select_members(cluster, picture.view, options.role, member_words(options));
  const auto when = schedule_text(app, options, "restart");
  if (options.pending && when == "now")
    std::erase_if(members, [&](const Member& member) {
      return !member.pending_restart &&
             !needs_restart(cluster, member, picture.view.config_version);
    });
  if (members.empty() && !options.dry_run)
    return app.tell({Exit::done, "No member has a pending restart."});
  // Restart replicas before the primary. A higher max_connections, for example, must be active on
  // the replicas first.
  const bool in_turn = !app.compat() && member_words(options).empty();
  if (in_turn)
    std::stable_partition(members.begin(), members.end(), [&](const Member& member) {
      return !is_leader(member, picture.view);
    });
  ask_consent(app, options, "restart", members);
  if (options.any && members.size() > 1) {
    std::random_device dice;
    members = {members[dice() % members.size()]};
  }
  const RestartPlan plan = plan_restart(app, options, picture.view, when);
  if (options.dry_run) {
    Planner planner(cluster, picture.view, patience_in(app, options));
    for (const auto& member : members) planner.restart(member, plan);
    return show_plan(app, planner.plan);
  }
  const InterruptNotice notice(request_goes_on, app.compat());
  Exit code = Exit::done;
  SparedWork work(cluster, patience_in(app, options));
  for (auto it = members.begin(); it != members.end(); ++it) {
    const auto result = app.tell(restart_member(cluster, picture.view, plan, *it, work), it->name);
    code = std::max(code, result);
    if (!in_turn || result == Exit::done || it + 1 == members.end()) continue;
    // A member that refuses, for example because it has the new version already, still serves.
    if (result == Exit::refused && status_of(cluster, *it).get_string("state") == "running")
      continue;
    app.tell({Exit::done,
              fmt::format("Not restarted: {}, because the restart of {} failed. To restart a "
                          "member all the same, name it.",
                          names_of(std::vector<Member>(it + 1, members.end())),
                          it->name.str())});
    break;
  }
  if (!app.compat()) app.tell({Exit::done, work.terminated()});
  return code;
}

Exit reload(App& app, const VerbOptions& options) {
  Cluster cluster(app, load_settings(app), named_cluster(app, options));
  const Picture picture = cluster.load();
  require_members(cluster, picture.view);
  show_members(app, cluster, picture);
  const auto members = select_members(cluster, picture.view, options.role, member_words(options));
  ask_consent(app, options, "reload", members);
  const InterruptNotice notice(request_goes_on, app.compat());
  Exit code = Exit::done;
  for (const auto& member : members)
    code = std::max(code, app.tell(reload_member(cluster, picture.view, member), member.name));
  return code;
}

Exit reinit(App& app, const VerbOptions& options) {
  Cluster cluster(app, load_settings(app), named_cluster(app, options));
  const Picture picture = cluster.load();
  require_members(cluster, picture.view);
  show_members(app, cluster, picture);
  auto names = member_words(options);
  if (names.empty() && options.force && !app.compat())
    throw WrongArguments("Which members are to be copied anew? With --force they must be named.");
  if (names.empty() && !options.force) {
    const auto all = select_members(cluster, picture.view, "replica", {});
    names.push_back(
        app.ask(fmt::format("Which member do you want to reinitialize [{}]?", names_of(all)), ""));
    if (names.back().empty()) throw Stop(Exit::error, Reason::cancelled, "Aborted reinitialize");
  }
  const auto& view = picture.view;
  // The leader of a standby cluster can be reinitialized, too: it copies the external server.
  const bool outside = view.config && view.config->standby_cluster && view.leader &&
                       std::ranges::contains(names, view.leader->holder.str());
  const auto members = select_members(cluster, view, outside ? "any" : "replica", names);
  if (const auto warning = last_copy_warning(view, members);
      !warning.empty() && !outside && !app.compat())
    app.note(warning);
  ask_consent(app, options, "reinitialize", members);

  const InterruptNotice notice(request_goes_on, app.compat());
  Exit code = Exit::done;
  const auto insists = [&](const std::string& refusal) {
    return app.confirm(fmt::format("{}. Do you want to cancel it and reinitialize anyway{}?",
                                   refusal,
                                   outside ? ", even if the external server lacks commits" : ""));
  };
  std::vector<Awaited> waiting;
  for (const auto& member : members) {
    auto before = before_copy(cluster, member);
    if (const auto refusal =
            order_copy(cluster, member, {options.force, options.from_leader, insists})) {
      code = std::max(code, app.tell(*refusal));
      continue;
    }
    app.tell({Exit::done, "Success: reinitialize for member " + member.name.str()});
    waiting.push_back(std::move(before));
  }

  const bool waits = app.compat() ? options.wait : !options.no_wait;
  if (!waits || waiting.empty()) return code;
  const Duration limit = options.timeout_s > 0 ? from_seconds(options.timeout_s) : Duration(24h);
  std::vector<Member> copied;
  for (const auto& one : waiting) copied.push_back(one.member);
  app.say("Waiting for reinitialize to complete on: " + names_of(copied));
  const CopyListener listener{
      .progress = [&](const auto& member, const auto& task) { app.say(member + ": " + task); },
      .outcome = [&](const Report& report) { code = std::max(code, app.tell(report)); }};
  await_reinit(cluster, std::move(waiting), limit, listener);
  return code;
}

Exit flush(App& app, const VerbOptions& options) {
  VerbOptions rest = options;
  auto& words = rest.words;
  const auto is_target = [](const std::string& word) {
    return word == "restart" || word == "switchover";
  };
  std::string target;
  if (!words.empty() && is_target(words.back())) {
    target = words.back();
    words.pop_back();
  } else if (!words.empty() && is_target(words.front())) {
    target = words.front();
    words.erase(words.begin());
  }
  if (target.empty())
    throw WrongArguments(
        "What is to be flushed? Usage: spiloctl flush [CLUSTER [MEMBER...]] restart|switchover");
  Cluster cluster(app, load_settings(app), named_cluster(app, rest));
  const Picture picture = cluster.load();
  if (target == "restart") {
    const auto members = select_members(cluster, picture.view, options.role, member_words(rest));
    ask_consent(app, options, "flush scheduled restart of", members);
    const InterruptNotice notice(request_goes_on, app.compat());
    Exit code = Exit::done;
    for (const auto& one : members)
      code = std::max(code, app.tell(flush_restart(cluster, one), one.name));
    return code;
  }
  if (const auto end = nothing_to_withdraw(cluster, picture.view)) return app.tell(*end);
  const InterruptNotice notice(request_goes_on, app.compat());
  return app.tell(withdraw_handover(cluster, picture.view));
}

}  // namespace spilo::cli
