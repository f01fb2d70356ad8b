#include "proxy/password_attempts.hpp"

#include <algorithm>
#include <utility>

namespace router::proxy {
namespace {

// Meanwhile the logins with this password run side by side.
constexpr Duration acceptance_lasts = std::chrono::seconds(1);
// PostgreSQL gives the same answer while the directory is unavailable, so the first refusal is short.
constexpr Duration first_refusal_lasts = std::chrono::seconds(10);
constexpr Duration refusal_lasts = std::chrono::minutes(15);

}  // namespace

std::string PasswordAttempts::name_of(const Identity& identity) const {
  return hmac(secret_, zero_ended(identity.user) + identity.password.value_or(""));
}

std::optional<Seat> PasswordAttempts::begin(const Identity& identity, Time now, bool is_spare) {
  if (now >= next_sweep_) {
    next_sweep_ = now + refusal_lasts;
    std::erase_if(passwords_, [&](const auto& entry) {
      return now >= std::max(entry.second.until, entry.second.doubted_until) &&
             entry.second.attempts.taken() == 0;
    });
  }

  auto& password = passwords_[name_of(identity)];
  if (password.refusal && now < (is_spare ? password.doubted_until : password.until))
    throw Refusal(*password.refusal);
  if (now >= password.until && password.attempts.taken() > 0) return std::nullopt;
  return password.attempts.take();
}

void PasswordAttempts::note_acceptance(const Identity& identity, Time now) {
  auto& password = passwords_[name_of(identity)];
  // This attempt may have begun before the refused one.
  if (password.refusal && now < password.until) return;
  password.refusal.reset();
  password.doubted_until = {};
  password.until = now + acceptance_lasts;
}

void PasswordAttempts::note_refusal(const Identity& identity,
                                    const Refusal& refusal,
                                    Time now,
                                    bool is_spare) {
  auto& password = passwords_[name_of(identity)];
  // Attempts that have run side by side count as one.
  if (password.refusal && now < password.until) return;
  if (now >= password.doubted_until) password.has_failed = false;
  password.refusal = refusal;
  password.doubted_until = now + refusal_lasts;
  password.until = now;
  if (is_spare) return;
  password.until += std::exchange(password.has_failed, true) ? refusal_lasts : first_refusal_lasts;
}

void PasswordAttempts::forgive(const Identity& identity) {
  if (passwords_.empty() || !identity.password) return;
  const auto found = passwords_.find(name_of(identity));
  if (found == passwords_.end() || !found->second.refusal) return;
  found->second.until = found->second.doubted_until = {};
}

}  // namespace router::proxy
