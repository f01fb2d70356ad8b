#include "control/lock/locked_command.hpp"

#include <fmt/format.h>
#include <sys/wait.h>
#include <unistd.h>

#include <boost/asio/posix/stream_descriptor.hpp>
#include <boost/asio/signal_set.hpp>
#include <cerrno>
#include <csignal>
#include <cstring>

#include "config/store_settings.hpp"
#include "control/base/cluster.hpp"
#include "model/keys.hpp"
#include "os/keeper.hpp"
#include "runtime/named_election.hpp"
#include "runtime/waiting_line.hpp"
#include "spilo/open_store.hpp"

namespace spilo::control {
namespace {

using namespace std::chrono_literals;

// Each lock has a scope of its own, so a lock with the name of a cluster shares nothing with it.
constexpr const char* lock_scope_prefix = "spilo-lock-";

// A valid name is valid on each store. Kubernetes has the narrowest rule.
void require_lock_name(const std::string& name) {
  constexpr std::string_view inner = "-.";
  if (name.empty() || name.size() > 50 ||
      name.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789-.") != name.npos ||
      inner.contains(name.front()) || inner.contains(name.back()))
    throw Stop(Exit::usage,
               fmt::format("\"{}\" is not the name of a lock. Use at most 50 small letters and "
                           "digits, with '-' or '.' between them.",
                           name));
}

std::string name_of_this_process() {
  char host[256] = {};
  ::gethostname(host, sizeof host - 1);
  return fmt::format("{}:{}", static_cast<const char*>(host), ::getpid());
}

// The election itself would try for ever with a wrong address or password, so this reads once.
OpenedStore open_lock_store(Caller& caller, config::StoreOptions options, const std::string& lock) {
  StoreRequest request;
  request.options = std::move(options);
  request.options.scope = Scope(lock_scope_prefix + lock);
  request.in_crowd = true;
  request.seed = std::hash<std::string>{}(name_of_this_process());
  auto opened = open_store(caller.io().get_executor(), caller.clock(), request);
  if (!opened) throw Stop(lock_exit::error, "The store can't be opened: " + opened.error().text());

  const auto deadline = caller.in(to_read_a_cluster);
  const auto seen = caller.wait(opened->store->read(dcs::Freshness::linearizable, deadline));
  if (!seen)
    throw Stop(
        lock_exit::error,
        fmt::format("The lock {} can't be read from {}: {}\nCheck the store, and its address "
                    "and credentials in the configuration. The command was not started.",
                    lock,
                    opened->description,
                    seen.error().text()));
  if (seen->find(keys::config) != nullptr || seen->find(keys::initialize) != nullptr)
    throw Stop(lock_exit::error,
               fmt::format("A cluster uses the scope {}. Give the lock another name.",
                           request.options.scope.str()));
  return std::move(*opened);
}

Election::Options lock_election(const dcs::Store& store, Duration ttl) {
  auto options = named_election(name_of_this_process(), ttl, store.limits());
  if (!options) throw Stop(Exit::usage, "--ttl: " + options.error().detail());
  return std::move(*options);
}

Exit exit_of_signal(int number) {
  return static_cast<Exit>(128 + number);
}

// The processes of the command, which wait for the token.
struct Job {
  Job(Caller& caller, const LockedCommand& command) : end(caller.io()) {
    const auto started = keeper.start(
        {.words = command.words, .variables = {}, .late_variable = "SPILO_LOCK_TOKEN"});
    if (!started) throw Stop(lock_exit::error, started.error().detail());
    end.assign(*started);
  }

  Keeper keeper;
  boost::asio::posix::stream_descriptor end;  // readable when the keeper has ended
};

class LockRun {
 public:
  LockRun(Caller& caller, dcs::Store& store, const LockedCommand& command, Job& job)
      : caller_(caller),
        store_(store),
        command_(command),
        keeper_(job.keeper),
        keeper_end_(job.end),
        signals_(caller.io()),
        election_(caller.io().get_executor(),
                  store,
                  caller.clock(),
                  lock_election(store, command.ttl),
                  listener()) {
    for (const int number : {SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGTSTP}) {
      struct sigaction present{};
      ::sigaction(number, nullptr, &present);
      if (present.sa_handler != SIG_IGN) signals_.add(number);
    }
    await_signal();
  }

  Exit run(std::optional<Duration> patience) {
    election_.wait_in_line();
    campaign_ = caller_.start(election_.run());
    await_lock(patience);
    if (token_ != 0 && interrupted_by_ == 0) return run_command();

    leave();
    if (interrupted_by_ != 0) return exit_of_signal(interrupted_by_);
    const auto obstacle = find_obstacle();
    if (obstacle.empty())
      throw Stop(lock_exit::not_acquired,
                 Reason::store_unavailable,
                 fmt::format("The store has not granted the lock {} in time. Check that the store "
                             "is available, and that these credentials may write.",
                             command_.lock));
    if (command_.quiet) return lock_exit::not_acquired;
    throw Stop(
        lock_exit::not_acquired, Reason::lock_held, obstacle + ". The command was not started.");
  }

 private:
  Election::Listener listener() {
    Election::Listener out;
    out.acquired = [this](std::uint64_t token) {
      token_ = token;
      follow_lease(election_.deadline());
    };
    out.renewed = [this](TimePoint deadline) { follow_lease(deadline); };
    out.at_risk = [](TimePoint) {};  // the keeper gives the notice
    out.lost = [this](std::uint64_t, std::string reason) {
      // Another process may already have the lock.
      keeper_.hold_until(caller_.clock().now());
      election_.stop();
      if (keeper_.runs()) loss_ = std::move(reason);
    };
    out.leader = [this](const NodeName& holder) {
      if (token_ == 0 && !holder.empty() && !command_.quiet && command_.patience != Duration{})
        caller_.note(fmt::format("Waiting for {}, which holds the lock.", holder.str()));
    };
    return out;
  }

  // The margins follow the granted lease, which can be shorter than the ttl.
  void follow_lease(TimePoint deadline) {
    const auto left = std::max(deadline - caller_.clock().now(), Duration{});
    keeper_.hold_until(deadline - left / 10, left / 5);
  }

  // Ctrl-Z is dropped: a stopped process renews no lease, so the keeper would kill the command.
  void await_signal() {
    signals_.async_wait([this](boost::system::error_code cancelled, int number) {
      if (cancelled) return;
      if (number != SIGTSTP) {
        interrupted_by_ = number;
        keeper_.signal(number);
      }
      await_signal();
    });
  }

  void await_lock(std::optional<Duration> patience) {
    const auto decided = [this] { return token_ != 0 || interrupted_by_ != 0; };
    const auto store_limit = caller_.in(to_read_a_cluster);
    caller_.run_until(decided, patience ? caller_.in(*patience) : TimePoint::max());

    // Even without patience, the store needs time to grant a free lock.
    const auto settled = [&] { return decided() || !election_.leader().empty(); };
    if (caller_.run_until(settled, store_limit) || patience != Duration{}) return;

    // Each dead waiter keeps a free lock for one grace. Go on while the line advances.
    for (std::string before; !settled();) {
      const auto first = first_waiter();
      if (first.empty() || std::exchange(before, first) == first) return;
      caller_.run_until(settled, caller_.in(to_read_a_cluster));
    }
  }

  // Returns its key. Empty: the line is empty, or the store does not answer.
  std::string first_waiter() {
    const auto seen = caller_.wait(store_.read(dcs::Freshness::linearizable, caller_.in(1s)));
    const auto* first = seen ? WaitingLine(election_key).place_of({}, *seen).first : nullptr;
    return first != nullptr ? first->key : "";
  }

  // Names the holder, or else the first waiter. Empty: neither is known.
  std::string find_obstacle() {
    const auto holds = [this](const std::string& name) {
      return name.empty() ? name : fmt::format("{} holds the lock {}", name, command_.lock);
    };
    const std::string known = election_.leader().str();
    if (!known.empty() && command_.quiet) return holds(known);

    // A waiter does not follow each change of the holder.
    const auto seen = caller_.wait(store_.read(dcs::Freshness::linearizable, caller_.in(1s)));
    if (!seen) return holds(known);
    if (const auto* lock = seen->find(election_key)) return holds(lock->value);
    const auto* first = WaitingLine(election_key).place_of(SessionId(), *seen).first;
    if (first == nullptr || first->value == name_of_this_process()) return holds(known);
    return fmt::format("The lock {} is free, but {} is ahead in line", command_.lock, first->value);
  }

  Exit run_command() {
    if (!keeper_.release(token_)) {
      leave();
      throw Stop(lock_exit::error,
                 "The keeper process has ended during the wait. The command was not started.");
    }

    bool ended = false;
    keeper_end_.async_wait(boost::asio::posix::stream_descriptor::wait_read,
                           [&](boost::system::error_code cancelled) {
                             if (!cancelled) ended = true;
                           });
    caller_.run_until([&] { return ended; }, TimePoint::max());
    return conclude(keeper_.finish());
  }

  Exit conclude(const Keeper::End& end) {
    using Cause = Keeper::End::Cause;
    // Processes of the command may still be ending, so the lease must protect them.
    if (end.cause == Cause::keeper_died)
      throw Stop(lock_exit::lost,
                 "The keeper process has died, so the command was killed. The lock is free when "
                 "its lease expires.");

    leave();
    if (end.cause == Cause::deadline)
      throw Stop(lock_exit::lost,
                 fmt::format("The lock {} was lost, so the command was stopped: {}. Check the "
                             "store; a longer --ttl bridges longer outages.",
                             command_.lock,
                             loss_));
    if (end.cause == Cause::not_started)
      throw Stop(end.error == ENOENT ? lock_exit::not_found : lock_exit::not_executable,
                 fmt::format("{} can't be run: {}", command_.words[0], std::strerror(end.error)));
    return WIFSIGNALED(end.status) ? exit_of_signal(WTERMSIG(end.status))
                                   : static_cast<Exit>(WEXITSTATUS(end.status));
  }

  // The end of the session deletes the key if it is ours.
  void leave() {
    election_.stop();
    (void)campaign_->get();  // lock_election() has ruled its errors out
    const auto ended = caller_.wait(store_.end_session(caller_.in(5s)));
    if (!ended && token_ != 0)
      caller_.note(fmt::format("The lock {} is free only when its lease expires: {}",
                               command_.lock,
                               ended.error().text()));
  }

  Caller& caller_;
  dcs::Store& store_;
  const LockedCommand& command_;
  Keeper& keeper_;
  boost::asio::posix::stream_descriptor& keeper_end_;
  std::uint64_t token_ = 0;
  int interrupted_by_ = 0;
  std::string loss_ = "its lease was not renewed in time";
  boost::asio::signal_set signals_;
  Election election_;
  std::unique_ptr<Pending<void>> campaign_;  // last, because its end calls the listener
};

}  // namespace

Exit run_locked(Caller& caller, const config::StoreOptions& store, const LockedCommand& command) {
  require_lock_name(command.lock);
  // Before the store is opened, so that the waiting processes keep none of its sockets open.
  Job job(caller, command);
  const auto opened = open_lock_store(caller, store, command.lock);

  // In a store without a clock, a lease expires only while a client watches it for a whole ttl. With
  // less patience, a dead holder would keep the lock for ever.
  auto patience = command.patience;
  if (patience && !config::store_of(store)->expires_leases)
    patience = std::max<Duration>(*patience, command.ttl + command.ttl / 10 + 3s);
  return LockRun(caller, *opened.store, command, job).run(patience);
}

}  // namespace spilo::control
