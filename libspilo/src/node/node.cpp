#include "spilo/node/node.hpp"

#include <fmt/format.h>
#include <unistd.h>

#include <boost/asio/co_spawn.hpp>
#include <boost/asio/this_coro.hpp>
#include <exception>
#include <functional>
#include <utility>

#include "living_leader.hpp"
#include "member_addresses.hpp"
#include "own_question.hpp"
#include "parts.hpp"
#include "spilo/core/assert.hpp"
#include "spilo/guard/end_server.hpp"
#include "spilo/net/http_peers.hpp"
#include "spilo/node/data_dir_lock.hpp"
#include "spilo/open_store.hpp"
#include "spilo/pg/controller.hpp"
#include "spilo/rest/api.hpp"
#include "spilo/runtime/call_set.hpp"
#include "spilo/runtime/cluster_store.hpp"
#include "spilo/runtime/operations.hpp"
#include "spilo/runtime/signal.hpp"
#include "spilo/runtime/with_deadline.hpp"
#include "stand_in.hpp"

namespace spilo {

using namespace std::chrono_literals;
using boost::asio::awaitable;

namespace {

// Returns a seed for random pauses that differs on every node. Otherwise several nodes would repeat
// their attempts at the same moments.
std::uint64_t seed_of(const ha::Identity& identity) {
  return std::hash<std::string>{}(identity.scope.str() + "/" + identity.node.str()) ^
         (static_cast<std::uint64_t>(::getpid()) << 32);
}

}  // namespace

struct Node::Impl : std::enable_shared_from_this<Node::Impl> {
  Impl(boost::asio::any_io_executor ex, Clock& c, config::Config cfg, Logger log)
      : executor(std::move(ex)),
        clock(c),
        config(std::move(cfg)),
        logger(std::move(log)),
        stop_signal(executor) {}

  // ---- parts that do not need the store ---------------------------------------------------------

  // False if the node can't start; the log gives the reason.
  bool make_parts() {
    if (::geteuid() == 0) {
      logger.write(
          LogLevel::critical,
          "running as root: PostgreSQL refuses to be started by root; run this as the user "
          "that owns the data directory (usually postgres)");
      return false;
    }
    StoreRequest request;
    request.options = config.store;
    request.log = logger;
    request.seed = seed_of(config.identity);
    request.client = config.identity.node.str();
    auto opened = open_own_store ? open_own_store(executor, clock, request)
                                 : open_store(executor, clock, request);
    if (opened.has_error()) {
      logger.write(LogLevel::critical, opened.error().text());
      return false;
    }
    store = std::move(opened->store);
    store_name = opened->description;
    registry = std::move(opened->registry);
    cluster_store = std::make_unique<ClusterStore>(*store, clock);
    postgres = std::make_unique<pg::PgController>(executor, clock, config.postgresql, logger);
    if (config.guard) {
      guard = std::make_unique<ProcessGuard>(executor, node::guard_options(config), logger);
    } else {
      logger.warning(
          "the guard is off: nothing ends PostgreSQL when this agent hangs or is killed");
      guard = std::make_unique<NoGuard>();
    }
    watchdog = std::make_unique<DeviceWatchdog>(node::watchdog_options(config.watchdog), logger);
    peers = std::make_unique<net::HttpPeers>(executor, clock, node::peer_options(config));
    use_peer_options();
    operations = std::make_unique<Operations>(*cluster_store, *peers, &board, logger);
    return true;
  }

  void use_peer_options() {
    const auto used = peers->reconfigure(node::peer_options(config));
    if (used.has_error())
      logger.error(
          "certificate for requests to other members: {}. Correct the file or its permissions, "
          "then "
          "reload this agent",
          used.error().text());
  }

  std::string certificate_warning() const {
    const auto warning = server ? server->certificate_warning() : std::string();
    return warning.empty() ? peers->certificate_warning() : warning;
  }
  // Without valid certificates the members can't ask each other. `spiloctl list` shows the warning.
  awaitable<void> watch_certificates() {
    co_await boost::asio::this_coro::throw_if_cancelled(false);
    for (bool waited = true; waited; waited = co_await sleep_until(clock, clock.now() + 1min)) {
      auto warning = certificate_warning();
      if (warning == config.identity.certificate_problem) continue;
      if (!warning.empty()) logger.warning("{}", warning);
      config.identity.certificate_problem = std::move(warning);
      supervisor->post(ha::IdentityChanged{config.identity});
    }
  }

  // Makes sure that no other agent works in our data directory. An agent that was just killed may
  // need a moment to end, so this tries for 5 s. False if the node can't start; the log gives the
  // reason.
  awaitable<bool> lock_data_dir() {
    const auto give_up = clock.now() + 5s;
    while (!stopping()) {
      auto lock = node::DataDirLock::take(config.postgresql.data_dir);
      if (lock.has_value()) {
        data_dir_lock = std::move(*lock);
        alone = true;
        co_return true;
      }
      if (!lock.error().is(errc::conflict)) {
        logger.warning(
            "the data directory can't be locked, so a second agent that uses it would not be "
            "noticed: {}",
            lock.error().text());
        co_return true;
      }
      if (clock.now() >= give_up) {
        logger.write(LogLevel::critical, lock.error().text());
        co_return false;
      }
      co_await wait_or_stop(clock.now() + 20ms);
    }
    co_return true;
  }

  // ---- the store, and other servers with our name -----------------------------------------------

  bool stopping() const noexcept { return stop_asked || cancelled; }

  // Waits for the store, and returns the first view of the cluster. Returns nothing if the node is
  // to stop, or if the store refuses access.
  awaitable<std::optional<ClusterView>> wait_for_store() {
    // Ask often: after the store has come back, the lock that this node held before expires within
    // one ttl. The first request has a short deadline, because a store that accepts connections but
    // is not ready yet might never answer it.
    constexpr auto pause = Duration(500ms);
    auto patience = Duration(1s);
    std::string told;
    const auto last_config = postgres->last_config();
    // At this time every lease and promise of an earlier agent has expired. If that agent had a
    // guard, the guard has ended its primary by then.
    const auto leases_over =
        clock.now() + (last_config ? last_config->timing : config.identity.timing).ttl;
    while (!stopping()) {
      if (clock.now() >= leases_over && !(last_config && last_config->pause))
        end_leaderless_primary();
      const auto deadline = clock.now() + patience;
      auto view = co_await cluster_store->load(dcs::Freshness::linearizable, deadline);
      if (view.has_value()) co_return std::move(*view);
      patience = clock.now() < deadline ? Duration(2s) : std::min<Duration>(patience * 2, 10s);
      refused = !speak_without_store();
      if (refused) break;
      const auto problem = view.error().text();
      if (problem != told) logger.warning("waiting on {}: {}", store_name, problem);
      told = problem;
      // Give up only 1 s after leases_over, for two reasons. A permission that was just granted may
      // not have reached all members of the store yet. And end_leaderless_primary() must run first.
      const auto& error = view.error();
      refused = (error.is(errc::denied) || error.is(errc::unsupported)) &&
                clock.now() >= leases_over + 1s;
      if (refused) {
        logger.write(LogLevel::critical, problem);
        break;
      }
      co_await wait_or_stop(clock.now() + pause);
    }
    co_return std::nullopt;
  }

  // Waits until it is certain that no other server uses our name in the store, and returns the view
  // of the cluster that shows this. Returns nothing if the node is to stop, or if another agent
  // with our name answers.
  // An earlier agent of this name may have left a primary in another data directory. So this node
  // leaves the lock and the guard alone until that agent's session has ended. By then that agent's
  // guard has ended the primary.
  awaitable<std::optional<ClusterView>> wait_for_name() {
    std::string told;
    while (!stopping()) {
      auto view = co_await wait_for_store();
      if (!view.has_value()) break;
      auto use = ha::name_in_use(config.identity, *view, postgres->home());
      if (!use.api_url.empty())
        refused = co_await agent_answers(use.api_url, use.only_answer_counts);
      if (!refused && use.why.empty() && !use.api_url.empty() && !use.only_answer_counts)
        use.why = co_await node_elsewhere(*view);
      if (refused || !use.why.empty()) co_await end_second_primary(*view);
      if (refused) break;
      if (use.why.empty()) co_return view;
      if (use.why != told)
        logger.warning(
            "{}; waiting until the session of that node has ended in {}. If it is another machine, "
            "give this node another name",
            use.why,
            store_name);
      told = use.why;
      co_await wait_or_stop(clock.now() + 500ms);
    }
    co_return std::nullopt;
  }

  // Does the work of the rule `lock-taken` while this node can't use its name or its port. If the
  // lock has our name, it may be the previous run's. Then end only a server that has never led.
  awaitable<void> end_second_primary(ClusterView view) {
    if (!alone || !view.leader || (view.config && view.config->pause)) co_return;
    const auto node = co_await postgres->observe(clock.now() + 2s);
    if (node.has_error() || node->postmaster_pid == 0 || node->role != NodeView::Role::primary)
      co_return;
    const auto* key = view.member(config.identity.node);
    const bool is_new = node->never_led || (key != nullptr && is_other_boot(key->home, node->home));
    if (view.leader->holder == config.identity.node && !is_new) co_return;
    logger.error(
        "ending PostgreSQL at once: this server is a primary, but the lock of {} belongs to "
        "another server",
        view.leader->holder.str());
    const auto ended = postgres->kill_now();
    if (ended.has_error()) logger.error("{}", ended.error().text());
  }

  // Returns the sign that a node with our name may run on another machine. Empty: there is none.
  awaitable<std::string> node_elsewhere(ClusterView view) {
    const auto& name = config.identity.node;
    // A server that runs here may be that of the previous run. But a service also starts one when a
    // clone boots.
    const auto* key = view.member(name);
    const bool rebooted = key != nullptr && is_other_boot(key->home, postgres->home());
    if (!rebooted && guard::server_processes_exist(config.postgresql.data_dir.c_str())) {
      const auto node = co_await postgres->observe(clock.now() + 2s);
      if (node.has_error() || !node->never_led) co_return std::string();
    }
    if (!silent_at.empty())
      co_return fmt::format(
          "a node named {} may run on another machine: its address {} neither "
          "answers nor refuses the connection",
          name.str(),
          silent_at);
    const auto receiver = co_await node::receiver_of(name, std::move(view), *peers, clock);
    if (receiver.has_error() || receiver->empty()) co_return std::string();
    co_return fmt::format(
        "{} receives WAL from a leader named {}, and that leader's server does not run here",
        receiver->str(),
        name.str());
  }

  // Opens the REST interface before the store has answered. This is needed if a leader has lost the
  // store, too: it needs the promise of every member, even of one whose agent has just started.
  // Returns false if the interface can't be opened.
  bool speak_without_store() {
    if (stand_in) return true;
    // The stand-in does not find a server whose data directory was moved away. That server may have no
    // guard, and a replica may be promoted while the store does not answer this node.
    postgres->end_moved_server();
    const auto last = postgres->last_config();
    auto identity = config.identity;
    std::string upstream;
    if (last) {
      postgres->configure(*last);
      identity.timing = last->timing;
      if (alone) upstream = postgres->last_upstream();
    }
    stand_in = std::make_unique<node::StandIn>(
        executor, clock, *postgres, board, std::move(identity), last, std::move(upstream), logger);
    background->start(stand_in->run());
    return open_rest();
  }

  void end_leaderless_primary() {
    const auto view = board.get()->node;
    if (!view || !view->alive() || view->role != NodeView::Role::primary) return;
    logger.error(
        "ending PostgreSQL: it is a primary, no lease is known, and {} has not answered for a ttl",
        store_name);
    const auto ended = postgres->kill_now();
    if (ended.has_error()) logger.error("{}", ended.error().text());
  }

  Async<bool> stop_wait() {
    const bool told = co_await stop_signal.wait();
    if (!told) co_return Error(errc::cancelled);
    co_return true;
  }
  awaitable<void> wait_or_stop(TimePoint until) {
    auto waiting = stop_wait();
    const auto result = co_await with_deadline(clock, until, std::move(waiting));
    if (result.has_error() && result.error().is(errc::cancelled)) cancelled = true;
  }

  // True if an agent with our name answers at this address. That agent runs on another machine, so
  // two agents would write the same keys. `old`: another cluster may have got the address since.
  awaitable<bool> agent_answers(std::string api_url, bool old) {
    silent_at.clear();
    auto url = net::Url::parse(api_url);
    if (url.has_error()) co_return false;
    // Accept an invalid certificate: this request only finds out whether an agent answers.
    net::HttpClientOptions options;
    options.tls = node::peer_options(config).http.tls;
    options.tls.verify = false;
    net::HttpClient client(executor, clock, std::move(options));
    // The address may belong to our own REST interface. Then the answer does not count.
    net::HttpRequest request("GET", "/patroni");
    own_question.mark(request);
    const auto deadline = clock.now() + 2s;
    const auto answer = co_await client.request(*url, std::move(request), deadline);
    if (own_question.came_back()) co_return false;
    if (answer.has_error()) {
      const auto lives = co_await node::may_live_at(*url, clock);
      if (lives.has_error() || *lives) silent_at = api_url;
      co_return false;
    }
    const auto scope = old ? config.identity.scope : Scope();
    if (!ha::is_agent_named(config.identity.node, answer->status(), answer->body(), scope))
      co_return false;
    logger.log(LogLevel::critical,
               "Can't start; there is already a node named '{}' running: {} answers with status "
               "{}; give this node another name",
               config.identity.node.str(),
               url->origin(),
               answer->status());
    co_return true;
  }

  // ---- the running node -------------------------------------------------------------------------

  // If the cluster's configuration is known, use it instead of the one in this node's file. Then
  // the first session with the store has the cluster's ttl.
  void know_cluster(ha::Identity& identity) const {
    if (const auto last = postgres->last_config()) identity.last_config = last->document;
    identity.new_to_stores = !last_known;
    if (!last_known) return;
    identity.bootstrap_dcs = *last_known;
    if (const auto known = parse_dynamic_config(*last_known)) identity.timing = known->timing;
  }

  // An operator may build a standby cluster from a copy of the other site's data. The copy includes that
  // site's configuration, with which this site would get a primary. Call this if the store is empty.
  void prefer_planned_standby() {
    const auto planned = parse_dynamic_config(config.identity.bootstrap_dcs);
    const auto saved = postgres->last_config();
    if (!planned || !planned->standby_cluster || !saved || saved->standby_cluster) return;
    if (postgres->forget_copied_config())
      logger.info(
          "using `standby_cluster` from bootstrap.dcs: the configuration in the data directory "
          "came with a copy");
    else
      logger.warning(
          "ignoring `standby_cluster` in bootstrap.dcs: this node is restored from a backup, or "
          "its last configuration had none. If this site is to follow another one, stop this "
          "agent, and write `standby_cluster` into the store: `spiloctl edit-config --replace "
          "FILE`. A backup must be restored as a standby instead");
  }

  void make_supervisor() {
    Ports ports{clock, *store, *postgres, *peers, *guard, *watchdog, board};
    know_cluster(config.identity);
    supervisor = std::make_unique<Supervisor>(ports, config.identity, logger);
  }

  Async<std::pair<int, std::string>> ask(ha::OperatorRequest request) {
    if (supervisor) co_return co_await supervisor->ask(std::move(request));
    co_return std::pair<int, std::string>(503, "the store has not answered this agent yet");
  }
  Async<std::pair<int, std::string>> hear_failsafe(FailsafeQuestion question) {
    if (supervisor) co_return co_await supervisor->hear_failsafe(std::move(question));
    if (stand_in) co_return stand_in->hear_failsafe(question);
    co_return std::pair<int, std::string>(503, "this agent has just started");
  }
  awaitable<void> refresh(Duration age, TimePoint deadline) {
    if (supervisor)
      co_await supervisor->refresh(age, deadline);
    else if (stand_in)
      co_await stand_in->refresh(age, deadline);
  }

  // Opens the REST interface. Returns false if that is impossible; the log gives the reason.
  bool open_rest() {
    if (server) return true;
    rest::NodeControl control;
    control.ask = [this](ha::OperatorRequest request) { return ask(std::move(request)); };
    control.hear_failsafe = [this](FailsafeQuestion question) {
      return hear_failsafe(std::move(question));
    };
    control.refresh = [this](Duration age, TimePoint deadline) { return refresh(age, deadline); };
    control.reload = reload_asked;
    api = std::make_unique<rest::RestApi>(
        clock, board, *operations, std::move(control), node::access_options(config.restapi));
    own_question.serve(*api);
    auto listening = rest::HttpServer::listen(
        executor, clock, node::server_options(config.restapi), own_question, logger);
    if (listening.has_error()) {
      logger.log(LogLevel::critical, "REST interface: {}", listening.error().text());
      return false;
    }
    server = std::move(*listening);
    logger.info("REST interface on {}", config::to_text(config.restapi.listen));
    if (!config.restapi.protected_by_something())
      logger.info(
          "REST requests that change something are taken from this machine only: no password, "
          "client "
          "certificate or allowlist is configured");
    serve();
    return true;
  }

  // Runs the REST server in the background. After the server has closed its last connection,
  // `served` is notified.
  void serve() {
    serving = true;
    boost::asio::co_spawn(
        executor, server->run(), [self = shared_from_this()](std::exception_ptr failure) {
          self->serving = false;
          self->served.notify();
          if (failure)
            assertion_failed("no exception leaves the REST interface",
                             __FILE__,
                             __LINE__,
                             describe_exception(failure));
        });
  }

  // ---- the service catalogue --------------------------------------------------------------------

  void start_registry() {
    if (!registry) return;
    subscription = board.subscribe([this] {
      const auto status = board.get();
      ServedNode node;
      node.conn_url = status->identity.conn_url;
      node.api_url = status->identity.api_url;
      node.role = status->role;
      node.state = status->state;
      node.ttl = status->identity.timing.ttl;
      if (status->cluster && status->cluster->config)
        node.ttl = status->cluster->config->timing.ttl;
      registry->show(std::move(node));
    });
    registration = background->start(registry->run());
  }
  awaitable<void> stop_registry() {
    if (registration == 0) co_return;
    board.unsubscribe(subscription);
    background->cancel(registration);
    // If PostgreSQL keeps running without the agent, leave the node in the service catalogue.
    if (board.get()->state != "stopped") co_return;
    const auto deadline = clock.now() + 2s;
    const auto out = co_await registry->withdraw(deadline);
    if (out.has_error()) logger.warning("service registration: {}", out.error().text());
  }

  // Stops PostgreSQL if the agent is told to stop before the store has answered. If the cluster was
  // paused, PostgreSQL keeps running.
  Async<void> stop_without_store() {
    const auto last = postgres->last_config();
    if (last && last->pause) co_return boost::system::in_place_value;
    ha::Task stop;
    stop.kind = ha::TaskKind::stop;
    stop.timeout = 2min;
    const auto stopped = co_await postgres->perform(std::move(stop));
    if (stopped.has_error()) logger.error("stopping PostgreSQL: {}", stopped.error().text());
    co_return stopped;
  }

  // Runs the node until it ends. Returns the exit status of the agent.
  awaitable<int> work() {
    if (!make_parts()) co_return 1;
    const bool may_go_on = co_await lock_data_dir();
    if (!may_go_on) co_return 1;
    auto view = co_await wait_for_name();
    if (stand_in) stand_in->end();
    background->cancel_all();  // do not wait for a server that is starting
    while (!background->idle()) co_await background_done.wait();
    if (!view.has_value()) {
      if (stop_asked && alone) co_await stop_without_store();
      co_return refused ? 1 : 0;
    }
    // If the guard was killed, too, it could not end a server whose data directory is not here any
    // more. By now the lease of that server has expired. End that server during a pause, too, as a
    // running agent does. Later observations do not find that server, so this agent would tell the replicas that this node has no primary.
    postgres->end_moved_server();
    if (!view->config && view->term.version == dcs::Version{}) prefer_planned_standby();
    // Remember the cluster's configuration. If the store loses it, or does not answer later, this
    // node uses it instead of the initial one (`bootstrap.dcs`).
    if (view->config) {
      last_known = view->config->document;
    } else if (const auto last = postgres->last_config()) {
      last_known = last->document;
      // The store has no configuration, so start PostgreSQL with the same parameters as before.
      // With a lower `wal_level`, for example, it would refuse to start if it has logical slots.
      postgres->configure(*last);
    } else if (const auto first = parse_dynamic_config(config.identity.bootstrap_dcs)) {
      postgres->configure_first_start(*first);
    }
    make_supervisor();
    // Give the supervisor this view before any other. If a later view shows a grant of the lock to
    // our name that this agent did not request, another node uses our name.
    supervisor->post(ha::ClusterRead{*view});
    if (stand_in)
      for (auto& heard : stand_in->heard()) supervisor->post(std::move(heard));
    if (!open_rest()) {
      co_await end_second_primary(std::move(*view));
      co_return 1;
    }
    start_registry();
    if (ready) ready();
    if (stop_asked) supervisor->post(ha::StopAsked{});
    const auto addresses = background->start(node::keep_addresses(board, *peers, *api, clock));
    const auto certificates = background->start(watch_certificates());
    const auto status = co_await supervisor->run();
    background->cancel(addresses);
    background->cancel(certificates);
    co_return status.has_value() ? *status : 1;
  }

  Async<int> live() {
    const int status = co_await work();
    // If the work was cancelled, the cleanup must still run to its end.
    co_await boost::asio::this_coro::reset_cancellation_state();
    co_await boost::asio::this_coro::throw_if_cancelled(false);
    if (server) server->stop(1s);
    co_await stop_registry();
    // The last decision has noted how new the store was, for the next agent.
    if (supervisor) {
      const auto ignored = co_await postgres->remembered(clock.now() + 5s);  // it logs its errors
      (void)ignored;
    }
    while (serving) co_await served.wait();
    while (!background->idle()) co_await background_done.wait();
    co_return status;
  }

  // ---- reload -----------------------------------------------------------------------------------

  void apply(config::Config next) {
    for (const auto& key : node::fixed_differences(config, next))
      logger.warning("{} has changed in the file; it takes effect when this agent is restarted",
                     key);
    if (next.document == config.document) {
      logger.info("No local configuration items changed.");
    }
    next.identity.node = config.identity.node;
    next.identity.scope = config.identity.scope;
    know_cluster(next.identity);
    next.postgresql.name = config.postgresql.name;
    next.postgresql.scope = config.postgresql.scope;
    next.postgresql.data_dir = config.postgresql.data_dir;
    next.postgresql.config_dir = config.postgresql.config_dir;
    next.store = config.store;
    if (server) {
      const auto served = server->reload(node::server_options(next.restapi));
      if (served.has_error()) {
        logger.error("REST interface: {}; it stays as it was", served.error().text());
        next.restapi = config.restapi;
        next.identity.api_url = config.identity.api_url;
      }
    }
    config = std::move(next);
    // Some parts of the node do not exist before the store has answered for the first time, so
    // check each of them.
    if (postgres) postgres->reconfigure(config.postgresql);
    if (peers) use_peer_options();
    if (api) api->reload(node::access_options(config.restapi));
    if (!supervisor) return;
    config.identity.certificate_problem = certificate_warning();
    supervisor->post(ha::IdentityChanged{config.identity});
    background->start(reload_postgres());
  }

  awaitable<void> reload_postgres() {
    ha::OperatorRequest request;
    request.kind = ha::OperatorRequest::Kind::reload;
    const auto answer = co_await supervisor->ask(std::move(request));
    if (answer.has_error())
      logger.warning("reload: {}", answer.error().text());
    else if (answer->first >= 300)
      logger.warning("reload: {}", answer->second);
  }

  boost::asio::any_io_executor executor;
  Clock& clock;
  config::Config config;
  Logger logger;
  OpenStore open_own_store;  // empty: the store is one of libspilo's
  std::function<void()> reload_asked;
  std::function<void()> ready;
  bool alone = false;  // no other agent works in our data directory
  bool stop_asked = false;
  bool cancelled = false;
  bool refused = false;   // the store or another node prevents the start; the log says why
  std::string silent_at;  // an agent with our name may run at this address, which does not answer
  std::optional<json::Value> last_known;  // configuration of the cluster
  Signal stop_signal;

  // These members are in the order of their dependencies, because they are destroyed in reverse
  // order.
  node::DataDirLock data_dir_lock;
  std::string store_name;
  std::unique_ptr<dcs::Store> store;
  std::unique_ptr<ServiceRegistry> registry;  // none: not configured, or the store has no catalogue
  int subscription = 0;
  CallSet::Id registration = 0;
  std::unique_ptr<ClusterStore> cluster_store;
  std::unique_ptr<pg::PgController> postgres;
  std::unique_ptr<Guard> guard;
  std::unique_ptr<Watchdog> watchdog;
  std::unique_ptr<net::HttpPeers> peers;
  StatusBoard board;
  std::unique_ptr<Operations> operations;
  std::unique_ptr<node::StandIn> stand_in;  // none: the store answered at once
  std::unique_ptr<Supervisor> supervisor;
  std::unique_ptr<rest::RestApi> api;
  node::OwnQuestion own_question;
  std::unique_ptr<rest::HttpServer> server;
  bool serving = false;
  Signal served{executor};
  Signal background_done{executor};
  std::shared_ptr<CallSet> background = std::make_shared<CallSet>(
      executor,
      [](std::exception_ptr failure) {
        assertion_failed(
            "no exception crosses a port", __FILE__, __LINE__, describe_exception(failure));
      },
      [this] { background_done.notify(); });
};

Node::Node(boost::asio::any_io_executor executor,
           Clock& clock,
           config::Config config,
           Logger logger)
    : impl_(std::make_shared<Impl>(
          std::move(executor), clock, std::move(config), std::move(logger))) {}

Node::~Node() {
  impl_->background->abandon();
}

Async<int> Node::run() {
  const auto impl = impl_;
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  auto status = co_await impl->live();
  // Destroy the parts here, not in the destructor. They watch processes and files, and
  // io_context::run() returns only after this watching has ended.
  impl->server.reset();
  impl->api.reset();
  impl->supervisor.reset();
  impl->stand_in.reset();
  impl->operations.reset();
  impl->peers.reset();
  impl->watchdog.reset();
  impl->guard.reset();
  impl->postgres.reset();
  impl->cluster_store.reset();
  impl->registry.reset();
  impl->store.reset();
  impl->data_dir_lock = {};
  co_return status;
}

void Node::stop() {
  impl_->stop_asked = true;
  impl_->stop_signal.notify();
  if (impl_->supervisor) impl_->supervisor->post(ha::StopAsked{});
}

void Node::use_store(OpenStore open) {
  impl_->open_own_store = std::move(open);
}
void Node::apply(config::Config config) {
  impl_->apply(std::move(config));
}
void Node::on_reload_asked(std::function<void()> reload) {
  impl_->reload_asked = std::move(reload);
}
void Node::on_ready(std::function<void()> ready) {
  impl_->ready = std::move(ready);
}
const config::Config& Node::config() const noexcept {
  return impl_->config;
}
StatusBoard& Node::board() noexcept {
  return impl_->board;
}
Supervisor* Node::supervisor() noexcept {
  return impl_->supervisor.get();
}
std::uint16_t Node::rest_port() const noexcept {
  return impl_->server ? impl_->server->port() : std::uint16_t{0};
}

}  // namespace spilo
