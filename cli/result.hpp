// The result of a command for `--format json`. manual/reference/errors.md describes its keys.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "cli/exit.hpp"
#include "spilo/core/json.hpp"

namespace spilo::cli {

class CommandResult {
 public:
  // A key of this command. Its value must always have the same type.
  void set(std::string key, json::Value value) { fields_.set(std::move(key), std::move(value)); }
  void add_note(std::string_view text) { notes_.emplace_back(text); }
  // The first report with the highest exit code gives the code and the reason.
  void add(const Report& report);
  // The same, and also a row in the list `results`.
  void add(const Report& report, const std::string& member);
  // For a failure whose code does not follow from its exit code. It goes before all reports.
  void fail(Failure failure) { failure_ = std::move(failure); }

  // `changed`: the command has sent a change that was not refused.
  json::Value document(Exit code, bool changed) const;

 private:
  json::Value fields_ = json::Value::object();
  json::Array notes_;
  json::Array results_;
  std::string message_;
  std::optional<Report> worst_;
  std::optional<Failure> failure_;
};

}  // namespace spilo::cli
