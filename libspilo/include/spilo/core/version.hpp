// Versions of keys in a store. They are defined in core/ and not together with the store's
// interface, because the decisions in ha/ contain versions, too.
#pragma once

#include <compare>
#include <cstdint>

namespace spilo::dcs {

// The version of one key, for conditional writes. Only compare versions for equality.
//   era    is set when the key is created. If the key is deleted and created again, its era is
//          higher: etcd create_revision, Consul CreateIndex, ZooKeeper czxid, SQLite the row's
//          creation number. A node that takes the free lock creates the leader key, so the era of
//          this key is the fencing token.
//   count  changes with every write of the key: etcd mod_revision, Consul ModifyIndex, ZooKeeper
//          dataVersion, SQLite row version.
struct Version {
  std::uint64_t era = 0;
  std::uint64_t count = 0;
  bool operator==(const Version&) const = default;
};

// The version of all keys of one cluster together, for Store::changed_since(). Zero is older than
// every other version.
struct Index {
  std::uint64_t value = 0;
  auto operator<=>(const Index&) const = default;
};

}  // namespace spilo::dcs
