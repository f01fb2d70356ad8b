#include "runtime/operations.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <boost/asio/co_spawn.hpp>
#include <boost/asio/deferred.hpp>
#include <boost/asio/experimental/parallel_group.hpp>
#include <boost/asio/this_coro.hpp>
#include <boost/asio/use_awaitable.hpp>
#include <exception>
#include <iterator>

#include "core/reason.hpp"
#include "model/civil_time.hpp"
#include "model/codec.hpp"
#include "model/eligibility.hpp"
#include "model/keys.hpp"
#include "model/upgrade.hpp"

namespace spilo {
namespace {

namespace asio = boost::asio;
using std::chrono::seconds;

// The time limit for one operation on the store, unless the caller sets another one.
constexpr Duration store_patience = seconds(5);
// The pause after a failed read of the store. Without it, reads that fail immediately would follow
// each other in a busy loop.
constexpr Duration look_again = std::chrono::milliseconds(200);

const DynamicConfig& config_of(const ClusterView& view) {
  static const DynamicConfig defaults;
  return view.config ? *view.config : defaults;
}

// How long a request waits for the new leader. Patroni waits as long.
Duration patience_of(const ClusterView& view) {
  return 2 * std::max<Duration>(seconds(10), config_of(view).timing.loop_wait);
}

// `text` must be exactly Patroni's, because programs compare it. So the reason is in a separate
// field.
OperationResult with_reason(int status, std::string text, std::string reason, ReplyCode code) {
  OperationResult out(status, std::move(text), code);
  out.reason = std::move(reason);
  return out;
}

OperationResult request_not_written(const Error& error) {
  auto out =
      with_reason(503, "failed to write failover key into DCS", error.text(), code_of_error(error));
  out.cause = reason_of_store(error);
  return out;
}

// Returns why this member can't be promoted. Empty if it can.
std::string limitation(const PeerStatus& status) {
  auto standing = standing_of(status);
  // These members start their server when an operator names them.
  if (status.from_backup || status.starts_if_named) standing.reachable = true;

  switch (obstacle_to_lead(standing)) {
    case Obstacle::unreachable:
      return fmt::format("{}: not reachable{}{}",
                         status.node.str(),
                         status.problem.empty() ? "" : ", ",
                         status.problem);
    case Obstacle::tagged:
      return status.node.str() + ": tagged nofailover";
    case Obstacle::unguarded:
      return status.node.str() + ": its guard or its watchdog does not work (see its log)";
    case Obstacle::primary:  // an operator may name a primary that lacks the lock
    case Obstacle::none:
      break;
  }
  return {};
}

// Cancels the remaining questions as soon as one member has answered that it can lead.
struct GoodAnswer {
  asio::cancellation_type operator()(const std::exception_ptr& failure,
                                     const Result<PeerStatus>& answer) const {
    const bool good = !failure && answer && limitation(*answer).empty();
    return good ? asio::cancellation_type::terminal : asio::cancellation_type::none;
  }
};

OperationResult invalid_config(std::vector<Violation> violations) {
  std::string text = "the configuration was not changed:";
  for (const auto& violation : violations)
    text += fmt::format("\n{}: {}", violation.path, violation.message);
  OperationResult out(422, std::move(text), Reason::invalid_config);
  out.violations = std::move(violations);
  return out;
}

std::optional<OperationResult> refuse_large_config(const json::Value& document,
                                                   const dcs::Store& store) {
  const auto problem = config_size_problem(document, store);
  if (problem.empty()) return std::nullopt;
  return OperationResult(422,
                         "the configuration was not changed, because it would be " + problem,
                         Reason::invalid_config);
}

}  // namespace

// A request for a change of the leader, and its progress.
struct Operations::Request {
  std::string_view action() const { return kind == Kind::switchover ? "switchover" : "failover"; }
  std::string_view title() const { return kind == Kind::switchover ? "Switchover" : "Failover"; }
  bool settled_on(const ClusterView& now) const {
    return now.leader && now.leader->holder != old_leader;
  }
  void saw(std::string name, TimePoint at) {
    if (!phases.empty() && phases.back().name == name) return;
    phases.push_back(OperationPhase{std::move(name), at - started});
  }
  OperationResult status_unknown() const {
    return OperationResult(
        503,
        fmt::format("{} status unknown after {} seconds; operation may still be in progress",
                    title(),
                    std::chrono::duration_cast<seconds>(patience_of(view)).count()),
        ReplyCode::in_progress);
  }

  Kind kind = Kind::switchover;
  NodeName leader;
  NodeName candidate;
  std::string scheduled_text;
  std::optional<WallTime> scheduled_at;
  ClusterView view;     // as it was when the request was checked
  NodeName old_leader;  // holder of the lock at that time
  NodeName led_by;      // the leader that the operator has seen
  bool no_terminate = false;
  bool spare_ddl = false;
  bool terminate = false;
  dcs::Version written;
  std::uint64_t record = 0;  // number of the board's last decision before the request
  TimePoint started{};
  std::vector<OperationPhase> phases;
};

std::optional<OperationResult> parse_schedule(std::string_view text,
                                              WallTime now,
                                              std::string_view action,
                                              WallTime& at) {
  const auto time = codec::parse_civil_time(text);
  if (!time)
    return OperationResult(
        422,
        "Unable to parse scheduled timestamp. It should be in an unambiguous format, "
        "e.g. ISO 8601");
  // Refuse a time without a time zone, because it is ambiguous.
  if (!time->offset)
    return OperationResult(
        400, fmt::format("Timezone information is mandatory for the scheduled {}", action));
  at = time->clock - *time->offset;
  if (at < now) return OperationResult(422, fmt::format("Cannot schedule {} in the past", action));
  return std::nullopt;
}

OperationResult store_failed(std::string_view what, const Error& error) {
  // The store's servers can have a lower limit of size than its adapter knows.
  const bool invalid = error.is(errc::invalid_argument);
  const bool refuses = invalid || error.is(errc::denied);
  OperationResult out(invalid ? 422 : 503,
                      fmt::format("{}: the store {}: {}",
                                  what,
                                  refuses ? "refuses the request" : "does not answer",
                                  error.text()),
                      code_of_error(error));
  out.cause = reason_of_store(error);
  return out;
}

std::string config_size_problem(const json::Value& document, const dcs::Store& store) {
  const auto bytes = json::dump(document).size();
  const auto most = store.limits().value_bytes_max;
  if (most == 0 || bytes <= most) return {};
  return fmt::format(
      "too large: {} bytes as JSON, and the limit of this store is {}. Move long values to the "
      "section `postgresql` in the nodes' files",
      bytes,
      most);
}

TimePoint Operations::soon() const {
  return store_.clock().now() + store_patience;
}

std::uint64_t Operations::last_record() const noexcept {
  return board_ == nullptr || board_->records().empty() ? 0 : board_->records().back().sequence;
}

// If this node has refused the request, adds the reason from the records of its decisions.
void Operations::explain(OperationResult& failure, std::uint64_t since) const {
  if (board_ == nullptr) return;

  const auto& records = board_->records();
  for (auto at = records.rbegin(); at != records.rend() && at->sequence > since; ++at) {
    if (at->rule != "switchover" && at->rule != "handover-failed" && at->rule != "handover-release")
      continue;
    failure.reason = at->last_sentence.empty() ? at->sentence : at->last_sentence;
    if (at->outcome == ha::Outcome::lacks_candidate) failure.code = ReplyCode::no_candidate;
    if (at->rule == "handover-failed")
      failure.cause = parse_reason(at->inputs.get_string("last_task_failure"));
    return;
  }
}

// Whether this node has begun to hand the lock over. It completes this without the request.
bool Operations::hands_over() const noexcept {
  return board_ != nullptr && board_->get()->hands_over;
}

asio::awaitable<OperationResult> Operations::switchover(NodeName leader,
                                                        NodeName candidate,
                                                        std::string scheduled_at,
                                                        bool no_terminate,
                                                        bool spare_ddl,
                                                        bool terminate) {
  Request request;
  request.leader = std::move(leader);
  request.candidate = std::move(candidate);
  request.scheduled_text = std::move(scheduled_at);
  request.no_terminate = no_terminate;
  request.spare_ddl = spare_ddl;
  request.terminate = terminate;
  return change_leader(std::move(request));
}

asio::awaitable<OperationResult> Operations::failover(NodeName leader,
                                                      NodeName candidate,
                                                      std::string scheduled_at,
                                                      NodeName led_by) {
  Request request;
  request.kind = Kind::failover;
  request.leader = std::move(leader);
  request.candidate = std::move(candidate);
  request.scheduled_text = std::move(scheduled_at);
  request.led_by = std::move(led_by);
  return change_leader(std::move(request));
}

asio::awaitable<OperationResult> Operations::change_leader(Request request) {
  co_await asio::this_coro::throw_if_cancelled(false);
  request.started = store_.clock().now();
  request.record = last_record();
  OperationResult out = co_await carry_out(request);

  // Right after a switchover no candidate is ready yet, and spiloctl repeats its request.
  const auto level = out.code == ReplyCode::no_candidate ? LogLevel::info : LogLevel::warning;
  if (!out.reason.empty()) logger_.log(level, "{}: {}", out.text, out.reason);
  co_return out;
}

asio::awaitable<OperationResult> Operations::carry_out(Request& request) {
  if (request.kind == Kind::failover && request.candidate.empty())
    co_return OperationResult(400, "Failover could be performed only to a specific candidate");
  if (request.kind == Kind::switchover && request.leader.empty())
    co_return OperationResult(400, "Switchover could be performed only from a specific leader");

  auto view = co_await store_.load(dcs::Freshness::linearizable, soon());
  if (!view)
    co_return store_failed(std::string(request.action()) + " was not requested", view.error());
  request.view = std::move(*view);
  if (request.view.leader) request.old_leader = request.view.leader->holder;

  auto refused = co_await objection(request);
  if (refused) co_return std::move(*refused);
  refused = co_await write_request(request);
  if (refused) co_return std::move(*refused);
  request.saw("requested", store_.clock().now());
  if (request.scheduled_at) co_return OperationResult(202, "Switchover scheduled");
  co_return co_await watch_request(request);
}

// Makes the same checks as Patroni, in the same order. Returns the answer that refuses the request,
// or nothing if the request can be written to the store.
asio::awaitable<std::optional<OperationResult>> Operations::objection(Request& request) {
  const ClusterView& view = request.view;
  const bool paused = config_of(view).pause;
  std::optional<OperationResult> out;
  if (auto why = upgrade::obstacle_of_handover(view); !why.empty())
    co_return OperationResult(412, std::move(why), Reason::upgrade_running);
  if (!request.scheduled_text.empty()) {
    if (request.kind == Kind::failover)
      co_return OperationResult(400, "Failover can't be scheduled");
    if (paused)
      co_return OperationResult(
          400, "Can't schedule switchover in the paused state", Reason::paused);
    WallTime at{};
    out = parse_schedule(request.scheduled_text, store_.clock().wall_now(), "switchover", at);
    if (out) co_return out;
    request.scheduled_at = at;
  }
  if (paused && request.candidate.empty())
    co_return OperationResult(
        400,
        "Switchover is possible only to a specific candidate in a paused state",
        Reason::paused);
  // If a failover request names the leader, treat it as a switchover: that leader has to hand over.
  if (!request.leader.empty()) request.kind = Kind::switchover;
  if (request.leader == request.candidate)
    co_return OperationResult(
        400, "Switchover target and source are the same", Reason::already_leader);
  if (request.scheduled_at) co_return out;

  if (!request.leader.empty() && request.old_leader != request.leader)
    co_return OperationResult(412, "leader name does not match", Reason::leader_mismatch);
  // Without a leader the candidate may lack any number of commits. The operator has not accepted this.
  if (!request.led_by.empty() && request.old_leader != request.led_by)
    co_return OperationResult(
        412,
        fmt::format("{} no longer leads: check the cluster, and repeat the request",
                    request.led_by.str()),
        Reason::leader_mismatch);
  const bool sync = config_of(view).synchronous_mode && !view.sync.leader.empty();
  // In quorum mode any member can be the candidate. The votes of the other members can show that it
  // has all commits.
  const bool priority_sync = sync && !config_of(view).quorum_mode;
  std::vector<Member> candidates;
  if (!request.candidate.empty()) {
    if (request.kind == Kind::switchover && priority_sync && !view.sync.names(request.candidate))
      co_return OperationResult(
          412, "candidate name does not match with sync_standby", ReplyCode::no_candidate);
    const auto* member = view.member(request.candidate);
    if (member == nullptr)
      co_return OperationResult(412, "candidate does not exists", Reason::no_member);
    if (request.candidate == request.old_leader)
      co_return OperationResult(412,
                                fmt::format("{} is the leader already", request.candidate.str()),
                                Reason::already_leader);
    candidates.push_back(*member);
  } else {
    for (const auto& member : view.members) {
      if (member.name == request.old_leader || member.api_url.empty()) continue;
      if (!sync || view.sync.names(member.name)) candidates.push_back(member);
    }
    const auto impossible = fmt::format("{} is not possible: ", request.action());
    if (candidates.empty() && sync)
      co_return OperationResult(
          412, impossible + "can not find sync_standby", ReplyCode::no_candidate);
    if (candidates.empty())
      co_return OperationResult(
          412, impossible + "cluster does not have members except leader", Reason::no_candidate);
  }
  const bool all_tagged =
      std::ranges::none_of(candidates, [](const Member& one) { return is_eligible(one.tags); });
  std::string problems = co_await no_good_candidate(std::move(candidates));
  if (!problems.empty())
    out = with_reason(
        412,
        fmt::format("{} is not possible: no good candidates have been found", request.action()),
        std::move(problems),
        ReplyCode::no_candidate);
  if (out && all_tagged) out->cause = Reason::no_candidate;
  co_return out;
}

// Asks all members in parallel whether they can lead. Returns an empty text as soon as one of them
// can, without waiting for the others. If none can lead, returns the reason for each member.
asio::awaitable<std::string> Operations::no_good_candidate(std::vector<Member> members) {
  const auto executor = co_await asio::this_coro::executor;
  const TimePoint deadline = store_.clock().now() + seconds(3);
  using Question = decltype(asio::co_spawn(
      executor, peers_.probe(NodeName(), std::string(), deadline), asio::deferred));
  std::vector<Question> questions;
  questions.reserve(members.size());
  for (const auto& member : members)
    questions.push_back(asio::co_spawn(
        executor, peers_.probe(member.name, member.api_url, deadline), asio::deferred));
  auto group = asio::experimental::make_parallel_group(std::move(questions));
  auto outcome = co_await group.async_wait(GoodAnswer(), asio::use_awaitable);
  auto& failures = std::get<1>(outcome);
  auto& answers = std::get<2>(outcome);
  std::string problems;
  for (std::size_t i = 0; i < answers.size(); ++i) {
    if (failures[i]) std::rethrow_exception(failures[i]);
    const std::string problem =
        answers[i] ? limitation(*answers[i])
                   : fmt::format("{}: {}", members[i].name.str(), answers[i].error().text());
    if (problem.empty()) co_return std::string();
    problems += (problems.empty() ? "" : "; ") + problem;
  }
  co_return problems;
}

asio::awaitable<std::optional<OperationResult>> Operations::write_request(Request& request) {
  FailoverRequest value;
  value.leader = request.leader;
  value.candidate = request.candidate;
  if (request.leader.empty()) value.led_by = request.old_leader;
  value.scheduled_at = request.scheduled_at;
  value.no_terminate = request.no_terminate;
  value.spare_ddl = request.spare_ddl;
  value.terminate = request.terminate;
  std::string text = codec::dump_failover(value);
  const std::optional<dcs::Version> unconditional;
  const std::optional<LeaderKey> no_fence;
  auto written = co_await store_.write(keys::failover, text, unconditional, no_fence, soon());
  std::optional<OperationResult> out;
  if (written) {
    request.written = *written;
    co_return out;
  }
  const Error error = written.error();
  if (!error.is(errc::ambiguous)) co_return request_not_written(error);
  // The store might have accepted the write although its answer was lost. Read the key as soon as
  // the store answers again.
  const TimePoint deadline = request.started + patience_of(request.view);
  for (bool go_on = true; go_on;) {
    auto view = co_await store_.load(dcs::Freshness::linearizable, std::min(deadline, soon()));
    if (view && (codec::dump_failover(view->failover) == text || request.settled_on(*view))) {
      request.written = view->failover.version;
      co_return out;
    }
    if (view) co_return request_not_written(error);
    const TimePoint next = store_.clock().now() + look_again;
    go_on = next < deadline && co_await sleep_until(store_.clock(), next);
  }
  out = request.status_unknown();
  out->reason =
      "the request may or may not have been written; check with `spiloctl list` before you try "
      "again: " +
      error.text();
  co_return out;
}

// Waits until the store might have changed. False: the deadline has passed, or the wait was
// cancelled. Sometimes returns true without a change, because a connection that has died unnoticed
// reports no changes.
asio::awaitable<bool> Operations::wait_for_change(dcs::Index seen, TimePoint deadline) {
  // After the deadline, a store may report a known change and refuse the read, both without
  // waiting. The caller's loop would then never end, and nothing else in the process would run.
  if (store_.clock().now() >= deadline) co_return false;
  auto changed = co_await store_.store().changed_since(seen, std::min(deadline, soon()));
  if (changed) co_return true;
  const TimePoint now = store_.clock().now();
  if (changed.error().is(errc::cancelled) || now >= deadline) co_return false;
  if (changed.error().is(errc::timed_out)) co_return true;
  co_return co_await sleep_until(store_.clock(), std::min(deadline, now + look_again));
}

asio::awaitable<OperationResult> Operations::watch_request(Request& request) {
  const TimePoint deadline = request.started + patience_of(request.view);
  dcs::Index seen = request.view.index;
  for (;;) {
    const bool go_on = co_await wait_for_change(seen, deadline);
    if (!go_on) break;
    // Look before the store is read: the handover may be complete when the answer arrives.
    const bool begun = hands_over();
    auto view = co_await store_.load(dcs::Freshness::linearizable, std::min(deadline, soon()));
    if (!view) {
      co_await sleep_until(store_.clock(), std::min(deadline, store_.clock().now() + look_again));
      continue;
    }
    seen = view->index;
    if (!view->leader) request.saw("lock released", store_.clock().now());
    if (request.settled_on(*view)) {
      const NodeName& winner = view->leader->holder;
      request.saw("new leader " + winner.str(), store_.clock().now());
      const bool switched = request.kind == Kind::switchover;
      const bool as_asked = request.candidate.empty() || request.candidate == winner;
      OperationResult out(200,
                          as_asked ? fmt::format("Successfully {} over to \"{}\"",
                                                 switched ? "switched" : "failed",
                                                 winner.str())
                                   : fmt::format("{} over to \"{}\" instead of \"{}\"",
                                                 switched ? "Switched" : "Failed",
                                                 winner.str(),
                                                 request.candidate.str()));
      if (!as_asked) out.code = ReplyCode::other_leader;
      out.leader = winner;
      out.phases = std::move(request.phases);
      co_return out;
    }
    // If there is no leader yet, continue to wait. The request can be deleted before the new leader
    // has the lock, so a deleted request is not always a failure.
    if (!view->leader || view->failover.version == request.written || begun || hands_over())
      continue;
    OperationResult out(503, fmt::format("{} failed", request.title()), ReplyCode::failed);
    if (view->failover.requested())
      out.reason = "another request has replaced it";
    else
      explain(out, request.record);
    out.leader = view->leader->holder;
    out.phases = std::move(request.phases);
    co_return out;
  }
  OperationResult out = request.status_unknown();
  out.phases = std::move(request.phases);
  co_return out;
}

asio::awaitable<OperationResult> Operations::cancel_switchover() {
  co_await asio::this_coro::throw_if_cancelled(false);
  auto view = co_await store_.load(dcs::Freshness::linearizable, soon());
  if (!view) co_return store_failed("the scheduled switchover was not deleted", view.error());
  if (!view->failover.scheduled_at) co_return OperationResult(404, "no switchover is scheduled");
  if (hands_over() && *view->failover.scheduled_at <= store_.clock().wall_now())
    co_return OperationResult(
        409, "the switchover has begun, and can't be withdrawn any more", Reason::too_late);
  const std::optional<dcs::Version> at = view->failover.version;
  const std::optional<LeaderKey> no_fence;
  auto written = co_await store_.write(keys::failover, "{}", at, no_fence, soon());
  if (written) co_return OperationResult(200, "scheduled switchover deleted");
  if (written.error().is(errc::conflict))
    co_return OperationResult(409,
                              "the switchover was changed or carried out meanwhile; look again",
                              Reason::concurrent_change);
  co_return store_failed(
      written.error().is(errc::ambiguous)
          ? "the scheduled switchover may or may not have been deleted, check with `spiloctl list`"
          : "the scheduled switchover was not deleted",
      written.error());
}

asio::awaitable<OperationResult> Operations::pause(bool wait) {
  return set_pause(true, wait);
}
asio::awaitable<OperationResult> Operations::resume(bool wait) {
  return set_pause(false, wait);
}

asio::awaitable<OperationResult> Operations::set_pause(bool paused, bool wait) {
  co_await asio::this_coro::throw_if_cancelled(false);
  auto view = co_await store_.load(dcs::Freshness::linearizable, soon());
  if (!view)
    co_return store_failed(
        paused ? "cluster management was not paused" : "cluster management was not resumed",
        view.error());
  if (view->config && view->config->pause == paused)
    co_return OperationResult(
        409, paused ? "Cluster is already paused" : "Cluster is not paused", Reason::already_done);
  auto patch = json::Value::object();
  patch.set("pause", paused ? json::Value(true) : json::Value());
  OperationResult out = co_await patch_config(std::move(patch));
  if (!out.ok()) co_return out;
  // Each node confirms the change at its next heartbeat. Wait at least 10 s, because a busy node
  // can take longer.
  const TimePoint deadline =
      store_.clock().now() +
      std::max<Duration>(seconds(10), config_of(*view).timing.loop_wait + seconds(1));
  if (!wait)
    co_return OperationResult(
        200, paused ? "cluster management is paused" : "cluster management is resumed");
  co_return co_await await_pause(paused, deadline);
}

asio::awaitable<OperationResult> Operations::await_pause(bool paused, TimePoint deadline) {
  const std::string done =
      paused ? "cluster management is paused" : "cluster management is resumed";
  std::string missing;
  dcs::Index seen;
  for (;;) {
    auto view = co_await store_.load(dcs::Freshness::linearizable, std::min(deadline, soon()));
    if (view) {
      seen = view->index;
      missing = fmt::format("{}", fmt::join(view->unaware_of(paused), ", "));
      if (missing.empty()) co_return OperationResult(200, done);
    } else {
      co_await sleep_until(store_.clock(), std::min(deadline, store_.clock().now() + look_again));
    }
    const bool go_on = co_await wait_for_change(seen, deadline);
    if (!go_on) break;
  }
  co_return OperationResult(202,
                            missing.empty()
                                ? done + "; the store stopped answering before all nodes did"
                                : fmt::format("{}; not yet recognized by {}", done, missing));
}

asio::awaitable<OperationResult> Operations::write_config(json::Value document, dcs::Version at) {
  std::string text = json::dump(document);
  const std::optional<dcs::Version> condition = at;
  const std::optional<LeaderKey> no_fence;
  auto written = co_await store_.write(keys::config, text, condition, no_fence, soon());
  bool done = written.has_value();
  if (!done && written.error().is(errc::ambiguous)) {
    auto view = co_await store_.load(dcs::Freshness::linearizable, soon());
    done = view && view->config && view->config->document == document;
  }
  if (done) {
    OperationResult out(200, "the configuration was changed");
    out.document = std::move(document);
    co_return out;
  }
  if (written.error().is(errc::conflict))
    co_return OperationResult(
        409,
        "the configuration was not changed: another request changed it meanwhile; look at it and "
        "try again",
        Reason::concurrent_change);
  co_return store_failed(
      written.error().is(errc::ambiguous)
          ? "the configuration may or may not have been changed, check with `spiloctl show-config`"
          : "the configuration was not changed",
      written.error());
}

asio::awaitable<OperationResult> Operations::patch_config(json::Value patch) {
  co_await asio::this_coro::throw_if_cancelled(false);
  if (!patch.is_object())
    co_return OperationResult(400, "the configuration was not changed: a patch is a JSON object");
  // Merging many keys is slow, so refuse such a patch first.
  if (auto refusal = refuse_large_config(patch, store_.store())) co_return std::move(*refusal);
  // One of the competing requests wins each round. Clients wait 5 s for the answer.
  const TimePoint until = store_.clock().now() + seconds(2);
  for (;;) {
    auto view = co_await store_.load(dcs::Freshness::linearizable, soon());
    if (!view) co_return store_failed("the configuration was not changed", view.error());
    const json::Value before = view->config ? view->config->document : view->unusable_config;
    if (!before.is_object())
      co_return OperationResult(
          503,
          "the configuration was not changed: the store has no usable configuration to "
          "merge into; replace it as a whole (PUT /config)",
          Reason::no_config);
    json::Value document = before;
    if (!json::merge_patch(document, patch)) {
      OperationResult out(200, "nothing to change");
      out.document = std::move(document);
      co_return out;
    }
    if (auto refusal = refuse_large_config(document, store_.store())) co_return std::move(*refusal);
    auto violations = violations_of_change(before, document);
    if (!violations.empty()) co_return invalid_config(std::move(violations));
    auto adjusted = adjustments_of_change(before, document);
    OperationResult out = co_await write_config(std::move(document), view->config_version);
    if (out.ok()) out.violations = std::move(adjusted);
    if (out.status != 409 || store_.clock().now() >= until) co_return out;
  }
}

asio::awaitable<OperationResult> Operations::replace_config(json::Value document) {
  co_await asio::this_coro::throw_if_cancelled(false);
  if (!document.is_object())
    co_return OperationResult(400, "the configuration was not changed: it is a JSON object");
  if (auto refusal = refuse_large_config(document, store_.store())) co_return std::move(*refusal);
  auto view = co_await store_.load(dcs::Freshness::linearizable, soon());
  if (!view) co_return store_failed("the configuration was not changed", view.error());
  if (view->config && view->config->document == document) {
    OperationResult out(200, "nothing to change");
    out.document = std::move(document);
    co_return out;
  }
  const json::Value before = view->config ? view->config->document : json::Value();
  auto violations = violations_of_change(before, document);
  if (!violations.empty()) co_return invalid_config(std::move(violations));
  auto adjusted = adjustments_of_change(before, document);
  // The new configuration replaces the stored one completely. So if another request has changed the
  // stored one meanwhile, just try again.
  OperationResult out = co_await write_config(document, view->config_version);
  for (int attempt = 0; out.status == 409 && attempt < 3; ++attempt) {
    view = co_await store_.load(dcs::Freshness::linearizable, soon());
    if (!view) co_return store_failed("the configuration was not changed", view.error());
    out = co_await write_config(document, view->config_version);
  }
  if (out.ok()) out.violations = std::move(adjusted);
  co_return out;
}

}  // namespace spilo
