#include "spilo/node/node.hpp"

#include <unistd.h>

#include <boost/asio/this_coro.hpp>

#include "config/node_options.hpp"
#include "failback/watch.hpp"
#include "impl.hpp"
#include "member_addresses.hpp"
#include "os/forks.hpp"
#include "os/kernel.hpp"
#include "parts.hpp"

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

Result<OpenedStore> Node::Impl::open_store_with(const config::StoreOptions& options, Logger log) {
  StoreRequest request;
  request.options = options;
  request.log = std::move(log);
  request.seed = seed_of(config.node->identity);
  request.client = config.node->identity.node.str();
  return open_own_store ? open_own_store(executor, clock, request)
                        : open_store(executor, clock, request);
}

// A major upgrade replaces the controller.
void Node::Impl::make_controller() {
  const auto stops = postgres ? postgres->planned_stops() : PlannedStops();
  postgres = std::make_unique<pg::PgController>(executor, clock, pg_options(), logger);
  postgres->planned_stops() = stops;
  postgres->before_planned_stop(
      [this](std::string reason) { return prepare_stop(std::move(reason)); });
  postgres->on_hold([this](std::string sentence) {
    board.record({.wall = clock.wall_now(),
                  .at = clock.now(),
                  .node = config.node->identity.node,
                  .rule = "hold",
                  .sentence = std::move(sentence),
                  .inputs = json::Value::object()});
  });
}

// False if the node can't start; the log gives the reason.
bool Node::Impl::make_parts() {
  if (::geteuid() == 0) {
    logger.write(LogLevel::critical,
                 "running as root: PostgreSQL refuses to be started by root; run this as the user "
                 "that owns the data directory (usually postgres)");
    return false;
  }
  if (const auto problem = kernel_problem(); !problem.empty()) {
    logger.write(LogLevel::critical, problem);
    return false;
  }
  auto opened = open_store_with(config.store, logger);
  if (opened.has_error()) {
    logger.write(LogLevel::critical, opened.error().text());
    return false;
  }
  recorder = std::make_unique<node::EventRecorder>(
      executor, clock, config, board, logger, std::move(opened->store));
  store = recorder->tap();
  store_name = opened->description;
  use_credentials = std::move(opened->use_credentials);
  outside_credentials = std::move(opened->outside_credentials);
  store_doctor = opened->doctor;
  registry = std::move(opened->registry);
  cluster_store = std::make_unique<ClusterStore>(*store, clock);
  make_controller();
  if (config.guard)
    guard.emplace(executor, node::guard_options(config), logger);
  else
    logger.warning("the guard is off: nothing ends PostgreSQL when this agent hangs or is killed");
  watchdog = std::make_unique<DeviceWatchdog>(config.watchdog, logger);
  peers = std::make_unique<net::HttpPeers>(executor, clock, node::peer_options(config));
  peers->choose_proof_by([this](const NodeName& member) {
    const auto status = board.get();
    return status->cluster ? net::proof_for(*status->cluster, member) : net::Proof::signature;
  });
  use_peer_options();
  operations = std::make_unique<Operations>(*cluster_store, *peers, &board, logger);
  return true;
}

void Node::Impl::use_peer_options() {
  auto options = node::peer_options(config);
  if (passwords == Passwords::former && !config.ctl.former_password.empty())
    options.password = config.ctl.former_password;
  const auto used = peers->reconfigure(std::move(options));
  if (used.has_error())
    logger.error(
        "certificate for requests to other members: {}. Correct the file or its permissions, "
        "then "
        "reload this agent",
        used.error().text());
}

// If the cluster's configuration is known, use it instead of the one in this node's file. Then
// the first session with the store has the cluster's ttl.
void Node::Impl::know_cluster(ha::Identity& identity) const {
  identity.level = ProtocolLevel::own;
  identity.new_to_stores = !last_known;
  // A configuration that has appeared since the start may be another site's.
  if (!last_known) return;
  if (const auto last = postgres->last_config()) identity.last_config = last->document;
  identity.bootstrap_dcs = *last_known;
  if (const auto known = parse_dynamic_config(*last_known)) identity.timing = known->timing;
}

// An operator may build a standby cluster from a copy of the other site's data. The copy includes that
// site's configuration, with which this site would get a primary. Call this if the store is empty.
void Node::Impl::prefer_planned_standby() {
  const auto planned = parse_dynamic_config(config.node->identity.bootstrap_dcs);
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

void Node::Impl::make_supervisor() {
  Guard* const used_guard = guard ? &*guard : static_cast<Guard*>(&no_guard);
  Ports ports{clock, *store, *postgres, *peers, *used_guard, *watchdog, board};
  know_cluster(config.node->identity);
  config.node->identity.logs_heartbeats = !config.log.deduplicate_heartbeat_logs;
  supervisor = std::make_unique<Supervisor>(ports, config.node->identity, logger);
}

// Stops PostgreSQL if the agent is told to stop before the store has answered. If the cluster was
// paused, PostgreSQL keeps running.
Async<void> Node::Impl::stop_without_store() {
  const auto last = saved_config();
  if (last && last->pause) co_return boost::system::in_place_value;
  ha::Task stop;
  stop.kind = ha::TaskKind::stop;
  // A primary may have neither a lease nor a guard, and another node may lead.
  const auto view = board.get()->node;
  const bool replica = view && view->role == NodeView::Role::replica;
  stop.timeout = replica ? 2min : (last ? last->timing : config.node->identity.timing).ttl;
  // On a primary, the script before_stop may run only within the previous agent's lease.
  postgres->may_write_until(earlier_guard->duty().deadline);
  const auto stopped = co_await postgres->perform(std::move(stop));
  if (stopped.has_value()) co_return stopped;
  logger.error("PostgreSQL did not stop in order ({}), ending it at once", stopped.error().text());
  const auto killed = postgres->kill_now();
  if (killed.has_error()) logger.error("{}", killed.error().text());
  co_return killed;
}

// Runs the node until it ends. Returns the exit status of the agent.
awaitable<int> Node::Impl::work() {
  watch_forks();
  if (!make_parts()) co_return 1;
  const bool may_go_on = co_await lock_data_dir();
  if (!may_go_on) co_return 1;
  if (alone) earlier_guard.emplace(executor, node::guard_options(config), logger);
  prepare_upgrades();
  auto view = co_await wait_for_name();
  if (stand_in) stand_in->end();
  background->cancel_all();  // do not wait for a server that is starting
  while (!background->idle()) co_await background_done.wait();
  if (!view.has_value()) {
    Result<void> stopped;
    if (stop_asked && alone) stopped = co_await stop_without_store();
    co_return refused || stopped.has_error() ? 1 : 0;
  }
  // If the guard was killed, too, it could not end a server whose data directory is not here any
  // more. By now the lease of that server has expired. End that server during a pause, too, as a
  // running agent does. Later observations do not find that server, so this agent would tell the replicas that this node has no primary.
  postgres->end_moved_server();
  co_await choose_programs(*view);
  const bool supported = co_await check_programs(view->config);
  if (!supported) co_return 1;
  // The supervisor can't end a second primary while open_rest() blocks.
  if (rest_may_block() && view->leader && view->leader->holder != config.node->identity.node)
    co_await end_second_primary(*view);
  int status = upgrade::yields;
  if (!node::upgrade_holds_node(*view, *upgrades->host)) status = co_await supervise(*view);
  while (status == upgrade::yields) {
    if (supervisor) view = board.get()->cluster;
    if (!announce()) co_return 1;
    view = co_await yield_to_upgrade(std::move(*view));
    status = 0;
    if (view) status = co_await supervise(*view);
  }
  co_return status;
}

// Opens the node to other programs. False if that is impossible; the log gives the reason.
bool Node::Impl::announce() {
  if (announced) return true;
  if (!open_rest()) return false;
  announced = true;
  page_calls->start(recorder->run());
  start_registry();
  if (ready) ready();
  return true;
}

// Runs a supervisor. Returns the exit status of the agent, or upgrade::yields.
awaitable<int> Node::Impl::supervise(ClusterView view) {
  // An incomplete restore has the backup's configuration, which must not replace `bootstrap.dcs`.
  if (!view.config) postgres->set_aside_interrupted_creation();
  if (!view.config && !view.term.has_grant()) prefer_planned_standby();
  // Remember the cluster's configuration. If the store loses it, or does not answer later, this
  // node uses it instead of the initial one (`bootstrap.dcs`).
  if (view.config) {
    last_known = view.config->document;
  } else if (const auto last = postgres->last_config()) {
    last_known = last->document;
    // The store has no configuration, so start PostgreSQL with the same parameters as before.
    // With a lower `wal_level`, for example, it would refuse to start if it has logical slots.
    postgres->configure(*last);
  } else if (const auto first = parse_dynamic_config(config.node->identity.bootstrap_dcs)) {
    postgres->configure_first_start(*first);
  }
  if (!view.config) postgres->note_missing_config();
  make_supervisor();
  // Give the supervisor this view before any other. If a later view shows a grant of the lock to
  // our name that this agent did not request, another node uses our name.
  supervisor->post(ha::ClusterRead{view});
  if (stand_in)
    for (auto& heard : stand_in->heard()) supervisor->post(std::move(heard));
  if (!announce()) {
    co_await fence_without_supervisor(std::move(view));
    co_return 1;
  }
  if (stop_asked) supervisor->post(ha::StopAsked{});
  const auto addresses = background->start(node::keep_addresses(board, *peers, *api, clock));
  const auto certificates = background->start(watch_certificates());
  const auto binaries = background->start(watch_installed_version());
  const auto failback = background->start(failback::watch(board, *cluster_store, logger));
  const auto logins = background->start(watch_logins());
  upgrade_calls->start(node::attend_upgrades(*upgrades));
  if (guard && earlier_guard) guard->inherit(earlier_guard->duty());
  earlier_guard.reset();
  const auto status = co_await supervisor->run();
  background->cancel(addresses);
  background->cancel(certificates);
  background->cancel(binaries);
  background->cancel(failback);
  background->cancel(logins);
  co_await end_upgrade_calls();
  co_return status.has_value() ? *status : 1;
}

Async<int> Node::Impl::live() {
  const int status = co_await work();
  // If the work was cancelled, the cleanup must still run to its end.
  co_await boost::asio::this_coro::reset_cancellation_state();
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  use_credentials = nullptr;
  store_trials->cancel_all();
  co_await stop_registry(status == 0);  // first, because the catalogue can check the REST port
  if (server) server->stop(1s);
  // The last decision has noted how new the store was, for the next agent.
  if (supervisor) {
    const auto ignored = co_await postgres->remembered(clock.now() + 5s);  // it logs its errors
    (void)ignored;
  }
  while (serving) co_await served.wait();
  page_calls->cancel_all();
  while (!background->idle() || !page_calls->idle() || !store_trials->idle())
    co_await background_done.wait();
  co_return status;
}

void Node::Impl::apply(config::Config next) {
  for (const auto& key : node::fixed_differences(config, next))
    logger.warning("{} has changed in the file; it takes effect when this agent is restarted", key);
  if (next.document == config.document) {
    logger.info("No local configuration items changed.");
  }
  next.node->identity.node = config.node->identity.node;
  next.node->identity.scope = config.node->identity.scope;
  next.node->identity.installed_version = config.node->identity.installed_version;
  know_cluster(next.node->identity);
  next.node->postgresql.name = config.node->postgresql.name;
  next.node->postgresql.scope = config.node->postgresql.scope;
  next.node->postgresql.data_dir = config.node->postgresql.data_dir;
  next.node->postgresql.config_dir = config.node->postgresql.config_dir;
  const auto next_store = std::exchange(next.store, config.store);
  if (server) {
    const auto served = server->reload(node::server_options(next.restapi));
    if (served.has_error()) {
      logger.error("REST interface: {}; it stays as it was", served.error().text());
      next.restapi = config.restapi;
      next.node->identity.api_url = config.node->identity.api_url;
    }
  }
  if (watchdog && next.watchdog != config.watchdog) watchdog->reconfigure(next.watchdog);
  const auto account = config.node->postgresql.replication;
  const auto used_password = pg_options().replication.password;
  config = std::move(next);
  note_new_passwords(account, used_password);
  reload_store(next_store);
  // Some parts of the node do not exist before the store has answered for the first time, so
  // check each of them.
  if (postgres) postgres->reconfigure(pg_options());
  if (peers) use_peer_options();
  if (status_page) status_page->reconfigure(node::peer_options(config).http);
  if (api) api->reload(access_options());
  if (!supervisor) return;
  config.node->identity.certificate_problem = certificate_warning();
  config.node->identity.logs_heartbeats = !config.log.deduplicate_heartbeat_logs;
  supervisor->post(ha::IdentityChanged{config.node->identity});
  background->start(reload_postgres());
}

awaitable<void> Node::Impl::reload_postgres() {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  if (!other_programs.empty()) co_await choose_programs(upgrades->view());
  ha::OperatorRequest request;
  request.kind = ha::OperatorRequest::Kind::reload;
  const auto answer = co_await ask(std::move(request));
  if (answer.has_error())
    logger.warning("reload: {}", answer.error().text());
  else if (answer->status >= 300)
    logger.warning("reload: {}", answer->text);
}

Node::Node(boost::asio::any_io_executor executor,
           Clock& clock,
           config::Config config,
           Logger logger)
    : impl_(std::make_shared<Impl>(
          std::move(executor), clock, std::move(config), std::move(logger))) {}

Node::~Node() {
  impl_->background->abandon();
  impl_->page_calls->abandon();
  impl_->store_trials->abandon();
  impl_->upgrade_calls->abandon();
}

Async<int> Node::run() {
  const auto impl = impl_;
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  auto status = co_await impl->live();
  // Destroy the parts here, not in the destructor. They watch processes and files, and
  // io_context::run() returns only after this watching has ended.
  impl->server.reset();
  impl->status_page.reset();
  impl->api.reset();
  impl->supervisor.reset();
  impl->former_supervisors.clear();
  impl->upgrades.reset();
  impl->stand_in.reset();
  impl->operations.reset();
  impl->peers.reset();
  impl->watchdog.reset();
  impl->guard.reset();
  impl->earlier_guard.reset();
  impl->postgres.reset();
  impl->cluster_store.reset();
  impl->registry.reset();
  impl->store.reset();
  impl->recorder.reset();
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
void Node::before_planned_stop(std::function<Async<void>(std::string reason)> prepare) {
  impl_->before_planned_stop = std::move(prepare);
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
