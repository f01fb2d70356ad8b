#include "watch.hpp"

#include <fmt/format.h>

#include <boost/asio/this_coro.hpp>
#include <memory>
#include <utility>

#include "decision.hpp"
#include "model/codec.hpp"
#include "model/keys.hpp"
#include "runtime/is_cancelled.hpp"
#include "runtime/signal.hpp"

namespace spilo::failback {
namespace {

class FailbackWatch {
 public:
  FailbackWatch(boost::asio::any_io_executor executor,
                StatusBoard& board,
                ClusterStore& store,
                Logger logger)
      : board_(board), store_(store), logger_(std::move(logger)), woken_(std::move(executor)) {}

  // Runs after each publish().
  void look() {
    const auto status = board_.get();
    if (!status->failback.empty()) return;  // the copy that this function has published
    if (!is_on(*status) && verdict_.memory.setting == Duration{}) return;

    verdict_ = decide_now(*status);
    if (verdict_.text.empty()) return;
    if (!verdict_.due.empty()) woken_.notify();
    record_request(*status);

    auto shown = std::make_shared<PublicStatus>(*status);
    shown->failback = verdict_.text;
    board_.publish(std::move(shown));
  }

  boost::asio::awaitable<void> run() {
    for (;;) {
      const bool cancelled = co_await is_cancelled();
      if (cancelled) co_return;
      const bool woken = co_await woken_.wait();
      if (!woken) co_return;
      if (verdict_.due.empty()) continue;

      const auto done = co_await request();
      if (done.has_error() && !done.error().is(errc::cancelled))
        logger_.warning("the failback was not requested: {}", done.error().text());
    }
  }

 private:
  Verdict decide_now(const PublicStatus& status) const {
    return decide(status, verdict_.memory, store_.clock().now(), store_.clock().wall_now());
  }

  Async<void> request() {
    const auto deadline = store_.clock().now() + std::chrono::seconds(5);
    // The board's view can lack a pause or an upgrade that has just begun.
    auto view = co_await store_.load(dcs::Freshness::linearizable, deadline);
    auto status = *board_.get();
    NodeName candidate;
    if (view && view->leader && view->leader->holder == status.identity.node) {
      status.cluster = *view;
      candidate = decide_now(status).due;
    }

    // Each outcome restarts the wait, so that a failing store gets no series of calls.
    verdict_.due = NodeName();
    verdict_.memory.ready_since.clear();
    if (view.has_error()) co_return view.error();
    const bool cancelled = co_await is_cancelled();
    if (cancelled || candidate.empty()) co_return Result<void>{};

    verdict_.memory.note_attempt();
    unrecorded_ = FailoverRequest();
    unrecorded_.leader = status.identity.node;
    unrecorded_.candidate = candidate;
    unrecorded_.no_terminate = true;
    // The version keeps this write from replacing an operator's request.
    const std::optional<dcs::Version> unchanged = view->failover.version;
    auto text = codec::dump_failover(unrecorded_);
    const auto written =
        co_await store_.write(keys::failover, std::move(text), unchanged, view->leader, deadline);
    if (written.has_value()) co_return Result<void>{};
    if (!written.error().is(errc::ambiguous)) unrecorded_ = FailoverRequest();
    co_return written.error();
  }

  // Tells `why` and the log where the request comes from. `why` shows the newest record as the
  // present decision, so this waits until the supervisor has the request: its records then follow.
  void record_request(const PublicStatus& status) {
    if (!unrecorded_.requested()) return;
    unrecorded_.version = status.cluster->failover.version;
    if (status.cluster->failover != unrecorded_) return;

    auto sentence = fmt::format("failback: {} is preferred and has been healthy, so it is to lead",
                                unrecorded_.candidate.str());
    unrecorded_ = FailoverRequest();
    logger_.write(LogLevel::info, sentence);
    board_.record({.wall = store_.clock().wall_now(),
                   .at = store_.clock().now(),
                   .node = status.identity.node,
                   .rule = "failback",
                   .sentence = std::move(sentence),
                   .inputs = json::Value::object()});
  }

  StatusBoard& board_;
  ClusterStore& store_;
  Logger logger_;
  Signal woken_;
  Verdict verdict_;
  FailoverRequest unrecorded_;  // our request, until the board shows it
};

}  // namespace

boost::asio::awaitable<void> watch(StatusBoard& board, ClusterStore& store, Logger logger) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  const auto executor = co_await boost::asio::this_coro::executor;
  const auto state = std::make_shared<FailbackWatch>(executor, board, store, std::move(logger));
  const int subscription = board.subscribe([weak = std::weak_ptr(state)] {
    if (const auto alive = weak.lock()) alive->look();
  });
  co_await state->run();
  board.unsubscribe(subscription);
}

}  // namespace spilo::failback
