// Chooses one of several servers of the same service: which server to ask, how long to wait for its
// answer, and when to ask the next server. No I/O. All stores that use HTTP share this code.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "net/http.hpp"
#include "spilo/core/error.hpp"
#include "spilo/core/log.hpp"
#include "spilo/core/time.hpp"

namespace spilo::net {

// splitmix64: good enough for jitter, with only eight bytes of state.
inline std::uint64_t next_random(std::uint64_t& state) noexcept {
  std::uint64_t z = (state += 0x9e3779b97f4a7c15u);
  z = (z ^ (z >> 30)) * 0xbf58476d1ce4e5b9u;
  z = (z ^ (z >> 27)) * 0x94d049bb133111ebu;
  return z ^ (z >> 31);
}

// Percent-encodes all characters of a path except letters, digits, "-._~" and slashes.
std::string escaped(std::string_view path);

// The pauses between attempts. They grow, with jitter. The first pause is short, because most
// faults are short. The class is inline, so a store without HTTP can use it without OpenSSL.
class Backoff {
 public:
  explicit Backoff(std::uint64_t& random) : random_(random) {}
  Duration next() {
    const auto part = static_cast<std::int64_t>(next_random(random_) % 1000);
    const Duration pause = pause_ / 2 + pause_ * part / 1000;
    pause_ = std::min<Duration>(pause_ * 2, std::chrono::seconds(1));
    return pause;
  }
  void reset() noexcept { pause_ = first; }  // after a success

 private:
  static constexpr Duration first = std::chrono::milliseconds(20);
  std::uint64_t& random_;
  Duration pause_ = first;
};

// Whether the request may be sent to the next server after this failure. If `effect` is
// Effect::write, this is allowed only if the request certainly had no effect.
bool may_ask_another(const Error& error, Effect effect) noexcept;

// Decides the error of a call that was sent to several servers in turn. A server that received a
// write and did not answer might still carry the write out. Then the call's error is
// errc::ambiguous, whatever error the next server returned.
class Attempts {
 public:
  explicit Attempts(Effect effect) noexcept : effect_(effect) {}
  void failed(const Error& error) noexcept;
  // Returns the error of the whole call. `last` is the error of the last attempt.
  Error outcome(const Error& last) const;

 private:
  Effect effect_;
  bool in_doubt_ = false;
};

class ServerChoice {
 public:
  // `service`, such as "etcd", is put before each log line. `seed` selects the first server, so
  // that nodes with the same list start with different servers.
  ServerChoice(std::string service, std::vector<Url> servers, std::uint64_t seed, Logger logger);

  std::size_t size() const noexcept { return servers_.size(); }
  const Url& operator[](std::size_t server) const noexcept { return servers_[server]; }
  std::size_t current() const noexcept { return current_; }
  void answered(std::size_t server) noexcept { current_ = server; }
  // Call this after a failed call to `server`. The next call then begins with another server.
  void leave(std::size_t server, const Error& reason);

  // Returns the deadline for one server, so that a frozen server does not use up the whole time.
  // Each server gets an equal share of the remaining time, but at least 1 s, or half of the
  // remaining time if that is shorter. The last server gets 1 s or half of the remaining time,
  // whichever is longer. The rest is for another attempt: several servers can share one address,
  // and a new connection might reach a working one.
  static TimePoint share_of(TimePoint now, TimePoint deadline, std::size_t servers_left);

  Backoff backoff() noexcept { return Backoff(random_); }
  std::uint64_t random() noexcept;  // a random number, for other delays of this store
  const Logger& logger() const noexcept { return logger_; }

 private:
  std::string service_;
  std::vector<Url> servers_;
  std::size_t current_ = 0;
  std::uint64_t random_;
  Logger logger_;
};

}  // namespace spilo::net
