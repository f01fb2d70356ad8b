// How a node changes its major version of PostgreSQL: the programs of its cluster, and the time
// without a supervisor.
#include "pg/base/versions.hpp"
#include "config/node_options.hpp"
#include "impl.hpp"
#include "pg/base/warn_of.hpp"
#include "pg/settings/settings.hpp"
#include "upgrade/interlude.hpp"

namespace spilo {

using namespace std::chrono_literals;
using boost::asio::awaitable;

pg::PgOptions Node::Impl::pg_options() const {
  auto options = config.node->postgresql;
  choose_passwords(options);
  if (other_programs.empty()) return options;
  options.bin_dir = other_programs;
  options.local_document.set("bin_dir", other_programs);  // overrides the cluster's configuration
  return options;
}

// After an upgrade, bin_dir may still name the old version, whose programs can't copy the cluster.
// Once the node has data, the controller uses the programs that fit them.
awaitable<void> Node::Impl::choose_programs(ClusterView view) {
  const auto options =
      pg::with_dynamic(config.node->postgresql, view.config.value_or(DynamicConfig{}));
  int major = view.config ? upgrade::parse_record(view.upgrade).major : 0;
  // `spiloctl remove` deletes the record of the upgrade.
  if (major == 0) major = pg::major_after_removed_programs(options);
  if (major == 0) co_return;

  const auto found = co_await pg::find_programs(options, major, clock);
  pg::warn_of(logger, found);
  other_programs = found.has_error() || *found == options.bin_dir ? std::string() : *found;
  postgres->reconfigure(pg_options());
}

void Node::Impl::prepare_upgrades() {
  auto host = node::make_local_upgrade_host({
      .executor = executor,
      .clock = clock,
      .config = config,
      .logger = logger,
      .options = [this] { return pg_options(); },
      .dynamic = [this] { return upgrades->view().config.value_or(DynamicConfig{}); },
      .postgres = [this]() -> Postgres& { return *postgres; },
      .home = [this] { return postgres->home(); },
      .use_other_data = [this] { use_other_data(); },
  });
  pg::warn_of(logger, host->recover());
  upgrades = std::make_unique<node::UpgradeContext>(
      executor, *cluster_store, board, config, std::move(host), logger);
  upgrades->check_work = [this](Spares spares) { return postgres->check_work(spares); };
}

// A controller has learned much about its data and their programs, so other data get a new one.
void Node::Impl::use_other_data() {
  make_controller();
  if (const auto& dynamic = upgrades->view().config) postgres->configure(*dynamic);
}

awaitable<bool> Node::Impl::wait_for_stop() {
  bool waited = true;
  while (waited && !stop_asked) waited = co_await stop_signal.wait();
  co_return stop_asked;
}

// Returns the last read of the store, or nothing if the agent is to end.
awaitable<std::optional<ClusterView>> Node::Impl::yield_to_upgrade(ClusterView view) {
  std::string last_words;
  if (supervisor) {
    last_words = board.get()->summary;
    // Requests of the REST interface may still wait in it.
    former_supervisors.push_back(std::move(supervisor));
    (void)co_await postgres->remembered(clock.now() + 5s);
    // It has yielded without a primary. The guard would end the servers of pg_upgrade.
    if (guard) guard->watch_server(0);
    if (guard) pg::warn_of(logger, guard->stand_down());
    watchdog->disable();
  }
  if (view.config) postgres->configure(*view.config);
  node::Interlude interlude(*upgrades, std::move(view));
  upgrade_calls->start(interlude.keep_session());
  upgrade_calls->start(interlude.keep_view());
  upgrade_calls->start(interlude.keep_member_key());
  std::function<void(std::string)> say = [&](std::string text) { interlude.say(std::move(text)); };
  const auto passed =
      co_await with_limit(wait_for_stop(), node::pass_outage(*upgrades, say, last_words));
  cancelled = passed.has_error() && !stop_asked;
  co_await end_upgrade_calls();
  if (passed.has_value()) {
    co_await choose_programs(upgrades->view());
    co_return upgrades->view();
  }
  pg::warn_of(logger, upgrades->host->recover());
  if (!stop_asked) co_return std::nullopt;
  // Without this node's lock, the replicas take the old version back at once.
  pg::warn_of(logger, co_await node::stop_server(*upgrades));
  pg::warn_of(logger, co_await store->end_session(clock.now() + 2s));
  co_return std::nullopt;
}

awaitable<void> Node::Impl::end_upgrade_calls() {
  upgrade_calls->cancel_all();
  while (!upgrade_calls->idle()) co_await background_done.wait();
}

}  // namespace spilo
