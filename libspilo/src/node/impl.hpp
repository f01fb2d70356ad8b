// The state of a Node. Private to node/.
#pragma once

#include <exception>
#include <functional>
#include <utility>

#include "core/assert.hpp"
#include "doctor/examination.hpp"
#include "event_recorder.hpp"
#include "guard/device_watchdog.hpp"
#include "guard/earlier_guard.hpp"
#include "net/http_peers.hpp"
#include "node/data_dir_lock.hpp"
#include "own_question.hpp"
#include "pg/controller.hpp"
#include "rest/api.hpp"
#include "runtime/call_set.hpp"
#include "runtime/cluster_store.hpp"
#include "runtime/operations.hpp"
#include "runtime/signal.hpp"
#include "runtime/stand_in.hpp"
#include "runtime/status_board.hpp"
#include "runtime/supervisor.hpp"
#include "spilo/node/node.hpp"
#include "spilo/open_store.hpp"
#include "status_page/status_page.hpp"
#include "upgrade/context.hpp"
#include "upgrade/offered_files.hpp"
#include "usage_meter.hpp"

namespace spilo {

struct Node::Impl : std::enable_shared_from_this<Node::Impl> {
  Impl(boost::asio::any_io_executor ex, Clock& c, config::Config cfg, Logger log)
      : executor(std::move(ex)),
        clock(c),
        config(std::move(cfg)),
        logger(std::move(log)),
        stop_signal(executor) {}

  bool stopping() const noexcept { return stop_asked || cancelled; }

  // ---- the parts of the node, and its life (node.cpp) -------------------------------------------
  Result<OpenedStore> open_store_with(const config::StoreOptions& options, Logger log);
  void make_controller();
  bool make_parts();
  void use_peer_options();
  void know_cluster(ha::Identity& identity) const;
  void prefer_planned_standby();
  void make_supervisor();
  Async<void> stop_without_store();
  boost::asio::awaitable<int> work();
  boost::asio::awaitable<int> supervise(ClusterView view);
  bool announce();
  Async<int> live();
  void apply(config::Config next);
  boost::asio::awaitable<void> reload_postgres();

  // ---- the wait for the data directory, the store and our name (start_checks.cpp) ---------------
  boost::asio::awaitable<bool> lock_data_dir();
  boost::asio::awaitable<bool> check_programs(std::optional<DynamicConfig> dynamic);
  boost::asio::awaitable<std::optional<ClusterView>> wait_for_store();
  boost::asio::awaitable<std::optional<ClusterView>> wait_for_name();
  boost::asio::awaitable<void> end_second_primary(ClusterView view);
  boost::asio::awaitable<void> fence_without_supervisor(ClusterView view);
  std::optional<DynamicConfig> saved_config() const;
  boost::asio::awaitable<std::string> node_elsewhere(ClusterView view);
  bool rest_may_block() const;
  boost::asio::awaitable<bool> speak_without_store();
  Async<bool> stop_wait();
  boost::asio::awaitable<void> wait_or_stop(TimePoint until);
  boost::asio::awaitable<bool> agent_answers(std::string api_url, bool old);

  // ---- new credentials for the store (store_reload.cpp) -----------------------------------------
  void reload_store(const config::StoreOptions& next);
  boost::asio::awaitable<void> change_credentials(config::StoreOptions wanted);

  // ---- the major version of PostgreSQL (versions.cpp) -------------------------------------------
  pg::PgOptions pg_options() const;
  boost::asio::awaitable<void> choose_programs(ClusterView view);
  void prepare_upgrades();
  void use_other_data();
  boost::asio::awaitable<bool> wait_for_stop();
  boost::asio::awaitable<std::optional<ClusterView>> yield_to_upgrade(ClusterView view);
  boost::asio::awaitable<void> end_upgrade_calls();
  boost::asio::awaitable<void> watch_installed_version();  // in installed_version.cpp

  // ---- logins to other members, and the rotation of passwords (member_logins.cpp) ---------------
  void choose_passwords(pg::PgOptions& options) const;
  rest::AccessOptions access_options() const;
  // `before`: the replication account of the previous file. `used`: its password that applied.
  void note_new_passwords(const pg::Credentials& before, const std::string& used);
  boost::asio::awaitable<void> follow_rotation();
  boost::asio::awaitable<void> watch_logins();
  Async<void> prepare_stop(std::string reason);

  // ---- the REST interface and the service catalogue (interfaces.cpp) ----------------------------
  std::string certificate_warning() const;
  boost::asio::awaitable<void> watch_certificates();
  Async<ha::Reply> ask(ha::OperatorRequest request);
  Async<std::pair<int, std::string>> hear_failsafe(FailsafeQuestion question);
  boost::asio::awaitable<void> refresh(Duration age, TimePoint deadline);
  bool open_rest();
  void serve();
  void start_registry();
  void replace_registry(std::unique_ptr<ServiceRegistry> next);
  boost::asio::awaitable<void> stop_registry(bool in_order);

  boost::asio::any_io_executor executor;
  Clock& clock;
  config::Config config;
  Logger logger;
  OpenStore open_own_store;  // empty: the store is one of libspilo's
  std::function<void()> reload_asked;
  std::function<void()> ready;
  std::function<Async<void>(std::string reason)> before_planned_stop;
  bool has_read_resume = false;  // a read before the supervisor's start has shown no pause
  bool alone = false;            // no other agent works in our data directory
  bool stop_asked = false;
  bool cancelled = false;
  bool refused = false;   // the store or another node prevents the start; the log says why
  std::string silent_at;  // an agent with our name may run at this address, which does not answer
  std::optional<json::Value> last_known;  // configuration of the cluster
  std::string store_certificate_warning;  // from the last look at the store's servers
  std::string other_programs;             // of the cluster's version; empty: bin_dir has them
  bool announced = false;  // from now on, only an upgrade leaves the node without a supervisor
  Signal stop_signal;
  // Which of the file's passwords the roles have.
  enum class Passwords { unknown, former, current } passwords = Passwords::unknown;
  Signal file_changed{executor};

  // These members are in the order of their dependencies, because they are destroyed in reverse
  // order.
  node::DataDirLock data_dir_lock;
  std::string store_name;
  std::unique_ptr<node::EventRecorder> recorder;
  std::unique_ptr<dcs::Store> store;
  decltype(OpenedStore::use_credentials) use_credentials;  // empty: they can't change (any more)
  std::string outside_credentials;
  const doctor::StoreDoctor* store_doctor = nullptr;
  std::shared_ptr<ServiceRegistry> registry;  // none: not configured, or the store has no catalogue
  int subscription = 0;
  CallSet::Id registration = 0;
  std::unique_ptr<ClusterStore> cluster_store;
  std::unique_ptr<pg::PgController> postgres;
  std::optional<EarlierGuard> earlier_guard;  // only until the supervisor runs
  std::optional<ProcessGuard> guard;          // none: `guard: off`
  NoGuard no_guard;
  std::unique_ptr<DeviceWatchdog> watchdog;
  std::unique_ptr<net::HttpPeers> peers;
  StatusBoard board;
  std::unique_ptr<Operations> operations;
  std::unique_ptr<StandIn> stand_in;  // none: the store answered at once
  std::unique_ptr<Supervisor> supervisor;
  std::vector<std::unique_ptr<Supervisor>> former_supervisors;
  std::unique_ptr<node::UpgradeContext> upgrades;
  std::unique_ptr<rest::RestApi> api;
  std::unique_ptr<page::StatusPage> status_page;
  std::unique_ptr<doctor::Examination> examination;
  node::OfferedFiles offered_files;
  node::OwnQuestion own_question;
  node::UsageMeter usage_meter;
  std::unique_ptr<rest::HttpServer> server;
  bool serving = false;
  Signal served{executor};
  Signal background_done{executor};
  std::shared_ptr<CallSet> make_call_set() {
    return std::make_shared<CallSet>(
        executor,
        [](std::exception_ptr failure) {
          assertion_failed(
              "no exception crosses a port", __FILE__, __LINE__, describe_exception(failure));
        },
        [this] { background_done.notify(); });
  }
  std::shared_ptr<CallSet> background = make_call_set();
  // The supervisor starts only after `background` is idle, and neither a browser nor the
  // list of events must delay that.
  std::shared_ptr<CallSet> page_calls = make_call_set();
  std::shared_ptr<CallSet> store_trials = make_call_set();
  std::shared_ptr<CallSet> upgrade_calls = make_call_set();
};

}  // namespace spilo
