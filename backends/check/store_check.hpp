// Checks whether a configured store keeps its guarantees, for `spiloctl check-store`. The checks use
// only scopes whose names begin with a random prefix, and delete them afterwards.
#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "spilo/config/config.hpp"

namespace spilo::check {

struct Finding {
  enum class Verdict { passed, failed, not_tested };
  Verdict verdict = Verdict::failed;
  std::string name;
  std::string claim;   // what the check proves
  std::string detail;  // the expected and the actual result, or why the check has not run
};
// Any thread may call it, but only one at a time.
using Report = std::function<void(const Finding&)>;

// Returns "spilo-check-" and random digits.
std::string scratch_prefix();

// Both functions run only the checks whose names begin with `only`.

// Checks the guarantees of spilo/store_plugin.h. Does nothing if the store is no plug-in.
void check_plugin(const config::StoreOptions& store,
                  const std::string& prefix,
                  const std::string& only,
                  const Report& report);

// check_plugin() starts the program again with this one argument. main() then calls run_as_peer().
constexpr std::string_view peer_argument = "--check-store-peer";
[[noreturn]] void run_as_peer();

// Runs the conformance suite. Stops early if this user can't make and delete a scope.
void check_conformance(const config::StoreOptions& store,
                       const std::string& prefix,
                       const std::string& only,
                       const Report& report);

}  // namespace spilo::check
