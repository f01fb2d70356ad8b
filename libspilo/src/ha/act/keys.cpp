// Conditional writes of the leader's keys.
#include "act/act.hpp"

namespace spilo::ha {

void write(Plan& plan, InFlight kind, const char* key, std::string value, dcs::Version at) {
  if (!plan.may_write_again()) return;
  plan.emit_once(kind,
                 WriteKey{.kind = kind,
                          .key = key,
                          .value = std::move(value),
                          .at = at,
                          .fence = plan.cluster->leader});
}

}  // namespace spilo::ha
