// Decides whether a session that has ended without a last word may have crashed its server.
#pragma once

#include "proxy/state.hpp"
#include "system.hpp"

namespace router::proxy {

// How this router's sessions on one server have ended, at about the same time.
class Endings {
 public:
  // `was_calm`: the session has long been idle. A busy one can lose its last word in a write.
  void note(LastWord word, bool was_calm, Time now) {
    if (now - last_ > one_crash) *this = {};
    last_ = now;
    silent_ += word == LastWord::none;
    has_calm_silence_ |= word == LastWord::none && was_calm;
    lacks_postmaster_ |= word == LastWord::end_of_postmaster;
    has_survivor_ |= word == LastWord::crash_of_another || word == LastWord::crash_of_worker;
  }

  // For a silent session that was noted. `runtime`: of its open request, if it had one.
  // `had_stalled`: the server or its disk hung before its end.
  bool is_suspect(std::optional<Time::duration> runtime, bool had_stalled = false) const {
    if (!runtime) return has_survivor_ && silent_ == 1;
    // Each request waits long then, as it does on a silent machine.
    if (had_stalled && !has_survivor_) return false;
    // Several clients can send the same fatal query, so silence counts only without a survivor.
    const bool have_all_ended =
        lacks_postmaster_ || (!has_survivor_ && (has_calm_silence_ || silent_ > 2));
    // One query can end all processes through the OOM killer, but it needs time to fill the memory.
    return !have_all_ended || *runtime >= harmless_runtime;
  }

 private:
  static constexpr Duration one_crash = std::chrono::seconds(1), harmless_runtime{200};

  Time last_{};
  int silent_ = 0;
  bool has_calm_silence_ = false, lacks_postmaster_ = false, has_survivor_ = false;
};

}  // namespace router::proxy
