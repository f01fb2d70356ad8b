#include "model/replication_defaults.hpp"

#include "model/silence_timeout.hpp"

namespace spilo {

void add_replication_defaults(json::Value& document) {
  if (!has_setting(document, "synchronous_mode")) {
    document.set("synchronous_mode", "quorum");
    if (!has_setting(document, "synchronous_nofailover"))
      document.set("synchronous_nofailover", false);
  }

  const auto& mode = *document.find("synchronous_mode");
  if (!is_quorum(mode) && !parse_switch(mode).value_or(false)) return;
  // primary_start_timeout stays unset, so that it can follow strict mode: see parse_dynamic_config().
  for (const auto* key :
       {"primary_start_timeout", "master_start_timeout", "primary_response_timeout"})
    if (has_setting(document, key)) return;
  document.set("primary_response_timeout", std::int64_t{usual_primary_timeout.count()});
}

void add_defaults_of_new_cluster(json::Value& document) {
  add_replication_defaults(document);
  const auto config = parse_dynamic_config(document);
  if (config && !obstacle_in_settings(*config) && !has_setting(document, "silence_timeout"))
    document.set("silence_timeout", std::int64_t{default_silence_timeout.count()});
}

void add_default_strict_mode(json::Value& document) {
  if (!has_setting(document, "synchronous_mode_strict"))
    document.set("synchronous_mode_strict", true).set("strict_by_default", true);
}

}  // namespace spilo
