#include "settings/pending_restart.hpp"

#include <chrono>

namespace spilo::pg {

bool PendingRestart::is_due(TimePoint now) const {
  return stale_ || now - read_at_ > std::chrono::seconds(30);
}

void PendingRestart::note_load(std::string_view loaded, bool asked) {
  if (!asked && loaded != loaded_at_) stale_ = true;
  loaded_at_ = loaded;
}

// Finds the settings that a restart would change. PostgreSQL reports only changes in its
// configuration files. It does not know the command line of the next start, so this function
// compares the values on that command line itself.
void PendingRestart::take(const json::Value& answer, const NextValue& next_value, TimePoint now) {
  stale_ = false;
  read_at_ = now;
  reasons_ = json::Value();
  const auto* rows = answer.as_array();
  if (rows != nullptr) {
    for (const auto& row : *rows) {
      const auto name = row.get_string("n");
      const auto value = row.get_string("v");
      const auto fixed = next_value(name);
      std::string next = value;
      if (fixed) {
        next = *fixed;
      } else if (row.get_bool("p")) {
        next = row.get_string("f", "(default)");
      }
      if (next == value && !(row.get_bool("p") && !fixed)) continue;
      auto reason = json::Value::object();
      reason.set("old_value", value).set("new_value", next);
      reasons_.set(name, reason);
    }
  }
}

}  // namespace spilo::pg
