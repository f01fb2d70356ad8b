// The starting point of all table tests: a healthy three-node cluster as n1 sees it. Each row of a
// table changes some details of it, and expects a decision.
#pragma once

#include <chrono>
#include <string>
#include <vector>

#include "ha/machine.hpp"

namespace spilo::tables {

using namespace std::chrono_literals;

inline constexpr TimePoint t0{std::chrono::hours(1)};
inline const SystemId system_id{"7268616322854375442"};

struct Case {
  ha::Identity id;
  ha::Facts facts;
  ha::Memory memory;

  NodeView& node() { return *facts.node; }
  ClusterView& cluster() { return *facts.cluster; }
  DynamicConfig& config() { return *facts.cluster->config; }

  // Adds failsafe_mode to the configuration in the store, because every leader does so: see
  // keep_config(). Rows for a store without this setting reset failsafe_mode_is_stored.
  void say_failsafe_mode() {
    if (!failsafe_mode_is_stored || !facts.cluster || !cluster().config) return;
    auto& document = config().document;
    if (document.is_null()) document = json::Value::object();
    if (document.find("failsafe_mode") == nullptr)
      document.set("failsafe_mode", config().failsafe_mode);
  }
  bool failsafe_mode_is_stored = true;

  void lead(const char* name, const char* session) {
    cluster().leader = LeaderKey{NodeName(name), {40, 40}, SessionId(session)};
    facts.lock_granted = id.node == NodeName(name) ? dcs::Version{40, 40} : dcs::Version{};
    memory.unlocked_since = TimePoint{};
  }
  void nobody_leads() {
    cluster().leader.reset();
    memory.unlocked_since = t0 - 100ms;
    memory.last_leader = NodeName("n2");
    node().observed_at = t0 - 50ms;
    facts.last_primary_asked_at = t0 - 50ms;  // it answered that it is no primary
  }
  // The store has lost everything.
  void wiped() {
    cluster().initialize.reset();
    cluster().config_version = dcs::Version{};
    cluster().config.reset();
    cluster().term = Term{};
    cluster().history.reset();
    cluster().failsafe.reset();
    cluster().status = ClusterStatus{};
  }
  // n1 holds the lock and runs as the primary.
  void i_lead() {
    lead("n1", "s1");
    node().role = NodeView::Role::primary;
    node().flushed = Lsn{1000};
    node().streaming = false;
    node().upstream.clear();
    memory.was_primary = true;
    cluster().term.holder = id.node;
    memory.last_term = cluster().term;
    for (auto& member : cluster().members) {
      member.role = member.name == id.node ? "primary" : "replica";
      facts.known_members[member.name] = member;
    }
    cluster().status.optime = Lsn{1000};
    memory.status_written = cluster().status;
    memory.status_written.slots = {{"n1", Lsn{1000}}, {"n2", Lsn{1000}}, {"n3", Lsn{1000}}};
    memory.status_written.retain_slots = {"n1", "n2", "n3"};
    memory.slots_planned.wanted = {{"n2"}, {"n3"}};
  }
  void crashed() {
    node().process = NodeView::Process::crashed;
    node().control_state = "in production";
    memory.was_primary = false;
    memory.crashed_at = t0;
    memory.crash_count = 1;
  }
  // n1 has published in its member key that its server was stopped in order. The agent does this
  // before it ends.
  void has_said_so() {
    memory.published.state = "stopped";
    memory.published.left = true;
    memory.published_session = facts.session;
  }
  void stopped() {
    node().process = NodeView::Process::stopped;
    node().control_state = "shut down";
  }
  PeerStatus& answered(const char* name, std::uint64_t lsn, TimePoint asked_at = t0) {
    auto& peer = facts.peers[NodeName(name)];
    peer.node = NodeName(name);
    peer.reachable = peer.answered = true;
    peer.timeline = TimelineId{2};
    peer.lsn = Lsn{lsn};
    peer.asked_at = asked_at;
    return peer;
  }
  void unreachable(const char* name, TimePoint asked_at = t0) {
    auto& peer = facts.peers[NodeName(name)];
    peer.node = NodeName(name);
    peer.problem = "connection refused";
    peer.asked_at = asked_at;
  }
  void has_no_data(const char* name) {
    facts.peers[NodeName(name)] = {.node = NodeName(name), .asked_at = t0, .no_data = true};
  }
  void task(ha::TaskKind kind) {
    facts.task = ha::RunningTask{.id = ha::TaskId{7}, .task = {.kind = kind}, .started = t0 - 1s};
  }
  void request(const char* leader, const char* candidate) {
    cluster().failover.leader = NodeName(leader);
    cluster().failover.candidate = NodeName(candidate);
    cluster().failover.version = {50, 50};
    memory.request_version = {50, 50};
    memory.request_seen_at = memory.named_since = t0 - 50ms;
  }
};

inline Case healthy() {
  Case c;
  c.id.node = NodeName("n1");
  c.id.scope = Scope("batman");
  c.id.conn_url = "postgres://10.0.0.1:5432/postgres";
  c.id.api_url = "http://10.0.0.1:8008/patroni";

  ClusterView cluster;
  cluster.initialize = system_id.str();
  cluster.initialize_version = {10, 10};
  for (const char* name : {"n1", "n2", "n3"}) {
    Member member;
    member.name = NodeName(name);
    member.conn_url = std::string("postgres://10.0.0.") + name[1] + ":5432/postgres";
    member.api_url = std::string("http://10.0.0.") + name[1] + ":8008/patroni";
    member.session = SessionId(std::string("m") + name[1]);
    member.state = "running";
    member.role = name == std::string("n2") ? "primary" : "replica";
    member.timeline = TimelineId{2};
    cluster.members.push_back(member);
    c.facts.known_members[member.name] = member;
  }
  cluster.config = DynamicConfig{};
  cluster.config_version = {11, 11};
  cluster.history = std::vector<HistoryLine>{HistoryLine{.timeline = TimelineId{1}}};
  cluster.status.optime = Lsn{1000};
  cluster.failsafe = std::map<NodeName, std::string>{};
  for (const auto& member : cluster.members) (*cluster.failsafe)[member.name] = member.api_url;
  cluster.term =
      Term{.number = 3, .holder = NodeName("n2"), .timeline = TimelineId{1}, .version = {12, 12}};
  cluster.read_started = t0 - 200ms;
  c.facts.cluster = cluster;
  c.lead("n2", "s2");

  NodeView node;
  node.data_dir = NodeView::DataDir::initialized;
  node.process = NodeView::Process::running;
  node.postmaster_pid = 4711;
  node.role = NodeView::Role::replica;
  node.system_id = system_id;
  node.timeline = TimelineId{2};
  node.received = node.replayed = Lsn{1000};
  node.streaming = true;
  node.upstream = "10.0.0.2:5432";
  node.slots = {{"n2", Lsn{1000}}, {"n3", Lsn{1000}}};
  node.observed_at = t0 - 100ms;
  c.facts.node = node;

  c.facts.now = t0;
  c.facts.cluster_stale = false;
  c.facts.store_answers = true;
  c.facts.store_answered_at = t0 - 50ms;
  c.facts.session = SessionId("s1");
  c.facts.term_at_start = cluster.term.number;
  c.facts.session_valid_until = t0 + 9s;
  c.facts.guard_ready = true;
  c.memory.started_at = t0 - 1h;
  c.memory.config_applied = {11, 11};
  c.memory.slots_planned.wanted = {{"n2", false}, {"n3", false}};
  c.memory.slots_at = t0;
  c.memory.last_callback_role = "replica";
  c.memory.remembered.newest_grant = cluster.term.number;
  c.memory.last_leader = NodeName("n2");
  c.say_failsafe_mode();
  return c;
}

}  // namespace spilo::tables
