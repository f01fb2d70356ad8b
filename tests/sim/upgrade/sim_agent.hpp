// A simulated agent whose real supervisor takes turns with the real code of node/upgrade, as in a Node.
#pragma once

#include <deque>

#include "config/node_options.hpp"
#include "model/codec.hpp"
#include "node/upgrade/interlude.hpp"
#include "rest/status_json.hpp"
#include "runtime/call_set.hpp"
#include "runtime/supervisor.hpp"
#include "sim_host.hpp"
#include "testing/world/sim_dcs.hpp"
#include "testing/world/sim_peers.hpp"

namespace spilo::test {

// What the agents of one simulation share. The first machine leads when the upgrade begins.
struct UpgradeSite {
  UpgradeSite(std::uint64_t seed, ServerWatcher& watcher)
      : world(seed), servers(world, network, watcher) {
    for (const char* name : {"n1", "n2", "n3"}) machines.emplace_back(world, servers, name);
  }

  const Scope scope{"sim"};
  SimWorld world;
  SimNetwork network{world};
  SimDcs dcs{world};
  SimServers servers;
  SimPhoneBook book;
  std::deque<UpgradeMachine> machines;
  bool synchronous = false;
  bool failsafe = false;
  UpgradePlant plant = UpgradePlant::none;
};

class UpgradingAgent {
 public:
  UpgradingAgent(UpgradeSite& site, UpgradeMachine& machine) : site_(site), machine_(machine) {
    auto& id = config_.node->identity;
    id.node = NodeName(name());
    id.scope = site.scope;
    id.conn_url = "postgres://" + name() + ":5432/postgres";
    id.api_url = "http://" + name() + ":8008/patroni";
    id.level = ProtocolLevel::own;
    id.timing = Timing{.ttl = 10s, .loop_wait = 2s, .retry_timeout = 4s};
    id.bootstrap_dcs.set("ttl", 10)
        .set("loop_wait", 2)
        .set("retry_timeout", 4)
        .set("failsafe_mode", site.failsafe);
    id.bootstrap_dcs.set("synchronous_mode", false);
    if (site.synchronous)
      id.bootstrap_dcs.set("synchronous_mode", "quorum").set("synchronous_mode_strict", true);

    SimPhoneBook::Line line;
    line.node = machine.node;
    line.host = machine.server.host();
    line.status = [this] { return answer_probe(); };
    line.failsafe = [this](std::string body) { return answer_failsafe(std::move(body)); };
    site.book.enter(name(), std::move(line));
    machine.agent_runs = true;
    boost::asio::co_spawn(executor_, live(), rethrow);
  }

  // Kills the agent. Its server and its guard go on.
  ~UpgradingAgent() {
    site_.book.remove(name());
    machine_.agent_runs = false;
    machine_.guard.forget_agent();
    calls_->abandon();
    site_.world.crash(machine_.node);
  }

 private:
  static void rethrow(std::exception_ptr failure) {
    if (failure) std::rethrow_exception(failure);
  }
  const std::string& name() const { return machine_.server.name(); }

  boost::asio::awaitable<void> live() {
    Result<ClusterView> view = Error(errc::unavailable);
    while (view.has_error())
      view = co_await keys_.load(dcs::Freshness::linearizable, clock_.now() + 1s);

    if (node::upgrade_holds_node(*view, *context_.host)) {
      co_await pass_outage(*view);
      view = context_.view();
    }
    for (;;) {
      const auto status = co_await supervise(*view);
      if (status.has_error() || *status != upgrade::yields) break;
      co_await pass_outage(context_.view());
      view = context_.view();
    }
    site_.world.violation("exit: the agent of " + name() + " has ended");
  }

  Async<int> supervise(ClusterView view) {
    const Ports ports{clock_, store_, postgres_, peers_, machine_.guard, watchdog_, board_};
    supervisor_ = &supervisors_.emplace_back(ports, config_.node->identity, log_);
    supervisor_->post(ha::ClusterRead{view});
    calls_->start(node::attend_upgrades(context_));
    const auto status = co_await supervisor_->run();
    co_await end_calls();
    co_return status;
  }

  boost::asio::awaitable<void> pass_outage(ClusterView view) {
    std::string last_words;
    if (std::exchange(supervisor_, nullptr) != nullptr) {
      last_words = board_.get()->summary;
      (void)machine_.guard.stand_down();
    }

    node::Interlude interlude(context_, std::move(view));
    calls_->start(interlude.keep_session());
    calls_->start(interlude.keep_view());
    calls_->start(interlude.keep_member_key());
    const std::function<void(std::string)> say = [&](std::string text) {
      interlude.say(std::move(text));
    };
    (void)co_await node::pass_outage(context_, say, last_words);
    co_await end_calls();
  }

  boost::asio::awaitable<void> end_calls() {
    calls_->cancel_all();
    while (!calls_->idle()) co_await sleep_until(clock_, clock_.now() + 1ms);
  }

  boost::asio::awaitable<PeerStatus> answer_probe() {
    if (supervisor_ != nullptr) co_await supervisor_->refresh(20ms, clock_.now() + 500ms);
    const auto body = rest::patroni_json(*board_.get(), {clock_.now(), clock_.wall_now()});
    auto status = codec::parse_peer_status(config_.node->identity.node, json::dump(body));
    status.named = true;
    co_return status;
  }

  boost::asio::awaitable<FailsafeAnswer> answer_failsafe(std::string body) {
    FailsafeAnswer given;
    if (supervisor_ == nullptr) co_return given;
    auto question = codec::parse_failsafe_question(*json::parse(body));
    const auto reply = co_await supervisor_->hear_failsafe(std::move(question));
    given.accepted = reply.has_value() && reply->first == 200;
    co_return given;
  }

  UpgradeSite& site_;
  UpgradeMachine& machine_;
  boost::asio::any_io_executor executor_ = site_.world.executor(machine_.node);
  Clock& clock_ = site_.world.clock(machine_.node);
  Logger log_{LogLevel::info,
              [this](LogLevel, std::string_view line) { site_.world.trace(name(), line); }};
  config::Config config_;
  SimStore store_{site_.dcs, machine_.node, site_.scope};
  ClusterStore keys_{store_, clock_};
  SimPostgres postgres_{site_.world, machine_.node, site_.servers, machine_.server};
  SimPeers peers_{site_.world, site_.network, site_.book, machine_.node, machine_.server.host()};
  NoWatchdog watchdog_;
  StatusBoard board_;
  std::deque<Supervisor> supervisors_;
  Supervisor* supervisor_ = nullptr;
  node::UpgradeContext context_{
      executor_,
      keys_,
      board_,
      config_,
      std::make_unique<SimUpgradeHost>(
          site_.world, machine_, site_.machines[0], postgres_, site_.plant),
      log_};
  std::shared_ptr<CallSet> calls_ = std::make_shared<CallSet>(executor_, rethrow, [] {});
};

}  // namespace spilo::test
