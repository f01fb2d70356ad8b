// The state that this folder keeps about a leader that may be lost.
#pragma once

#include <map>

#include "model/cluster_view.hpp"

namespace spilo::ha {

struct Suspicion {
  enum class Stage { asking, refused, gone };
  std::uint64_t grant = 0;  // Term::number of the suspected leader; zero: there is no suspicion
  TimePoint since{};
  Stage stage = Stage::asking;
  NodeName witness = {};  // for `gone`: another member that both addresses have refused
  Member key = {};        // for `gone`: the leader's member key
  bool operator==(const Suspicion&) const = default;
};

// What a replica's probes of the leader's machine show, with the setting silence_timeout.
enum class LeaderProbe {
  off,          // this node sends no probes
  arming,       // the machine answers, but not for a ttl yet
  interrupted,  // like `arming`, but probes have failed within the last ttl
  armed,        // the machine has answered for a ttl, so its silence would count
  suspected,    // the latest probes have no answer
  silent,       // no probe has had an answer for silence_timeout
};

struct Silence {
  std::uint64_t grant = 0;  // Term::number of the probed leader
  LeaderProbe result = LeaderProbe::off;
  TimePoint since{};         // of `result`
  TimePoint suspected_at{};  // the start of the present or the last suspicion
  // When the first answer of each member to a question of that suspicion has arrived.
  std::map<NodeName, TimePoint> first_answers = {};
  // The last grant whose lock has vanished while its holder was silent, and that holder's key.
  std::uint64_t silenced_in = 0;
  Member silenced_key = {};
  bool operator==(const Silence&) const = default;
};

struct Overlap {
  dcs::Version term;  // the value of `term` that `ends` comes from
  TimePoint ends{};
  bool operator==(const Overlap&) const = default;
};

}  // namespace spilo::ha
