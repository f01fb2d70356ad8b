// The effects that change who may write.
//
// Invariant: only request_grant() asks for the lock, and only release() gives it up. Each request
// names its basis. A free lock is given to a replica only with the proofs of the owners.
#pragma once

#include <variant>

#include "act/plan.hpp"
#include "writers/writers.hpp"

namespace spilo::ha {

// This replica has won an election, or this primary has while it was down: see data::can_resume().
struct Elected {
  writers::NoOtherWriter writers;
  data::Complete data;
};
// An operator has named this node. The request says how much WAL it may lack.
struct Named {
  writers::NoOtherWriter writers;
};
// This primary runs without a lease, and no member may have newer data: see adopt_primary().
enum class Adopted { created, paused, new_store, last_grant };
// The store has lost or forgotten our key, but our lease or the members' promises still last.
struct Reclaimed {};
// The key names this node, and is bound to our present session.
struct Rebound {};
// This node holds the lock, and only writes something into `term` or `sync`.
struct Amended {
  bool beside = false;  // sets Term::beside; otherwise that field keeps its value
};
using Basis = std::variant<Elected, Named, Adopted, Reclaimed, Rebound, Amended>;

enum class Release {
  plain,        // marks the grant as released if this server accepts no writes
  with_status,  // also records the end of our log
  key_only,     // the grant may be outdated, so `term` must not say that its holder has stopped
};

// ---- grant.cpp
// The only way to request the lock. Does nothing without a valid session and a current read.
void request_grant(Plan& plan, const Basis& basis);

// ---- keys.cpp
// Replaces the value that was read from one of the leader's keys. Does nothing if a write after the
// same read has already been tried.
void write(Plan& plan, InFlight kind, const char* key, std::string value, dcs::Version at);

// ---- release.cpp
// The only way to give the lock up. Does nothing while it is unknown whether the key is still the
// one that this node has read: the next read shows it.
void release(Plan& plan, Release how);
// Releases the lock with the end of our log, so that another member leads.
void release_with_status(Plan& plan);

}  // namespace spilo::ha
