#include "program.hpp"

#include <poll.h>
#include <signal.h>

#include "spilo/model/codec.hpp"

namespace example {

using namespace std::chrono_literals;
using namespace spilo;
using ha::TaskKind;

namespace {

// The identifier of the data, which must be the same on all nodes of a cluster. There is no data
// here, so it can be any number.
constexpr const char* system_id = "7000000000000000001";

}  // namespace

Program::Program(boost::asio::any_io_executor executor,
                 Clock& clock,
                 int lock,
                 std::vector<std::string> command)
    : clock_(clock), lock_(lock), command_(std::move(command)), keeper_end_(std::move(executor)) {}

// ---- spilo::Guard -------------------------------------------------------------------------------

Result<void> Program::hold_until(TimePoint deadline) {
  keeper_.hold_until(deadline);
  return {};
}

Result<void> Program::hold_no_longer_than(TimePoint limit) {
  const auto deadline = keeper_.deadline();
  return deadline == TimePoint{} || deadline > limit ? hold_until(limit) : Result<void>();
}

Result<void> Program::stand_down() {
  keeper_.stand_down();
  return {};
}

// ---- spilo::Postgres ----------------------------------------------------------------------------

Async<NodeView> Program::observe(TimePoint) {
  NodeView view;
  view.observed_at = clock_.now();
  if (!is_member_) co_return view;  // no data
  view.data_dir = NodeView::DataDir::initialized;
  view.system_id = SystemId(system_id);
  view.timeline = view.control_timeline = TimelineId{1};
  view.flushed = view.received = view.replayed = view.checkpoint_end = Lsn{1};
  if (leads_) {
    view.role = NodeView::Role::primary;
    view.process = keeper_.runs()      ? NodeView::Process::running
                   : stopped_in_order_ ? NodeView::Process::stopped
                                       : NodeView::Process::crashed;
    view.control_state = stopped_in_order_ && !keeper_.runs() ? "shut down" : "in production";
    view.postmaster_pid = keeper_.runs() ? keeper_.program() : 0;
  } else {
    view.role = NodeView::Role::replica;
    view.process = follows_ ? NodeView::Process::running : NodeView::Process::stopped;
    view.control_state = "in archive recovery";
    view.upstream = upstream_;
    view.streaming = !upstream_.empty();
  }
  co_return view;
}

Async<void> Program::perform(ha::Task task) {
  Result<void> done;
  switch (task.kind) {
    case TaskKind::start:
      if (task.as_primary)
        done = co_await start();
      else
        follow(task);
      break;
    case TaskKind::bootstrap:
    case TaskKind::promote:
      done = co_await start();
      break;
    case TaskKind::restart:
      done = co_await stop(5s);
      if (done.has_value() && leads_) done = co_await start();
      break;
    case TaskKind::stop:
      done = co_await stop(5s);
      break;
    case TaskKind::clone:
    case TaskKind::rejoin:
    case TaskKind::follow:
      follow(task);
      break;
    case TaskKind::reload:
      break;
  }
  co_return done;
}

Result<void> Program::kill_now() {
  if (!keeper_.runs()) return {};
  keeper_.signal(SIGKILL);
  pollfd ended{keeper_end_.native_handle(), POLLIN, 0};
  const bool gone = ::poll(&ended, 1, 1000) == 1;
  if (!gone) return Error(errc::timed_out, "the program is still there a second after SIGKILL");
  keeper_ended();
  return {};
}

Async<void> Program::start() {
  if (clock_.now() >= may_run_until_)
    co_return Error(errc::session_lost, "start: the lease has expired");
  const auto end = keeper_.start({.words = command_, .lock = lock_});
  if (end.has_error()) co_return end.error();
  is_member_ = leads_ = true;
  follows_ = stopped_in_order_ = false;
  keeper_end_.assign(*end);
  keeper_end_.async_wait(boost::asio::posix::stream_descriptor::wait_read,
                         [this](boost::system::error_code ec) {
                           if (!ec) keeper_ended();
                         });
  while (keeper_.program() == 0 && keeper_.runs()) {
    const bool waited = co_await sleep_until(clock_, clock_.now() + 5ms);
    if (!waited) break;
  }
  if (keeper_.program() == 0) co_return Error(errc::command_failed, "it did not start");
  co_return Result<void>();
}

Async<void> Program::stop(Duration patience) {
  if (keeper_.runs()) keeper_.signal(SIGTERM);
  const TimePoint limit = clock_.now() + patience;
  while (keeper_.runs()) {
    if (clock_.now() >= limit) keeper_.signal(SIGKILL);
    const bool waited = co_await sleep_until(clock_, clock_.now() + 5ms);
    if (!waited) co_return Error(errc::cancelled, "the stop was cancelled");
  }
  stopped_in_order_ = true;
  follows_ = false;
  co_return Result<void>();
}

void Program::follow(const ha::Task& task) {
  leads_ = false;
  is_member_ = follows_ = true;
  const auto at = codec::parse_conn_url(task.upstream.conn_url);
  upstream_ = at ? codec::to_text(*at) : "";
}

void Program::keeper_ended() {
  if (!keeper_.runs()) return;
  boost::system::error_code ignored;
  keeper_end_.close(ignored);
  keeper_.finish();
  if (wake_) wake_();
}

}  // namespace example
