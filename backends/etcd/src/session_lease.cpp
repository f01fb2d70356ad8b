#include "session_lease.hpp"

#include <algorithm>
#include <utility>

namespace spilo::etcd {
namespace {

bool requires_something_of(const dcs::Transaction& transaction, const std::string& key) {
  return std::ranges::contains(
      transaction.requirements(), key, &dcs::Transaction::Requirement::key);
}

bool binds_contended(const dcs::Transaction& transaction, const dcs::Transaction::Change& change) {
  return change.value && change.binding == dcs::Binding::session &&
         requires_something_of(transaction, change.key);
}

}  // namespace

void SessionLease::opened(SessionId id, TimePoint until) {
  ended();
  id_ = std::move(id);
  until_ = proven_until_ = until;
}

void SessionLease::ended() {
  id_ = SessionId();
  is_ending_ = false;
  until_ = proven_until_ = TimePoint{};
  in_doubt_ = false;
  bound_.clear();
}

void SessionLease::renewed(TimePoint until, std::uint64_t term, TimePoint answered) noexcept {
  // If two renewals overlap, the one that was sent later counts.
  if (until < until_) return;
  until_ = until;
  term_ = term;
  answered_ = answered;
}

void SessionLease::confirmed(std::uint64_t term, TimePoint sent) noexcept {
  if (term == term_ && sent >= answered_) proven_until_ = until_;
}

bool SessionLease::competes(const dcs::Transaction& transaction) {
  return std::ranges::any_of(transaction.changes(), [&](const auto& change) {
    return binds_contended(transaction, change);
  });
}

void SessionLease::committing(const dcs::Transaction& transaction) noexcept {
  if (competes(transaction)) ++binding_;
}

void SessionLease::committed(const SessionId& session,
                             const dcs::Transaction& transaction,
                             const Result<std::uint64_t>& revision) {
  const bool competed = competes(transaction);
  if (competed) --binding_;
  if (session != id_) return;  // the session has ended meanwhile, and its keys are deleted
  if (revision.has_error()) {
    in_doubt_ = in_doubt_ || (competed && !is_certain(revision.error()));
    return;
  }
  for (const auto& change : transaction.changes()) {
    const auto known = bound_.find(change.key);
    // The answers to two commits may arrive in the wrong order. Keep the newer revision.
    if (known != bound_.end() && known->second >= *revision) continue;
    if (binds_contended(transaction, change)) {
      bound_[change.key] = *revision;
    } else if (known != bound_.end() &&
               !(change.value && change.binding == dcs::Binding::session)) {
      bound_.erase(known);
    }
  }
}

}  // namespace spilo::etcd
