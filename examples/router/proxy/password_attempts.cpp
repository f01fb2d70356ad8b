#include "proxy/password_attempts.hpp"

namespace router::proxy {
namespace {

// Meanwhile the logins with this password run side by side.
constexpr Duration acceptance_lasts = std::chrono::seconds(1);
// PostgreSQL gives the same answer while the directory is unavailable.
constexpr Duration refusal_lasts = std::chrono::minutes(15);

}  // namespace

std::string PasswordAttempts::name_of(const Identity& identity) const {
  return hmac(secret_, zero_ended(identity.user) + identity.password.value_or(""));
}

std::optional<Seat> PasswordAttempts::begin(const Identity& identity, Time now) {
  if (now >= next_sweep_) {
    next_sweep_ = now + refusal_lasts;
    std::erase_if(passwords_, [&](const auto& entry) {
      return now >= entry.second.until && entry.second.attempts.taken() == 0;
    });
  }

  auto& password = passwords_[name_of(identity)];
  if (now < password.until && password.refusal) throw Refusal(*password.refusal);
  if (now >= password.until && password.attempts.taken() > 0) return std::nullopt;
  return password.attempts.take();
}

void PasswordAttempts::note_acceptance(const Identity& identity, Time now) {
  auto& password = passwords_[name_of(identity)];
  // This attempt may have begun before the refused one.
  if (password.refusal && now < password.until) return;
  password.refusal.reset();
  password.until = now + acceptance_lasts;
}

void PasswordAttempts::note_refusal(const Identity& identity, const Refusal& refusal, Time now) {
  auto& password = passwords_[name_of(identity)];
  password.refusal = refusal;
  password.until = now + refusal_lasts;
}

void PasswordAttempts::forgive(const Identity& identity) {
  if (passwords_.empty() || !identity.password) return;
  const auto found = passwords_.find(name_of(identity));
  if (found != passwords_.end() && found->second.refusal) found->second.until = {};
}

}  // namespace router::proxy
