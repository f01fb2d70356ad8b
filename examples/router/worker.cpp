#include "worker.hpp"

#include <sys/wait.h>

#include <algorithm>
#include <atomic>
#include <boost/asio/io_context.hpp>
#include <boost/asio/post.hpp>
#include <boost/asio/signal_set.hpp>
#include <boost/asio/steady_timer.hpp>

#include "common/system/memory.hpp"
#include "journal.hpp"
#include "link.hpp"
#include "members.hpp"
#include "node_watch.hpp"
#include "proxy_pilot.hpp"
#include "status_server.hpp"
#include "watchdog.hpp"

namespace router {
namespace {

// A read may run for long, so it is ended only when its server has been silent for this time.
constexpr Duration reader_lost_after = std::chrono::seconds(10);
constexpr Duration last_transactions = std::chrono::seconds(5);
// The wait for other routers ends this long before the limit at which the sessions are closed.
constexpr Duration to_resume = std::chrono::seconds(2);
constexpr Duration retirement = std::chrono::hours(1);
constexpr Duration settled_after = std::chrono::seconds(3);

NodeWatch::Pace pace_for_nodes(const Routes& routes,
                               const std::vector<Server>& servers,
                               bool asks_store) {
  using enum NodeWatch::Pace;
  if (asks_store) return urgent;
  if (!expects_other_leader(routes, servers)) return calm;
  return routes.write.phase == Phase::holding ? planned : urgent;
}

class Worker {
 public:
  Worker(const std::optional<spilo::Client>& client,
         const StoreSource& source,
         const Settings& settings,
         const Listeners& listeners,
         std::function<void()> reload)
      : client_(client),
        settings_(settings),
        reload_(std::move(reload)),
        credentials_(settings.place.run_dir),
        members_(settings.place.run_dir),
        status_(
            loop_, settings.place.status, [this](const std::string& path) { return answer(path); }),
        proxy_(listeners, settings, {[this] { wake(); }, show_progress_of_proxy}),
        leaderless_(source, [this] { wake(); }) {
    for (const auto& [service, port] : settings.place.ports)
      if (is_pooled(service)) poolers_.emplace_back(service, settings, credentials_);
    end_unused_poolers(settings.place);
    if (!client) nodes_.emplace([this] { wake(); });
    signals_.add(SIGCHLD);
    signals_.add(retire_signal);
  }

  void run() {
    await_signal();
    show_started();
    wake();
    loop_.run();

    proxy_.close_sessions();
    for (auto& pooler : poolers_) pooler.begin_stop();
    const auto deadline = clock_now() + last_transactions;
    for (auto& pooler : poolers_) pooler.stop(deadline);
    ask_until(deadline, [&] { return proxy_.is_idle(); });
    if (retired_at_) return log_line("LOG", "the earlier worker has stopped");
    credentials_.remove_files();
    members_.remove_file();
    log_line("LOG", "the router has stopped");
  }

 private:
  // Any thread may call this.
  void wake() {
    if (!woken_.exchange(true)) boost::asio::post(loop_, [this] { step(); });
  }

  void step() {
    woken_ = false;
    show_progress();
    const auto now = clock_now();
    if (now >= next_chores_) do_chores(now);
    if (const auto news = nodes_ ? nodes_->take_news() : std::nullopt) members_.update(*news);

    const auto reports = collect_reports();
    std::vector<Server> servers;
    for (const auto& member : members_.all()) {
      const auto& report = reports.at(member.endpoint);
      servers.push_back({member, report.seen});
      if (member.leads()) connection_limit_ = report.connection_limit;
      if (member.leads() && report.logins && std::exchange(logins_, report.logins) != report.logins)
        write_logins();
    }

    const auto routes = routing_.decide(servers, settings_.policy, now);
    const auto alive = alive_servers(reports, now);
    proxy_.note_leaderless(nodes_ ? nodes_->leaderless() : leaderless_.last());
    proxy_.follow(routes, reports, alive, logins_);
    steer_poolers(routes, reports, alive);
    const auto progress = proxy_.progress();
    const bool asks_store = progress.asks_store && lacks_leader();
    if (nodes_) nodes_->follow(settings_, pace_for_nodes(routes, servers, asks_store));
    leaderless_.set_wanted(asks_store && !nodes_);
    confirm_holds(routes, reports, progress);
    // The agent looks for WORKING when it has the answer to its survey.
    resume_leader(routes, reports, progress);
    for (const auto& [endpoint, survey] : progress.surveys)
      if (links_.contains(endpoint)) links_.at(endpoint).confirm(survey);
    for (const auto& member : members_.all())
      if (member.leads()) links_.at(member.endpoint).ask_for_roles(progress.role_question);
    forget_departed(routes, reports, progress);
    if (routes.write.phase != journal_.phase()) shrink_at_ = now + settled_after;
    journal_.record(routes, servers, now);

    if (stop_at_ && (now >= *stop_at_ || !has_clients())) return loop_.stop();
    if (retired_at_ && proxy_.is_idle()) return loop_.stop();
    // Spares wait for the positions of the candidates, whose links do not announce them.
    const bool polls = stop_at_ || progress.opens_spares;
    auto next = std::min(routing_.deadline(), polls ? now + Duration(100) : next_chores_);
    for (const auto& pooler : poolers_) next = std::min(next, pooler.deadline());
    if (nodes_) next = std::min(next, watch_for_promotion(now));
    timer_.expires_at(next);
    timer_.async_wait([this](boost::system::error_code cancelled) {
      if (!cancelled) wake();
    });
  }

  bool lacks_leader() const {
    return std::ranges::none_of(
        members_.all(), [](const Member& member) { return member.leads() && !member.lost_lock; });
  }

  // Returns the time at which it must be called again.
  Time watch_for_promotion(Time now) {
    const auto leader = std::ranges::find_if(members_.all(), &Member::leads);
    const auto overdue_at =
        leader == members_.all().end() ? Time::max() : links_.at(leader->endpoint).overdue_at();
    for (auto& [endpoint, link] : links_) link.expect_promotion(now >= overdue_at);
    return now >= overdue_at ? Time::max() : overdue_at;
  }

  void do_chores(Time now) {
    next_chores_ = now + std::chrono::seconds(1);
    if (client_ && !watch_) watch_store(*client_);
    if (retired_at_ && now >= *retired_at_ + retirement) proxy_.close_sessions();
    refresh_credentials();
    write_logins();  // repeats a write that has failed
    check_demand();

    if (now < shrink_at_) return;
    shrink_at_ = Time::max();
    common::give_back_startup_memory();
  }

  void refresh_credentials() {
    if (retired_at_) return;
    credentials_.refresh(settings_);
    proxy_.use_tls_files(credentials_.files());
  }

  void write_logins() {
    if (logins_ && !poolers_.empty()) credentials_.set_logins(logins_->logins);
  }

  // The read port counts, too, because its clients move to the primary if no replica is left.
  void check_demand() {
    long demand = 0;
    for (auto& pooler : poolers_) demand += pooler.demand();
    for (const auto& [service, port] : proxy_.counts().ports) demand += port.servers;
    if (connection_limit_ > 0 && demand > connection_limit_)
      about_demand_.raise(fmt::format(
          "the pools and sessions of this router can need more than the {} connections that the "
          "primary accepts; raise max_connections, or lower router.pool_size",
          connection_limit_));
  }

  void watch_store(const spilo::Client& client) {
    auto watch = client.watch([this](const spilo::Expected<spilo::Client::State>& state) {
      boost::asio::post(loop_, [this, state] {
        members_.update(state);
        wake();
      });
    });
    if (watch)
      watch_ = std::move(*watch);
    else
      members_.update(watch.error());
  }

  // Also gives each member a link, and closes the other links.
  Reports collect_reports() {
    Reports reports;
    for (const auto& member : members_.all()) {
      auto& link =
          links_.try_emplace(member.endpoint, member, settings_.account, [this] { wake(); })
              .first->second;
      link.update(member, settings_.account);
      reports[member.endpoint] = link.report();
    }
    std::erase_if(links_, [&](const auto& entry) { return !reports.contains(entry.first); });
    return reports;
  }

  Endpoints alive_servers(const Reports& reports, Time now) const {
    Endpoints alive;
    for (const auto& [endpoint, report] : reports)
      if (now - std::max(report.answered, started_) < reader_lost_after) alive.insert(endpoint);
    return alive;
  }

  void steer_poolers(const Routes& routes, const Reports& reports, const Endpoints& alive) {
    Endpoints primary, readable;
    for (const auto& [endpoint, report] : reports) {
      if (routes.write.servers.contains(endpoint)) primary = report.addresses;
      if (alive.contains(endpoint))
        readable.insert(report.addresses.begin(), report.addresses.end());
    }

    for (auto& pooler : poolers_) {
      const bool of_reads = reads(pooler.service());
      pooler.follow(of_reads ? routes.read : routes.write, of_reads ? readable : primary);
      if (stop_at_) pooler.close_port();
    }
  }

  void confirm_holds(const Routes& routes,
                     const Reports& reports,
                     const proxy::Progress& progress) {
    for (auto [endpoint, drain] : progress.drains) {
      if (!reports.contains(endpoint)) continue;
      if (reports.at(endpoint).seen.status != Observation::Status::stopping) continue;
      if (!routes.write.paused() && routes.write.servers.contains(endpoint)) continue;

      Endpoints others;
      for (const auto& [other, its] : reports)
        if (other != endpoint) others.insert(its.addresses.begin(), its.addresses.end());
      for (auto& pooler : poolers_) drain.idle = drain.idle && !pooler.uses_other_than(others);
      links_.at(endpoint).confirm(drain);
    }
  }

  void resume_leader(const Routes& routes,
                     const Reports& reports,
                     const proxy::Progress& progress) {
    if (!routes.write.paused()) routers_ = 0;
    for (const auto& [endpoint, report] : reports) {
      const auto status = report.seen.status;
      if (status == Observation::Status::stopping && report.routers > 0) routers_ = report.routers;
      links_.at(endpoint).note_restores(progress.restores || progress.opens_spares);
      if (status == Observation::Status::resuming && progress.resumed == report.resumption)
        links_.at(endpoint).resume(report.resumption, routers_, routing_.deadline() - to_resume);
    }
  }

  // A member without a key keeps its link until the read ports have left it.
  void forget_departed(const Routes& routes,
                       const Reports& reports,
                       const proxy::Progress& progress) {
    Endpoints listed;
    bool any_departed = false;
    for (const auto& member : members_.all()) {
      const auto& endpoint = member.endpoint;
      const auto& addresses = reports.at(endpoint).addresses;
      if (member.part != Member::Part::departed)
        listed.insert(addresses.begin(), addresses.end());
      else if (routes.read.servers.contains(endpoint) || progress.used.contains(endpoint))
        return;
      else
        any_departed = true;
    }

    const auto reads_elsewhere = [&](Pooler& pooler) {
      return pooler.service() == Service::read && pooler.uses_other_than(listed);
    };
    if (any_departed && std::ranges::none_of(poolers_, reads_elsewhere)) members_.forget_departed();
  }

  bool has_clients() {
    return !proxy_.is_idle() || std::ranges::any_of(poolers_, [](Pooler& pooler) {
      const auto pools = pooler.show("POOLS");
      return total(pools, "cl_active") + total(pools, "cl_waiting") > 0;
    });
  }

  StatusServer::Answer answer(const std::string& path) {
    if (path == "/metrics")
      return {"200 OK", journal_.metrics(poolers_, proxy_.counts(), members_.store_answers())};
    if (path == "/liveness") return {"200 OK", "alive\n"};
    if (path != "/health")
      return {"404 Not Found", "the paths are /health, /liveness and /metrics\n"};

    // A router is healthy while it holds clients: a load balancer that left it would break them.
    const char* unhealthy = "503 Service Unavailable";
    if (stop_at_) return {unhealthy, "stopping\n"};
    if (!std::ranges::all_of(poolers_, &Pooler::runs) || !proxy_.runs())
      return {unhealthy, "starting\n"};
    return {journal_.phase() == Phase::failing ? unhealthy : "200 OK",
            fmt::format("{}\n", name_of(journal_.phase()))};
  }

  void await_signal() {
    signals_.async_wait([this](boost::system::error_code cancelled, int number) {
      if (cancelled) return;
      while (::waitpid(-1, nullptr, WNOHANG) > 0) continue;
      if (number == SIGHUP) reload();
      if (number == SIGTERM || number == SIGINT) begin_stop();
      if (number == retire_signal) retire();
      wake();
      await_signal();
    });
  }

  void reload() try {
    reload_();
    refresh_credentials();
    for (auto& pooler : poolers_) pooler.renew_connections();
    log_line("LOG", "reloaded the settings");
  } catch (const std::runtime_error& error) {
    log_line("ERROR", fmt::format("{}; the previous settings stay in use", error.what()));
  }

  // The next worker adopts the PgBouncers and accepts the clients. This one keeps its sessions,
  // because OpenSSL can't hand a connection to another process.
  void retire() {
    if (retired_at_) return;
    retired_at_ = clock_now();
    proxy_.hand_over();
    poolers_.clear();
    status_.close();
    members_.leave_file();
    make_way();
    try {
      reload_();  // its sessions must pass the rules that the next worker has read
    } catch (const std::runtime_error& error) {
      log_line("WARNING", fmt::format("{}; the earlier worker keeps its settings", error.what()));
    }
    log_line("LOG",
             "a new worker takes over; the earlier one keeps its sessions for up to an hour");
  }

  void begin_stop() {
    proxy_.shut_ports();
    const auto grace = stop_at_ ? Duration(0) : settings_.shutdown_timeout;
    stop_at_ = clock_now() + grace;
    log_line("LOG",
             fmt::format("stopping when the clients have left, in {} s at the latest",
                         grace.count() / 1000));
  }

  const std::optional<spilo::Client>& client_;
  const Settings& settings_;
  std::function<void()> reload_;

  boost::asio::io_context loop_;
  boost::asio::steady_timer timer_{loop_};
  boost::asio::signal_set signals_{loop_, SIGTERM, SIGINT, SIGHUP};
  std::atomic<bool> woken_ = false;
  const Time started_ = clock_now();
  Time next_chores_{};
  Time shrink_at_ = Time::max();
  std::optional<Time> stop_at_, retired_at_;
  long routers_ = 0;  // that took part in the last hold

  Credentials credentials_;
  std::shared_ptr<const Roles> logins_;
  long connection_limit_ = 0;
  Complaint about_demand_;
  Members members_;
  Routing routing_;
  Journal journal_;
  std::vector<Pooler> poolers_;
  StatusServer status_;
  // These come last, because their threads call wake().
  ProxyPilot proxy_;
  std::map<Endpoint, Link> links_;
  std::optional<spilo::Client::Watch> watch_;
  std::optional<NodeWatch> nodes_;
  LeaderlessWatch leaderless_;
};

}  // namespace

void run_worker(const std::optional<spilo::Client>& client,
                const StoreSource& source,
                const Settings& settings,
                const Listeners& listeners,
                const std::function<void()>& reload) {
  Worker(client, source, settings, listeners, reload).run();
}

}  // namespace router
