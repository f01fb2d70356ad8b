#include "spilo/agent.hpp"

#include <fmt/format.h>

#include <csignal>
#include <cstdlib>
#include <filesystem>
#include <utility>

#include "callbacks.hpp"
#include "environment.hpp"
#include "shown.hpp"
#include "spilo/node/log_sink.hpp"
#include "spilo/node/node.hpp"
#include "spilo/open_store.hpp"
#include "spilo/runtime/supervisor.hpp"
#include "standing.hpp"
#include "worker.hpp"

namespace spilo {
namespace {

// What spilod changes in its own process, a library can only ask for.
Expected<void> check_process() {
  struct sigaction children {};
  ::sigaction(SIGCHLD, nullptr, &children);
  if (children.sa_handler == SIG_IGN || (children.sa_flags & SA_NOCLDWAIT) != 0)
    return Failure{Code::invalid_argument,
                   "this process ignores SIGCHLD, so the agent could not tell whether a program of "
                   "PostgreSQL has failed; call signal(SIGCHLD, SIG_DFL) first"};
  for (const char* name : {"PGSERVICE", "PGHOSTADDR", "PGTARGETSESSIONATTRS", "PGOPTIONS"})
    if (std::getenv(name) != nullptr)
      return Failure{Code::invalid_argument,
                     fmt::format("the variable {} would change the agent's connections to "
                                 "PostgreSQL; remove it with unsetenv() first",
                                 name)};
  return {};
}

}  // namespace

struct Agent::Impl {
  enum class Phase { opened, starting, ready, ended };
  struct State {
    Phase phase = Phase::opened;
    front::Standing standing{};
    Expected<void> end;
  };

  // ---- on the worker's thread -------------------------------------------------------------------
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
    logger = log.emplace(loaded.config->log).logger();
    log_problems(loaded);
    // The node gives the reason for its end only to its log.
    const Logger listening(log->threshold(), [this](LogLevel level, std::string_view line) {
      if (level == LogLevel::critical) reason.message = line;
      logger.write(level, line);
    });
    node.emplace(worker.executor(), worker.clock(), std::move(*loaded.config), listening);
    node->use_store([this](auto executor, Clock& clock, const StoreRequest& request) {
      auto opened = open_store(std::move(executor), clock, request);
      if (opened.has_error()) reason.code = front::failure_of(opened.error()).code;
      return opened;
    });
    node->on_ready([this] { shown.change([](State& state) { state.phase = Phase::ready; }); });
    node->on_reload_asked([this] { (void)reload(); });  // it logs its problems
    node->board().subscribe([this] { observe(*node->board().get()); });
  }

  void log_problems(const config::Loaded& read) const {
    for (const auto& problem : read.problems) logger.warning("{}", to_text(problem));
  }

  void observe(const PublicStatus& status) {
    const auto before = shown.get().standing;
    const auto next = before.after(status, worker.clock().now());
    show(next);

    if (const auto due = next.read_due(); due && due != before.read_due()) read_store_at(*due);
  }

  void read_store_at(TimePoint due) {
    worker.clock().async_wait(due, [this, due](boost::system::error_code cancelled) {
      if (cancelled || shown.get().standing.read_due() != due) return;
      if (node && node->supervisor() != nullptr) node->supervisor()->post(ha::StoreChanged{});
    });
  }

  void show(const front::Standing& next) {
    Role before{};
    shown.change([&](State& state) { before = std::exchange(state.standing, next).role(); });

    const auto role = next.role();
    if (role != before && *on_role)
      callbacks.post([tell = on_role, before, role] { (*tell)(before, role); });
  }

  Async<void> reload_when_asked() { co_return reload(); }

  Result<void> reload() {
    if (!node) return Error(errc::cancelled, "the agent does not run");
    auto read = config::load({file}, environment);
    log_problems(read);
    if (!read.config)
      return Error(errc::invalid_argument, front::failure_of(read.problems).message);
    log->reload(read.config->log);
    node->apply(std::move(*read.config));
    return {};
  }

  // ---- on any thread ----------------------------------------------------------------------------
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

  Expected<void> wait(TimeLimit limit) const {
    const auto state =
        shown.wait(front::span_of(limit), [](const State& s) { return s.phase == Phase::ended; });
    if (state.phase == Phase::ended) return state.end;
    return Failure{Code::timed_out, "the agent has not ended yet"};
  }

  static Failure ended(const State& state) {
    return state.end ? Failure{Code::cancelled, "the agent was stopped"} : state.end.error();
  }

  void close() {
    callbacks.mute();
    ask_to_stop();
    (void)wait(TimeLimit::max());
    worker.close();
    callbacks.close();
  }

  front::Worker worker;
  front::Callbacks callbacks;
  front::Shown<State> shown;
  std::string file;
  config::Environment environment;
  config::Loaded loaded;
  std::shared_ptr<const OnRole> on_role;
  std::optional<ReloadableLog> log;
  Logger logger;
  Failure reason{Code::command_failed, "the node could not go on; its log has the reason"};
  std::optional<Node> node;
};

Expected<Agent> Agent::open(const std::string& file) try {
  if (file.empty()) return Failure{Code::invalid_argument, "the path of the node's file is empty"};
  auto impl = std::make_shared<Impl>();
  impl->file = std::filesystem::absolute(file);  // the program can change its directory
  impl->environment = front::environment();
  impl->loaded = config::load({impl->file}, impl->environment);
  if (!impl->loaded.config) return front::failure_of(impl->loaded.problems);
  return Agent(std::move(impl));
} catch (const std::runtime_error& error) {
  return front::no_resources(error);
}

Agent::Agent(std::shared_ptr<Impl> impl) noexcept : impl_(std::move(impl)) {}
Agent::Agent(Agent&& other) noexcept = default;

Agent& Agent::operator=(Agent&& other) noexcept {
  if (this == &other) return *this;
  if (impl_) impl_->close();
  impl_ = std::move(other.impl_);
  return *this;
}

Agent::~Agent() {
  if (impl_) impl_->close();
}

// Each function that waits has its own pointer to the state, because a callback can destroy the agent
// meanwhile.
Expected<void> Agent::start(TimeLimit limit, OnRole on_role) {
  const auto impl = impl_;
  if (!impl) return front::closed();
  if (auto fit = check_process(); !fit) {
    impl->shown.change([&](Impl::State& state) {
      if (state.phase == Impl::Phase::opened) state = {.phase = Impl::Phase::ended, .end = fit};
    });
    return fit;
  }
  if (!impl->begin(std::move(on_role)))
    return Failure{Code::conflict, "the agent was started or stopped before; open a new one"};
  const auto state = impl->shown.wait(
      front::span_of(limit), [](const Impl::State& s) { return s.phase != Impl::Phase::starting; });
  if (state.phase == Impl::Phase::ready) return {};
  if (state.phase == Impl::Phase::ended) return Impl::ended(state);
  return Failure{Code::timed_out,
                 "the node is not ready yet, and keeps trying; its log says what it waits for"};
}

Agent::Role Agent::role() const {
  return impl_ ? impl_->shown.get().standing.role() : Role::none;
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
  if (!impl) return front::closed();
  const auto state = impl->shown.wait(front::span_of(limit), [role](const Impl::State& s) {
    return s.standing.role() == role || s.phase == Impl::Phase::ended;
  });
  if (state.standing.role() == role) return {};
  if (state.phase == Impl::Phase::ended) return Impl::ended(state);
  return Failure{
      Code::timed_out,
      fmt::format("the node's role is {}, not {}", to_text(state.standing.role()), to_text(role))};
}

Expected<void> Agent::wait(TimeLimit limit) const {
  const auto impl = impl_;
  return impl ? impl->wait(limit) : front::closed();
}

Expected<void> Agent::reload(TimeLimit limit) {
  const auto impl = impl_;
  if (!impl) return front::closed();
  return impl->worker.call<void>(
      limit, [self = impl.get()](TimePoint) { return self->reload_when_asked(); });
}

Expected<void> Agent::stop(TimeLimit limit) {
  const auto impl = impl_;
  if (!impl) return front::closed();
  const auto deadline = impl->worker.deadline(limit);
  impl->ask_to_stop();
  auto ended = impl->wait(limit);
  impl->callbacks.flush(deadline - impl->worker.clock().now());
  return ended;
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
