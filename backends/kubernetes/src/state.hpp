// The keys and sessions of a cluster, and their form as two annotations. No I/O.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>

#include "spilo/core/error.hpp"
#include "spilo/core/time.hpp"
#include "spilo/core/version.hpp"

namespace spilo::kubernetes {

using Annotations = std::map<std::string, std::string, std::less<>>;

// Returns the annotation's value, or an empty text if there is none.
const std::string& value_of(const Annotations& annotations, std::string_view name);
// Returns the number that is the whole text, or 0.
std::uint64_t number_in(std::string_view text);

// The sessions of Patroni's nodes have this text and the node's name as their name. They are not
// stored, but derived from Patroni's annotations.
inline constexpr std::string_view patroni_session = "patroni:";

struct State {
  struct Key {
    std::string value;
    dcs::Version version;
    std::string owner;  // a session; empty: the key is permanent
    bool operator==(const Key&) const = default;
  };
  struct Session {
    std::string beat;  // changes with each renewal, and never repeats
    Duration ttl{};
    bool operator==(const Session&) const = default;
  };

  // The number of the write that stores this state; 0: libspilo has not written the object yet.
  // The versions of keys are such numbers.
  std::uint64_t revision = 0;
  std::uint64_t changed = 0;  // the revision of the last change of a key
  std::map<std::string, Key, std::less<>> keys;
  std::map<std::string, Session> sessions;
  // For a key that Patroni's layout shows: a fingerprint of what it showed when the two agreed.
  Annotations agreed;

  const Key* find(std::string_view key) const;
  void put(const std::string& key, std::string value, std::string owner = {});
  void erase(const std::string& key);
  void end_session(const std::string& name);  // also erases its keys
  bool operator==(const State&) const = default;
};

Result<State> state_in(const Annotations& annotations);
void store_state(const State& state, Annotations& annotations);
// The size that Kubernetes limits: that of all names and values.
std::size_t size_of(const Annotations& annotations);

}  // namespace spilo::kubernetes
