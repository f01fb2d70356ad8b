// How much of the leader's WAL a member lacks. The unused rest of a WAL segment is no lag.
#include "data/parts.hpp"
#include "model/wal_padding.hpp"

namespace spilo::ha::data {
namespace {

const WalPadding& padding_of_leader(const Situation& s) {
  if (s.lock_mine && !s.node->padding.empty()) return s.node->padding;
  const auto& status = s.cluster->status;
  return s.mem.optime_heard > status.optime ? s.mem.padding_heard.ranges : status.padding;
}

}  // namespace

std::uint64_t lag_of(const Situation& s, Lsn position, Lsn end) {
  return wal_between(position, end, padding_of_leader(s));
}

Lsn least_to_lead(const Situation& s, Lsn end) {
  return wal_before(end, s.maximum_lag(), padding_of_leader(s));
}

void note_heard_padding(Update& u, const FailsafeQuestion& question) {
  // A leader whose server hangs knows no padding.
  const bool repeats = question.optime == u.mem.optime_heard && !question.padding.empty();
  if (question.optime > u.mem.optime_heard || repeats)
    owned(u.memory).padding_heard = {question.padding};
}

}  // namespace spilo::ha::data
