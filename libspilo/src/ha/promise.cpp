#include "promise.hpp"

#include "act/plan.hpp"
#include "writers/writers.hpp"

namespace spilo::ha {

std::string promise_without_store(const Identity& identity,
                                  const Facts& facts,
                                  const DynamicConfig& config,
                                  Memory& memory,
                                  const FailsafeQuestion& question) {
  return writers::give_promise(survey(identity, facts, memory, config), memory, question);
}

}  // namespace spilo::ha
