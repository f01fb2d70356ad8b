// The commands switchover and failover.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <utility>

#include "cli/cluster.hpp"
#include "cli/cluster_table.hpp"
#include "cli/commands/commands.hpp"
#include "cli/interrupt.hpp"
#include "cli/late_request.hpp"
#include "cli/lost_commits.hpp"
#include "cli/lost_slots.hpp"
#include "cli/member_word.hpp"
#include "cli/phase_watch.hpp"
#include "cli/schedule.hpp"
#include "spilo/model/codec.hpp"
#include "spilo/model/keys.hpp"

namespace spilo::cli {
namespace {

using namespace std::chrono_literals;

struct Request {
  bool switchover = true;
  std::string leader;     // empty: failover of a cluster without a leader
  std::string candidate;  // empty: the healthiest member
  std::optional<WallTime> at;

  std::string action() const { return switchover ? "switchover" : "failover"; }
  std::string Action() const { return switchover ? "Switchover" : "Failover"; }
  std::string done() const { return switchover ? "switched over" : "failed over"; }
  std::string body() const {
    json::Value out = json::Value::object();
    if (!candidate.empty()) out.set("candidate", candidate);
    if (!leader.empty()) out.set(switchover ? "leader" : "led_by", leader);
    if (at) out.set("scheduled_at", codec::dump_wall_time(*at));
    return json::dump(out, json::Style::spaced);
  }
};

struct Outcome {
  Exit code = Exit::done;
  std::string text;    // one sentence
  bool table = false;  // show the cluster afterwards
};

std::string quoted_list(const std::vector<std::string>& names) {
  std::vector<std::string> quoted;
  for (const auto& name : names) quoted.push_back("'" + name + "'");
  return fmt::format("[{}]", fmt::join(quoted, ", "));
}

std::string holder(const ClusterView& view) {
  return view.leader ? view.leader->holder.str() : std::string();
}

std::vector<std::string> candidates_of(const ClusterView& view) {
  std::vector<std::string> names;
  for (const auto& member : view.members)
    if (!is_leader(member, view) && !member.tags.nofailover) names.push_back(member.name.str());
  std::sort(names.begin(), names.end());
  return names;
}

// Asks the same questions as patronictl, in the same order. With --force it asks nothing.
void choose_leader(App& app,
                   Cluster& cluster,
                   const VerbOptions& options,
                   const ClusterView& view,
                   Request& request) {
  const std::string current = holder(view);
  if (!request.switchover) {
    request.leader = current;
    return;
  }
  if (!leader_without_lock(cluster, view).empty())
    throw Stop(Exit::error,
               "This cluster has no leader",
               " in the store, but its primary still runs. Repeat the switchover when the agent of "
               "that primary holds the lock again. `spiloctl why` tells more.");
  if (current.empty())
    throw Stop(Exit::error,
               "This cluster has no leader",
               ". To promote a member nevertheless, use `" + app.options().program +
                   " failover --candidate NAME`.");
  request.leader = options.leader;
  if (request.leader.empty())
    request.leader = options.force ? current : app.ask("Primary", current);
  if (request.leader != current)
    throw Stop(
        Exit::error,
        fmt::format("Member {} is not the leader of cluster {}", request.leader, cluster.name()),
        fmt::format(": {} is.", current));
}

void choose_candidate(App& app,
                      const Cluster& cluster,
                      const VerbOptions& options,
                      const ClusterView& view,
                      Request& request) {
  const auto names = candidates_of(view);
  if (names.empty())
    throw Stop(
        Exit::error,
        fmt::format("No candidates found to {} to", request.action()),
        ". Every other member is missing or tagged nofailover. To use one, remove the tag from "
        "its file and run `spiloctl reload`.");
  request.candidate = options.candidate;
  if (request.candidate.empty() && !options.force)
    request.candidate = app.ask(fmt::format("Candidate {}", quoted_list(names)), "");
  if (request.candidate.empty()) {
    if (!request.switchover)
      throw Stop(Exit::error, "Failover could be performed only to a specific candidate");
    // With --compat let the node refuse the request, because scripts know the text of Patroni's
    // refusal.
    if (view.config && view.config->pause && !app.options().compat)
      throw Stop(Exit::error,
                 "Switchover is possible only to a specific candidate in a paused state");
    return;
  }
  if (request.candidate == request.leader)
    throw Stop(
        Exit::error,
        fmt::format(
            "Member {} is already the leader of cluster {}", request.candidate, cluster.name()));
  if (std::find(names.begin(), names.end(), request.candidate) == names.end())
    throw Stop(Exit::error,
               fmt::format("Member {} does not exist in cluster {} or is tagged as nofailover",
                           request.candidate,
                           cluster.name()),
               fmt::format(". Candidates are {}.", quoted_list(names)));
}

void choose_time(App& app, const VerbOptions& options, const ClusterView& view, Request& request) {
  std::string text = options.scheduled;
  if (text.empty())
    text = options.force ? "now"
                         : app.ask(fmt::format("When should the switchover take place (e.g. {} )",
                                               app.stamp().substr(0, 16).replace(10, 1, "T")),
                                   "now");
  if (text == "now") return;
  request.at = parse_schedule(text, app.clock().wall_now());
  if (!request.at)
    throw Stop(Exit::usage,
               fmt::format("Unable to parse scheduled timestamp ({}). It should be in an "
                           "unambiguous format, e.g. 2026-05-06T07:08+02:00",
                           text));
  if (view.config && view.config->pause)
    throw Stop(Exit::error, "Can't schedule switchover in the paused state");
  if (*request.at <= app.clock().wall_now() && !app.options().compat)
    throw Stop(Exit::error, fmt::format("Cannot schedule switchover in the past ({})", text));
}

void ask_consent(App& app,
                 Cluster& cluster,
                 const VerbOptions& options,
                 const ClusterView& view,
                 const Request& request) {
  warn_of_slots_lost_by_handover(
      cluster,
      view,
      request.candidate.empty() ? candidates_of(view) : std::vector{request.candidate});
  const auto lost = request.switchover
                        ? std::string()
                        : commits_lost_by_failover(cluster, view, NodeName(request.candidate));
  if (options.force && !lost.empty() && !app.options().compat) app.note(lost + ".");
  if (options.force) return;
  if (!lost.empty() &&
      !app.confirm(fmt::format("{}. Fail over to {} anyway?", lost, request.candidate)))
    throw Stop(Exit::error, "Aborted " + request.action());
  const std::string demoting =
      request.leader.empty() ? "" : ", demoting current leader " + request.leader;
  const std::string question =
      request.at ? fmt::format("Are you sure you want to schedule {} of cluster {} at {}{}?",
                               request.action(),
                               cluster.name(),
                               codec::dump_wall_time(*request.at),
                               demoting)
                 : fmt::format("Are you sure you want to {} cluster {}{}?",
                               request.action(),
                               cluster.name(),
                               demoting);
  if (!app.confirm(question)) throw Stop(Exit::error, "Aborted " + request.action());
}

// Returns the outcome for the user, in the words of the REST API. `now` is the new leader.
Outcome arrived(const Request& request, const std::string& now) {
  Outcome out;
  out.table = true;
  if (request.candidate.empty() || request.candidate == now) {
    out.text = fmt::format("Successfully {} to \"{}\"", request.done(), now);
    return out;
  }
  out.code = Exit::failed;
  out.text = fmt::format("{} to \"{}\" instead of \"{}\"",
                         request.switchover ? "Switched over" : "Failed over",
                         now,
                         request.candidate);
  return out;
}

Outcome no_outcome(const Request& request, std::chrono::seconds after) {
  Outcome out;
  out.code = Exit::unknown;
  out.text = fmt::format(
      "{} status unknown after {} seconds; the operation may still be in progress. Look at "
      "`spiloctl list` and `spiloctl why` before trying again.",
      request.Action(),
      after.count());
  return out;
}

Outcome from_answer(App& app, const Request& request, const Answer& answer) {
  Outcome out;
  const std::string body = brief(answer);
  if (answer.ok()) {
    out.text = body;
    out.table = true;
    if (body.find(" instead of ") != body.npos) out.code = Exit::failed;
    return out;
  }
  const bool unknown = may_be_done(answer);
  // With --compat only this answer is called unknown, as with patronictl.
  const bool told = body.find("status unknown") != body.npos;
  out.text = fmt::format("{} {}, details: {}, {}",
                         request.Action(),
                         told || (unknown && !app.options().compat) ? "result unknown" : "failed",
                         answer.status,
                         body);
  const bool began = body == "Switchover failed" || body == "Failover failed";
  out.code = unknown ? Exit::unknown : began ? Exit::failed : Exit::refused;
  if (!app.options().compat && !answer.reason.empty()) out.text += "\nReason: " + answer.reason;
  advise_on_refusal(app, answer);
  return out;
}

// Whether the request was refused only because no candidate can lead yet. Right after a switchover,
// the members still start or begin to follow the new leader.
bool may_succeed_soon(const Answer& answer) {
  const auto says = [&](std::string_view text) { return answer.body.ends_with(text); };
  // "PostgreSQL did not stop" and "PostgreSQL is running again" mean that the request has
  // interrupted the leader's server. Do not interrupt it once more.
  if (answer.status == 503)
    return answer.reason.starts_with("switchover refused: ") &&
           !answer.reason.starts_with("switchover refused: PostgreSQL ");
  return answer.status == 412 &&
         (says("no good candidates have been found") || says("can not find sync_standby") ||
          says("candidate name does not match with sync_standby"));
}

class Handover {
 public:
  Handover(App& app, Cluster& cluster, const VerbOptions& options, Request request, Picture before)
      : app_(app),
        cluster_(cluster),
        options_(options),
        request_(std::move(request)),
        before_(std::move(before)),
        phases_(cluster_, before_.view.members) {
    const auto loop_wait =
        before_.view.config ? before_.view.config->timing.loop_wait : Timing{}.loop_wait;
    limit_ = std::chrono::ceil<std::chrono::seconds>(2 * std::max<Duration>(10s, loop_wait) + 10s);
    if (options.timeout_s > 0)
      limit_ = std::chrono::ceil<std::chrono::seconds>(from_seconds(options.timeout_s));
    until_ = app.in(limit_);
  }

  Outcome run() {
    shows_phases_ = !app_.options().compat && !request_.at;
    if (shows_phases_) phases_.begin();
    // A candidate that waits already makes no new decision that could be printed.
    if (shows_phases_ && request_.leader.empty())
      if (const auto reason = living_primary(cluster_, NodeName(request_.candidate));
          !reason.empty())
        app_.say(reason);
    const auto* target = before_.view.member(
        NodeName(request_.leader.empty() ? request_.candidate : request_.leader));
    Result<Answer> answer = Error(errc::unavailable, "no member key of the leader is in the store");
    if (target && !target->api_url.empty()) {
      answer = post_until_ready(*target);
      if (accepted_) return accepted();
      const bool old_daemon =
          answer.has_value() && answer->status == 501 &&
          answer->body.find("Server does not support this operation") != std::string::npos;
      if (old_daemon) answer = post(*target, "/failover");
      if (accepted_) return accepted();
    }
    if (answer.has_value()) return from_answer(app_, request_, *answer);
    return without_api(answer.error());
  }

  // The new leader has the lock, but its promotion can still fail. So wait until it accepts writes.
  Outcome confirm(Outcome outcome) {
    const bool changed =
        outcome.table && (outcome.code == Exit::done || outcome.code == Exit::failed);
    if (!shows_phases_ || options_.no_wait || !changed) return outcome;
    std::string leads;
    do {
      const auto now = app_.wait(cluster_.read(app_.in(2s)));
      if (now.has_error()) {
        app_.note(
            "Warning: the cluster can't be read, so the promotion is not confirmed. Check with "
            "`spiloctl list`.");
        return outcome;
      }
      leads = holder(now->view);
      const auto* member = now->view.member(NodeName(leads));
      if (member != nullptr && is_ready(*member)) {
        if (leads != holder(before_.view)) return arrived(request_, leads);
        outcome.code = Exit::failed;
        outcome.text = fmt::format(
            "{} failed: {} leads again, because the promotion of the candidate failed. `spiloctl "
            "why` shows its reason.",
            request_.Action(),
            leads);
        return outcome;
      }
      phases_.print_new(1s);
      app_.wait(cluster_.changed(now->view.index, std::min(until_, app_.in(1s)))).value();
    } while (app_.clock().now() < until_);
    outcome.code = Exit::unknown;
    outcome.text =
        fmt::format("{} result unknown: {}. `spiloctl why` shows the reason.",
                    request_.Action(),
                    leads.empty() ? "no member leads"
                                  : leads + " has the lock, but does not accept writes yet");
    return outcome;
  }

  void print_phases() {
    if (shows_phases_) phases_.print_new(2s);
  }

 private:
  // Whether the member runs as the leader. In Patroni 3 the role of a primary is `master`. After a
  // promotion, a Patroni node publishes the role `promoted` until its next heartbeat but one.
  static bool is_ready(const Member& member) {
    const auto& role = member.role;
    // For a standby leader, GET /cluster shows how it gets its WAL instead of the state "running".
    if (role == "standby_leader")
      return member.state == "running" || member.state == "streaming" ||
             member.state == "in archive recovery";
    const bool promoted = role == "promoted" && member.home.empty();
    return member.state == "running" && (role == "primary" || role == "master" || promoted);
  }

  // Sends the request. If no candidate can lead yet, repeats it for some seconds.
  Result<Answer> post_until_ready(const Member& target) {
    const auto path = "/" + request_.action();
    auto answer = post(target, path);
    if (!shows_phases_ || options_.no_wait) return answer;
    const TimePoint patience = std::min(until_, app_.in(10s));
    bool told = false;
    while (!accepted_ && answer.has_value() && may_succeed_soon(*answer) &&
           app_.clock().now() < patience) {
      if (!std::exchange(told, true))
        app_.say(
            fmt::format("No candidate can lead yet. Trying for up to 10 s. {}", answer->reason));
      app_.run_until([] { return false; }, app_.in(500ms));
      answer = post(target, path);
    }
    return answer;
  }

  // Sends the request to a node. Until the node answers, prints what happens in the cluster.
  Result<Answer> post(const Member& target, const std::string& path) {
    auto answer = app_.start(
        cluster_.call(target.api_url, "POST", path, request_.body(), until_ + 1s, target.name));
    dcs::Index seen = before_.view.index;
    while (!answer->done()) {
      auto change = app_.start(cluster_.changed(seen, app_.in(1s)));
      app_.run_until([&] { return answer->done() || change->done(); }, app_.in(2s));
      if (answer->done()) break;
      const auto now = app_.wait(cluster_.read(app_.in(1s)));
      if (now.has_value()) {
        seen = now->view.index;
        // A frozen leader never answers, and ignores the request once this connection is closed.
        const bool lost = !request_.leader.empty() && !now->view.leader;
        if (lost && !request_.switchover && !now->view.failover.requested())
          return Error(errc::unavailable, "the leader has lost its lock without an answer");
        const bool visible =
            now->view.failover.requested() || holder(now->view) != holder(before_.view);
        if (options_.no_wait && visible) {
          accepted_ = true;
          return Error(errc::cancelled, "not waited for");
        }
      }
      if (shows_phases_) phases_.print_new(1s);
    }
    return answer_of_member(answer->get());
  }

  Outcome accepted() const {
    Outcome out;
    out.text = request_.Action() + " accepted; it goes on without this program.";
    return out;
  }

  // If the node's REST interface does not answer, writes the request into the store, where the
  // leader or the candidate finds it.
  Outcome without_api(const Error& error) {
    if (!cluster_.has_store())
      throw Stop(is_certain(error) ? Exit::error : Exit::unknown,
                 fmt::format("The node gave no answer: {}. Without a store (-c or -d) there is no "
                             "other way to ask for a {}.",
                             error.text(),
                             request_.action()));
    const auto seen = app_.wait(cluster_.read(app_.in(10s)));
    if (seen.has_error() && !is_certain(error))
      throw Stop(
          Exit::unknown,
          fmt::format("The node gave no answer: {}\nIt may carry out the {} all the same, and "
                      "{} can't be read: {}",
                      error.text(),
                      request_.action(),
                      cluster_.where(),
                      seen.error().text()));
    const Picture now = seen.has_value() ? *seen : cluster_.load();
    if (!is_certain(error)) {
      // The node may have received the request. If the store shows an effect of it, do not repeat
      // the request.
      if (holder(now.view) != holder(before_.view) || now.view.failover.requested())
        return await_outcome();
    }
    app_.say(fmt::format(
        "{} Could not {} using Patroni api, falling back to DCS", app_.stamp(), request_.action()));
    if (!app_.options().compat) app_.note(error.text());
    FailoverRequest wanted;
    auto& leader = request_.switchover ? wanted.leader : wanted.led_by;
    leader = NodeName(request_.leader);
    wanted.candidate = NodeName(request_.candidate);
    wanted.scheduled_at = request_.at;
    const auto written = app_.wait(cluster_.store().write(keys::failover,
                                                          codec::dump_failover(wanted),
                                                          now.view.failover.version,
                                                          std::nullopt,
                                                          app_.in(10s)));
    if (written.has_error()) {
      const bool certain = is_certain(written.error());
      throw Stop(certain ? Exit::error : Exit::unknown,
                 fmt::format("The request could not be written to {}: {}{}",
                             cluster_.where(),
                             written.error().text(),
                             certain ? ""
                                     : "\nThe request may still have been written: check with "
                                       "`spiloctl list` before you try again."));
    }
    Outcome out;
    out.table = true;
    if (app_.options().compat || options_.no_wait || request_.at) {
      if (request_.at) out.text = request_.Action() + " scheduled";
      if (!request_.at && !app_.options().compat)
        out.text = request_.Action() + " requested in " + cluster_.where();
      return out;
    }
    return await_outcome();
  }

  // Waits until the store shows whether another node has become the leader. Looks at least once: a
  // node that hangs may have used up the time.
  Outcome await_outcome() {
    do {
      const auto now = app_.wait(cluster_.read(app_.in(2s)));
      dcs::Index seen = before_.view.index;
      if (now.has_value()) {
        seen = now->view.index;
        const std::string leads = holder(now->view);
        if (!leads.empty() && leads != holder(before_.view)) return arrived(request_, leads);
        // The candidate of a failover deletes the request if it lags too much.
        if (leads.empty() && !request_.switchover && !now->view.failover.requested())
          return {Exit::failed,
                  "Failover failed: the request was refused or withdrawn. The members may still "
                  "elect a leader: see `spiloctl why`."};
        if (!leads.empty() && !now->view.failover.requested()) {
          Outcome out;
          out.code = Exit::failed;
          out.text = fmt::format(
              "{} failed: {} still leads and has dropped the request. `spiloctl "
              "why` shows its reason.",
              request_.Action(),
              leads);
          return out;
        }
      }
      if (shows_phases_) phases_.print_new(1s);
      app_.wait(cluster_.changed(seen, std::min(until_, app_.in(1s)))).value();
    } while (app_.clock().now() < until_);
    return no_outcome(request_, limit_);
  }

  App& app_;
  Cluster& cluster_;
  const VerbOptions& options_;
  Request request_;
  Picture before_;
  PhaseWatch phases_;
  bool shows_phases_ = false;
  bool accepted_ = false;
  std::chrono::seconds limit_{};
  TimePoint until_{};
};

Exit run(App& app, const VerbOptions& options, bool is_switchover) {
  Cluster cluster(app, load_settings(app), cluster_word(options));
  const Picture picture = cluster.load();
  require_members(cluster, picture.view);
  app.say("Current cluster topology");
  show_members(app, cluster, picture);

  Request request;
  request.switchover = is_switchover;
  choose_leader(app, cluster, options, picture.view, request);
  choose_candidate(app, cluster, options, picture.view, request);
  if (is_switchover) choose_time(app, options, picture.view, request);
  ask_consent(app, cluster, options, picture.view, request);
  // Without a leader, the candidate may lack any number of commits. Patroni and older agents ignore `led_by`.
  if (!is_switchover && !options.force && holder(cluster.load().view) != holder(picture.view))
    throw Stop(app.refused(),
               "The leader has changed or was lost while the question was open. Nothing was "
               "changed: repeat the command.");

  const InterruptNotice notice(request_goes_on, app.options().compat);
  const TimePoint start = app.clock().now();
  Handover handover(app, cluster, options, request, picture);
  Outcome outcome = handover.confirm(handover.run());
  if (outcome.code == Exit::unknown && !app.options().compat && !request.at &&
      cluster.has_store()) {
    const auto late = settle_late_request(cluster, NodeName(request.candidate));
    if (late.withdrawn) {
      outcome.code = Exit::refused;
      outcome.text = request.Action() + " refused";
    }
    if (!late.text.empty()) outcome.text += "\n" + late.text;
  }
  const double seconds = in_seconds(app.clock().now() - start);
  handover.print_phases();
  const bool stamped = outcome.code == Exit::done || outcome.table;
  if (!outcome.text.empty()) app.say((stamped ? app.stamp() + " " : "") + outcome.text);
  if (!app.options().compat && !request.at) app.say(fmt::format("It took {:.3f} s.", seconds));
  if (outcome.table) {
    // The outcome is known. It does not depend on whether the cluster can be shown.
    const auto now = app.wait(cluster.read(app.in(10s)));
    if (now.has_value()) {
      show_members(app, cluster, *now);
    } else {
      app.note(fmt::format("{} can't be read: {}", cluster.where(), now.error().text()));
    }
  }
  return outcome.code == Exit::done ? Exit::done : app.refused(outcome.code);
}

}  // namespace

Exit switchover(App& app, const VerbOptions& options) {
  return run(app, options, true);
}

Exit failover(App& app, const VerbOptions& options) {
  // In Patroni 3 a failover that names the leader is a switchover. Old scripts still use it.
  return run(app, options, !options.leader.empty());
}

}  // namespace spilo::cli
