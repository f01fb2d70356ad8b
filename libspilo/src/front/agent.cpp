#include "spilo/agent.hpp"

#include <fmt/format.h>
#include <unistd.h>

#include <cstdlib>
#include <utility>

#include "agent_source.hpp"
#include "agent_status.hpp"
#include "callbacks.hpp"
#include "config/config_file.hpp"
#include "config/own_tags.hpp"
#include "handle.hpp"
#include "log_relay.hpp"
#include "os/account.hpp"
#include "os/kernel.hpp"
#include "os/spawn.hpp"
#include "runtime/is_cancelled.hpp"
#include "runtime/pause.hpp"
#include "runtime/status_board.hpp"
#include "runtime/supervisor.hpp"
#include "shown.hpp"
#include "spilo/node/log_sink.hpp"
#include "spilo/node/node.hpp"
#include "spilo/open_store.hpp"
#include "standing.hpp"
#include "worker.hpp"

namespace spilo {
namespace {

// What spilod changes in its own process, a library can only ask for.
Expected<void> check_process(bool names_user) {
  if (auto problem = kernel_problem(); !problem.empty())
    return Failure{Code::unsupported, std::move(problem)};
  for (const char* name : {"PGSERVICE", "PGHOSTADDR", "PGTARGETSESSIONATTRS", "PGOPTIONS"})
    if (std::getenv(name) != nullptr)
      return Failure{Code::invalid_argument,
                     fmt::format("the variable {} would change the agent's connections to "
                                 "PostgreSQL; remove it with unsetenv() first",
                                 name)};
  if (!names_user && ::geteuid() == 0)
    return Failure{
        Code::invalid_argument,
        "this process runs as root, and PostgreSQL refuses that. Name the user that owns "
        "the data directory when you open the agent, or run the program as that user"};
  return {};
}

// Whether a read of the store that began at `since` or later has shown the node's present tags.
bool tags_are_published(const PublicStatus& status, TimePoint since) {
  if (!status.cluster || status.cluster->read_started < since) return false;
  const auto* key = status.cluster->member(status.identity.node);
  return key != nullptr &&
         json::dump(published_tags(key->tags)) == json::dump(published_tags(status.identity.tags));
}

}  // namespace

struct Agent::Handle : front::Handle {};

struct Agent::Impl : std::enable_shared_from_this<Impl> {
  enum class Phase { opened, starting, ready, ended };
  struct State {
    Phase phase = Phase::opened;
    front::Standing standing{};
    Expected<void> end;
    std::shared_ptr<const PublicStatus> status = {};
    bool detached = false;
  };

  // ---- on the worker's thread -------------------------------------------------------------------
  // All files are read on this thread, so root follows no link of the user.
  Async<void> prepare(User user, std::string file) {
    if (!user.name.empty()) {
      const auto assumed = assume_account(user.name, user.keep);
      if (assumed.has_error()) co_return assumed;
    }
    if (!file.empty()) {
      const auto readable = config::check_config_file(file);
      if (readable.has_error() && assumed_account() != nullptr &&
          !readable.error().is(errc::not_found))
        co_return Error(errc::invalid_argument,
                        fmt::format("the user `{}` can't read the configuration file {}. Give that "
                                    "user access, or pass the configuration as a text",
                                    user.name,
                                    file));
      if (readable.has_error()) co_return readable;
    }
    try {
      loaded = source.load();
    } catch (const std::exception& error) {
      co_return Error(errc::unavailable, front::no_resources(error).message)
          .because(Reason::no_resources);
    }
    co_return Result<void>();
  }

  boost::asio::awaitable<void> run() {
    make_node();
    const auto status = co_await node->run();
    node.reset();
    log.reset();
    logger = Logger();  // this writes the last lines
    show(front::Standing());
    shown.change([&](State& state) {
      state.phase = Phase::ended;
      if (status.has_error() || *status != 0) state.end = reason;
    });
  }

  void make_node() {
    open_log(loaded.config->log);
    log_problems(loaded);
    // The node gives the reason for its end only to its log.
    const Logger listening(log->threshold(), [this](LogLevel level, std::string_view line) {
      if (level == LogLevel::critical) reason.message = line;
      logger.write(level, line);
    });
    node.emplace(worker.executor(), worker.clock(), with_tags(*loaded.config), listening);
    node->use_store([this](auto executor, Clock& clock, const StoreRequest& request) {
      auto opened = open_store(std::move(executor), clock, request);
      if (opened.has_error()) reason = front::failure_of(opened.error());
      return opened;
    });
    node->on_ready([this] { shown.change([](State& state) { state.phase = Phase::ready; }); });
    node->on_reload_asked([this] { (void)reload(source); });  // it logs its problems
    if (*on_demotion)
      node->before_planned_stop(
          [this](std::string why) { return announce_demotion(std::move(why)); });
    node->board().subscribe([this] {
      const auto status = node->board().get();
      shown.change([&](State& state) { state.status = status; });
      observe(*status);
    });
  }

  void open_log(const config::LogOptions& options) {
    logs_to_file = !options.dir.empty();
    const auto own = log.emplace(options).logger();
    logger = Logger(log->threshold(), [this, own](LogLevel level, std::string_view line) {
      if (relay) relay->write(level, line);
      if (!relay || logs_to_file) own.write(level, line);
    });
  }

  void log_problems(const config::Loaded& read) const {
    for (const auto& problem : read.problems) logger.warning("{}", to_text(problem));
  }

  void observe(const PublicStatus& status) {
    const auto before = shown.get().standing;
    const auto next = before.after(status, worker.clock().now());
    show(next);
    demotion_news.notify();

    if (const auto due = next.read_due(); due && due != before.read_due()) read_store_at(*due);
  }

  void read_store_at(TimePoint due) {
    worker.clock().async_wait(due, [this, due](boost::system::error_code cancelled) {
      if (cancelled || shown.get().standing.read_due() != due) return;
      if (node && node->supervisor() != nullptr) node->supervisor()->post(ha::StoreChanged{});
    });
  }

  void show(const front::Standing& next) {
    if (shown.get().detached) return;  // the server keeps its role

    Role before{};
    shown.change([&](State& state) { before = std::exchange(state.standing, next).role(); });

    const auto role = next.role();
    if (role != before && *on_role)
      callbacks.post([tell = on_role, before, role] { (*tell)(before, role); });
  }

  // A busy server counts as hung after one late answer to the agent, but still serves its clients.
  bool serves_as_leader() {
    const auto status = node->board().get();
    if (!status->holds_lock || !status->node) return false;
    return status->node->running() || status->node->process == NodeView::Process::hung;
  }

  // The node runs on during this wait, and cancels it to fence the server.
  Async<void> announce_demotion(std::string why) {
    auto& clock = worker.clock();
    if (!serves_as_leader()) co_return Result<void>();

    post_demotion(why);
    const auto began = clock.now();
    for (;;) {
      // The result of the wait is not enough: the decision that cancels also brings news.
      const bool cancelled = co_await is_cancelled();
      if (cancelled) co_return Error(errc::cancelled, "the wait for the demotion callback");

      if (unanswered_demotions == 0 || !serves_as_leader() || clock.now() >= began + patience)
        break;
      co_await pause_until(clock, began + patience, demotion_news);
    }

    if (unanswered_demotions > 0 && patience > Duration{})
      logger.warning("the demotion callback has not returned; stopping PostgreSQL all the same");
    co_return Result<void>();
  }

  void post_demotion(const std::string& why) {
    ++unanswered_demotions;
    callbacks.post([self = shared_from_this(), why] {
      (*self->on_demotion)(why);
      self->worker.post([impl = self.get()] {
        --impl->unanswered_demotions;
        impl->demotion_news.notify();
      });
    });
  }

  Async<void> reload_when_asked(front::AgentSource from) { co_return reload(std::move(from)); }

  Result<void> reload(front::AgentSource from) {
    if (!node) return Error(errc::cancelled, "the agent does not run");
    auto read = from.load();
    log_problems(read);
    if (!read.config)
      return Error(errc::invalid_argument, front::failure_of(read.problems).message)
          .because(Reason::invalid_config);

    source = std::move(from);
    logs_to_file = !read.config->log.dir.empty();
    log->reload(read.config->log);
    loaded = std::move(read);
    node->apply(with_tags(*loaded.config));
    return {};
  }

  config::Config with_tags(config::Config config) const {
    for (const auto& problem : config::override_tags(config, tags))
      logger.warning("{}", to_text(problem));
    return config;
  }

  // Returns the time from which each read of the store finds the node with these tags.
  Async<TimePoint> set_tags(json::Value next) {
    if (shown.get().phase == Phase::ended)
      co_return Error(errc::cancelled, "the agent does not run");
    tags = std::move(next);
    if (node) node->apply(with_tags(*loaded.config));

    const auto since = worker.clock().now();
    if (node && node->supervisor() != nullptr) node->supervisor()->post(ha::StoreChanged{});
    co_return since;
  }

  Result<void> try_detach() {
    if (shown.get().detached) return {};
    if (!node) return Error(errc::conflict, "the agent does not run");
    if (!node->config().guard)
      return Error(errc::conflict,
                   "with `guard: off`, nothing would fence a primary without an agent. Pause the "
                   "cluster and stop the agent instead");
    if (node->supervisor() == nullptr)
      return Error(errc::unavailable, "the agent waits for its store, or for a major upgrade");

    auto left = node->supervisor()->try_detach();
    if (left.has_value())
      shown.change([](State& state) {
        state.detached = true;
        state.standing = {};
      });
    return left;
  }

  Async<void> detach(TimePoint deadline, std::shared_ptr<const Handle> handle) {
    auto& clock = worker.clock();
    for (;;) {
      const auto left = try_detach();
      if (left.has_value() || !left.error().is(errc::unavailable)) co_return left;

      const bool slept = co_await sleep_until(clock, clock.now() + std::chrono::milliseconds(10));
      if (!slept || handle->cancelled) co_return Error(errc::cancelled, "the agent runs on");
      if (clock.now() >= deadline)
        co_return Error(errc::timed_out,
                        "the agent has not detached, and runs on: " + left.error().detail());
    }
  }

  // ---- on any thread ----------------------------------------------------------------------------
  // `file` is empty for a text.
  static Expected<Agent> open(front::AgentSource from, const User& user, const std::string& file) {
    auto impl = std::make_shared<Impl>();
    impl->source = std::move(from);
    impl->names_user = !user.name.empty();
    const auto prepared = impl->worker.call<void>(
        TimeLimit::max(),
        [self = impl.get(), user, file](TimePoint) { return self->prepare(user, file); });
    if (!prepared) return prepared.error();
    if (!impl->loaded.config) return front::failure_of(impl->loaded.problems);
    return Agent(std::move(impl));
  }

  // From the start on, the worker's thread reads the callbacks without a mutex.
  Expected<void> before_start(const std::function<void()>& set) {
    Expected<void> out = Failure{
        Code::conflict, "set the callback before the agent starts", Reason::already_started};
    shown.change([&](const State& state) {
      if (state.phase != Phase::opened) return;
      set();
      out = {};
    });
    return out;
  }

  // The work is queued under the mutex of `shown`, so a stop is never queued before the start.
  bool begin(OnRole callback) {
    bool first = false;
    shown.change([&](State& state) {
      first = state.phase == Phase::opened;
      if (!first) return;
      state.phase = Phase::starting;
      on_role = std::make_shared<const OnRole>(std::move(callback));
      callbacks.adopt_signal_mask();
      worker.start([this] { return run(); });
    });
    return first;
  }

  void ask_to_stop() {
    shown.change([](State& state) {
      if (state.phase == Phase::opened) state.phase = Phase::ended;
    });
    worker.start([this] { return stop_node(); });
  }

  boost::asio::awaitable<void> stop_node() {
    if (node) node->stop();
    co_return;
  }

  Expected<void> wait(TimeLimit limit, const Handle& handle, Failure if_cancelled = {}) const {
    const auto state = shown.wait(front::span_of(limit), [&](const State& s) {
      return s.phase == Phase::ended || handle.cancelled;
    });
    if (state.phase == Phase::ended) return state.end;
    if (handle.cancelled) return if_cancelled;
    return Failure{Code::timed_out, "the agent has not ended yet"};
  }

  static Failure ended(const State& state) {
    if (!state.end) return state.end.error();
    return Failure{Code::cancelled,
                   state.detached ? "the agent was detached" : "the agent was stopped"};
  }

  // Waits for the end of the agent, and then for its last callbacks.
  Expected<void> finish(TimePoint deadline, const Handle& handle) {
    const auto left = std::max(deadline - worker.clock().now(), Duration{});
    auto end = wait(std::chrono::ceil<TimeLimit>(left), handle, front::cancelled_late());
    handle.flush(callbacks, worker, deadline);
    if (relay) handle.flush(relay->callbacks(), worker, deadline);
    return end;
  }

  void close() {
    callbacks.mute();
    worker.post([this] {
      patience = {};  // a muted callback never answers
      demotion_news.notify();
    });
    ask_to_stop();
    (void)wait(TimeLimit::max(), Handle());
    worker.close();
    callbacks.close();
    if (!relay) return;

    relay->callbacks().flush(std::chrono::seconds(1));
    relay->callbacks().close();
  }

  front::Worker worker;
  front::Callbacks callbacks;
  front::Shown<State> shown;
  front::AgentSource source;
  bool names_user = false;
  config::Loaded loaded;  // as last read, without `tags`
  json::Value tags;       // of set_tags()
  std::shared_ptr<const OnRole> on_role;
  std::shared_ptr<const OnDemotion> on_demotion = std::make_shared<const OnDemotion>();
  Duration patience{};
  int unanswered_demotions = 0;
  Signal demotion_news{worker.executor()};
  std::unique_ptr<front::LogRelay> relay;  // null without a log callback
  bool logs_to_file = false;
  std::optional<ReloadableLog> log;
  Logger logger;
  Failure reason{Code::command_failed, "the node could not go on; its log has the reason"};
  std::optional<Node> node;
};

Expected<Agent> Agent::open(const std::string& file) {
  return open(file, User());
}

Expected<Agent> Agent::open(const std::string& file, const User& user) try {
  if (file.empty()) return Failure{Code::invalid_argument, "the path of the node's file is empty"};
  return Impl::open(front::AgentSource::file(file), user, file);
} catch (const std::runtime_error& error) {
  return front::no_resources(error);
}

Expected<Agent> Agent::from_text(const std::string& configuration) {
  return from_text(configuration, User());
}

Expected<Agent> Agent::from_text(const std::string& configuration, const User& user) try {
  return Impl::open(front::AgentSource::text(configuration), user, "");
} catch (const std::runtime_error& error) {
  return front::no_resources(error);
}

Agent::Agent(std::shared_ptr<Impl> impl)
    : impl_(std::move(impl)), handle_(std::make_shared<Handle>()) {}
Agent::Agent(Agent&& other) noexcept = default;

Agent& Agent::operator=(Agent&& other) noexcept {
  if (this == &other) return *this;
  if (impl_ && !handle_->is_clone) impl_->close();
  impl_ = std::move(other.impl_);
  handle_ = std::move(other.handle_);
  return *this;
}

Agent::~Agent() {
  if (impl_ && !handle_->is_clone) impl_->close();
}

Expected<void> Agent::on_log(OnLog callback) try {
  if (!impl_) return front::closed();

  auto next = callback ? std::make_unique<front::LogRelay>(std::move(callback)) : nullptr;
  return impl_->before_start([&] { impl_->relay.swap(next); });
} catch (const std::runtime_error& error) {
  return front::no_resources(error);
}

Expected<void> Agent::before_demotion(OnDemotion callback, TimeLimit patience) {
  if (!impl_) return front::closed();
  if (patience > std::chrono::minutes(1))
    return Failure{Code::invalid_argument,
                   "the patience must be at most one minute, because the agent does not replace a "
                   "failed synchronous standby meanwhile"};

  auto next = std::make_shared<const OnDemotion>(std::move(callback));
  return impl_->before_start([&] {
    impl_->on_demotion.swap(next);
    impl_->patience = front::span_of(patience);
  });
}

void Agent::cancel() const noexcept {
  if (!impl_) return;
  handle_->cancelled = true;
  impl_->shown.wake();
  impl_->worker.wake();
}

Agent Agent::clone() const {
  Agent other(impl_);
  other.handle_->is_clone = true;
  return other;
}

// Each function that waits has its own pointer to the state, because a callback can destroy the agent
// meanwhile.
Expected<void> Agent::start(TimeLimit limit, OnRole on_role) {
  const auto impl = impl_;
  const auto handle = handle_;
  if (!impl) return front::closed();
  if (handle->cancelled) return front::cancelled_early();

  host_may_reap() = true;
  if (auto fit = check_process(impl->names_user); !fit) {
    impl->shown.change([&](Impl::State& state) {
      if (state.phase == Impl::Phase::opened) state = {.phase = Impl::Phase::ended, .end = fit};
    });
    return fit;
  }
  if (!impl->begin(std::move(on_role)))
    return Failure{Code::conflict,
                   "the agent was started or stopped before; open a new one",
                   Reason::already_started};
  const auto state = impl->shown.wait(front::span_of(limit), [&](const Impl::State& s) {
    return s.phase != Impl::Phase::starting || handle->cancelled;
  });
  if (state.phase == Impl::Phase::ready) return {};
  if (state.phase == Impl::Phase::ended) return Impl::ended(state);
  if (handle->cancelled) return front::cancelled_late();
  const bool lacks_store = state.status && !state.status->store_problem.empty();
  return Failure{Code::timed_out,
                 "the node is not ready yet, and keeps trying; " +
                     (lacks_store ? "it waits for the store: " + state.status->store_problem
                                  : "its log says what it waits for")};
}

Agent::Role Agent::role() const {
  return impl_ ? impl_->shown.get().standing.role() : Role::none;
}

Agent::Status Agent::status() const {
  if (!impl_) return {};
  const auto state = impl_->shown.get();

  Status out;
  if (state.phase == Impl::Phase::ended || state.detached)
    out.sentence = Impl::ended(state).message;
  else if (state.status)
    out = front::agent_status_of(*state.status, impl_->worker.clock().now());
  else
    out.sentence =
        state.phase == Impl::Phase::opened ? "the agent was not started" : "the agent starts";
  out.role = state.standing.role();
  return out;
}

bool Agent::may_write() const {
  if (!impl_) return false;
  const auto standing = impl_->shown.get().standing;
  return standing.may_write(impl_->worker.clock().now());
}

std::uint64_t Agent::token() const {
  if (!impl_) return 0;
  const auto standing = impl_->shown.get().standing;
  return standing.token(impl_->worker.clock().now());
}

Expected<void> Agent::wait_for(Role role, TimeLimit limit) const {
  const auto impl = impl_;
  const auto handle = handle_;
  if (!impl) return front::closed();
  const auto state = impl->shown.wait(front::span_of(limit), [&](const Impl::State& s) {
    return s.standing.role() == role || s.phase == Impl::Phase::ended || handle->cancelled;
  });
  if (handle->cancelled) return front::cancelled_early();
  if (state.standing.role() == role) return {};
  if (state.phase == Impl::Phase::ended) return Impl::ended(state);
  return Failure{
      Code::timed_out,
      fmt::format("the node's role is {}, not {}", to_text(state.standing.role()), to_text(role))};
}

Expected<void> Agent::wait(TimeLimit limit) const {
  const auto impl = impl_;
  const auto handle = handle_;
  return impl ? impl->wait(limit, *handle, front::cancelled_early()) : front::closed();
}

Expected<void> Agent::reload(TimeLimit limit) {
  const auto impl = impl_;
  const auto handle = handle_;
  if (!impl) return front::closed();
  return impl->worker.call<void>(
      limit,
      [self = impl.get()](TimePoint) { return self->reload_when_asked(self->source); },
      &handle->cancelled);
}

Expected<void> Agent::reload_text(const std::string& configuration, TimeLimit limit) {
  const auto impl = impl_;
  const auto handle = handle_;
  if (!impl) return front::closed();
  const auto text = front::AgentSource::text(configuration);
  return impl->worker.call<void>(
      limit,
      [self = impl.get(), text](TimePoint) { return self->reload_when_asked(text); },
      &handle->cancelled);
}

Expected<void> Agent::set_tags(const std::string& tags, TimeLimit limit) {
  const auto impl = impl_;
  const auto handle = handle_;
  if (!impl) return front::closed();
  const auto parsed = json::parse(tags);
  if (!parsed || !parsed->is_object())
    return Failure{Code::invalid_argument,
                   R"(the tags must be a JSON object, such as {"nofailover": true})"};
  if (const auto problems = config::mistakes_in_tags(*parsed); !problems.empty())
    return front::failure_of(problems);

  const auto deadline = impl->worker.deadline(limit);
  const auto since = impl->worker.call<TimePoint>(
      limit,
      [self = impl.get(), next = *parsed](TimePoint) { return self->set_tags(next); },
      &handle->cancelled);
  if (!since) return since.error();

  const auto done = [&](const Impl::State& s) {
    return s.phase == Impl::Phase::opened || (s.status && tags_are_published(*s.status, *since));
  };
  const auto left = std::max(deadline - impl->worker.clock().now(), Duration{});
  const auto state = impl->shown.wait(left, [&](const Impl::State& s) {
    return done(s) || s.phase == Impl::Phase::ended || handle->cancelled;
  });
  if (done(state)) return {};
  if (state.phase == Impl::Phase::ended) return Impl::ended(state);
  if (handle->cancelled) return front::cancelled_late();
  return Failure{Code::timed_out,
                 "the tags apply on this node, but the store does not show them yet; the agent "
                 "keeps trying"};
}

Expected<void> Agent::stop(TimeLimit limit) {
  const auto impl = impl_;
  const auto handle = handle_;
  if (!impl) return front::closed();
  if (handle->cancelled) return front::cancelled_early();

  const auto deadline = impl->worker.deadline(limit);
  impl->ask_to_stop();
  auto ended = impl->finish(deadline, *handle);
  if (!impl->shown.get().detached) return ended;
  return Failure{
      Code::conflict,
      "the agent was detached, so PostgreSQL runs on; start a new agent, and stop that one"};
}

Expected<void> Agent::detach(TimeLimit limit) {
  const auto impl = impl_;
  const auto handle = handle_;
  if (!impl) return front::closed();

  const auto deadline = impl->worker.deadline(limit);
  auto begun = impl->worker.call<void>(
      limit,
      [self = impl.get(), handle](TimePoint until) { return self->detach(until, handle); },
      &handle->cancelled);
  if (!impl->shown.get().detached) return begun;

  auto ended = impl->finish(deadline, *handle);
  if (ended || ended.error().code != Code::timed_out) return ended;
  return Failure{Code::ambiguous, "the agent has begun to detach, but has not ended yet"};
}

const char* to_text(Agent::ServerState state) noexcept {
  constexpr const char* names[] = {
      "unknown", "stopped", "crashed", "starting", "running", "stopping", "hung"};
  const auto index = static_cast<std::size_t>(state);
  return names[index < std::size(names) ? index : 0];
}

const char* to_text(Agent::Role role) noexcept {
  switch (role) {
    case Agent::Role::replica:
      return "replica";
    case Agent::Role::standby_leader:
      return "standby_leader";
    case Agent::Role::primary:
      return "primary";
    case Agent::Role::none:
      break;
  }
  return "none";
}

}  // namespace spilo
