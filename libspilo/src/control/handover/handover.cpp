#include "control/handover/handover.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "control/base/member_word.hpp"
#include "control/handover/late_request.hpp"
#include "control/inspect/phase_watch.hpp"
#include "control/members/next_logins.hpp"
#include "model/codec.hpp"
#include "model/keys.hpp"

namespace spilo::control {
namespace {

using namespace std::chrono_literals;

std::string body_of(const HandoverRequest& request) {
  const auto& [switchover,
               leader,
               candidate,
               at,
               limit,
               no_wait,
               no_terminate,
               spare_ddl,
               terminate] = request;
  json::Value out = json::Value::object();
  if (!candidate.empty()) out.set("candidate", candidate);
  if (!leader.empty()) out.set(switchover ? "leader" : "led_by", leader);
  if (at) out.set("scheduled_at", codec::dump_wall_time(*at));
  if (no_terminate) out.set("no_terminate", true);
  if (spare_ddl) out.set("spare_ddl", true);
  if (terminate) out.set("terminate", true);
  return json::dump(out, json::Style::spaced);
}

// Returns the outcome for the user, in the words of the REST API. `now` is the new leader.
HandoverReport arrived(const HandoverRequest& request, const std::string& now) {
  HandoverReport out;
  out.table = true;
  out.leader = now;
  if (request.candidate.empty() || request.candidate == now) {
    out.text = fmt::format("Successfully {} to \"{}\"", request.done(), now);
    return out;
  }
  out.code = Exit::failed;
  out.reason = Reason::other_leader;
  out.text = fmt::format("{} to \"{}\" instead of \"{}\"",
                         request.switchover ? "Switched over" : "Failed over",
                         now,
                         request.candidate);
  return out;
}

HandoverReport no_outcome(const HandoverRequest& request, std::chrono::seconds after) {
  HandoverReport out;
  out.code = Exit::unknown;
  out.text = fmt::format(
      "{} status unknown after {} seconds; the operation may still be in progress. Look at "
      "`spiloctl list` and `spiloctl why` before trying again.",
      request.Action(),
      after.count());
  return out;
}

HandoverReport from_answer(Caller& caller, const HandoverRequest& request, const Answer& answer) {
  HandoverReport out;
  const std::string body = brief(answer);
  if (answer.ok()) {
    out.text = body;
    out.table = true;
    if (answer.code == ReplyCode::other_leader) {
      out.code = Exit::failed;
      out.reason = Reason::other_leader;
    }
    return out;
  }
  const bool unknown = may_be_done(answer);
  // With --compat only this answer is called unknown, as with patronictl.
  const bool told = answer.code == ReplyCode::in_progress;
  out.text = fmt::format("{} {}, details: {}, {}",
                         request.Action(),
                         told || (unknown && !caller.compat()) ? "result unknown" : "failed",
                         answer.status,
                         body);
  // With 503, the request was in the store before the leader found no candidate.
  const bool began = answer.code == ReplyCode::failed ||
                     (answer.code == ReplyCode::no_candidate && answer.status == 503);
  out.code = unknown ? Exit::unknown : began ? Exit::failed : Exit::refused;
  if (!caller.compat() && !answer.reason.empty()) out.text += "\nReason: " + answer.reason;
  return {refusal_of(out.code, out.text, answer)};
}

// Patroni would ignore `no_terminate`.
void require_hold(Cluster& cluster, const ClusterView& view, const std::string& leader) {
  json::Value status;
  if (const auto* member = view.member(NodeName(leader)))
    status = status_in(ask_all(cluster, {*member}, "/patroni", 3s).front());
  if (status.find_path("spilo.can_hold") != nullptr) return;
  throw Stop(Exit::refused,
             status.is_null() ? Reason::member_unavailable : Reason::member_too_old,
             fmt::format("--no-terminate needs libspilo on the leader, but {} runs "
                         "another agent or does not answer. Nothing was changed.",
                         leader));
}

class Handover {
 public:
  Handover(Cluster& cluster, HandoverRequest request, Picture before)
      : caller_(cluster.caller()),
        cluster_(cluster),
        request_(std::move(request)),
        before_(std::move(before)),
        phases_(cluster_, before_.view.members) {
    const auto loop_wait =
        before_.view.config ? before_.view.config->timing.loop_wait : Timing{}.loop_wait;
    limit_ = std::chrono::ceil<std::chrono::seconds>(2 * std::max<Duration>(10s, loop_wait) + 10s);
    if (request_.limit > Duration{}) limit_ = request_.limit;
    until_ = caller_.in(limit_);
  }

  HandoverReport run() {
    shows_phases_ = !caller_.compat() && !request_.at;
    if (shows_phases_) phases_.begin();
    // A candidate that waits already makes no new decision that could be reported.
    if (shows_phases_ && request_.leader.empty())
      if (const auto reason = living_primary(cluster_, NodeName(request_.candidate));
          !reason.empty())
        caller_.say(reason);
    const auto* target = before_.view.member(
        NodeName(request_.leader.empty() ? request_.candidate : request_.leader));
    Result<Answer> answer = Error(errc::unavailable, "no member key of the leader is in the store");
    if (target && !target->api_url.empty()) {
      answer = post_until_ready(*target);
      if (accepted_) return accepted();
      // An old Patroni has no /switchover.
      const bool old_daemon = answer.has_value() && answer->status == 501 &&
                              answer->body.contains("Server does not support this operation");
      if (old_daemon) answer = post(*target, "/failover");
      if (accepted_) return accepted();
    }
    if (answer.has_value()) return from_answer(caller_, request_, *answer);
    return without_api(answer.error());
  }

  // The new leader has the lock, but its promotion can still fail. So wait until it accepts writes.
  HandoverReport confirm(HandoverReport outcome) {
    const bool changed =
        outcome.table && (outcome.code == Exit::done || outcome.code == Exit::failed);
    if (!shows_phases_ || request_.no_wait || !changed) return outcome;
    std::string leads;
    do {
      const auto now = caller_.wait(cluster_.read(caller_.in(2s)));
      if (now.has_error()) {
        caller_.note(
            "Warning: the cluster can't be read, so the promotion is not confirmed. Check with "
            "`spiloctl list`.");
        outcome.leader.clear();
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
      phases_.report_new(1s);
      caller_.wait(cluster_.changed(now->view.index, std::min(until_, caller_.in(1s)))).value();
    } while (caller_.clock().now() < until_);
    outcome.code = Exit::unknown;
    outcome.text =
        fmt::format("{} result unknown: {}. `spiloctl why` shows the reason.",
                    request_.Action(),
                    leads.empty() ? "no member leads"
                                  : leads + " has the lock, but does not accept writes yet");
    return outcome;
  }

  void report_phases() {
    if (shows_phases_) phases_.report_new(2s);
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

  // Sends the request. If no candidate can lead yet, repeats it for some seconds. Right after a
  // switchover, the members still start or begin to follow the new leader.
  Result<Answer> post_until_ready(const Member& target) {
    const auto path = "/" + request_.action();
    auto answer = post(target, path);
    if (!shows_phases_ || request_.no_wait) return answer;
    const TimePoint patience = std::min(until_, caller_.in(10s));
    bool told = false;
    while (!accepted_ && answer.has_value() && answer->code == ReplyCode::no_candidate &&
           caller_.clock().now() < patience) {
      if (!std::exchange(told, true))
        caller_.say(
            fmt::format("No candidate can lead yet. Trying for up to 10 s. {}", answer->reason));
      caller_.run_until([] { return false; }, caller_.in(500ms));
      answer = post(target, path);
    }
    return answer;
  }

  // Sends the request to a node. Until the node answers, reports what happens in the cluster.
  Result<Answer> post(const Member& target, const std::string& path) {
    auto answer = caller_.start(
        cluster_.call(target.api_url, "POST", path, body_of(request_), until_ + 1s, target.name));
    dcs::Index seen = before_.view.index;
    while (!answer->done()) {
      auto change = caller_.start(cluster_.changed(seen, caller_.in(1s)));
      caller_.run_until([&] { return answer->done() || change->done(); }, caller_.in(2s));
      if (answer->done()) break;
      const auto now = caller_.wait(cluster_.read(caller_.in(1s)));
      if (now.has_value()) {
        seen = now->view.index;
        // A frozen leader never answers, and ignores the request once this connection is closed.
        const bool lost = !request_.leader.empty() && !now->view.leader;
        if (lost && !request_.switchover && !now->view.failover.requested())
          return Error(errc::unavailable, "the leader has lost its lock without an answer");
        const bool visible =
            now->view.failover.requested() || holder(now->view) != holder(before_.view);
        if (request_.no_wait && visible) {
          accepted_ = true;
          return Error(errc::cancelled, "not waited for");
        }
      }
      if (shows_phases_) phases_.report_new(1s);
    }
    return answer_of_member(answer->get());
  }

  HandoverReport accepted() const {
    HandoverReport out;
    out.text = request_.Action() + " accepted; it goes on without this program.";
    return out;
  }

  // If the node's REST interface does not answer, writes the request into the store, where the
  // leader or the candidate finds it.
  HandoverReport without_api(const Error& error) {
    if (!cluster_.has_store())
      throw Stop(is_certain(error) ? Exit::error : Exit::unknown,
                 reason_of_member(error),
                 fmt::format("The node gave no answer: {}. Without a store (-c or -d) there is no "
                             "other way to ask for a {}.",
                             error.text(),
                             request_.action()));
    const auto seen = caller_.wait(cluster_.read(caller_.in(10s)));
    if (seen.has_error() && !is_certain(error))
      throw Stop(
          Exit::unknown,
          fmt::format("The node gave no answer: {}\nIt may carry out the {} all the same, and "
                      "{} can't be read: {}",
                      error.text(),
                      request_.action(),
                      cluster_.where(),
                      seen.error().text()),
          seen.error());
    const Picture now = seen.has_value() ? *seen : cluster_.load();
    if (!is_certain(error)) {
      // The node may have received the request. If the store shows an effect of it, do not repeat
      // the request.
      if (holder(now.view) != holder(before_.view) || now.view.failover.requested())
        return await_outcome();
    }
    caller_.announce(
        fmt::format("Could not {} using Patroni api, falling back to DCS", request_.action()));
    if (!caller_.compat()) caller_.note(error.text());
    FailoverRequest wanted;
    auto& leader = request_.switchover ? wanted.leader : wanted.led_by;
    leader = NodeName(request_.leader);
    wanted.candidate = NodeName(request_.candidate);
    wanted.scheduled_at = request_.at;
    wanted.no_terminate = request_.no_terminate;
    wanted.spare_ddl = request_.spare_ddl;
    wanted.terminate = request_.terminate;
    const auto written = caller_.wait(cluster_.store().write(keys::failover,
                                                             codec::dump_failover(wanted),
                                                             now.view.failover.version,
                                                             std::nullopt,
                                                             caller_.in(10s)));
    if (written.has_error()) {
      const bool certain = is_certain(written.error());
      throw Stop(certain ? Exit::error : Exit::unknown,
                 fmt::format("The request could not be written to {}: {}{}",
                             cluster_.where(),
                             written.error().text(),
                             certain ? ""
                                     : "\nThe request may still have been written: check with "
                                       "`spiloctl list` before you try again."),
                 written.error());
    }
    HandoverReport out;
    out.table = true;
    if (caller_.compat() || request_.no_wait || request_.at) {
      if (request_.at) out.text = request_.Action() + " scheduled";
      if (!request_.at && !caller_.compat())
        out.text = request_.Action() + " requested in " + cluster_.where();
      return out;
    }
    return await_outcome();
  }

  // Waits until the store shows whether another node has become the leader. Looks at least once: a
  // node that hangs may have used up the time.
  HandoverReport await_outcome() {
    do {
      const auto now = caller_.wait(cluster_.read(caller_.in(2s)));
      dcs::Index seen = before_.view.index;
      if (now.has_value()) {
        seen = now->view.index;
        const std::string leads = holder(now->view);
        if (!leads.empty() && leads != holder(before_.view)) return arrived(request_, leads);
        // The candidate of a failover deletes the request if it lags too much.
        if (leads.empty() && !request_.switchover && !now->view.failover.requested())
          return {{Exit::failed,
                   "Failover failed: the request was refused or withdrawn. The members may still "
                   "elect a leader: see `spiloctl why`."}};
        if (!leads.empty() && !now->view.failover.requested()) {
          HandoverReport out;
          out.code = Exit::failed;
          out.text = fmt::format(
              "{} failed: {} still leads and has dropped the request. `spiloctl "
              "why` shows its reason.",
              request_.Action(),
              leads);
          return out;
        }
      }
      if (shows_phases_) phases_.report_new(1s);
      caller_.wait(cluster_.changed(seen, std::min(until_, caller_.in(1s)))).value();
    } while (caller_.clock().now() < until_);
    return no_outcome(request_, std::chrono::ceil<std::chrono::seconds>(limit_));
  }

  Caller& caller_;
  Cluster& cluster_;
  HandoverRequest request_;
  Picture before_;
  PhaseWatch phases_;
  bool shows_phases_ = false;
  bool accepted_ = false;
  Duration limit_{};
  TimePoint until_{};
};

}  // namespace

HandoverReport hand_over(Cluster& cluster, const Picture& before, const HandoverRequest& request) {
  auto& caller = cluster.caller();
  const TimePoint start = caller.clock().now();
  if (request.no_terminate) require_hold(cluster, before.view, request.leader);
  if (request.switchover && !request.at)
    if (const auto lost = logins_lost_by_switchover(cluster, before.view, request.candidate);
        !lost.empty())
      return {{Exit::refused,
               fmt::format("Switchover refused: {}.", lost),
               {},
               Reason::login_mismatch}};
  Handover handover(cluster, request, before);
  HandoverReport outcome = handover.confirm(handover.run());
  if (outcome.code == Exit::unknown && !caller.compat() && !request.at && cluster.has_store()) {
    const auto late = settle_late_request(cluster, NodeName(request.candidate));
    if (late.withdrawn) {
      outcome.code = Exit::refused;
      outcome.text = request.Action() + " refused";
    }
    if (!late.text.empty()) outcome.text += "\n" + late.text;
  }
  outcome.took = caller.clock().now() - start;
  handover.report_phases();
  return outcome;
}

}  // namespace spilo::control
