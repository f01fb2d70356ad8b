// Passes the log of an Agent to the program. It has a thread of its own, so that a slow log delays
// no change of the role.
#pragma once

#include <atomic>
#include <memory>
#include <string>
#include <utility>

#include "callbacks.hpp"
#include "spilo/agent.hpp"
#include "spilo/core/log.hpp"

namespace spilo::front {

static_assert(static_cast<int>(Agent::Severity::critical) == static_cast<int>(LogLevel::critical));

class LogRelay {
 public:
  static constexpr int most_queued = 4096;

  explicit LogRelay(Agent::OnLog on_log) {
    reader_->on_log = std::move(on_log);
    callbacks_.adopt_signal_mask();
  }

  // Never waits. Call it from one thread only.
  void write(LogLevel level, std::string_view message) {
    if (reader_->queued >= most_queued) {
      ++dropped_;
      return;
    }

    if (dropped_ > 0)
      post(LogLevel::warning,
           fmt::format("{} log messages were dropped, because the log callback is too slow",
                       std::exchange(dropped_, 0)));
    post(level, std::string(message));
  }

  Callbacks& callbacks() noexcept { return callbacks_; }

 private:
  struct Reader {
    Agent::OnLog on_log;
    std::atomic<int> queued = 0;
  };

  void post(LogLevel level, std::string message) {
    // Text from a server or a client must not forge a line of the program's log.
    for (char& c : message)
      if (static_cast<unsigned char>(c) < ' ') c = ' ';

    ++reader_->queued;
    callbacks_.post([reader = reader_, level, message = std::move(message)] {
      reader->on_log(static_cast<Agent::Severity>(level), message);
      --reader->queued;
    });
  }

  std::shared_ptr<Reader> reader_ = std::make_shared<Reader>();
  std::size_t dropped_ = 0;
  Callbacks callbacks_;
};

}  // namespace spilo::front
