#include "runtime/supervisor.hpp"

#include <algorithm>
#include <boost/asio/associated_cancellation_slot.hpp>
#include <boost/asio/post.hpp>
#include <boost/asio/this_coro.hpp>
#include <deque>
#include <map>
#include <utility>

#include "core/assert.hpp"
#include "detach.hpp"
#include "fencing.hpp"
#include "leader_prober.hpp"
#include "model/upgrade.hpp"
#include "node_log.hpp"
#include "peer_effects.hpp"
#include "postgres_effects.hpp"
#include "public_status.hpp"
#include "runtime/call_set.hpp"
#include "runtime/lease_keeper.hpp"
#include "runtime/signal.hpp"
#include "runtime/with_deadline.hpp"
#include "store_effects.hpp"

namespace spilo {

using namespace std::chrono_literals;
using boost::asio::awaitable;

// An actor: it queues events and processes them one after the other. Each action runs as a separate
// call, which posts an event when it ends. The actor never waits for such a call.
struct Supervisor::Impl : std::enable_shared_from_this<Supervisor::Impl> {
  Impl(Ports p, ha::Identity identity, Logger log)
      : ports(p), machine(std::move(identity)), logger(std::move(log)) {}

  // ---- the mailbox ------------------------------------------------------------------------------
  void post(ha::Event event) {
    if (finished) return;
    mailbox.push_back(std::move(event));
    if (!executor || draining) return;
    draining = true;
    boost::asio::post(*executor, [weak = weak_from_this()] {
      if (const auto self = weak.lock()) self->drain();
    });
  }

  void drain() {
    draining = false;
    // Process only the events that are in the queue now. Events that are added meanwhile wait for
    // the next round, so that other handlers of the executor can run in between.
    for (auto left = mailbox.size(); left > 0 && !mailbox.empty() && !finished; --left) {
      auto event = std::move(mailbox.front());
      mailbox.pop_front();
      step(std::move(event));
    }
  }

  void step(ha::Event event) {
    const auto name = ha::name_of(event);
    if (std::holds_alternative<ha::IdentityChanged>(event)) parts->fencing.note_reload();
    if (std::holds_alternative<ha::LeaseRenewed>(event)) renewed_at = ports.clock.now();
    auto decision = machine.step(ports.clock.now(), ports.clock.wall_now(), std::move(event));
    keeper->set_ttl(ha::timing(machine.identity(), machine.facts()).ttl);
    keeper->set_margin(machine.facts().watchdog_margin);
    keeper->set_needed(ha::needs_session(machine.identity(), machine.facts(), machine.memory()));
    keeper->set_suspended(ha::blocks_lock(machine.identity(), machine.facts()));
    // Update the guard's deadline before any action starts. Otherwise a server could begin to
    // accept writes without a deadline.
    parts->fencing.update();
    if (observer) observer(machine, name, decision);
    parts->log.report(name, decision);
    for (auto& effect : decision.effects) {
      if (finished) break;
      std::visit([this](const auto& e) { perform(e); }, effect);
    }
    if (!finished) parts->prober.update();
    keep_memory();
    parts->log.tell_shared_addresses();
    publish(decision);
    arm(decision.wake_at);
  }

  // Stores in the data directory what the next agent must know. Repeats an attempt only after the next
  // observation, which shows whether the attempt was successful.
  void keep_memory() {
    const auto* wanted = ha::memory_to_store(machine.facts(), machine.memory());
    if (wanted == nullptr) return;
    const bool tried = machine.facts().node->observed_at <= remembered_at;
    if (tried && *wanted == remembered) return;
    remembered = *wanted;
    remembered_at = ports.clock.now();
    ports.postgres.remember(*wanted);
  }

  // ---- time -------------------------------------------------------------------------------------
  void arm(TimePoint at) {
    if (finished || (timer_armed && timer_at == at)) return;
    timer_at = at;
    const auto round = ++timer_round;
    timer_armed = true;
    timer_cancel.emit(boost::asio::cancellation_type::terminal);
    ports.clock.async_wait(
        at,
        boost::asio::bind_cancellation_slot(
            timer_cancel.slot(), [weak = weak_from_this(), round](boost::system::error_code ec) {
              const auto self = weak.lock();
              if (!self || ec || self->timer_round != round) return;
              self->timer_armed = false;
              self->post(ha::Woke{});
            }));
  }

  void publish(const ha::Decision& decision) {
    ports.board.publish(
        make_public_status(machine, decision, ports.postgres.progress(), ++version));
  }

  // ---- effects ----------------------------------------------------------------------------------
  // Passes an effect, which is an action that the machine has decided, to the part that performs
  // it.
  void perform(const auto& e) {
    if constexpr (requires { parts->store.perform(e); })
      parts->store.perform(e);
    else if constexpr (requires { parts->postgres.perform(e); })
      parts->postgres.perform(e);
    else if constexpr (requires { parts->peers.perform(e); })
      parts->peers.perform(e);
    else
      parts->fencing.perform(e);
  }

  void perform(const ha::Warn& e) { logger.warning("{}", e.text); }

  void perform(const ha::Reply& e) {
    const auto pending = questions.find(e.request);
    if (pending == questions.end()) return;
    pending->second->answer = e;
    pending->second->signal.notify();
    questions.erase(pending);
  }

  void perform(const ha::Exit& e) {
    const auto level = e.status == 0 ? LogLevel::info : LogLevel::critical;
    if (e.status != upgrade::yields) logger.log(level, "exit {}: {}", e.status, e.why);
    finish(e.status, e.end_session);
  }

  // ---- start and end ----------------------------------------------------------------------------
  void begin(boost::asio::any_io_executor ex) {
    executor = ex;
    calls = std::make_shared<CallSet>(
        ex,
        [](std::exception_ptr failure) {
          assertion_failed(
              "no exception crosses a port", __FILE__, __LINE__, describe_exception(failure));
        },
        [this] {
          if (finished) done->notify();
        });
    done = std::make_unique<Signal>(ex);
    keeper = std::make_unique<LeaseKeeper>(
        ex,
        ports.store,
        ports.clock,
        machine.identity().timing.ttl,
        LeaseKeeper::Listener{[this](dcs::Lease lease) {
                                post(ha::LeaseRenewed{std::move(lease.session), lease.valid_until});
                              },
                              [this](Error error) { post(ha::RenewalFailed{std::move(error)}); },
                              [this](Error error) { post(ha::SessionLost{std::move(error)}); }});
    const SupervisorContext context{
        ports, machine, logger, [this](ha::Event event) { post(std::move(event)); }, calls};
    parts = std::make_unique<Parts>(context, ex, *keeper);
    ports.postgres.on_change([weak = weak_from_this()] {
      if (const auto self = weak.lock()) self->post(ha::PostgresChanged{});
    });
    ports.guard.on_death([weak = weak_from_this()] {
      if (const auto self = weak.lock()) self->post(ha::GuardDied{});
    });
    calls->start(keeper->run());
    calls->start(parts->store.watch());
    post(ha::Woke{});
  }

  Result<void> try_detach() {
    if (finished || !executor) return Error(errc::unavailable, "the agent is starting or ending");
    if (auto quiet = check_detach(machine, *ports.board.get()); !quiet) return quiet;
    if (!mailbox.empty()) return Error(errc::unavailable, "the agent is busy");

    // The next agent gets nearly a whole lease.
    const auto now = ports.clock.now();
    const auto ttl = ha::timing(machine.identity(), machine.facts()).ttl;
    if (machine.facts().session.empty() || now > renewed_at + ttl / 20) {
      keeper->ask_now();
      return Error(errc::unavailable, "the store has not renewed the lease yet");
    }

    const auto deadline = ports.guard.deadline();
    if (deadline == TimePoint{})
      logger.info("detaching from PostgreSQL");
    else
      logger.info(
          "detaching from PostgreSQL; the guard kills it unless an agent is back in {:.1f}s",
          in_seconds(deadline - now));
    finish(0, false);
    return {};
  }

  void finish(int exit_status, bool end_session) {
    if (finished) return;
    finished = true;
    outcome = exit_status;
    must_end_session = end_session;
    for (auto& [id, question] : questions) question->signal.notify();
    questions.clear();
    timer_cancel.emit(boost::asio::cancellation_type::terminal);
    calls->cancel_all();
    done->notify();
  }

  Ports ports;
  ha::Machine machine;
  Logger logger;
  std::optional<boost::asio::any_io_executor> executor;
  std::shared_ptr<CallSet> calls;
  std::unique_ptr<LeaseKeeper> keeper;
  std::unique_ptr<Signal> done;
  std::vector<std::shared_ptr<Signal>> refreshes;  // one for each call of refresh() that waits
  struct Parts {
    Parts(const SupervisorContext& context,
          boost::asio::any_io_executor executor,
          LeaseKeeper& lease_keeper)
        : log(context),
          fencing(context),
          store(context, std::move(executor), lease_keeper),
          postgres(context),
          peers(context),
          prober(context) {}
    NodeLog log;
    Fencing fencing;
    StoreEffects store;
    PostgresEffects postgres;
    PeerEffects peers;
    LeaderProber prober;
  };
  std::unique_ptr<Parts> parts;  // null until the supervisor runs
  std::deque<ha::Event> mailbox;
  bool draining = false;
  bool finished = false;
  bool must_end_session = false;
  int outcome = 0;
  TimePoint renewed_at{};  // when the store has last answered a renewal

  boost::asio::cancellation_signal timer_cancel;
  TimePoint timer_at{};
  std::uint64_t timer_round = 0;
  bool timer_armed = false;

  ClusterMemory remembered;  // the last value that keep_memory() has passed on, and when
  TimePoint remembered_at{};
  std::uint64_t version = 0;
  Observer observer;

  struct Question {
    explicit Question(const boost::asio::any_io_executor& ex) : signal(ex) {}
    Signal signal;
    ha::Reply answer{.status = 503, .text = "the agent is stopping"};
  };
  std::map<std::uint64_t, std::shared_ptr<Question>> questions;
  std::uint64_t next_question = 0;

  std::shared_ptr<Question> ask(std::uint64_t& id) {
    id = ++next_question;
    auto question = std::make_shared<Question>(*executor);
    questions.emplace(id, question);
    return question;
  }
};

Supervisor::Supervisor(Ports ports, ha::Identity identity, Logger logger)
    : impl_(std::make_shared<Impl>(ports, std::move(identity), std::move(logger))) {}

Supervisor::~Supervisor() {
  // run() has completed, or its frames were destroyed with the executor. From now on no call is
  // allowed to use the ports.
  impl_->finished = true;
  if (impl_->calls) impl_->calls->abandon();
  if (impl_->done) impl_->done->abandon();
  // A coroutine that still waits for an answer keeps this state alive, and the state keeps the
  // coroutine's question alive. Break this cycle, or neither would ever be destroyed.
  for (const auto& [id, question] : std::exchange(impl_->questions, {})) question->signal.abandon();
  for (const auto& refresh : std::exchange(impl_->refreshes, {})) refresh->abandon();
}

void Supervisor::post(ha::Event event) {
  impl_->post(std::move(event));
}
Result<void> Supervisor::try_detach() {
  return impl_->try_detach();
}
void Supervisor::observe(Observer observer) {
  impl_->observer = std::move(observer);
}

Async<int> Supervisor::run() {
  const auto impl = impl_;
  auto executor = co_await boost::asio::this_coro::executor;
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  impl->begin(executor);
  bool told = co_await impl->done->wait();
  if (!told) {
    // run() was cancelled. Leave the server running and the keys in the store, so that the next
    // agent can take them over.
    impl->finish(0, false);
    co_await boost::asio::this_coro::reset_cancellation_state();
    co_await boost::asio::this_coro::throw_if_cancelled(false);
  }
  while (!impl->calls->idle()) {
    co_await impl->done->wait();
  }
  if (impl->must_end_session) {
    auto ended = co_await impl->ports.store.end_session(impl->ports.clock.now() + 2s);
    if (ended.has_error())
      impl->logger.warning("the session was not ended, it will expire: {}", ended.error().text());
  }
  co_return impl->outcome;
}

Async<ha::Reply> Supervisor::serve(ha::OperatorRequest request) {
  const auto impl = impl_;
  if (impl->finished || !impl->executor)
    co_return Error(errc::unavailable, "the supervisor does not run");
  std::uint64_t id = 0;
  const auto question = impl->ask(id);
  request.id = id;
  impl->post(ha::OperatorAsked{std::move(request)});
  const bool answered = co_await question->signal.wait();
  if (!answered) co_return Error(errc::cancelled, "waiting for the answer to a request");
  co_return question->answer;
}

Async<std::pair<int, std::string>> Supervisor::hear_failsafe(FailsafeQuestion heard) {
  const auto impl = impl_;
  if (impl->finished || !impl->executor)
    co_return Error(errc::unavailable, "the supervisor does not run");
  const auto question = impl->ask(heard.request);
  impl->post(ha::FailsafeHeard{std::move(heard)});
  const bool answered = co_await question->signal.wait();
  if (!answered) co_return Error(errc::cancelled, "waiting for the answer to a leader");
  co_return std::pair(question->answer.status, question->answer.text);
}

namespace {
Async<bool> wait_for_observation(std::shared_ptr<Signal> changed,
                                 StatusBoard& board,
                                 TimePoint since) {
  while (true) {
    const auto status = board.get();
    if (status->node && status->node->observed_at >= since) co_return true;
    if (!co_await changed->wait()) co_return Error(errc::cancelled);
  }
}
}  // namespace

awaitable<void> Supervisor::refresh(Duration age, TimePoint deadline) {
  const auto impl = impl_;
  const auto status = impl->ports.board.get();
  const auto now = impl->ports.clock.now();
  if (impl->finished || !impl->executor) co_return;
  if (status->node && status->node->observed_at + age >= now) co_return;
  const auto changed = std::make_shared<Signal>(*impl->executor);
  const int subscription = impl->ports.board.subscribe([changed] { changed->notify(); });
  impl->refreshes.push_back(changed);
  impl->post(ha::ObservationAsked{});
  auto waiting = wait_for_observation(changed, impl->ports.board, now);
  const auto ignored = co_await with_deadline(impl->ports.clock, deadline, std::move(waiting));
  (void)ignored;
  std::erase(impl->refreshes, changed);
  impl->ports.board.unsubscribe(subscription);
}

}  // namespace spilo
