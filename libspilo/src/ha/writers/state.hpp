// The state that writers/ writes: the last leader, its lease, and our promises.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "model/cluster_view.hpp"

namespace spilo::ha {

// This node's promise to a leader that is alive but cannot reach the store. Until the promise ends,
// this node does not take the lock.
struct FailsafePromise {
  TimePoint given{};
  TimePoint until{};       // this node does not take the lock before this time
  std::uint64_t term = 0;  // the latest term that we or the leader had read then
  std::string conn_url;    // address of the leader's server; empty: not given
  bool operator==(const FailsafePromise&) const = default;
};

// The server of a member that this node has seen during a pause. A person may have promoted it.
struct ServerOfPause {
  std::string conn_url;
  TimePoint asked_at{};     // the start of a question for its role; zero: no question is open
  TimePoint answered_at{};  // the end of the last question; zero: none has ended since the pause
  TimePoint led_at{};  // when it last counted as a primary; zero: never, or it is a standby now
  std::string refusal = {};  // see LastPrimaryAnswered::refusal, from the last question
  bool leads() const noexcept { return led_at != TimePoint{} && led_at == answered_at; }
  bool operator==(const ServerOfPause&) const = default;
};

struct Suspicion {
  enum class Stage { asking, refused, gone };
  std::uint64_t grant = 0;  // Term::number of the suspected leader; zero: there is no suspicion
  TimePoint since{};
  Stage stage = Stage::asking;
  NodeName witness = {};  // for `gone`: another member that both addresses have refused
  Member key = {};        // for `gone`: the leader's member key
  bool operator==(const Suspicion&) const = default;
};

// The part of a leader that has failed.
enum class LeaderFault { processes, machine, server, disk };

// What a replica's probes of the leader show. Only those of its machine are armed.
enum class LeaderProbe {
  off,          // this node sends no probes
  arming,       // the machine answers, but not for a ttl yet
  interrupted,  // like `arming`, but probes have failed within the last ttl
  armed,        // the machine has answered for a ttl, so its silence would count
  suspected,    // the latest probes have no answer
  silent,       // no probe has had an answer for silence_timeout, or the leader is stalled
};

struct Silence {
  std::uint64_t grant = 0;  // Term::number of the probed leader
  LeaderProbe result = LeaderProbe::off;
  LeaderFault fault = LeaderFault::machine;
  TimePoint since{};         // of `result`
  TimePoint suspected_at{};  // the start of the present or the last suspicion
  // When the first answer of each member to a question of that suspicion has arrived.
  std::map<NodeName, TimePoint> first_answers = {};
  // The last grant whose lock has vanished while its holder was silent, and that holder's key.
  std::uint64_t silenced_in = 0;
  Member silenced_key = {};
  LeaderFault silenced_by = LeaderFault::machine;
  bool operator==(const Silence&) const = default;
};

struct Overlap {
  dcs::Version term;  // the value of `term` that `ends` comes from
  TimePoint ends{};
  bool operator==(const Overlap&) const = default;
};

// The server of the last leader.
struct WritersFacts {
  TimePoint last_primary_asked_at{};
  // The end of the last question that counts even if it was slow.
  TimePoint last_primary_answered_at{};
  // When we sent the last question, if its result was late. Zero: it came in time.
  TimePoint last_primary_late_at{};
  // When we sent the last question to which the server answered "I am a primary". Zero: since then
  // it has answered that it is no primary, or it no longer answers.
  // If the server seems frozen, this is the time when its silence began.
  TimePoint last_primary_led_at{};
  // The answer of the last leader's server if it was reached but did not tell its role. Empty:
  // there was no such answer.
  std::string last_primary_refusal;
  // When we sent the last question to which the last leader's server answered that it is not a
  // primary. A refused connection or the answer of another server is no such answer.
  TimePoint last_primary_denied_at{};
  // When we sent the last question that had any other result.
  TimePoint last_primary_undenied_at{};
  TimePoint last_primary_affirmed_at{};  // like last_primary_led_at, but kept when that server ends
  std::string last_primary_instead;      // see LastPrimaryAnswered::instead
  TimePoint wal_came_after{};   // our replica has received WAL by streaming after this time
  TimePoint wal_came_before{};  // our server has received no WAL since this time
  bool has_streamed = false;    // our replica was connected to an upstream, even if no WAL came

  bool operator==(const WritersFacts&) const = default;
};

struct WritersMemory {
  // ---- the last leader
  NodeName last_leader;  // the last other holder of the lock; empty: this node has held it since
  // WAL positions from before this time do not count in an election, because the last leader could
  // still acknowledge commits. TimePoint::max(): that leader may still do so.
  TimePoint positions_count_from{};
  Suspicion suspicion{};
  Silence silence{};
  Overlap overlap{};

  // ---- a pause
  // When this primary last found the paused leader's server running beside it without the lock.
  TimePoint led_beside_at{};
  std::map<NodeName, ServerOfPause> servers_of_pause;  // kept until a node leads after the pause

  // ---- promises to a leader that cannot reach the store
  // The promises that this node has given, each under the name of the leader that asked for it.
  // There can be several promises, because the question of an earlier leader can arrive late. This
  // node then can't know which leader is the present one, so it keeps all promises.
  std::map<NodeName, FailsafePromise> promises;
  // When a member last reported a failsafe promise.
  TimePoint promise_reported_at{};
  // The address in the leader's last request for a promise, and the version of `term` then.
  // This node saves both only while it does not stream.
  std::string address_heard;
  dcs::Version address_heard_in;

  // ---- a leader key that a person has deleted
  // The key was deleted before the lease expired, directly or together with its session. The
  // leader might not notice this, and rely on its lease until the end.
  TimePoint lease_told{};      // the leader reported that its lease lasts at least until then
  TimePoint lease_may_last{};  // the last leader may still rely on its lease until then

  bool operator==(const WritersMemory&) const = default;
};

}  // namespace spilo::ha
