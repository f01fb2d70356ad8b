// Handles calls that get no answer. A member whose machine is lost stays silent. A healthy member
// forwards calls to a lost leader, and reports their failure only after five seconds or more.
#include <fmt/format.h>

#include <algorithm>
#include <boost/asio/this_coro.hpp>
#include <list>

#include "etcd_members.hpp"
#include "race.hpp"
#include "runtime/is_cancelled.hpp"
#include "runtime/with_deadline.hpp"

namespace spilo::etcd {

// Each further attempt would log in, too, and logins are expensive for etcd. And while the cluster
// is not chosen, the fastest member must not decide it.
bool Members::may_repeat() const noexcept {
  return seen_.cluster_id != 0 && !needs_login();
}

Members::Round Members::after(const MemberPtr& first) const {
  auto out = in_turn();
  std::erase_if(out,
                [&](const auto& each) { return each == first || each->learner || each->silent; });
  out.push_back(first);
  return out;
}

boost::asio::awaitable<void> Members::run_attempt(Call call,
                                                  Attempt& one,
                                                  TimePoint share,
                                                  TimePoint deadline) {
  one.result = co_await attempt(one.member, call, share, deadline, one.verdict);
  one.has_ended = true;
  if (one.result.has_value()) times_.answered(clock_.now() - one.result->sent, call.linearizable);
}

// Runs `first`, and repeats its call while it is overdue. All attempts stay open, and each answer is
// judged on its own. The first believed answer replaces `first`. A failed repeat decides nothing.
boost::asio::awaitable<void> Members::ask_repeatedly(Call call,
                                                     Attempt& first,
                                                     TimePoint share,
                                                     net::Attempts& attempts) {
  std::list<Attempt> repeats;
  const auto has_answer = [](const Attempt& one) { return one.result.has_value(); };
  const auto executor = co_await boost::asio::this_coro::executor;
  Race race(executor, clock_);
  const auto began = clock_.now();
  race.start(run_attempt(call, first, share, share));

  auto due = began + times_.patience();
  while (!first.has_ended && std::ranges::none_of(repeats, has_answer)) {
    if (const auto now = clock_.now(); now >= due) {
      due = now + times_.overdue(began, now);
      if (may_repeat() && now < share) {
        const auto members = after(first.member);
        auto& repeat = repeats.emplace_back(members[repeats.size() % members.size()]);
        const auto until = std::min(share, now + times_.repeat_lifetime());
        race.start(run_attempt(call, repeat, until, until));
      }
    }
    const bool goes_on = co_await race.wait(due);
    if (!goes_on) break;
  }
  co_await race.finish();

  if (has_answer(first)) co_return;
  const auto winner = std::ranges::find_if(repeats, has_answer);
  if (winner == repeats.end()) {
    for (const auto& repeat : repeats) attempts.failed(repeat.result.error());
    co_return;
  }
  options_.logger.debug("etcd {}: {} was overdue, and {} has answered a repeat",
                        first.member->url.origin(),
                        call.path,
                        winner->member->url.origin());
  first = std::move(*winner);
}

// Returns true when a request that is sent to `member` now will probably get no answer: etcd has
// elected another leader, or only other members answer. Sends nothing until the request is overdue.
// Returns false only if it is cancelled.
boost::asio::awaitable<bool> Members::until_swallowed(MemberPtr member, TimePoint deadline) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  const auto term = seen_.raft_term;
  const Call probe("kv/range", wire::count_request(options_.base), wire::Kind::read, true);
  bool elected = false;
  for (auto pause = times_.patience();;) {
    const bool cancelled = co_await is_cancelled();
    if (cancelled) co_return false;
    const bool slept = co_await sleep_until(clock_, clock_.now() + pause);
    if (!slept) co_return false;
    if (elected) co_return true;
    pause *= 2;
    if (!may_repeat()) continue;

    const auto read = co_await call(probe.path, probe.body, probe.kind, true, deadline);
    if (read.has_error()) continue;
    // A member without a leader holds a request back, and passes it to the new leader. So the request
    // gets one more pause.
    elected = term != 0 && read->header.raft_term > term;
    if (elected) pause = times_.patience();
    if (elected || member == current_) continue;

    const auto until = clock_.now() + times_.silence();
    Verdict verdict;
    const auto own = co_await attempt(member, probe, until, until, verdict);
    if (own.has_error() && clock_.now() >= until) co_return true;
  }
}

// Runs `one`, and never repeats its call. Gives up early if the call was swallowed.
boost::asio::awaitable<void> Members::ask_once(Call call,
                                               Attempt& one,
                                               TimePoint share,
                                               TimePoint deadline) {
  const auto sending = [&]() -> Async<void> {
    co_await boost::asio::this_coro::throw_if_cancelled(false);
    co_await run_attempt(call, one, share, deadline);
    co_return boost::system::in_place_value;
  };
  (void)co_await with_limit(until_swallowed(one.member, deadline), sending());

  const bool cancelled = co_await is_cancelled();
  if (cancelled || one.result.has_value() || !one.result.error().is(errc::cancelled)) co_return;
  one.verdict.swallowed = true;
  one.result = Error(one.verdict.sent ? errc::ambiguous : errc::unavailable,
                     fmt::format("etcd {}: {}: no answer, and this member is silent or etcd has "
                                 "elected another leader",
                                 one.member->url.origin(),
                                 call.path));
}

boost::asio::awaitable<void> Members::ask(
    Call call, Attempt& one, TimePoint share, TimePoint deadline, net::Attempts& attempts) {
  // A second grant would open a second session.
  if (call.kind == wire::Kind::read || call.path == renewal_path)
    return ask_repeatedly(std::move(call), one, share, attempts);
  return ask_once(std::move(call), one, share, deadline);
}

Async<std::unique_ptr<net::LineStream>> Members::open_watch(WatchStarts watches,
                                                            MemberPtr& member,
                                                            TimePoint deadline) {
  if (options_.endpoints.empty() && options_.srv.empty())
    co_return Error(errc::invalid_argument, "etcd: no endpoint is configured");
  if (members_.empty()) {
    const auto looked_up = co_await look_up(deadline);
    if (looked_up.has_error()) co_return looked_up.error();
    if (members_.empty()) co_return Error(errc::unavailable, "etcd: no member is known yet");
  }
  member = current_;
  auto opening = open_watch_at(member, watches, deadline);
  if (members_.size() == 1) co_return co_await std::move(opening);

  bool swallowed = false;
  const auto limit = [&]() -> boost::asio::awaitable<bool> {
    swallowed = co_await until_swallowed(member, deadline);
    co_return swallowed;
  };
  auto opened = co_await with_limit(limit(), std::move(opening), "etcd: watch");
  // The calls have moved meanwhile. None of them would notice if this member fell silent.
  if (opened.has_value() && current_ && member != current_) {
    opened->reset();
    co_return co_await open_watch(std::move(watches), member, deadline);
  }
  if (opened.has_value() || !swallowed) co_return opened;
  // To the caller, errc::timed_out means that a proxy holds the answer back.
  co_return Error(errc::unavailable,
                  fmt::format("etcd {}: watch: no answer", member->url.origin()));
}

}  // namespace spilo::etcd
