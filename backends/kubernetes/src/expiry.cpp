#include "expiry.hpp"

#include <algorithm>
#include <utility>

namespace spilo::kubernetes {

// The margin covers clocks whose rates differ by up to 1 %.
TimePoint Expiry::Seen::expires() const {
  return since + session.ttl +
         std::max<Duration>(session.ttl / 100, std::chrono::milliseconds(100));
}

void Expiry::observe(const State& state, TimePoint now) {
  std::erase_if(seen_, [&](const auto& one) { return !state.sessions.contains(one.first); });
  for (const auto& [name, session] : state.sessions)
    if (auto& seen = seen_[name]; seen.session != session) seen = {session, now};
}

void Expiry::answered(TimePoint asked, TimePoint now) {
  const auto away = now - (failed_ ? answered_at_ : std::max(asked, answered_at_));
  for (auto& one : seen_)
    if (away >= one.second.session.ttl / 2) one.second.since = now;
  answered_at_ = now;
  failed_ = false;
}

void Expiry::end_expired(State& draft, const std::string& spared, TimePoint now) const {
  for (const auto& [name, seen] : seen_) {
    const auto stored = draft.sessions.find(name);
    if (name != spared && now >= seen.expires() && stored != draft.sessions.end() &&
        stored->second == seen.session)
      draft.end_session(name);
  }
}

TimePoint Expiry::next(TimePoint after) const {
  auto first = TimePoint::max();
  for (const auto& one : seen_)
    if (one.second.expires() > after) first = std::min(first, one.second.expires());
  return first;
}

}  // namespace spilo::kubernetes
