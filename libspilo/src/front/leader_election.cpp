#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "callbacks.hpp"
#include "config/config_file.hpp"
#include "core/reason.hpp"
#include "environment.hpp"
#include "handle.hpp"
#include "runtime/named_election.hpp"
#include "shown.hpp"
#include "spilo/election.hpp"
#include "spilo/open_store.hpp"
#include "worker.hpp"

namespace spilo {

using namespace std::chrono_literals;

namespace {

Expected<config::StoreOptions> store_options(const std::string& store) {
  if (store.contains("://")) return front::expected_of(config::parse_store_url(store));
#ifdef SPILO_ELECTION_ONLY
  return Failure{Code::unsupported,
                 "the store must be a URL such as etcd3://10.0.0.1:2379; to read a file, which "
                 "TLS needs, build this program without SPILO_ELECTION_ONLY"};
#else
  const auto readable = config::check_config_file(store);
  // "10.0.0.1:2379" is probably a URL that lacks its scheme.
  if (!readable && (store.empty() || store.contains(':')))
    return Failure{Code::not_found,
                   fmt::format("the store \"{}\" is neither a file nor a URL such as "
                               "sqlite:///var/lib/app.db or etcd3://10.0.0.1:2379",
                               store)};
  if (!readable) return front::failure_of(readable.error());
  auto loaded = config::load_ctl({store}, front::environment());
  if (!loaded.config) return front::failure_of(loaded.problems);
  return std::move(loaded.config->store);
#endif
}

}  // namespace

struct LeaderElection::Handle : front::Handle {};

struct LeaderElection::Impl {
  enum class Phase { opened, started, stopped };
  struct State {
    Phase phase = Phase::opened;
    std::uint64_t token = 0;
    TimePoint until{};
    TimePoint work_until{};  // when a hold ends without a renewal
    std::stop_source hold{std::nostopstate};
    std::uint64_t hold_token = 0;
    int resignations = 0;  // running calls of resign()
  };

  ~Impl() { worker.close(); }

  // ---- on the worker's thread -------------------------------------------------------------------
  Async<void> open(StoreRequest request, std::string self, Duration ttl) {
    auto opened = open_store(worker.executor(), worker.clock(), request);
    if (opened.has_error()) co_return opened.error();
    store = std::move(*opened);
    const auto options = named_election(self, ttl, store.store->limits());
    if (options.has_error()) co_return options.error();
    Election::Listener listener;
    listener.acquired = [this](std::uint64_t token) { tell(Event::acquired, token); };
    listener.renewed = [this](TimePoint) { show(false); };
    listener.at_risk = [this](TimePoint) { tell(Event::at_risk, *election->token()); };
    listener.lost = [this](std::uint64_t token, const std::string&) { tell(Event::lost, token); };
    listener.leader = [this](const NodeName& holder) {
      if (*on_leader) callbacks.post([to = on_leader, holder] { (*to)(holder.str()); });
    };
    election.emplace(worker.executor(), *store.store, worker.clock(), *options, listener);
    co_return Result<void>();
  }

  void show(bool at_risk) {
    shown.change([&](State& state) {
      state.token = election->token().value_or(0);
      state.until = election->deadline();
      state.work_until = at_risk ? TimePoint{} : state.until - left(state) / 3;
    });
  }

  void tell(Event event, std::uint64_t token) {
    show(event == Event::at_risk);
    if (*on_event) callbacks.post([to = on_event, event, token] { (*to)(event, token); });
  }

  boost::asio::awaitable<void> run() {
    running = true;
    if (!*on_leader) election->wait_in_line();
    const auto ended = co_await election->run();  // open() has ruled its errors out
    (void)ended;
    running = false;
  }

  Error of_store(const Error& error) const {
    return error.in(store.description).because(reason_of_store(error));
  }

  Async<std::string> leader(TimePoint deadline) {
    const auto snapshot = co_await store.store->read(dcs::Freshness::linearizable, deadline);
    if (snapshot.has_error()) co_return of_store(snapshot.error());
    const auto* entry = snapshot->find(election_key);
    if (entry == nullptr) co_return std::string();
    co_return entry->value;
  }

  Async<void> resign(TimePoint deadline) {
    // Without this check, the key of an earlier process with our name would be deleted.
    if (!election->token() && !resigning) co_return Result<void>();
    resigning = true;
    const auto released = co_await election->resign(deadline);
    resigning = released != Released::yes;
    if (!resigning) co_return Result<void>();
    co_return Error(released == Released::no ? errc::unavailable : errc::ambiguous,
                    store.description + " has not confirmed the release of the lock")
        .because(Reason::store_unavailable);
  }

  // The end of the session deletes the key if it is ours.
  Async<void> leave(TimePoint deadline) {
    auto& clock = worker.clock();
    election->stop();
    while (running) {
      const bool slept = co_await sleep_until(clock, clock.now() + 1ms);
      if (!slept) co_return Error(errc::cancelled);
    }
    const auto ended = co_await store.store->end_session(deadline);
    if (ended.has_error()) co_return of_store(ended.error());
    co_return ended;
  }

  // ---- on any thread ----------------------------------------------------------------------------
  Duration left(const State& state) const {
    return std::max(state.until - worker.clock().now(), Duration{});
  }

  std::uint64_t token(const State& state) const {
    return state.phase == Phase::started && left(state) > Duration{} ? state.token : 0;
  }

  // The token if work may go on, else 0.
  std::uint64_t token_for_work(const State& state) const {
    return state.resignations == 0 && worker.clock().now() < state.work_until ? token(state) : 0;
  }

  // Waits until `token_in` gives a token.
  Expected<std::uint64_t> await(std::uint64_t (Impl::*token_in)(const State&) const,
                                TimeLimit limit,
                                const Handle& handle);

  // All holds of a grant share one source until it is stopped.
  Hold hold_of(std::uint64_t grant) {
    std::stop_source outdated(std::nostopstate);
    Hold out{grant, {}};
    shown.change([&](State& state) {
      const bool is_current = token_for_work(state) == grant;
      if (!is_current) {
        outdated = std::stop_source();
        out.ended = outdated.get_token();
        return;
      }
      if (state.hold_token != grant || state.hold.stop_requested()) {
        outdated = std::exchange(state.hold, std::stop_source());
        state.hold_token = grant;
        alarms.post([this, grant, source = state.hold] { end_in_time(grant, source); });
      }
      out.ended = state.hold.get_token();
    });
    outdated.request_stop();
    return out;
  }

  // Reads the clock, so the work ends even if the worker's thread hangs. The waits are short, because
  // their timer stands still while the machine is suspended.
  void end_in_time(std::uint64_t grant, std::stop_source source) const {
    // resign() and stop() end the hold themselves, so that its callbacks run before the release.
    const auto is_over = [&](const State& state) {
      return state.token != grant || worker.clock().now() >= state.work_until ||
             source.stop_requested();
    };
    for (auto state = shown.get(); !is_over(state);)
      state = shown.wait(std::min<Duration>(state.work_until - worker.clock().now(), 1s), is_over);
    source.request_stop();  // a stop_callback can destroy this object
  }

  // Call this before the lock is given up.
  void end_hold() {
    shown.get().hold.request_stop();
    shown.wake();
  }

  Expected<void> stop(TimeLimit limit, const std::atomic<bool>* cancelled = nullptr) {
    shown.change([](State& state) { state.phase = Phase::stopped; });
    end_hold();
    // This also happens if the call below is given up before it begins.
    worker.post([this] { election->stop(); });
    auto left =
        worker.call<void>(limit, [this](TimePoint deadline) { return leave(deadline); }, cancelled);
    if (left || cancelled == nullptr || !*cancelled) return left;
    return Failure{Code::ambiguous,
                   "the call was cancelled, but the participant has left; its lock is free at the "
                   "latest when the lease expires"};
  }

  void close() {
    callbacks.mute();
    if (shown.get().phase == Phase::started) (void)stop(2s);
    shown.change([](State& state) { state.phase = Phase::stopped; });
    worker.close();
    callbacks.close();
    alarms.close();
  }

  front::Worker worker;
  front::Callbacks callbacks;
  front::Callbacks alarms;  // ends the holds, also while a callback blocks
  front::Shown<State> shown;
  std::shared_ptr<const OnEvent> on_event;
  std::shared_ptr<const OnLeader> on_leader = std::make_shared<const OnLeader>();
  OpenedStore store;
  std::optional<Election> election;
  bool running = false;
  bool resigning = false;  // the store has not confirmed the last release
};

Expected<LeaderElection> LeaderElection::open(const std::string& store,
                                              const std::string& election,
                                              const std::string& self,
                                              std::chrono::milliseconds ttl) try {
  if (election.empty() || election.contains('/'))
    return Failure{Code::invalid_argument, "the election needs a name without a slash"};
  if (self.empty()) return Failure{Code::invalid_argument, "the participant needs a name"};
  auto where = store_options(store);
  if (!where) return where.error();
  StoreRequest request;
  request.options = std::move(*where);
  request.options.scope = Scope(election);
  request.in_crowd = true;
  request.seed = std::hash<std::string>{}(self);
  auto impl = std::make_shared<Impl>();
  const auto opened = impl->worker.call<void>(
      TimeLimit::max(), [state = impl.get(), request, self, ttl](TimePoint) {
        return state->open(request, self, front::span_of(ttl));
      });
  if (!opened) return opened.error();
  return LeaderElection(std::move(impl));
} catch (const std::runtime_error& error) {
  return front::no_resources(error);
}

LeaderElection::LeaderElection(std::shared_ptr<Impl> impl)
    : impl_(std::move(impl)), handle_(std::make_shared<Handle>()) {}
LeaderElection::LeaderElection(LeaderElection&& other) noexcept = default;

LeaderElection& LeaderElection::operator=(LeaderElection&& other) noexcept {
  if (this == &other) return *this;
  if (impl_ && !handle_->is_clone) impl_->close();
  impl_ = std::move(other.impl_);
  handle_ = std::move(other.handle_);
  return *this;
}

LeaderElection::~LeaderElection() {
  if (impl_ && !handle_->is_clone) impl_->close();
}

Expected<void> LeaderElection::on_leader(OnLeader callback) {
  if (!impl_) return front::closed();

  auto next = std::make_shared<const OnLeader>(std::move(callback));
  Expected<void> out = Failure{
      Code::conflict, "set the callback before the election starts", Reason::already_started};
  impl_->shown.change([&](const Impl::State& state) {
    if (state.phase != Impl::Phase::opened) return;
    impl_->on_leader.swap(next);
    out = {};
  });
  return out;
}

void LeaderElection::cancel() const noexcept {
  if (!impl_) return;
  handle_->cancelled = true;
  impl_->shown.wake();
  impl_->worker.wake();
}

LeaderElection LeaderElection::clone() const {
  LeaderElection other(impl_);
  other.handle_->is_clone = true;
  return other;
}

// Each function that waits has its own pointer to the state, because a callback can destroy the
// election meanwhile.
Expected<void> LeaderElection::start(OnEvent on_event) {
  const auto impl = impl_;
  if (!impl) return front::closed();
  Expected<void> out = Failure{Code::conflict,
                               "the election was started or stopped before; open a new one",
                               Reason::already_started};
  // The work is queued under the mutex of `shown`, so a stop is never queued before the start.
  impl->shown.change([&, self = impl.get()](Impl::State& state) {
    if (state.phase != Impl::Phase::opened) return;
    state.phase = Impl::Phase::started;
    self->on_event = std::make_shared<const OnEvent>(std::move(on_event));
    self->callbacks.adopt_signal_mask();
    self->alarms.block_signals();
    self->worker.start([self] { return self->run(); });
    out = {};
  });
  return out;
}

Expected<std::uint64_t> LeaderElection::Impl::await(std::uint64_t (Impl::*token_in)(const State&)
                                                        const,
                                                    TimeLimit limit,
                                                    const Handle& handle) {
  std::uint64_t held = 0;
  const auto state = shown.wait(front::span_of(limit), [&](const State& s) {
    held = (this->*token_in)(s);
    return held != 0 || s.phase != Phase::started || handle.cancelled;
  });
  if (handle.cancelled) return front::cancelled_early();
  if (held != 0) return held;
  if (state.phase == Phase::opened)
    return Failure{Code::invalid_argument, "the election has not begun; call start() first"};
  if (state.phase == Phase::stopped) return Failure{Code::cancelled, "the election was stopped"};
  if (token(state) != 0 && state.resignations > 0)
    return Failure{Code::timed_out, "this participant is giving up the lock"};
  if (token(state) != 0)
    return Failure{Code::timed_out,
                   store.description + " has not renewed the lease in time, so it may soon expire",
                   Reason::store_unavailable};
  const auto holder = worker.call<std::string>(
      0ms, [this](TimePoint now) { return leader(now + 500ms); }, &handle.cancelled);
  if (handle.cancelled) return front::cancelled_early();
  if (!holder) {
    const auto reason = holder.error().reason;
    return Failure{Code::timed_out,
                   "no lock: " + holder.error().message,
                   is_general(reason) ? Reason::timed_out : reason};
  }
  if (holder->empty())
    return Failure{Code::timed_out, "the lock is free, but this participant has not got it yet"};
  return Failure{Code::timed_out, *holder + " holds the lock", Reason::lock_held};
}

Expected<std::uint64_t> LeaderElection::wait_for_lock(TimeLimit limit) const {
  const auto impl = impl_;
  const auto handle = handle_;
  if (!impl) return front::closed();
  return impl->await(&Impl::token, limit, *handle);
}

Expected<LeaderElection::Hold> LeaderElection::hold(TimeLimit limit) const {
  const auto impl = impl_;
  const auto handle = handle_;
  if (!impl) return front::closed();
  const auto token = impl->await(&Impl::token_for_work, limit, *handle);
  if (!token) return token.error();
  return impl->hold_of(*token);
}

std::uint64_t LeaderElection::token() const {
  return impl_ ? impl_->token(impl_->shown.get()) : 0;
}

std::chrono::milliseconds LeaderElection::time_left() const {
  if (!impl_) return 0ms;
  const auto state = impl_->shown.get();
  if (impl_->token(state) == 0) return 0ms;
  return std::chrono::floor<std::chrono::milliseconds>(impl_->left(state));
}

Expected<std::string> LeaderElection::leader(TimeLimit limit) const {
  const auto impl = impl_;
  const auto handle = handle_;
  if (!impl) return front::closed();
  auto holder = impl->worker.call<std::string>(
      limit,
      [self = impl.get()](TimePoint deadline) { return self->leader(deadline); },
      &handle->cancelled);
  if (handle->cancelled) return front::cancelled_early();  // a read changes nothing
  return holder;
}

Expected<void> LeaderElection::resign(TimeLimit limit) {
  const auto impl = impl_;
  const auto handle = handle_;
  if (!impl) return front::closed();
  if (handle->cancelled) return front::cancelled_early();

  const auto self = impl.get();
  self->shown.change([](Impl::State& state) { ++state.resignations; });
  self->end_hold();
  auto released = self->worker.call<void>(
      limit, [self](TimePoint deadline) { return self->resign(deadline); }, &handle->cancelled);
  // A call that was given up can have begun. The worker's thread drops the token before this runs.
  self->worker.post(
      [self] { self->shown.change([](Impl::State& state) { --state.resignations; }); });
  return released;
}

Expected<void> LeaderElection::stop(TimeLimit limit) {
  const auto impl = impl_;
  const auto handle = handle_;
  if (!impl) return front::closed();
  if (handle->cancelled) return front::cancelled_early();

  const auto deadline = impl->worker.deadline(limit);
  auto ended = impl->stop(limit, &handle->cancelled);
  handle->flush(impl->callbacks, impl->worker, deadline);
  return ended;
}

}  // namespace spilo
