// Decides whether a session that has ended without a last word may have crashed its server.
#pragma once

#include "proxy/state.hpp"
#include "system.hpp"

namespace router::proxy {

// How this router's sessions on one server have ended, at about the same time.
class Endings {
 public:
  void note(LastWord word, bool was_running, Time now) {
    if (now - last_ > one_crash) *this = {};
    last_ = now;
    if (word == LastWord::none) ++(was_running ? silent_running_ : silent_idle_);
    lacks_postmaster_ |= word == LastWord::end_of_postmaster;
    has_survivor_ |= word == LastWord::crash_of_another || word == LastWord::crash_of_worker;
  }

  // For a silent session that was noted. `runtime`: of its open request, if it had one.
  bool is_suspect(std::optional<Time::duration> runtime) const {
    if (!runtime) return has_survivor_ && silent_running_ + silent_idle_ == 1;
    // Several clients can send the same fatal query, so their silence counts only without a survivor.
    const bool have_all_ended =
        lacks_postmaster_ || silent_idle_ > 0 || (silent_running_ > 1 && !has_survivor_);
    // One query can end all processes through the OOM killer, but it needs time to fill the memory.
    return !have_all_ended || *runtime >= harmless_runtime;
  }

 private:
  static constexpr Duration one_crash = std::chrono::seconds(1), harmless_runtime{200};

  Time last_{};
  int silent_running_ = 0, silent_idle_ = 0;
  bool lacks_postmaster_ = false, has_survivor_ = false;
};

}  // namespace router::proxy
