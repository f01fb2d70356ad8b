// Commands that ask members to do something: restart, reinit, reload, flush.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <random>

#include "cli/cluster.hpp"
#include "cli/cluster_table.hpp"
#include "cli/commands/commands.hpp"
#include "cli/interrupt.hpp"
#include "cli/phase_watch.hpp"
#include "cli/schedule.hpp"
#include "spilo/model/codec.hpp"
#include "spilo/model/keys.hpp"

namespace spilo::cli {
namespace {

using namespace std::chrono_literals;

std::string names_of(const std::vector<Member>& members) {
  std::vector<std::string> names;
  for (const auto& member : members) names.push_back(member.name.str());
  return fmt::format("{}", fmt::join(names, ", "));
}

void ask_consent(App& app,
                 const VerbOptions& options,
                 const std::string& action,
                 const std::vector<Member>& members) {
  if (options.force) return;
  if (!app.confirm(
          fmt::format("Are you sure you want to {} members {}?", action, names_of(members))))
    throw Stop(Exit::error, "Aborted " + action);
}

Exit worse(Exit a, Exit b) {
  return std::max(a, b);
}

// Reports a member that gave no answer.
Exit unanswered(App& app, const std::string& action, const Member& member, const Error& error) {
  const bool certain = is_certain(error);
  app.say(fmt::format("Failed: {} for member {}: {}{}",
                      action,
                      member.name.str(),
                      error.text(),
                      certain
                          ? ". Is its daemon running?"
                          : ". The request may still take effect: check with `spiloctl list`."));
  return certain ? Exit::error : Exit::unknown;
}

// Reports a member that refused or failed.
Exit declined(App& app, const std::string& action, const Member& member, const Answer& answer) {
  app.say(fmt::format("Failed: {} for member {}, status code={}, ({})",
                      action,
                      member.name.str(),
                      answer.status,
                      brief(answer)));
  advise_on_refusal(app, answer);
  // Both of these answers mean that the restart has begun, and that the server may be down or still
  // starting. So don't return Exit::refused, which means that nothing has changed.
  if (answer.body.starts_with("restart failed: ")) return app.refused(Exit::failed);
  if (answer.body == "postgres is still starting") return app.refused(Exit::unknown);
  return exit_of_refusal(app, answer);
}

Result<Answer> request(Cluster& cluster,
                       const Member& member,
                       const char* method,
                       const char* path,
                       const json::Value& body,
                       Duration limit) {
  auto& app = cluster.app();
  const auto* object = body.as_object();
  const bool empty = object == nullptr || object->empty();
  return app.wait(cluster.call(member.api_url,
                               method,
                               path,
                               empty ? std::string() : json::dump(body, json::Style::spaced),
                               app.in(limit),
                               member.name));
}

struct RestartPlan {
  json::Value body = json::Value::object();
  bool scheduled = false;
  Duration limit{};
};

RestartPlan plan_restart(App& app, const VerbOptions& options, const ClusterView& view) {
  RestartPlan plan;
  // The time that the server may need to stop. The limit also includes the time for its start.
  constexpr Duration to_stop = 90s;
  plan.limit = to_stop + (view.config ? view.config->primary_start_timeout : Duration(300s));
  if (app.options().compat) plan.limit = 24h;
  if (options.pending) plan.body.set("restart_pending", true);
  std::string version = options.pg_version;
  if (version.empty() && !options.force)
    version = app.ask("Restart if the PostgreSQL version is less than provided (e.g. 15.2)", "");
  if (!version.empty()) plan.body.set("postgres_version", version);
  if (!options.scheduled.empty() && options.scheduled != "now") {
    const auto at = parse_schedule(options.scheduled, app.clock().wall_now());
    if (!at)
      throw Stop(Exit::usage,
                 fmt::format("Unable to parse scheduled timestamp ({}). It should be in an "
                             "unambiguous format, e.g. 2026-05-06T07:08+02:00",
                             options.scheduled));
    if (view.config && view.config->pause)
      throw Stop(Exit::error, "Can't schedule restart in the paused state");
    plan.body.set("schedule", codec::dump_wall_time(*at));
    plan.scheduled = true;
  }
  if (!options.restart_timeout.empty()) {
    plan.body.set("timeout", options.restart_timeout);
    const auto limit = parse_duration(json::Value(options.restart_timeout));
    if (limit && !app.options().compat) plan.limit = to_stop + *limit;
  }
  return plan;
}

Exit restart_one(Cluster& cluster,
                 const VerbOptions& options,
                 const RestartPlan& plan,
                 const Member& member) {
  auto& app = cluster.app();
  if (plan.scheduled && options.force && !member.scheduled_restart.is_null()) {
    const auto deleted = request(cluster, member, "DELETE", "/restart", {}, 10s);
    if (deleted.has_error()) return unanswered(app, "flush", member, deleted.error());
  }
  PhaseWatch watch(cluster, {member}, PhaseWatch::Shows::everything);
  const bool follows = !app.options().compat && !plan.scheduled && !options.no_wait;
  if (follows) watch.begin();
  const TimePoint start = app.clock().now();
  auto pending = app.start(cluster.call(member.api_url,
                                        "POST",
                                        "/restart",
                                        json::dump(plan.body, json::Style::spaced),
                                        app.in(plan.limit),
                                        member.name));
  while (!pending->done()) {
    app.run_until([&] { return pending->done(); },
                  app.in(options.no_wait ? to_tell_its_name + 1s : 1s));
    if (follows) watch.print_new(1s);
    if (options.no_wait && !pending->done()) {
      // The member answers a restart only when it is complete. So see whether it answers anything.
      const auto alive = request(cluster, member, "GET", "/patroni", {}, to_tell_its_name);
      if (pending->done()) break;
      if (alive.has_error())
        return unanswered(
            app, "restart", member, Error(errc::timed_out, "its daemon does not answer"));
      app.say(fmt::format("Requested: restart on member {}; it goes on without this program",
                          member.name.str()));
      return Exit::done;
    }
  }
  const auto answer = pending->get();
  if (answer.has_error()) return unanswered(app, "restart", member, answer.error());
  if (answer->status == 409) {
    app.say(fmt::format("Failed: another restart is already scheduled on member {}",
                        member.name.str()));
    return app.refused();
  }
  if (!answer->ok()) return declined(app, "restart", member, *answer);
  app.say(fmt::format("Success: restart {}on member {}",
                      answer->status == 202 ? "scheduled " : "",
                      member.name.str()));
  if (follows) app.say(fmt::format("It took {:.3f} s.", in_seconds(app.clock().now() - start)));
  return Exit::done;
}

}  // namespace

std::string cluster_word(const VerbOptions& options) {
  return options.words.empty() ? std::string() : options.words.front();
}

std::vector<std::string> member_words(const VerbOptions& options) {
  if (options.words.empty()) return {};
  return {options.words.begin() + 1, options.words.end()};
}

namespace {

// With --compat the cluster must be named: patronictl refuses restart, reinit, reload and flush
// without a cluster name, and scripts rely on that.
std::string named_cluster(const App& app, const VerbOptions& options) {
  if (app.options().compat && options.words.empty())
    throw WrongArguments("Missing argument 'CLUSTER_NAME'.");
  return cluster_word(options);
}

json::Value status_of(Cluster& cluster, const Member& member) {
  const auto answer = request(cluster, member, "GET", "/patroni", {}, 2s);
  if (answer.has_error()) return {};
  auto document = json::parse(answer->body);
  return document.has_value() ? std::move(*document) : json::Value();
}

// True if the member needs a restart. The member knows this only after it has loaded the new
// configuration. So wait up to 5 s until it has done so.
bool needs_restart(Cluster& cluster, const Member& member, dcs::Version config) {
  auto& app = cluster.app();
  const auto wanted = codec::dump_version(config);
  const TimePoint until = app.in(5s);
  for (;;) {
    const auto status = status_of(cluster, member);
    const auto* own = status.find("spilo");  // absent on Patroni's nodes
    const auto loaded = own != nullptr ? own->get_string("config_loaded") : std::string();
    if (config == dcs::Version{} || loaded.empty() || loaded == wanted ||
        app.clock().now() >= until)
      return status.get_bool("pending_restart");
    app.run_until([] { return false; }, app.in(100ms));
  }
}

}  // namespace

Exit restart(App& app, const VerbOptions& given) {
  VerbOptions options = given;
  Cluster cluster(app, load_settings(app), named_cluster(app, options));
  const Picture picture = cluster.load();
  require_members(cluster, picture.view);
  show_members(app, cluster, picture);
  auto members = select_members(cluster, picture.view, options.role, member_words(options));
  if (options.scheduled.empty() && !options.force)
    options.scheduled = app.ask(fmt::format("When should the restart take place (e.g. {} )",
                                            app.stamp().substr(0, 16).replace(10, 1, "T")),
                                "now");
  const bool now = options.scheduled.empty() || options.scheduled == "now";
  if (options.pending && now)
    std::erase_if(members, [&](const Member& member) {
      return !member.pending_restart &&
             !needs_restart(cluster, member, picture.view.config_version);
    });
  if (members.empty()) {
    app.say("No member has a pending restart.");
    return Exit::done;
  }
  // Restart replicas before the primary. A higher max_connections, for example, must be active on
  // the replicas first.
  const bool in_turn = !app.options().compat && member_words(options).empty();
  if (in_turn)
    std::stable_partition(members.begin(), members.end(), [&](const Member& member) {
      return !is_leader(member, picture.view);
    });
  ask_consent(app, options, "restart", members);
  if (options.any && members.size() > 1) {
    std::random_device dice;
    members = {members[dice() % members.size()]};
  }
  const RestartPlan plan = plan_restart(app, options, picture.view);
  const InterruptNotice notice(request_goes_on, app.options().compat);
  Exit code = Exit::done;
  for (auto it = members.begin(); it != members.end(); ++it) {
    const auto result = restart_one(cluster, options, plan, *it);
    code = worse(code, result);
    if (!in_turn || result == Exit::done || it + 1 == members.end()) continue;
    // A member that refuses, for example because it has the new version already, still serves.
    if (result == Exit::refused && status_of(cluster, *it).get_string("state") == "running")
      continue;
    app.say(fmt::format(
        "Not restarted: {}, because the restart of {} failed. To restart a member all the same, "
        "name it.",
        names_of(std::vector<Member>(it + 1, members.end())),
        it->name.str()));
    break;
  }
  return code;
}

Exit reload(App& app, const VerbOptions& options) {
  Cluster cluster(app, load_settings(app), named_cluster(app, options));
  const Picture picture = cluster.load();
  require_members(cluster, picture.view);
  show_members(app, cluster, picture);
  const auto members = select_members(cluster, picture.view, options.role, member_words(options));
  ask_consent(app, options, "reload", members);
  const auto loop_wait =
      picture.view.config ? picture.view.config->timing.loop_wait : Timing{}.loop_wait;
  const InterruptNotice notice(request_goes_on, app.options().compat);
  Exit code = Exit::done;
  for (const auto& member : members) {
    const auto answer = request(cluster, member, "POST", "/reload", {}, 10s);
    if (answer.has_error()) {
      code = worse(code, unanswered(app, "reload", member, answer.error()));
    } else if (answer->status == 200) {
      app.say(fmt::format("No changes to apply on member {}", member.name.str()));
    } else if (answer->status == 202) {
      app.say(fmt::format(
          "Reload request received for member {} and will be processed within {} seconds",
          member.name.str(),
          std::chrono::ceil<std::chrono::seconds>(loop_wait).count()));
    } else {
      code = worse(code, declined(app, "reload", member, *answer));
    }
  }
  return code;
}

namespace {

struct Awaited {
  Member member;
  std::string started;    // start time of its server before the copy
  std::int64_t copy = 0;  // number of the previous copy
  bool copies = false;    // the copy was seen running
};

// The most recent copy that an operator requested: its number, and why it failed. The reason is
// empty if the copy has not failed.
std::pair<std::int64_t, std::string> last_copy(const json::Value& status) {
  const auto* own = status.find("spilo");
  const auto* copy = own != nullptr ? own->find("reinitialize") : nullptr;
  if (copy == nullptr) return {};
  return {copy->get_int("id").value_or(0), copy->get_string("problem")};
}

// Waits until every member has its new copy and its server runs again, at most for `limit`.
Exit await_reinit(Cluster& cluster, std::vector<Awaited> waiting, Duration limit) {
  auto& app = cluster.app();
  const TimePoint until = app.in(limit);
  std::map<std::string, std::string> told;
  Exit code = Exit::done;
  while (!waiting.empty() && app.clock().now() < until) {
    const auto now = app.wait(cluster.read(app.in(2s)));
    for (auto it = waiting.begin(); it != waiting.end();) {
      const auto status = status_of(cluster, it->member);
      const auto name = it->member.name.str();
      const auto started = status.get_string("postmaster_start_time");
      const auto [copy, problem] = last_copy(status);
      if (copy != it->copy && !problem.empty()) {
        app.say(fmt::format("Failed: reinitialize for member {}: {}", name, problem));
        code = worse(code, Exit::failed);
        it = waiting.erase(it);
        continue;
      }
      const auto state = status.get_string("state");
      it->copies = it->copies || state == "creating replica";
      const bool is_new = it->copies || (!started.empty() && started != it->started);
      const bool copied =
          app.options().compat ? !state.empty() && state != "creating replica" : state == "running";
      const auto* own = status.find("spilo");
      if (copied && is_new) {
        // An agent reports each copy that has ended, until it restarts. Patroni reports none.
        if (own == nullptr || app.options().compat || (copy != 0 && copy != it->copy)) {
          app.say("Reinitialize is completed on: " + name);
        } else {
          app.say(fmt::format(
              "{} runs again, but may still have its old data: its agent reports no new copy, as "
              "after a restart during the copy. Read its log, or repeat this command.",
              name));
          code = worse(code, Exit::unknown);
        }
        it = waiting.erase(it);
        continue;
      }
      auto task = own ? own->get_string("task") : std::string();
      if (status.is_null() && now.has_value() && now->view.member(it->member.name) == nullptr)
        task = "its agent has left the cluster. Read its log, and start it again";
      if (!task.empty() && told[name] != task) app.say(name + ": " + (told[name] = task));
      ++it;
    }
    if (waiting.empty()) break;
    const auto seen = now.has_value() ? now->view.index : dcs::Index{};
    if (now.has_error() || seen == dcs::Index{}) {
      app.run_until([] { return false; }, std::min(until, app.in(1s)));
      continue;
    }
    // The progress of a copy is not in the store, so also ask the members once a second.
    app.wait(cluster.changed(seen, std::min(until, app.in(1s)))).value();
  }
  if (waiting.empty()) return code;
  std::vector<Member> left;
  for (const auto& one : waiting) left.push_back(one.member);
  app.say(
      fmt::format("Not yet completed on: {}. It goes on; `spiloctl list` shows when it is done.",
                  names_of(left)));
  return Exit::unknown;
}

// Warns if only the leader has the data while these members are copied.
void warn_of_last_copy(App& app, const ClusterView& view, const std::vector<Member>& copied) {
  const auto keeps_data = [&](const Member& member) {
    return !is_leader(member, view) && member.state == "running" &&
           std::ranges::none_of(copied, [&](const Member& one) { return one.name == member.name; });
  };
  if (!view.leader || app.options().compat || std::ranges::any_of(view.members, keeps_data)) return;
  app.note(fmt::format(
      "Until this copy is complete, only {0} has the data: no member can take over if {0} fails.",
      view.leader->holder.str()));
}

}  // namespace

Exit reinit(App& app, const VerbOptions& options) {
  Cluster cluster(app, load_settings(app), named_cluster(app, options));
  const Picture picture = cluster.load();
  require_members(cluster, picture.view);
  show_members(app, cluster, picture);
  auto names = member_words(options);
  if (names.empty() && options.force && !app.options().compat)
    throw WrongArguments("Which members are to be copied anew? With --force they must be named.");
  if (names.empty() && !options.force) {
    const auto all = select_members(cluster, picture.view, "replica", {});
    names.push_back(
        app.ask(fmt::format("Which member do you want to reinitialize [{}]?", names_of(all)), ""));
    if (names.back().empty()) throw Stop(Exit::error, "Aborted reinitialize");
  }
  const auto& view = picture.view;
  // The leader of a standby cluster can be reinitialized, too: it copies the external server.
  const bool outside = view.config && view.config->standby_cluster && view.leader &&
                       std::ranges::count(names, view.leader->holder.str()) > 0;
  const auto members = select_members(cluster, view, outside ? "any" : "replica", names);
  if (!outside) warn_of_last_copy(app, view, members);
  ask_consent(app, options, "reinitialize", members);

  const InterruptNotice notice(request_goes_on, app.options().compat);
  Exit code = Exit::done;
  std::vector<Awaited> waiting;
  for (const auto& member : members) {
    const auto before = status_of(cluster, member);
    json::Value body = json::Value::object();
    body.set("force", options.force);
    body.set("from_leader", options.from_leader);
    auto answer = request(cluster, member, "POST", "/reinitialize", body, 15s);
    if (answer.has_value() && !answer->ok() && !options.force &&
        brief(*answer).ends_with(" already in progress") &&
        app.confirm(fmt::format("{}. Do you want to cancel it and reinitialize anyway{}?",
                                brief(*answer),
                                outside ? ", even if the external server lacks commits" : ""))) {
      body.set("force", true);
      answer = request(cluster, member, "POST", "/reinitialize", body, 15s);
    }
    if (answer.has_error()) {
      code = worse(code, unanswered(app, "reinitialize", member, answer.error()));
    } else if (!answer->ok()) {
      code = worse(code, declined(app, "reinitialize", member, *answer));
    } else {
      app.say("Success: reinitialize for member " + member.name.str());
      waiting.push_back(
          {member, before.get_string("postmaster_start_time"), last_copy(before).first});
    }
  }
  const bool waits = app.options().compat ? options.wait : !options.no_wait;
  if (!waits || waiting.empty()) return code;
  const Duration limit = options.timeout_s > 0 ? from_seconds(options.timeout_s) : Duration(24h);
  app.say(fmt::format("Waiting for reinitialize to complete on: {}", [&] {
    std::vector<Member> list;
    for (const auto& one : waiting) list.push_back(one.member);
    return names_of(list);
  }()));
  return worse(code, await_reinit(cluster, std::move(waiting), limit));
}

namespace {

Exit flush_restarts(Cluster& cluster,
                    const VerbOptions& options,
                    const ClusterView& view,
                    const std::vector<std::string>& names) {
  auto& app = cluster.app();
  const auto members = select_members(cluster, view, options.role, names);
  ask_consent(app, options, "flush scheduled restart of", members);
  const InterruptNotice notice(request_goes_on, app.options().compat);
  Exit code = Exit::done;
  for (const auto& member : members) {
    // The store shows a new schedule with a delay. So also ask a member that seems to have none.
    const bool shown = !member.scheduled_restart.is_null();
    const auto answer = request(cluster, member, "DELETE", "/restart", {}, shown ? 10s : 3s);
    if (!shown && (answer.has_error() || (answer->status != 200 && answer->status != 421))) {
      app.say("No scheduled restart for member " + member.name.str());
      continue;
    }
    if (answer.has_error()) {
      code = worse(code, unanswered(app, "flush scheduled restart", member, answer.error()));
    } else if (answer->status == 200 || answer->status == 404) {
      app.say("Success: flush scheduled restart for member " + member.name.str());
    } else {
      code = worse(code, declined(app, "flush scheduled restart", member, *answer));
    }
  }
  return code;
}

// Whether the leader stops its server, or has stopped it, to hand the lock over.
bool hands_over(Cluster& cluster, const ClusterView& view) {
  const auto* leader = view.leader ? view.member(view.leader->holder) : nullptr;
  if (leader == nullptr) return false;
  const auto status = status_of(cluster, *leader);
  const auto* own = status.find("spilo");  // absent on Patroni's nodes
  return own != nullptr && own->get_bool("hands_over");
}

// Whether the request in `before` can have taken effect, although it has been deleted since. A
// handover that has begun does not need the request.
bool may_have_begun(Cluster& cluster, const ClusterView& before) {
  const auto holder = [](const ClusterView& view) {
    return view.leader ? view.leader->holder : NodeName();
  };
  const auto& request = before.failover;
  const auto& old_leader = request.leader.empty() ? request.led_by : request.leader;
  if (!old_leader.empty() && holder(before) != old_leader) return true;
  if (before.leader && holder(before) == request.candidate) return true;
  // Ask the leader before reading the store: it reports a handover only while it has the lock.
  if (hands_over(cluster, before)) return true;
  const auto now = cluster.app().wait(cluster.read(cluster.app().in(5s)));
  return now.has_error() || holder(now->view) != holder(before);
}

Exit report_deletion(Cluster& cluster, const ClusterView& before) {
  auto& app = cluster.app();
  const auto& at = before.failover.scheduled_at;
  const bool due = !at || *at <= app.clock().wall_now();
  if (due && !app.options().compat && may_have_begun(cluster, before)) {
    app.say(
        "The request was deleted, but the change of the leader may already have begun. Check with "
        "`spiloctl list` which member leads.");
    return Exit::unknown;
  }
  app.say(at ? "Success: scheduled switchover deleted" : "Success: the request was deleted");
  return Exit::done;
}

Exit flush_switchover(Cluster& cluster, const ClusterView& view) {
  auto& app = cluster.app();
  const bool scheduled = view.failover.scheduled_at.has_value();
  if (!view.failover.requested() || (!scheduled && app.options().compat)) {
    if (!app.options().compat) require_members(cluster, view);  // the name may be wrong
    app.say("No pending scheduled switchover");
    return Exit::done;
  }
  if (!scheduled && hands_over(cluster, view)) {
    app.say(fmt::format(
        "Failed: {} already hands over, and this can't be withdrawn any more. `spiloctl list` "
        "shows the new leader in a moment.",
        view.leader->holder.str()));
    return app.refused();
  }
  const InterruptNotice notice(request_goes_on, app.options().compat);
  // A node deletes only a scheduled request. Delete any other one in the store.
  std::vector<Member> members = scheduled ? view.members : std::vector<Member>();
  std::stable_partition(members.begin(), members.end(), [&](const Member& member) {
    return is_leader(member, view);
  });
  bool in_doubt = false;  // a member that did not answer may have deleted it
  for (const auto& member : members) {
    const auto answer = request(cluster, member, "DELETE", "/switchover", {}, 10s);
    const bool lacks_store = answer.has_value() && answer->status == 503;
    in_doubt = in_doubt || lacks_store || (answer.has_error() && !is_certain(answer.error()));
    if (answer.has_error() || lacks_store) continue;
    if (answer->ok() || (answer->status == 404 && in_doubt)) return report_deletion(cluster, view);
    return declined(app, "flush scheduled switchover", member, *answer);
  }
  // No member could delete the request, so delete it in the store. This fails if the request has changed
  // since it was read.
  const auto cleared = app.wait(cluster.store().write(
      keys::failover, "{}", view.failover.version, std::nullopt, app.in(10s)));
  if (cleared.has_error())
    throw Stop(is_certain(cleared.error()) && !in_doubt ? Exit::error : Exit::unknown,
               fmt::format("{}he request could not be deleted from {}: {}",
                           scheduled ? "No node answers, and t" : "T",
                           cluster.where(),
                           cleared.error().text()));
  return report_deletion(cluster, view);
}

}  // namespace

Exit flush(App& app, const VerbOptions& options) {
  auto words = options.words;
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
  VerbOptions rest = options;
  rest.words = words;
  Cluster cluster(app, load_settings(app), named_cluster(app, rest));
  const Picture picture = cluster.load();
  if (target == "restart")
    return flush_restarts(cluster, options, picture.view, member_words(rest));
  return flush_switchover(cluster, picture.view);
}

}  // namespace spilo::cli
