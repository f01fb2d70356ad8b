#include "proxy/spares.hpp"

#include "proxy/relay.hpp"

namespace router::proxy {
namespace {

constexpr int most_opening = 4;  // on each candidate
// The agent waits no longer for the next spare.
constexpr Duration longest_between_spares = std::chrono::seconds(1);
// The checkpoint lies between the announcement and the hold.
constexpr Duration to_begin_hold = std::chrono::seconds(120);
// The end of a backend costs CPU time, which the sessions need just after their move.
constexpr Duration unused_after_move = std::chrono::seconds(1);
constexpr Duration between_closings{2};

}  // namespace

// A spare sends no statement, because the module accepts a restore only before the first one.
class Spares::Spare final : public Task {
 public:
  Spare(Spares& owner, const Identity& identity, const Endpoint& server)
      : owner_(owner), opening_(owner.candidates_.at(server).opening) {
    dial.emplace(owner.hub_, *this, identity, server);
    ++opening_;
  }
  ~Spare() override { end_login(); }

  void advance() override {
    if (!dial) return;
    try {
      if (!dial->advance(true)) return;
      // A server sends such a session only the reason for its end.
      if (dial->backend.stream->in.empty()) dial->backend.stream->flush();
      if (!dial->backend.stream->in.empty() || dial->backend.stream->ended) dial.reset();
    } catch (const Refusal&) {
      dial.reset();  // the session logs in during its move
    }
    if (!end_login()) return;
    owner_.last_opened_ = clock_now();
    owner_.hub_.review_soon();
  }

  bool is_ready() const { return !logs_in_ && dial; }

  std::optional<Dial> dial;

 private:
  bool end_login() {
    if (logs_in_) --opening_;
    return std::exchange(logs_in_, false);
  }

  Spares& owner_;
  int& opening_;
  bool logs_in_ = true;
};

Spares::Spares(Hub& hub) : hub_(hub) {}
Spares::~Spares() = default;

bool Spares::tend() {
  const auto now = clock_now();
  const auto& route = hub_.plan.routes.write;
  if (route.phase == Phase::serving) {
    const auto& primary = *route.servers.begin();
    const auto& announced = hub_.plan.server(primary).handover;
    if (std::exchange(handover_, announced) != announced && announced) begin(primary);
  }
  const bool moves = route.paused() || hub_.progress.restores;
  if (moves) ends_ = now + unused_after_move;

  bool opens = false;
  for (auto& [server, candidate] : candidates_) {
    if (candidate.spares.empty() && candidate.wanted.empty()) continue;
    // The clients of a standby need its connections more.
    const auto room = hub_.rooms.find(server);
    const bool is_short = room != hub_.rooms.end() && now < room->second.short_until;
    const bool is_over = hub_.reached(ends_);
    if (moves || is_short || is_over) candidate.wanted.clear();
    while (is_short && !candidate.spares.empty()) close(candidate, candidate.spares.begin());
    if (is_over && !candidate.spares.empty()) {
      close(candidate, candidate.spares.begin());
      hub_.review_by(now + between_closings);
    }

    // No event of its own socket wakes a spare that waits for another login with its password.
    if (candidate.opening > 0)
      for (const auto& [session, spare] : candidate.spares)
        if (!spare->is_ready()) spare->advance();
    open_next(server, candidate);
    opens = opens || candidate.opening > 0 || !candidate.wanted.empty();
  }
  return opens && !moves && !hub_.reached(last_opened_ + longest_between_spares);
}

// All routers together open at most as many spares on a candidate as the primary has connections.
// The candidate that loses also gets the readers of the other one. The spares of a switchover that
// was called off serve the next one.
void Spares::begin(const Endpoint& primary) {
  last_opened_ = clock_now();
  ends_ = last_opened_ + to_begin_hold;
  for (auto& [server, candidate] : candidates_) candidate.wanted.clear();

  long needed = hub_.plan.server(primary).used;
  for (const auto& server : handover_->candidates) needed += used_without_spares(server);

  for (const auto& endpoint : handover_->candidates) {
    const auto& server = hub_.plan.server(endpoint);
    if (!server.alive || server.free + server.used - server.reserve < needed) continue;
    for (const auto* relay : hub_.scheduler.awake()) {
      const auto& identity = relay->identity();
      if (!relay->finished && relay->service() == Service::session &&
          !handover_->unfit_roles.contains(identity.user) &&
          !handover_->unfit_databases.contains(identity.database))
        candidates_[endpoint].wanted[&identity] = relay->joined_at();
    }
  }
}

long Spares::used_without_spares(const Endpoint& server) {
  return std::max(0L, hub_.plan.server(server).used - std::ssize(candidates_[server].spares));
}

void Spares::open_next(const Endpoint& server, Candidate& candidate) {
  const auto replayed = hub_.plan.server(server).position;
  auto& wanted = candidate.wanted;
  for (auto at = wanted.begin(); at != wanted.end() && candidate.opening < most_opening;) {
    const auto [session, joined_at] = *at++;
    // In an older catalog, the names of its database and its role could mean other objects.
    if (joined_at > replayed) continue;
    wanted.erase(session);
    auto& spare = candidate.spares[session];
    if (spare && spare->is_ready()) continue;
    spare = std::make_unique<Spare>(*this, *session, server);
    spare->advance();
  }
}

bool Spares::hand_to(Dial& dial, const Identity& session, const Endpoint& server) {
  const auto candidate = candidates_.find(server);
  if (candidate == candidates_.end()) return false;
  const auto found = candidate->second.spares.find(&session);
  if (found == candidate->second.spares.end()) return false;

  // The name can lead to another machine by now.
  auto& spare = found->second->dial;
  const bool fits = found->second->is_ready() &&
                    spare->backend.state.server_start() == hub_.plan.server(server).start;
  if (fits) {
    dial.take_over(*spare);
    spare.reset();
  }
  close(candidate->second, found);
  return fits;
}

void Spares::forget(const Identity& session) {
  for (auto& [server, candidate] : candidates_) {
    candidate.wanted.erase(&session);
    const auto found = candidate.spares.find(&session);
    if (found != candidate.spares.end()) close(candidate, found);
  }
}

void Spares::close(Candidate& candidate, Table::iterator spare) {
  if (spare->second->is_ready()) {
    auto& stream = spare->second->dial->backend.stream;
    stream->out += message('X');
    say_farewell(hub_, std::move(stream));
  }
  candidate.spares.erase(spare);
}

}  // namespace router::proxy
