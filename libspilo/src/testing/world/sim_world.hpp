// A deterministic world with virtual time and any number of simulated processes ("nodes"). A seed
// decides the order in which they run.
//
// The code under test is ordinary Asio code. It gets a node's executor (any_io_executor) and a
// node's Clock, and does not know of the simulation. Nothing runs in parallel and nothing waits for
// real time, so an hour passes in milliseconds. Equal seeds give equal runs with every compiler;
// hash() proves it.
//
//   SimWorld world(42);
//   const NodeId n1 = world.add_node("n1");
//   asio::co_spawn(world.executor(n1), my_agent(world.clock(n1)), rethrow);
//   world.run_for(10s);
//   world.pause(n1, 30s);    // a frozen process: it runs nothing, but its timers expire
//   world.run_for(60s);
//   world.crash(n1);         // destroys all that it had queued or awaited
//
// Single-threaded. The world must outlive everything that runs on it. Objects that simulated
// processes refer to must live until the world is destroyed, or until a crash() of the node.
#pragma once

#include <boost/asio/any_completion_handler.hpp>
#include <boost/asio/any_io_executor.hpp>
#include <boost/asio/execution.hpp>
#include <boost/asio/execution_context.hpp>
#include <boost/system/error_code.hpp>
#include <compare>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "spilo/core/time.hpp"
#include "spilo/ports/clock.hpp"
#include "testing/world/rng.hpp"

namespace spilo::testing {

// A simulated process of one SimWorld.
enum class NodeId : std::uint32_t {};
constexpr std::size_t to_index(NodeId node) noexcept {
  return static_cast<std::size_t>(node);
}

class SimWorld;

// The executor of one node. It runs a function inline only if this is requested (blocking.possibly)
// and the same node is running, as an io_context does. Asio's own code relies on this.
class SimExecutor {
 public:
  SimExecutor(SimWorld& world, NodeId node, bool may_run_inline = true) noexcept
      : world_(&world), node_(node), inline_(may_run_inline) {}

  SimWorld& query(boost::asio::execution::context_t) const noexcept { return *world_; }
  boost::asio::execution::blocking_t query(boost::asio::execution::blocking_t) const noexcept {
    if (inline_) return boost::asio::execution::blocking.possibly;
    return boost::asio::execution::blocking.never;
  }
  SimExecutor require(boost::asio::execution::blocking_t::never_t) const noexcept {
    return SimExecutor(*world_, node_, false);
  }
  SimExecutor require(boost::asio::execution::blocking_t::possibly_t) const noexcept {
    return SimExecutor(*world_, node_, true);
  }
  template <class F>
  void execute(F function) const;

  friend bool operator==(const SimExecutor& a, const SimExecutor& b) noexcept {
    return a.world_ == b.world_ && a.node_ == b.node_ && a.inline_ == b.inline_;
  }
  friend bool operator!=(const SimExecutor& a, const SimExecutor& b) noexcept { return !(a == b); }

 private:
  SimWorld* world_;
  NodeId node_;
  bool inline_;
};

// The clocks of one node: a monotonic one that runs slightly too fast or too slow, and a wall clock
// that can also be wrong or jump.
class SimClock final : public Clock {
 public:
  SimClock(SimWorld& world, NodeId node) noexcept : world_(world), node_(node) {}
  SimClock(const SimClock&) = delete;
  SimClock& operator=(const SimClock&) = delete;

  TimePoint now() const noexcept override;
  WallTime wall_now() const noexcept override;
  void async_wait(
      TimePoint at,
      boost::asio::any_completion_handler<void(boost::system::error_code)> done) override;

  // The monotonic clock gains (or loses) this many parts in a million from now on. Pending waits
  // are moved accordingly.
  void set_drift(int parts_per_million);
  void step_wall(std::chrono::milliseconds by) noexcept { wall_offset_ += by; }
  // Convert between this clock's time and the world's time. to_world() rounds up: at the time that
  // it returns, this clock shows `local` or later.
  TimePoint to_local(TimePoint world) const noexcept;
  TimePoint to_world(TimePoint local) const noexcept;

 private:
  friend class SimWorld;
  SimWorld& world_;
  NodeId node_;
  int ppm_ = 0;
  TimePoint anchor_world_{};
  TimePoint anchor_local_{};
  std::chrono::milliseconds wall_offset_{0};
};

class SimWorld : public boost::asio::execution_context {
 public:
  using Handler = boost::asio::any_completion_handler<void(boost::system::error_code)>;
  // Identifies a pending wait or event. Ordered by time, then by age.
  struct WaitId {
    TimePoint at{};
    std::uint64_t sequence = 0;
    auto operator<=>(const WaitId&) const = default;
  };

  explicit SimWorld(std::uint64_t seed);
  ~SimWorld();
  SimWorld(const SimWorld&) = delete;
  SimWorld& operator=(const SimWorld&) = delete;

  // ---- nodes ----
  NodeId add_node(std::string name);
  const std::string& name(NodeId node) const { return at(node).name; }
  SimExecutor executor(NodeId node) noexcept { return SimExecutor(*this, node); }
  SimClock& clock(NodeId node) { return *at(node).clock; }

  // Freezes the process: it runs nothing for this time, while its timers expire and answers arrive.
  // If there are several pauses, the longest one counts.
  void pause(NodeId node, Duration how_long);
  void resume(NodeId node);
  bool paused(NodeId node) const { return now_ < at(node).paused_until; }
  // Destroys everything that the process had queued or awaited. Its coroutines are unwound, and
  // none of its functions runs any more. The node must not call this itself: schedule it with at()
  // or after().
  void crash(NodeId node);
  bool idle(NodeId node) const;  // nothing queued and nothing awaited

  // ---- time ----
  TimePoint now() const noexcept { return now_; }
  WallTime wall_now() const noexcept;  // the time of a perfect wall clock
  // Runs one function that is ready. If no function is ready, the time moves on to the next event,
  // and all events of that moment happen. Returns false if nothing is left to run.
  bool step();
  // Runs until the time `end`. The time passes even if nothing happens.
  void run_until(TimePoint end);
  void run_for(Duration how_long) { run_until(now_ + how_long); }
  // Runs until the condition holds, but no longer than `at_most`. The condition is checked after
  // every step. Returns whether it holds.
  bool run_until(const std::function<bool()>& condition, Duration at_most);

  // ---- the environment: events that belong to no node and are never paused ----
  WaitId at(TimePoint when, std::function<void()> event);
  WaitId after(Duration delay, std::function<void()> event) {
    return at(now_ + delay, std::move(event));
  }
  bool cancel(WaitId event);  // false if it has already happened

  // ---- waits, with which the simulated ports delay their answers ----
  // `done` runs on `node` at the time `when`, or earlier: after a call of complete(), or with
  // operation_aborted if the wait is cancelled. It always runs from the node's queue and never
  // inline.
  WaitId wait(NodeId node, TimePoint when, Handler done);
  bool complete(WaitId wait, boost::system::error_code ec = {});

  // ---- random numbers and the record of the run ----
  Rng& rng() noexcept { return rng_; }
  std::uint64_t hash() const noexcept { return hash_; }

  // Adds a line to the record of this run. Every line goes into the hash, and to the function that
  // was given to trace_to(). Only the last lines are kept.
  void trace(std::string_view who, std::string_view line);
  void trace_to(std::function<void(std::string_view)> sink) { trace_sink_ = std::move(sink); }
  const std::deque<std::string>& last_lines() const noexcept { return lines_; }
  static constexpr std::size_t lines_kept_max = 200;

  // Reports a broken rule that a checker has found. Only the first reports are kept. The world
  // continues: the caller of run_until() should look at violations() and end the run.
  void violation(std::string text);
  const std::vector<std::string>& violations() const noexcept { return violations_; }

 private:
  friend class SimExecutor;
  friend class SimClock;
  struct Function {
    virtual ~Function() = default;
    virtual void run() = 0;
  };
  template <class F>
  struct FunctionOf final : Function {
    explicit FunctionOf(F&& f) : function(std::move(f)) {}
    void run() override { std::move(function)(); }
    F function;
  };
  struct Node {
    std::string name;
    std::unique_ptr<SimClock> clock;
    std::deque<std::unique_ptr<Function>> ready;
    TimePoint paused_until{};
  };
  struct Wait {
    std::optional<NodeId> node;  // none: an event of the environment
    TimePoint local{};           // for the wait of a node: the time on the node's clock
    Handler handler;
    std::function<void()> event;
  };

  Node& at(NodeId node);
  const Node& at(NodeId node) const;
  bool run_one();
  // When the next event is due, or the next paused node can run. Nothing: all nodes are idle.
  std::optional<TimePoint> next_moment() const;
  bool advance();
  void fire(std::map<WaitId, Wait>::iterator wait, boost::system::error_code ec);
  void move_waits(NodeId node);
  void drain(NodeId node);
  void mix(std::uint64_t value) noexcept { hash_ = (hash_ ^ value) * 0x100000001b3u; }

  Rng rng_;
  Rng order_;
  TimePoint now_{};
  std::uint64_t sequence_ = 0;
  std::vector<std::unique_ptr<Node>> nodes_;
  std::map<WaitId, Wait> waits_;
  std::optional<NodeId> current_;
  std::uint64_t functions_at_this_instant_ = 0;
  std::uint64_t hash_ = 0xcbf29ce484222325u;
  std::deque<std::string> lines_;
  std::function<void(std::string_view)> trace_sink_;
  std::vector<std::string> violations_;
};

template <class F>
void SimExecutor::execute(F function) const {
  if (inline_ && world_->current_ == node_) {
    std::move(function)();
    return;
  }
  world_->at(node_).ready.push_back(std::make_unique<SimWorld::FunctionOf<F>>(std::move(function)));
}

// An answer that is on its way to one waiting node. The environment sets it once, and the node
// waits for it with its own deadline. Both sides hold it by shared_ptr, so either side can be
// destroyed first.
template <class T>
class SimAnswer {
 public:
  SimAnswer(SimWorld& world, NodeId node) : world_(world), node_(node) {}
  // Only the first answer counts.
  void set(T value) {
    if (value_) return;
    value_.emplace(std::move(value));
    if (waiting_) world_.complete(*waiting_);
  }
  bool is_set() const noexcept { return value_.has_value(); }
  T take() { return std::move(*value_); }
  void wait(TimePoint local_deadline, SimWorld::Handler done) {
    auto& clock = world_.clock(node_);
    waiting_ =
        world_.wait(node_, value_ ? world_.now() : clock.to_world(local_deadline), std::move(done));
  }

 private:
  SimWorld& world_;
  NodeId node_;
  std::optional<T> value_;
  std::optional<SimWorld::WaitId> waiting_;
};

enum class Waited { answered, timed_out, cancelled };

namespace detail {
boost::asio::awaitable<Waited> wait_for(std::function<void(SimWorld::Handler)> start);
}

// Waits for the answer until the deadline on the node's clock. An answer that has arrived takes
// precedence over deadline and cancellation.
template <class T>
boost::asio::awaitable<Waited> await_answer(std::shared_ptr<SimAnswer<T>> answer,
                                            TimePoint deadline) {
  const auto start = [&answer, deadline](SimWorld::Handler done) {
    answer->wait(deadline, std::move(done));
  };
  const std::function<void(SimWorld::Handler)> erased(start);
  const Waited how = co_await detail::wait_for(erased);
  co_return answer->is_set() ? Waited::answered : how;
}

}  // namespace spilo::testing
