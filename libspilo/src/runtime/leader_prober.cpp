#include "leader_prober.hpp"

#include <algorithm>
#include <utility>

#include "ha/writers/silence.hpp"
#include "is_cancelled.hpp"

namespace spilo {
namespace {

// The host and the port in a member's api_url, which always has both.
std::optional<codec::HostPort> rest_address(const std::string& api_url) {
  const auto scheme_end = api_url.find("://");
  if (scheme_end == std::string::npos) return {};
  return codec::parse_conn_url("postgres" + api_url.substr(scheme_end));
}

}  // namespace

using ha::LeaderProbe;

void LeaderProber::update() {
  stalls_.update(result_ == LeaderProbe::armed);

  const auto& facts = machine.facts();
  std::optional<Target> wanted;
  if (const auto* leader = ha::writers::leader_to_probe(machine.identity(), facts))
    wanted = Target{.grant = facts.cluster->term.number,
                    .name = leader->name,
                    .api_url = leader->api_url,
                    .conn_url = leader->conn_url,
                    .timeout = facts.cluster->config->silence_timeout};
  if (wanted == target_) return;

  ++round_;
  if (target_) report(LeaderProbe::off);
  target_ = std::move(wanted);
  if (!target_) return;

  machine_gap_ = agent_gap_ = {.answered_at = ports.clock.now()};
  steady_since_.reset();
  report(LeaderProbe::arming);
  start(run(round_));
}

boost::asio::awaitable<void> LeaderProber::run(std::uint64_t round) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  if (round != round_) co_return;
  const auto agent = rest_address(target_->api_url);
  const auto server = codec::parse_conn_url(target_->conn_url);
  if (!agent || !server) co_return report(LeaderProbe::interrupted);

  while (true) {
    const bool cancelled = co_await is_cancelled();
    if (cancelled) co_return;
    start(probe(round, *agent, true));
    if (is_urgent()) start(probe(round, *server, false));

    const auto pause = next_pause();
    const bool slept = co_await sleep_until(ports.clock, within(pause));
    if (!slept || round != round_) co_return;
    note_pause(pause);
  }
}

// Each probe stays open for T beside the later ones, so a slow network is no silence.
boost::asio::awaitable<void> LeaderProber::probe(std::uint64_t round,
                                                 codec::HostPort at,
                                                 bool of_agent) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  if (round != round_) co_return;
  const auto port = static_cast<std::uint16_t>(at.port);
  const auto answered = co_await ports.peers.handshake(at.host, port, within(target_->timeout));
  if (round != round_) co_return;

  if (answered.has_value()) {
    if (*answered) note_answer(of_agent);
  } else if (!answered.error().is(errc::cancelled)) {
    if (result_ != LeaderProbe::interrupted)
      logger.warning("Can't probe {}: {}", target_->name.str(), answered.error().text());
    steady_since_.reset();
    report(LeaderProbe::interrupted);
  }
}

// Ends a pause early if the result would change during it.
Duration LeaderProber::next_pause() const {
  const auto timeout = target_->timeout;
  if (result_ == LeaderProbe::armed)
    return std::min(timeout / 5, timeout * 2 / 5 - machine_gap_.length);
  if (result_ == LeaderProbe::suspected)
    return std::min(timeout / 20, timeout - machine_gap_.length);
  return is_urgent() ? timeout / 20 : timeout / 5;
}

void LeaderProber::note_pause(Duration pause) {
  for (auto* gap : {&machine_gap_, &agent_gap_})
    gap->length = std::min(gap->length + pause, ports.clock.now() - gap->answered_at);

  const auto timeout = target_->timeout;
  const auto gap = machine_gap_.length;
  if (agent_gap_.length >= timeout) steady_since_.reset();
  if (result_ != LeaderProbe::armed && !is_urgent()) {
    if (agent_gap_.length >= timeout) report(LeaderProbe::interrupted);
  } else if (gap >= timeout + ttl()) {
    report(LeaderProbe::interrupted);  // a lost leader's lease has expired by now
  } else if (gap >= timeout) {
    report(LeaderProbe::silent);
  } else if (gap >= timeout * 2 / 5) {
    report(LeaderProbe::suspected);
  }
}

// A link that comes and goes would cause one failover after the other, so it must be steady first.
void LeaderProber::note_answer(bool of_agent) {
  const auto now = ports.clock.now();
  machine_gap_ = {.answered_at = now};
  if (of_agent) agent_gap_ = machine_gap_;
  if (of_agent && !steady_since_) steady_since_ = now;

  const bool steady = steady_since_ && now >= *steady_since_ + ttl();
  if (steady || machine.identity().plant.no_arming)
    report(LeaderProbe::armed);
  else if (result_ != LeaderProbe::arming)
    report(LeaderProbe::interrupted);
}

void LeaderProber::report(LeaderProbe result) {
  const auto before = std::exchange(result_, result);
  if (result == before) return;
  post_result();

  const auto& name = target_->name.str();
  const auto milliseconds = target_->timeout / std::chrono::milliseconds(1);
  if (result == LeaderProbe::silent)
    logger.warning("The machine of {}, the leader, has been silent for {}ms", name, milliseconds);
  if (result == LeaderProbe::armed && before != LeaderProbe::suspected)
    logger.info("silence_timeout is armed: the machine of {} has answered for a ttl", name);
}

void LeaderProber::post_result() {
  auto event = stalls_.finding();
  if (is_urgent() || event.result == LeaderProbe::off)
    event = {.grant = target_ ? target_->grant : 0, .result = result_};
  if (std::exchange(posted_, event) != event) post(event);
}

bool LeaderProber::is_urgent() const noexcept {
  return result_ == LeaderProbe::suspected || result_ == LeaderProbe::silent;
}

}  // namespace spilo
