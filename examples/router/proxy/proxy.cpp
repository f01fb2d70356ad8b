#include "proxy/proxy.hpp"

#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <mutex>

#include "proxy/cancel.hpp"
#include "proxy/relay.hpp"
#include "proxy/room.hpp"
#include "proxy/trial.hpp"

namespace router::proxy {
namespace {

// Beyond max_clients, there is room for cancel requests and for clients that must hear the refusal.
constexpr std::size_t spare_arrivals = 100;
constexpr std::size_t most_named_sessions = 100;
// In a hold, each session asks for reviews. They get a fifth of the thread's time.
constexpr int pause_per_review = 4;
constexpr Duration longest_pause{20};
constexpr Duration between_client_checks = std::chrono::seconds(5);
// New logins and other routers wait no longer for the next session that gets a server.
constexpr Duration longest_between_restores = std::chrono::seconds(3);

void limit_names(StuckSessions& stuck) {
  while (stuck.size() > most_named_sessions) stuck.erase(stuck.begin());
}

class Callback final : public Watcher {
 public:
  explicit Callback(std::function<void()> call) : call_(std::move(call)) {}
  void on_ready(std::uint32_t) override { call_(); }

 private:
  std::function<void()> call_;
};

// Owns a cancel request of another worker until cancel() has taken it.
struct Forwarded final : Task {
  void advance() override {}
};

}  // namespace

class Proxy::Loop {
 public:
  Loop(const Listeners& listeners, const std::string& run_dir, Callbacks callbacks)
      : listeners_(listeners), mailbox_(run_dir), callbacks_(std::move(callbacks)) {
    hub_.run_dir = run_dir;
    hub_.poller.watch(alarm.get(), EPOLLIN, on_alarm_);
    hub_.poller.watch(mailbox_.socket(), EPOLLIN, on_mail_);
    for (const auto& listener : listeners) {
      hub_.counts.ports[listener.service];
      doors_.emplace_back([this, &listener] { accept(listener); });
    }
  }

  void run() {
    ::prctl(PR_SET_NAME, "spilo-proxy");
    while (!stopped_) {
      hub_.poller.wait(std::max(hub_.next_review, earliest_review_));
      if (clock_now() >= std::max(hub_.next_review, earliest_review_)) review();
      hub_.positions.wake();
      while (auto* relay = hub_.scheduler.next_to_restore()) relay->take_turn();
      hub_.positions.ask();
    }
    for (const auto& [key, relay] : hub_.relays) relay->close(Reason::router_stop);
  }

  const FileDescriptor alarm{::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)};
  std::mutex mutex;  // for `shared`
  struct {
    Plan plan;
    bool changed = false, stop = false;
    Progress progress;
    Counts counts;
    std::optional<Plan::Door> idle_behind;  // none: it has a client
  } shared;

 private:
  void take_plan() {
    std::unique_lock lock(mutex);
    stopped_ = shared.stop;
    if (!std::exchange(shared.changed, false)) return;
    const auto before = std::exchange(hub_.plan, shared.plan);
    lock.unlock();

    hub_.positions.follow_plan(before);
    if (hub_.plan.access != before.access || hub_.plan.logins != before.logins)
      for (const auto& [key, relay] : hub_.relays) relay->check_admission();
    if (hub_.plan.routes != before.routes || !hub_.plan.is_calm())
      while (!hub_.scheduler.resting().empty()) hub_.scheduler.resting().front()->stir();
    for (auto* relay : hub_.scheduler.restless())
      if (before.route(relay->service()).paused() && !relay->sleeps() &&
          hub_.plan.route(relay->service()).phase == Phase::failing)
        relay->close(Reason::timeout);

    std::erase_if(hub_.runs, [](const auto& entry) { return entry.second.expired(); });
    for (const auto& [name, run] : hub_.runs) hub_.note_position(*run.lock());
    std::erase_if(hub_.rooms,
                  [&](const auto& entry) { return !hub_.plan.servers.contains(entry.first); });
    for (const auto& [endpoint, server] : hub_.plan.servers) {
      const bool is_new =
          std::exchange(hub_.rooms[endpoint].shortages, server.shortages) != server.shortages;
      if (is_new || server.free >= server.reserve)
        note_free_connections(hub_, endpoint, server.free);
    }
  }

  void review() {
    const auto began = clock_now();
    hub_.next_review = began + std::chrono::seconds(1);
    callbacks_.on_life();
    take_plan();
    tend_doors();
    check_clients();

    std::erase_if(hub_.others, [](const auto& task) { return task->finished; });
    for (auto* relay : hub_.scheduler.restless())
      if (!relay->sleeps() || hub_.plan.closing) relay->advance();
    for (const auto& arrival : arrivals_) arrival->advance();
    for (const auto& task : hub_.others) task->advance();

    std::erase_if(arrivals_, [](const auto& arrival) { return arrival->finished; });
    thin_out_restless();
    std::erase_if(hub_.pools, [](const auto& entry) { return entry.second.taken() == 0; });
    hub_.scheduler.drop_empty_beds();
    publish();

    const auto now = clock_now();
    earliest_review_ =
        now + std::min<Time::duration>(pause_per_review * (now - began), longest_pause);
  }

  void thin_out_restless() {
    const bool is_calm = hub_.plan.is_calm();
    for (auto next = hub_.scheduler.restless().begin(); next != hub_.scheduler.restless().end();) {
      auto* relay = *next++;
      if (relay->finished)
        hub_.relays.erase(hub_.relays.find(relay->key()));
      else if (is_calm)
        relay->rest();
    }
  }

  void check_clients() {
    if (clock_now() < next_client_check_) return;
    next_client_check_ = clock_now() + between_client_checks;
    for (auto* relay :
         std::vector(hub_.scheduler.senders().begin(), hub_.scheduler.senders().end()))
      relay->check_client();
  }

  bool restores(const Progress& progress) {
    const auto& plan = hub_.plan;
    const auto count = std::ranges::count_if(hub_.scheduler.restless(), [&](const Relay* relay) {
      return relay->is_on_its_way() && plan.leads_to_primary(relay->service());
    });
    const bool has_turn = !plan.routes.write.paused() || progress.resumed != plan.resuming;
    if (std::exchange(without_server_, count) != count || !has_turn) last_restore_ = clock_now();
    return count > 0 && !hub_.reached(last_restore_ + longest_between_restores);
  }

  void publish() {
    Progress progress{.resumed = hub_.plan.resuming, .role_question = hub_.role_question};
    for (const auto& [endpoint, server] : hub_.plan.servers) {
      // While requests can pass, a transaction can begin at any moment.
      if (server.hold != 0)
        progress.drains[endpoint] = {
            .hold = server.hold, .settled = server.leeway.settled, .busy = server.leeway.stalled};
      if (server.survey != 0) progress.surveys[endpoint].number = server.survey;
    }
    auto counts = hub_.counts;
    for (const auto* relay : hub_.scheduler.restless()) relay->report(progress, counts);
    for (const auto& [kind, sessions] : hub_.scheduler.beds()) {
      const auto& [service, server] = kind;
      auto& port = counts.ports[service];
      port.active += sessions.taken();
      (server ? port.servers : port.sleeping) += sessions.taken();
      if (server) progress.used.insert(*server);
    }
    for (const auto& arrival : arrivals_) ++counts.ports[arrival->service()].waiting;
    trials_.amend(progress);
    progress.restores = restores(progress);
    progress.asks_store = hub_.positions.asks_store();
    progress.opens_spares = hub_.spares.tend();
    if (hub_.progress.restores && !progress.restores) hub_.review_soon();  // for the arrivals
    for (auto& [endpoint, drain] : progress.drains) limit_names(drain.stuck);
    for (auto& [endpoint, survey] : progress.surveys) limit_names(survey.stuck);

    const bool changed = std::exchange(hub_.progress, progress) != progress;
    const std::lock_guard lock(mutex);
    shared.progress = std::move(progress);
    shared.counts = std::move(counts);
    const bool is_empty = hub_.relays.empty() && arrivals_.empty();
    shared.idle_behind = is_empty ? std::optional(hub_.plan.door) : std::nullopt;
    if (changed) callbacks_.on_progress();
  }

  void tend_doors() {
    using enum Plan::Door;
    const auto door = hub_.plan.door;
    auto watcher = doors_.begin();
    for (const auto& listener : listeners_) {
      auto& callback = *watcher++;
      if (door == shut && listener.listens()) {
        accept(listener);
        listener.shut();
      }
      try {
        if (door == open && !listener.listens()) listener.listen();
      } catch (const std::runtime_error& error) {
        about_doors_.raise(error.what());
      }

      // The port of an earlier worker is open already, and its clients wait.
      if (hub_.plan.tls && door != handed_over && listener.listens())
        hub_.poller.watch(listener.socket.get(), EPOLLIN, callback);
      else
        hub_.poller.forget(listener.socket.get());
    }
  }

  void accept(const Listener& listener) {
    for (int count = 0; count < 64 && hub_.plan.tls; ++count) {
      SocketAddress peer;
      FileDescriptor socket(
          ::accept4(listener.socket.get(), peer.get(), &peer.size, SOCK_NONBLOCK | SOCK_CLOEXEC));
      if (socket.get() < 0) {
        if (errno == EAGAIN || errno == ECONNABORTED || errno == EINTR) return;
        // The next review tries again. EINVAL: another worker has shut the port.
        if (errno != EINVAL) about_doors_.raise("no client is accepted: " + last_system_error());
        hub_.poller.forget(listener.socket.get());
        return hub_.review_by(clock_now() + Duration(100));
      }

      if (peer.family() != AF_UNIX) tune_connection(socket.get());
      make_room();
      arrivals_.push_back(
          std::make_unique<Arrival>(hub_,
                                    listener.service,
                                    std::move(socket),
                                    Peer{.address = peer.ip_bytes(), .port = peer.port()}));
      arrivals_.back()->advance();
    }
  }

  // A connection that does not log in loses its place to a later one.
  void make_room() {
    const auto most = 2 * static_cast<std::size_t>(hub_.plan.max_clients) + spare_arrivals;
    if (arrivals_.size() < most) return;
    const auto oldest = std::ranges::find_if(
        arrivals_, [](const auto& arrival) { return arrival->finished || !arrival->admitted(); });
    if (oldest != arrivals_.end()) arrivals_.erase(oldest);
  }

  void read_mail() {
    while (auto letter = mailbox_.receive()) {
      if (letter->descriptors.size() != 1) continue;
      auto& socket = letter->descriptors.front();
      if (letter->text.starts_with(Mailbox::listeners)) {
        send_listeners(socket, listeners_);
      } else if (letter->text.starts_with(Mailbox::cancel)) {
        Forwarded owner;
        auto requester = std::make_unique<Stream>(hub_.poller, std::move(socket), owner);
        cancel(hub_, letter->text.substr(1), std::move(requester), false);
      }
    }
  }

  const Listeners& listeners_;
  Mailbox mailbox_;
  Callbacks callbacks_;
  Callback on_alarm_{[this] {
    eventfd_t count = 0;
    ::eventfd_read(alarm.get(), &count);
    hub_.review_by(earliest_review_ = Time());
  }};
  Callback on_mail_{[this] { read_mail(); }};
  std::list<Callback> doors_;  // for each listener
  Complaint about_doors_;
  bool stopped_ = false;
  Time earliest_review_{}, next_client_check_{};
  std::ptrdiff_t without_server_ = 0;
  Time last_restore_{};
  Hub hub_;
  Trials trials_{hub_};
  std::list<std::unique_ptr<Arrival>> arrivals_;
};

Proxy::Proxy(const Listeners& listeners, const std::string& run_dir, Callbacks callbacks)
    : loop_(std::make_unique<Loop>(listeners, run_dir, std::move(callbacks))), thread_([this] {
        try {
          loop_->run();
        } catch (const std::exception& error) {
          log_line("ERROR", error.what());
          ::_exit(1);  // the main process starts another worker
        }
      }) {}

Proxy::~Proxy() {
  {
    const std::lock_guard lock(loop_->mutex);
    loop_->shared.stop = true;
  }
  ::eventfd_write(loop_->alarm.get(), 1);
  thread_.join();
}

void Proxy::follow(Plan plan) {
  const std::lock_guard lock(loop_->mutex);
  if (plan == loop_->shared.plan) return;
  loop_->shared.plan = std::move(plan);
  loop_->shared.changed = true;
  ::eventfd_write(loop_->alarm.get(), 1);
}

Progress Proxy::progress() const {
  const std::lock_guard lock(loop_->mutex);
  return loop_->shared.progress;
}

Counts Proxy::counts() const {
  const std::lock_guard lock(loop_->mutex);
  return loop_->shared.counts;
}

bool Proxy::is_idle() const {
  const std::lock_guard lock(loop_->mutex);
  return loop_->shared.idle_behind == loop_->shared.plan.door;
}

}  // namespace router::proxy
