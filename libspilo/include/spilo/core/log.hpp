// A logger is a value: a level and a function that writes the messages. There is no global logger.
// Each class that logs gets its logger from its creator.
#pragma once

#include <fmt/core.h>

#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <utility>

namespace spilo {

enum class LogLevel { debug, info, warning, error, critical };
std::string_view to_text(LogLevel level) noexcept;  // "DEBUG" … "CRITICAL"

class Logger {
 public:
  using Sink = std::function<void(LogLevel, std::string_view message)>;

  Logger() = default;  // logs nothing
  Logger(LogLevel threshold, Sink sink)
      : Logger(std::make_shared<LogLevel>(threshold), std::move(sink)) {}
  // All copies follow later changes of `threshold`, which must not be null.
  Logger(std::shared_ptr<const LogLevel> threshold, Sink sink)
      : threshold_(std::move(threshold)), sink_(std::move(sink)) {}

  bool enabled(LogLevel level) const noexcept { return sink_ && level >= *threshold_; }
  void write(LogLevel level, std::string_view message) const {
    if (enabled(level)) sink_(level, message);
  }

  // Formats the message only if its level is at least the threshold.
  template <class... Args>
  void log(LogLevel level, fmt::format_string<Args...> text, Args&&... args) const {
    if (enabled(level)) sink_(level, fmt::format(text, std::forward<Args>(args)...));
  }
  template <class... Args>
  void debug(fmt::format_string<Args...> text, Args&&... args) const {
    log(LogLevel::debug, text, std::forward<Args>(args)...);
  }
  template <class... Args>
  void info(fmt::format_string<Args...> text, Args&&... args) const {
    log(LogLevel::info, text, std::forward<Args>(args)...);
  }
  template <class... Args>
  void warning(fmt::format_string<Args...> text, Args&&... args) const {
    log(LogLevel::warning, text, std::forward<Args>(args)...);
  }
  template <class... Args>
  void error(fmt::format_string<Args...> text, Args&&... args) const {
    log(LogLevel::error, text, std::forward<Args>(args)...);
  }

 private:
  std::shared_ptr<const LogLevel> threshold_;
  Sink sink_;
};

}  // namespace spilo
