// The input of each decision: what is known about the node and its cluster (Facts), and what
// earlier decisions have noted (Memory). Both are plain values without callbacks or a clock, so
// they can be copied, printed and compared. Only events change the facts.
//
// Each folder of src/ha defines its part of both in its state.hpp, and only that folder writes the
// part: see base/owner.hpp. Programs should read a node's state from PublicStatus.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "ha/act/state.hpp"
#include "ha/data/state.hpp"
#include "ha/duties/state.hpp"
#include "ha/in_flight.hpp"
#include "ha/lease/state.hpp"
#include "ha/operator_request.hpp"
#include "ha/rules/state.hpp"
#include "ha/server/state.hpp"
#include "ha/site/state.hpp"
#include "ha/store/state.hpp"
#include "ha/sync/state.hpp"
#include "ha/times.hpp"
#include "ha/writers/state.hpp"
#include "model/peer_status.hpp"

namespace spilo::ha {

// The name of this node, and settings from its local configuration. They change when the local
// configuration is read again.
struct Identity {
  NodeName node;
  Scope scope;
  Tags tags;
  std::string conn_url;   // published in the member key
  std::string api_url;    // published in the member key
  std::string proxy_url;  // published in the member key; empty: none
  // A certificate of the REST interface has expired or expires soon. Empty: no.
  std::string certificate_problem;
  // The version of Patroni's protocol that this node supports, published in the member key. It
  // tells Patroni's nodes which features they can use with this node.
  std::string version = "4.1.4";
  bool can_bootstrap = true;      // the local file has a `bootstrap` section
  bool custom_bootstrap = false;  // a program of the user creates a new cluster
  // Whether the local configuration has a method that creates a replica without a running member,
  // such as a restore from a backup. No value: the local configuration has no methods for replicas
  // at all, so those in the cluster's configuration apply.
  std::optional<bool> copies_without_leader;
  // Value to write to the key `config` if the store has none. If this node has seen the cluster
  // before, this is the last configuration that it read.
  json::Value bootstrap_dcs;
  // The cluster's configuration as the last run of this agent has read it; null: there was none.
  json::Value last_config;
  bool use_pg_rewind = true;
  Timing timing;  // used until the store's configuration is known
  // The longest time that a hard stop takes (SIGKILL of all processes of the server). The guard's
  // deadline is the end of the lease minus three durations: this one, the possible difference
  // between the clocks, and the margin of a watchdog device.
  Duration hard_stop = times::hard_stop;
  // Bugs that tests switch on, to prove that the simulator finds them. No program sets them. Each
  // comment says what a node with this bug does.
  struct Plant {
    bool no_lease_margin = false;
    bool no_token_check = false;
    bool no_timeline_check = false;
    bool no_sync_check = false;
    bool no_expiry_wait = false;     // takes a lock that was deleted by hand before its lease ends
    bool no_primary_check = false;   // does not ask whether the last leader's server still runs
    bool no_refusal_check = false;   // takes a server that refuses to tell its role for a replica
    bool no_grant_check = false;     // takes every lock with this node's name for its own
    bool no_promise_check = false;   // breaks promises to a leader that cannot reach the store
    bool no_name_check = false;      // takes all keys with this node's name for its own
    bool no_age_check = false;       // does not notice that a former leader's data were replaced
    bool no_data_check = false;      // counts a standby by its name, not by its data
    bool no_stranger_check = false;  // does not notice external servers under members' names
    bool no_kept_copy = false;       // lets pg_rewind change the only copy of the data
    bool no_loss_check = false;      // takes the lock of an empty store without asking all members
    bool no_pause_wait = false;      // does not wait for a leader that was cut off during a pause
    bool no_read_check = false;      // renews a lock that it can't use, because its reads fail
    bool no_config_check = false;    // applies the old configuration of a restored store
    bool no_notes_check = false;  // does not compare the store with the notes in its data directory
    bool no_mount_check = false;  // ignores the saved configuration of data that appear late
    bool no_volume_check = false;  // reports a volume that is not mounted as an empty directory
    bool no_hand_check = false;    // takes the lock although a person has promoted another member
    bool no_lease_report = false;  // does not tell the other members of a renewal of its lease
    bool no_voter_positions = false;  // writes no positions into `sync`
    // The mistakes that tests/model plants in the fence. The simulated server makes the first two.
    bool vote_while_receiving = false;
    bool fence_not_durable = false;
    bool one_vote_too_few = false;
    bool follow_without_key = false;
    bool relax_before_write = false;
    bool vote_of_earlier_term = false;
    bool last_leader_no_voter = false;
    bool complete_too_early = false;
    // These mistakes let a replaced primary answer a read.
    bool no_answer_lease = false;    // takes the lock as soon as it has the votes
    bool open_before_write = false;  // opens the gate although `sync` still says `gated`
    // These mistakes lose no commit, but revoke the lock of a leader needlessly.
    bool no_agreement = false;      // revokes although no other member finds the leader silent
    bool no_second_answer = false;  // believes the first answer after a stall of the network
    bool no_arming = false;         // counts the silence of a leader that has not answered steadily
    bool keeps_local_voters = false;  // a new leader lets voters of its own zone confirm alone
    bool operator==(const Plant&) const = default;
  } plant;
  // True if no agent has managed this data directory before. Then no store has a record of the
  // cluster to which the data belong.
  bool new_to_stores = false;
  bool logs_heartbeats = true;  // false: an idle node does not repeat its last line in the log
  std::string zone = {};        // the setting `site`; empty: none
  int installed_version = 0;    // of the binaries, as NodeView::server_version; 0: unknown
  ProtocolLevel level = ProtocolLevel::none;  // the simulator also runs agents without a level
  bool knows(Feature feature) const noexcept { return level >= first_level_with(feature); }
  bool operator==(const Identity&) const = default;
};

// The facts that belong to no folder. events.cpp and Machine write them.
struct AgentFacts {
  TimePoint now{};
  WallTime wall{};

  // Requests to the agent, and effects that have not ended.
  std::vector<OperatorRequest> requests;
  bool stop_requested = false;
  std::set<InFlight> in_flight;

  // The other members.
  std::map<NodeName, PeerStatus> peers;              // their last answers
  std::map<NodeName, TimePoint> asked;               // questions without an answer yet
  std::vector<FailsafeQuestion> failsafe_questions;  // from POST /failsafe, not answered yet

  bool operator==(const AgentFacts&) const = default;
};

struct Facts : AgentFacts, StoreFacts, SiteFacts, ServerFacts, LeaseFacts, WritersFacts {
  bool operator==(const Facts&) const = default;
};

struct Memory : StoreMemory,
                SiteMemory,
                ServerMemory,
                LeaseMemory,
                DataMemory,
                WritersMemory,
                ActMemory,
                SyncMemory,
                DutiesMemory,
                RulesMemory {
  bool operator==(const Memory&) const = default;
};

}  // namespace spilo::ha
