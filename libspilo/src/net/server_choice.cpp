#include "net/server_choice.hpp"

#include <algorithm>
#include <boost/url/encode.hpp>
#include <boost/url/rfc/unreserved_chars.hpp>

namespace spilo::net {

using namespace std::chrono_literals;

std::string escaped(std::string_view path) {
  return boost::urls::encode(path, boost::urls::unreserved_chars + '/');
}

bool may_ask_another(const Error& error, Effect effect) noexcept {
  if (error.is(errc::unavailable)) return true;
  return effect != Effect::write &&
         (error.is(errc::timed_out) || error.is(errc::ambiguous) || error.is(errc::protocol));
}

void Attempts::failed(const Error& error) noexcept {
  if (effect_ != Effect::read && !is_certain(error)) in_doubt_ = true;
}

Error Attempts::outcome(const Error& last) const {
  // If the session is lost, requests that were sent in it can't take effect any more. So return
  // this error even if an earlier request was in doubt.
  if (!in_doubt_ || !is_certain(last) || last.is(errc::session_lost)) return last;
  return Error(
      errc::ambiguous,
      last.detail() +
          "; a server that got the request before has not answered, and may still carry it out");
}

ServerChoice::ServerChoice(std::string service,
                           std::vector<Url> servers,
                           std::uint64_t seed,
                           Logger logger)
    : service_(std::move(service)),
      servers_(std::move(servers)),
      random_(seed),
      logger_(std::move(logger)) {
  if (!servers_.empty()) current_ = next_random(random_) % servers_.size();
}

void ServerChoice::leave(std::size_t server, const Error& reason) {
  if (server != current_ || servers_.size() <= 1) return;
  current_ = (server + 1) % servers_.size();
  logger_.warning("{}: {}; going on with {}", service_, reason.text(), servers_[current_].origin());
}

TimePoint ServerChoice::share_of(TimePoint now, TimePoint deadline, std::size_t servers_left) {
  const Duration left = deadline - now;
  if (servers_left <= 1) return now + std::max<Duration>(std::min<Duration>(left, 1s), left / 2);
  const Duration least = std::min<Duration>(1s, left / 2);
  return now + std::max<Duration>(left / static_cast<std::int64_t>(servers_left), least);
}

std::uint64_t ServerChoice::random() noexcept {
  return next_random(random_);
}

}  // namespace spilo::net
