#include "proxy/trial.hpp"

#include <algorithm>

#include "proxy/relay.hpp"

namespace router::proxy {
namespace {

constexpr int most_trials = 4;
// The agent ends a survey soon after this time, and would lose its other results.
constexpr Duration longest_in_survey = std::chrono::seconds(1);

// All that a server judges in a login, except for Identity::client. Many clients put their process id
// into application_name.
std::string key_of(const Identity& identity) {
  std::string key;
  Reader fields(identity.startup);
  fields.bytes(8);
  for (auto name = fields.text(); !name.empty(); name = fields.text())
    if (const auto value = fields.text(); name != "application_name")
      key += zero_ended(name) + zero_ended(value);
  return key + '\0' + (identity.keys ? identity.keys->client : identity.password.value_or("")) +
         identity.md5 + '\0';
}

std::string key_with_client(const Identity& identity) {
  return key_of(identity) + identity.client;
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

  const Identity& identity() const { return identity_; }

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
    refused_before_.clear();
    for (const auto& [key, trial] : trials_)
      if (trial->refused) refused_before_.insert(key_with_client(trial->identity()));
    // A hold without no_terminate names the sessions that the survey before it has found.
    const bool keeps = !tries && std::ranges::any_of(trials_, [](const auto& entry) {
      return entry.second->refused;
    });
    std::erase_if(trials_, [&](const auto& entry) { return !keeps || !entry.second->finished; });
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

const Trials::Trial* Trials::trial_for(const std::string& key,
                                       const Identity& identity,
                                       bool may_begin) {
  if (const auto found = trials_.find(key); found != trials_.end()) return found->second.get();
  if (!may_begin || running_.taken() >= most_trials) return nullptr;
  auto trial = std::make_unique<Trial>(hub_, identity, running_.take());
  trial->advance();
  return trials_.emplace(key, std::move(trial)).first->second.get();
}

bool Trials::collect(const Endpoint& primary, bool tries, StuckSessions& stuck) {
  for (const auto& [key, trial] : trials_) trial->advance();

  // Each password gets its turn before any further address, because a survey is short.
  std::vector<std::pair<const Relay*, const Trial*>> sessions;
  for (const auto& [cancel_key, relay] : hub_.relays)
    if (relay->backend().stream && relay->backend().endpoint == primary)
      sessions.emplace_back(&*relay,
                            trial_for(key_of(relay->identity()), relay->identity(), tries));

  // The clients wait during a hold, so its logins must not grow with the number of addresses.
  // It tries only those again that the survey has found refused.
  const bool surveys = hub_.plan.server(primary).hold == 0;
  bool complete = true;
  for (auto [relay, trial] : sessions) {
    const auto& identity = relay->identity();
    if (trial != nullptr && trial->identity().client != identity.client) {
      const auto key = key_with_client(identity);
      const bool is_due =
          tries &&
          (surveys || (refused_before_.contains(key) && trial->finished && !trial->refused));
      const auto* own = trial_for(key, identity, is_due);
      if (own != nullptr && own->finished)
        trial = own;
      else if (is_due)
        complete = false;
    }

    if (trial == nullptr || !trial->finished)
      complete = !tries;
    else if (trial->refused)
      stuck.emplace(relay->process(), Reason::login);
  }
  return complete;
}

}  // namespace router::proxy
