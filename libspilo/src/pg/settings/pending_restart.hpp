// The settings that a restart of the server would change.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <string_view>

#include "spilo/core/json.hpp"
#include "spilo/core/time.hpp"

namespace spilo::pg {

class PendingRestart {
 public:
  // The value that the next start passes for this setting on the command line, where it overrides
  // the configuration files. Empty: none.
  using NextValue = std::function<std::optional<std::string>(const std::string& name)>;

  // Whether the next observation must read the settings again.
  bool is_due(TimePoint now) const;
  void ask_again() noexcept { stale_ = true; }
  // `answer`: the server's answer to the query for its settings.
  void take(const json::Value& answer, const NextValue& next_value, TimePoint now);
  // `loaded`: when the server last reloaded its configuration. `asked`: true if the same query has
  // also returned the settings, so that they are up to date.
  void note_load(std::string_view loaded, bool asked);
  const std::string& loaded_at() const noexcept { return loaded_at_; }

  // A JSON object with the old and the new value of each setting that a restart would change; null:
  // none.
  const json::Value& reasons() const noexcept { return reasons_; }

 private:
  bool stale_ = true;
  TimePoint read_at_{};
  std::string loaded_at_;
  json::Value reasons_;
};

}  // namespace spilo::pg
