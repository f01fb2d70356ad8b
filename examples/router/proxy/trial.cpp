#include "proxy/trial.hpp"

#include "proxy/relay.hpp"

namespace router::proxy {
namespace {

constexpr int most_trials = 4;
// The agent ends a survey soon after this time, and would lose its other results.
constexpr Duration longest_in_survey = std::chrono::seconds(1);

// All that a server judges in a login. Many clients put their process id into application_name.
std::string key_of(const Identity& identity) {
  std::string key;
  Reader fields(identity.startup);
  fields.bytes(8);
  for (auto name = fields.text(); !name.empty(); name = fields.text())
    if (const auto value = fields.text(); name != "application_name")
      key += zero_ended(name) + zero_ended(value);
  return key + '\0' + (identity.keys ? identity.keys->client : identity.password.value_or("")) +
         identity.md5 + '\0' + identity.client;
}

}  // namespace

class Trials::Trial final : public Task {
 public:
  Trial(Hub& hub, Identity identity, Seat seat)
      : hub_(hub), identity_(std::move(identity)), seat_(std::move(seat)) {
    dial_.emplace(hub, *this, Service::session, identity_, Dial::For::trial);
  }

  void advance() override {
    if (finished) return;
    try {
      if (!dial_->advance(true)) return;
      dial_->backend.stream->out += message('X');
      say_farewell(hub_, std::move(dial_->backend.stream));
    } catch (const Refusal& refusal) {
      // The session's own connection counts against the limits now, but not in its move.
      refused = refusal.code != "53300";
      if (refused)
        log_line("WARNING",
                 fmt::format("a session of role {} in database {} can't log in again: {}",
                             identity_.user,
                             identity_.database,
                             refusal.what()));
    }
    finished = true;
    dial_.reset();
    seat_.reset();
    hub_.review_soon();
  }

  bool refused = false;

 private:
  Hub& hub_;
  Identity identity_;
  std::optional<Seat> seat_;
  std::optional<Dial> dial_;
};

Trials::Trials(Hub& hub) : hub_(hub) {}
Trials::~Trials() = default;

void Trials::amend(Progress& progress) {
  const auto& servers = hub_.plan.routes.write.servers;
  const auto primary = servers.empty() ? Endpoint() : *servers.begin();
  const auto& server = hub_.plan.server(primary);
  const std::pair round(server.survey, server.no_terminate ? server.hold : 0);
  const bool tries = round != std::pair(0, 0);
  if (std::exchange(round_, round) != round) {
    began_ = clock_now();
    // A hold without no_terminate names the sessions that the survey before it has found.
    std::erase_if(trials_, [&](const auto& entry) { return tries || !entry.second->refused; });
  }
  if (!tries && (server.hold == 0 || trials_.empty())) return;

  StuckSessions stuck;
  const bool complete = collect(primary, tries, stuck);
  if (server.hold != 0) {
    auto& drain = progress.drains.at(primary);
    drain.ready &= !tries || (complete && stuck.empty());
    drain.works |= !complete;
    drain.stuck.merge(stuck);
  } else if (!complete && !hub_.reached(began_ + longest_in_survey)) {
    progress.surveys.erase(primary);
  } else if (progress.surveys.contains(primary)) {
    progress.surveys.at(primary).stuck.merge(stuck);
  }
}

bool Trials::collect(const Endpoint& primary, bool tries, StuckSessions& stuck) {
  for (const auto& [key, trial] : trials_) trial->advance();

  bool complete = true;
  for (const auto& [cancel_key, relay] : hub_.relays) {
    if (!relay->backend().stream || relay->backend().endpoint != primary) continue;
    const auto key = key_of(relay->identity());
    auto found = trials_.find(key);
    if (found == trials_.end() && tries && running_.taken() < most_trials) {
      auto trial = std::make_unique<Trial>(hub_, relay->identity(), running_.take());
      trial->advance();
      found = trials_.emplace(key, std::move(trial)).first;
    }

    if (found == trials_.end() || !found->second->finished)
      complete = !tries;
    else if (found->second->refused)
      stuck.emplace(relay->process(), Reason::login);
  }
  return complete;
}

}  // namespace router::proxy
