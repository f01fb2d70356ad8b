// Writes the log to standard error, or to files that are rotated by size.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

#include "spilo/config/config.hpp"
#include "spilo/core/log.hpp"

namespace spilo {

// Writes lines like "2026-01-02 03:04:05,678 INFO: message" in local time, or JSON with the same
// fields. The output stays open until the last copy of the logger is destroyed. Use all copies from
// one strand only.
//
// `label` is put before each message, to tell several clusters in one process apart; empty: no
// label. If a log file can't be opened or written, the lines go to standard error, with one message
// about the reason.
Logger make_logger(const config::LogOptions& options, std::string label = {});

// The same log, with options that can change while its loggers are in use.
class ReloadableLog {
 public:
  explicit ReloadableLog(const config::LogOptions& options, std::string label = {});

  Logger logger() const;
  std::shared_ptr<const LogLevel> threshold() const;
  void reload(const config::LogOptions& options);

 private:
  struct Sink;
  std::shared_ptr<Sink> sink_;
};

// Formats one line in the same way as the logger, for tests. `at` is in milliseconds since 1970.
std::string format_log_line(const config::LogOptions& options,
                            LogLevel level,
                            std::string_view message,
                            std::int64_t at);

}  // namespace spilo
