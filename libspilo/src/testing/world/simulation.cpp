#include "testing/world/simulation.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <boost/asio/co_spawn.hpp>
#include <exception>
#include <limits>
#include <utility>

#include "model/codec.hpp"
#include "model/keys.hpp"
#include "runtime/cluster_store.hpp"
#include "runtime/election_facts.hpp"
#include "sim_start.hpp"
#include "spilo/core/json.hpp"

namespace spilo::testing {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

constexpr const char* scope_name = "sim";
constexpr int any_drift = std::numeric_limits<int>::max();

std::int64_t whole_seconds(Duration span) {
  return std::chrono::duration_cast<seconds>(span).count();
}

void rethrow(std::exception_ptr failure) {
  if (failure) std::rethrow_exception(failure);
}

bool reaches_store(SimDcs& store, NodeId node) {
  return store.down() == SimDcs::Down::no && !store.link(node).cut;
}

// Passes a status through the JSON of GET /patroni, so that a simulated node learns only what a
// real one would.
PeerStatus peer_status(const PublicStatus& status) {
  const bool answers = status.node && status.node->has_started();
  json::Value body = json::Value::object();
  std::string role = status.role.empty() ? "uninitialized" : status.role;
  if (answers) role = status.node->role == NodeView::Role::primary ? "primary" : "replica";
  body.set("state", status.state == "running" && !answers ? "unknown" : status.state);
  body.set("role", role);
  if (status.watchdog_failed) body.set("watchdog_failed", true);
  if (status.failsafe_active) body.set("failsafe_mode_is_active", true);
  if (answers) {
    json::Value xlog = json::Value::object();
    if (status.node->role == NodeView::Role::primary) {
      xlog.set("location", json::Value(to_int(status.node->flushed)));
    } else {
      xlog.set("received_location", json::Value(to_int(status.node->received)));
      xlog.set("replayed_location", json::Value(to_int(status.node->replayed)));
      if (status.node->streaming) body.set("replication_state", "streaming");
    }
    body.set("xlog", std::move(xlog));
    body.set("timeline", json::Value(std::int64_t{to_int(status.node->timeline)}));
  }
  auto own = json::Value::object();
  add_election_facts(own, status);
  body.set("spilo", std::move(own));
  auto peer = codec::parse_peer_status(status.identity.node, json::dump(body));
  peer.named = true;
  peer.nofailover = status.identity.tags.nofailover;
  peer.failover_priority = status.identity.tags.failover_priority;
  return peer;
}

boost::asio::awaitable<void> ask_one(Supervisor& supervisor,
                                     ha::OperatorRequest request,
                                     RequestChecker& checker,
                                     std::uint64_t id) {
  const auto reply = co_await supervisor.serve(std::move(request));
  checker.answered(id, reply.has_value() ? reply->status : 0);
}

}  // namespace

// One process of an agent. A crash of the agent destroys this object, and the next start creates
// another.
struct Simulation::Agent {
  Agent(Simulation& cluster, std::size_t host)
      : store(cluster.dcs_, cluster.node(host), cluster.scope()),
        postgres(cluster.world_, cluster.node(host), cluster.servers_, cluster.server(host)),
        peers(cluster.world_, cluster.network_, cluster.book_, cluster.node(host), host),
        ports{.clock = cluster.world_.clock(cluster.node(host)),
              .store = store,
              .postgres = postgres,
              .peers = peers,
              .guard = cluster.guard(host),
              .watchdog = cluster.watchdog != nullptr ? *cluster.watchdog : none,
              .board = board},
        logger(LogLevel::info,
               [&cluster, host](LogLevel level, std::string_view line) {
                 cluster.world_.trace(cluster.name(host),
                                      fmt::format("{} {}", to_text(level), line));
               }),
        supervisor(ports, cluster.identity(host), logger) {
    cluster.rng_.next();  // unused, but keeps the schedules of old seeds
    if (cluster.options_.stand_in && !reaches_store(cluster.dcs_, cluster.node(host)))
      start.emplace(
          cluster.world_.executor(cluster.node(host)), ports, cluster.identity(host), logger);
  }

  Async<int> run() { return start ? start->run(&supervisor) : supervisor.run(); }
  StandIn* stand_in() { return start ? start->stand_in() : nullptr; }

  boost::asio::awaitable<PeerStatus> answer_probe() {
    const auto deadline = ports.clock.now() + milliseconds(500);
    if (stand_in() != nullptr)
      co_await stand_in()->refresh(milliseconds(20), deadline);
    else
      co_await supervisor.refresh(milliseconds(20), deadline);
    co_return peer_status(*board.get());
  }

  boost::asio::awaitable<FailsafeAnswer> answer_failsafe(Simulation* cluster,
                                                         std::size_t host,
                                                         std::string body) {
    const auto parsed = json::parse(body);
    FailsafeAnswer given;
    if (!parsed.has_value()) {
      given.problem = "malformed body";
      co_return given;
    }

    auto question = codec::parse_failsafe_question(*parsed);
    Result<std::pair<int, std::string>> reply;
    if (stand_in() != nullptr)
      reply = ask_stand_in(*cluster, host, question);
    else
      reply = co_await supervisor.hear_failsafe(std::move(question));

    given.accepted = reply.has_value() && reply->first == 200;
    if (!given.accepted) given.problem = reply.has_value() ? reply->second : reply.error().text();
    if (const auto status = board.get(); status->node) given.lsn = status->node->last_lsn();
    co_return given;
  }

  std::pair<int, std::string> ask_stand_in(Simulation& cluster,
                                           std::size_t host,
                                           const FailsafeQuestion& question) {
    auto reply = stand_in()->hear_failsafe(question);
    logger.info("the stand-in answers {}: {}", question.leader.str(), reply.second);
    if (reply.first != 200) return reply;

    // A supervisor starts only later, and must then wait for a ttl.
    cluster.failsafe_.agent_started(NodeName(cluster.name(host)));
    if (question.term != 0 && question.term <= cluster.server(host).directory().fenced_in)
      cluster.world_.violation(fmt::format("fence: {} gives a promise to {} after its vote",
                                           cluster.name(host),
                                           question.leader.str()));
    return reply;
  }

  SimStore store;
  SimPostgres postgres;
  SimPeers peers;
  NoWatchdog none;
  StatusBoard board;
  Ports ports;
  Logger logger;
  Supervisor supervisor;
  std::optional<SimStart> start;
};

Simulation::Simulation(Options options)
    : options_(std::move(options)),
      world_(options_.seed),
      network_(world_),
      dcs_(world_,
           SimDcs::Options{.session_ttl_is_fixed = options_.store_ttl_is_fixed,
                           .clock_drift_ppm = options_.store_drift_ppm,
                           .drift_allowance_ppm = options_.checks_leases ? 5000 : any_drift,
                           .watch_has_values = options_.watch_has_values}),
      truth_{world_, dcs_, Scope(scope_name), TimePoint{}},
      split_brain_(truth_),
      token_(truth_),
      position_(truth_),
      promotion_(truth_, failsafe_),
      commits_(truth_, options_.wait_for_all_standbys),
      sync_commits_(truth_),
      divergence_(truth_),
      lease_(truth_, options_.timing.ttl * options_.ttl_factor_max / 200),
      failsafe_(truth_, options_.timing.ttl * options_.ttl_factor_max / 100),
      pause_(truth_),
      requests_(truth_),
      standby_(truth_),
      watchers_(options_.nodes),
      servers_(world_, network_, watchers_),
      rng_(world_.rng().fork("cluster")) {
  servers_.shows_stalls = !options_.checks_leases;  // a replaced primary outlives its lock
  truth_.servers = &servers_;
  truth_.book = &book_;
  if (!options_.checks_leases) truth_.promises_broken_until = TimePoint::max();
  dcs_.on_change([this](const Scope&) {
    token_.store_changed(servers_.find(truth_.holder()));
    position_.store_changed();
  });
  watchers_.add(split_brain_);
  watchers_.add(token_);
  watchers_.add(promotion_);
  watchers_.add(commits_);
  if (!options_.synchronous_mode.empty() && options_.checks_leases) watchers_.add(sync_commits_);
  if (!options_.checks_leases && !options_.no_guard) watchers_.add(stale_reads_);
  watchers_.add(divergence_);
  watchers_.add(pause_);
  watchers_.add(standby_);
  watchers_.add(counter_);
  for (std::size_t i = 0; i < options_.nodes; ++i) add_host(fmt::format("n{}", i + 1));
  standby_.configured(options_.standby, Duration(0));
  if (options_.standby) start_outside();
  if (options_.commit_interval > Duration(0))
    world_.after(options_.commit_interval, [this] { clients(); });
}

void Simulation::add_host(const std::string& name) {
  auto host = std::make_unique<Host>();
  host->node = world_.add_node(name);
  host->server = &servers_.add(name);
  host->guard = std::make_unique<SimGuard>(world_, host->node, *host->server, options_.no_guard);
  host->member = name;
  if (options_.wait_for_all_standbys) host->server->require_standbys(options_.nodes - 1);
  if (options_.drift_ppm_max > 0)
    world_.clock(host->node)
        .set_drift(static_cast<int>(rng_.between(-options_.drift_ppm_max, options_.drift_ppm_max)));
  hosts_.push_back(std::move(host));
}

Simulation::~Simulation() {
  for (auto& host : hosts_) {
    world_.crash(host->node);
    host->agent.reset();
  }
}

ha::Identity Simulation::identity(std::size_t host) const {
  ha::Identity id;
  const auto& name = this->name(host);
  id.node = NodeName(hosts_[host]->member);
  id.scope = truth_.scope;
  id.conn_url = fmt::format("postgres://{}:5432/postgres", name);
  id.api_url = fmt::format("http://{}:8008/patroni", name);
  id.timing = options_.timing;
  id.plant = options_.plant;
  if (host < options_.failover_priority.size())
    id.tags.failover_priority = options_.failover_priority[host];
  if (host < options_.zones.size()) id.zone = options_.zones[host];
  if (host < options_.sets_defaults.size() && options_.sets_defaults[host])
    id.level = ProtocolLevel::own;
  if (hosts_[host]->tags) id.tags = *hosts_[host]->tags;
  // If the node has kept a copy of the cluster's configuration, use this copy and not the first
  // configuration. A real node does the same when it starts again.
  const auto& kept = hosts_[host]->server->kept_config();
  if (!kept.is_null() && !hosts_[host]->server->faults.volume_missing) {
    id.bootstrap_dcs = id.last_config = kept;
    return id;
  }
  id.bootstrap_dcs.set("ttl", whole_seconds(options_.timing.ttl));
  id.bootstrap_dcs.set("loop_wait", whole_seconds(options_.timing.loop_wait));
  id.bootstrap_dcs.set("retry_timeout", whole_seconds(options_.timing.retry_timeout));
  id.bootstrap_dcs.set("maximum_lag_on_failover", options_.maximum_lag_on_failover);
  if (options_.sets_defaults.empty())
    id.bootstrap_dcs.set("primary_start_timeout", whole_seconds(options_.primary_start_timeout));
  id.bootstrap_dcs.set("failsafe_mode", options_.failsafe);
  if (id.knows(Feature::replication_defaults) && options_.checks_leases)
    id.bootstrap_dcs.set("silence_timeout", 0);
  id.bootstrap_dcs.set("check_timeline", options_.check_timeline);
  if (!options_.synchronous_mode.empty() && !options_.mode_is_default) {
    id.bootstrap_dcs.set("synchronous_mode", options_.synchronous_mode);
    id.bootstrap_dcs.set("synchronous_mode_strict", options_.synchronous_mode_strict);
    id.bootstrap_dcs.set("synchronous_node_count", std::int64_t{options_.synchronous_node_count});
  }
  if (!options_.synchronous_cross_site.empty())
    id.bootstrap_dcs.set("synchronous_cross_site", options_.synchronous_cross_site);
  if (options_.standby)
    id.bootstrap_dcs.set("standby_cluster", json::Value::object().set("host", outside_->name()));
  return id;
}

// ---- agents ------------------------------------------------------------------------------------

void Simulation::start_agent(std::size_t host) {
  auto& at = *hosts_.at(host);
  if (at.agent || at.member.empty()) return;
  at.starts_on_waking = at.suspended;
  if (at.suspended) return;
  if (!may_use_name(host)) {
    world_.after(milliseconds(500), [this, host, life = at.life] {
      if (hosts_.at(host)->life == life) start_agent(host);
    });
    return;
  }
  const auto life = ++at.life;
  at.exit_status.reset();
  at.stops = false;
  at.agent = std::make_unique<Agent>(*this, host);
  world_.trace(name(host), "agent starts");
  failsafe_.agent_started(NodeName(name(host)));
  auto& agent = *at.agent;
  agent.supervisor.observe(
      [this, host](const ha::Machine& machine,
                   std::string_view event,
                   const ha::Decision& decision) { after_step(host, machine, event, decision); });
  SimPhoneBook::Line line;
  line.node = at.node;
  line.host = host;
  line.status = [&agent] { return agent.answer_probe(); };
  line.failsafe = [this, &agent, host](std::string body) {
    return agent.answer_failsafe(this, host, std::move(body));
  };
  book_.enter(name(host), std::move(line));
  boost::asio::co_spawn(
      world_.executor(at.node),
      agent.run(),
      [this, host, life](std::exception_ptr failure, Result<int> status) {
        rethrow(failure);
        const int code = status.has_value() ? *status : -1;
        if (!status.has_value())
          world_.violation(
              fmt::format("{}: run() ended with {}", name(host), status.error().text()));
        world_.after(Duration(0), [this, host, life, code] { agent_ended(host, life, code); });
      });
}

// True if this machine may use its member's name. A real node checks this before it starts its
// supervisor (wait_for_name() in node/node.cpp). If the store does not answer, the name may be used
// only with the same data directory as in the previous run of the agent.
bool Simulation::may_use_name(std::size_t host) {
  const auto& at = *hosts_.at(host);
  const auto home = at.server->view().home;
  if (!reaches_store(dcs_, at.node)) return !home.empty() && home == at.home;
  const auto view = parse_cluster(dcs_.snapshot(truth_.scope), TimePoint{});
  const auto use = ha::name_in_use(identity(host), view, home);
  const auto* agent = use.api_url.empty() ? nullptr : book_.find(machine_in(use.api_url));
  const bool answers =
      agent != nullptr && network_.connected(host, agent->host) && !world_.paused(agent->node);
  return use.why.empty() && !answers;
}

void Simulation::start_all() {
  for (std::size_t i = 0; i < size(); ++i) start_agent(i);
}

void Simulation::schedule_restart(std::size_t host) {
  if (restart_after == Duration(0)) return;
  world_.after(restart_after, [this, host, life = hosts_.at(host)->life] {
    if (hosts_.at(host)->life == life) start_agent(host);
  });
}

void Simulation::agent_ended(std::size_t host, std::uint64_t life, int status) {
  auto& at = *hosts_.at(host);
  if (at.life != life || !at.agent) return;
  at.exit_status = status;
  world_.trace(name(host), fmt::format("agent ended with status {}", status));
  remove_agent(host);
}

void Simulation::crash_agent(std::size_t host) {
  if (!agent_runs(host)) return;
  world_.trace(name(host), "agent is killed");
  remove_agent(host);
}

void Simulation::remove_agent(std::size_t host) {
  auto& at = *hosts_.at(host);
  book_.remove(name(host));
  requests_.agent_ended(at.node);
  at.guard->forget_agent();
  at.home = at.server->view().home;
  world_.crash(at.node);
  at.agent.reset();
  schedule_restart(host);
}

void Simulation::stop_agent(std::size_t host) {
  auto& at = *hosts_.at(host);
  if (!at.agent) return;
  at.stops = true;
  at.agent->supervisor.post(ha::StopAsked{});
}

bool Simulation::agent_stops() const {
  return std::ranges::any_of(hosts_, [](const auto& host) { return host->agent && host->stops; });
}

void Simulation::kill_host(std::size_t host) {
  world_.trace(name(host), "host loses power");
  wake_up_host(host);  // without power it is no longer suspended
  world_.resume(node(host));
  hosts_.at(host)->guard->forget_agent();
  hosts_.at(host)->guard->die();
  hosts_.at(host)->server->kill("power lost");
  crash_agent(host);
}

void Simulation::suspend_host(std::size_t host, Duration how_long) {
  auto& at = *hosts_.at(host);
  if (at.suspended) return;
  world_.trace(name(host), "host is suspended");
  at.suspended = true;
  const auto deadline = at.guard->ends_server_at();
  truth_.sleepers[name(host)] = Truth::Sleeper{
      .lease_ends =
          deadline == TimePoint{} ? TimePoint::max() : world_.clock(at.node).to_world(deadline)};
  world_.pause(at.node, how_long);
  at.guard->suspend();
  at.server->suspend();
  world_.after(how_long, [this, host, suspension = ++at.suspensions] {
    if (hosts_.at(host)->suspensions == suspension) wake_up_host(host);
  });
}

void Simulation::wake_up_host(std::size_t host) {
  auto& at = *hosts_.at(host);
  if (!at.suspended) return;
  world_.trace(name(host), "host wakes up");
  at.suspended = false;
  ++at.suspensions;
  truth_.sleepers.at(name(host)).woke_up = world_.now();
  at.server->wake_up();
  at.guard->wake_up();
  if (at.starts_on_waking) start_agent(host);
}

const StatusBoard& Simulation::board(std::size_t host) const {
  return hosts_.at(host)->agent->board;
}

// ---- operators ---------------------------------------------------------------------------------

void Simulation::ask(std::size_t host, ha::OperatorRequest request) {
  auto& at = *hosts_.at(host);
  if (!at.agent) return;
  request.id = next_request_++;
  const auto id = requests_.asked(at.node);
  boost::asio::co_spawn(world_.executor(at.node),
                        ask_one(at.agent->supervisor, std::move(request), requests_, id),
                        rethrow);
}

void Simulation::check_health(std::size_t host) {
  const auto& at = *hosts_.at(host);
  if (!at.agent) return;
  const auto deadline = world_.clock(at.node).now() + milliseconds(500);
  boost::asio::co_spawn(
      world_.executor(at.node), at.agent->supervisor.refresh(milliseconds(10), deadline), rethrow);
}

void Simulation::restore_store(const SimDcs::Backup& backup) {
  truth_.store_was_set_back = true;
  const auto lock = dcs_.peek(scope(), keys::leader);
  // The restored store does not know the present leader, whose lease is still valid. So remember
  // this leader for the checkers. If the present lock itself comes from an earlier backup, keep
  // the leader that was remembered when that backup was restored.
  if (lock && !truth_.lock_is_old())
    truth_.deleted_lock = {.holder = truth_.holder(),
                           .session = lock->owner,
                           .lease_ends = dcs_.session_expires(lock->owner).value_or(world_.now())};
  dcs_.restore(backup);
  // A backup from before the first grant of the lock is like an empty store.
  if (!dcs_.peek(scope(), keys::term)) truth_.store_was_emptied = true;
  const auto old = dcs_.peek(scope(), keys::leader);
  truth_.old_lock = old ? old->version : dcs::Version{};
  // The replicas ask only the last leader that they know whether its server has outlived agent and guard.
  const auto view = parse_cluster(dcs_.snapshot(scope()), TimePoint{});
  for (const auto& orphan : truth_.orphans)
    if (orphan != view.term.holder.str()) truth_.unfenced.insert(orphan);
}

void Simulation::request_switchover(const std::string& leader, const std::string& candidate) {
  FailoverRequest request;
  request.leader = NodeName(leader);
  request.candidate = NodeName(candidate);
  const auto lock = dcs_.peek(truth_.scope, keys::leader);
  if (leader.empty() && lock) request.led_by = NodeName(lock->value);
  dcs_.put(truth_.scope, keys::failover, codec::dump_failover(request));
  pause_.named(candidate);
  if (leader.empty()) truth_.named.insert(candidate);
}

bool Simulation::configure(const char* key, json::Value value) {
  json::Value document;
  if (const auto entry = dcs_.peek(truth_.scope, keys::config)) {
    document = *json::parse(entry->value);
  } else {
    // If the store has lost the configuration, take the copy that one of the nodes keeps.
    for (std::size_t host = 0; host < size() && document.is_null(); ++host)
      document = server(host).kept_config();
  }
  const auto patch = json::Value::object().set(key, std::move(value));
  if (document.is_null() || !json::merge_patch(document, patch)) return false;
  standby_.configured(document.find("standby_cluster") != nullptr,
                      options_.timing.ttl * options_.ttl_factor_max * 2);
  if (const auto config = parse_dynamic_config(document))
    sync_commits_.configured(config->synchronous_mode);
  dcs_.put(truth_.scope, keys::config, json::dump(document));
  return true;
}

void Simulation::set_tags(std::size_t host, std::optional<Tags> tags) {
  auto& at = *hosts_.at(host);
  at.tags = std::move(tags);
  if (at.agent) at.agent->supervisor.post(ha::IdentityChanged{identity(host)});
}

// ---- clients and checkers ----------------------------------------------------------------------

// Each server has a client that regularly tries to commit a row. Only a primary accepts it.
void Simulation::clients() {
  for (auto& host : hosts_)
    if (host->server->writable()) host->server->commit(next_row_++);
  if (outside_ != nullptr && outside_->writable()) outside_->commit(next_row_++);
  const auto next = rng_.between(options_.commit_interval / 2, options_.commit_interval * 3 / 2);
  world_.after(next, [this] { clients(); });
}

void Simulation::after_step(std::size_t host,
                            const ha::Machine& machine,
                            std::string_view event,
                            const ha::Decision& decision) {
  ++steps_;
  if (on_decision) on_decision(host, decision);
  pause_.after_step(node(host), machine, decision);
  if (options_.checks_leases) {
    lease_.after_step(node(host), machine, guard(host));
    failsafe_.after_step(node(host), machine);
  }
  standby_.after_step(server(host), machine);
  sync_commits_.after_step(node(host), machine);
  for (const auto& effect : decision.effects) {
    // Two equal questions would overlap, and the older answer could replace the newer one.
    const bool asks = std::holds_alternative<ha::ProbePeer>(effect) ||
                      std::holds_alternative<ha::ObservePostgres>(effect) ||
                      std::holds_alternative<ha::ReadCluster>(effect);
    if (asks && std::ranges::count(decision.effects, effect) > 1)
      world_.violation(fmt::format("{} decides twice: {}", name(host), ha::to_text(effect)));
  }
  if (!options_.records_decisions) return;
  std::string effects;
  for (const auto& effect : decision.effects) {
    effects += effects.empty() ? "" : "; ";
    effects += ha::to_text(effect);
  }
  world_.trace(name(host),
               fmt::format("{} -> {}: {} [{}]", event, decision.rule, decision.summary, effects));
}

void Simulation::heal() {
  network_.heal();
  dcs_.heal_links();
  dcs_.set_down(SimDcs::Down::no);
  dcs_.linger(Duration(0));
  if (stranger_ != nullptr) stranger_->lose_data();
  end_namesake();
  for (std::size_t i = 0; i < size(); ++i) {
    auto& host = hosts_[i];
    wake_up_host(i);
    host->server->faults = ServerFaults{};
    host->server->disk_works();
    host->server->hang_no_more();
    if (host->server->out_of_sight()) host->server->kill("an operator ends it");
    host->guard->broken = false;
    host->guard->thaw();
    world_.resume(host->node);
  }
  start_all();
}

}  // namespace spilo::testing
