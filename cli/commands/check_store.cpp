// The command `check-store`: tests the guarantees of the configured store.
#include <fmt/format.h>

#include <array>

#include "backends/check/store_check.hpp"
#include "cli/commands/commands.hpp"
#include "cli/interrupt.hpp"

namespace spilo::cli {

Exit check_store(App& app, const VerbOptions& options) {
  auto settings = load_settings(app);
  const auto prefix = check::scratch_prefix();
  Cluster cluster(app, settings, settings.store.scope.empty() ? prefix : "");
  cluster.store();  // throws Stop with --node
  cluster.load();   // throws Stop with the cure if the store does not answer
  app.say(fmt::format("Checking {} in the scopes {}-*.", cluster.where(), prefix));

  using Verdict = check::Finding::Verdict;
  std::array<int, 3> counts{};
  const auto count = [&](Verdict verdict) { return counts[static_cast<std::size_t>(verdict)]; };
  json::Array checks;
  const auto report = [&](const check::Finding& finding) {
    constexpr std::array words = {"passed", "FAILED", "not tested"};
    const auto kind = static_cast<std::size_t>(finding.verdict);
    ++counts[kind];
    constexpr std::array verdicts = {"passed", "failed", "not_tested"};
    checks.push_back(json::Object{{"check", finding.name},
                                  {"verdict", verdicts[kind]},
                                  {"claim", finding.claim},
                                  {"detail", finding.detail}});
    app.say(fmt::format("{:<11} {}: {}", words[kind], finding.name, finding.claim));
    if (finding.verdict == Verdict::failed) app.say(fmt::format("{:<11} {}", "", finding.detail));
  };

  const InterruptNotice notice(
      "\nInterrupted: scopes named spilo-check-* may remain in the store. No cluster uses them.\n",
      app.compat());
  const auto only = options.words.empty() ? std::string() : options.words[0];
  check::check_plugin(settings.store, prefix, only, report);
  // On broken records, the suite would only repeat the failure after long waits.
  if (count(Verdict::failed) == 0) check::check_conformance(settings.store, prefix, only, report);

  app.result().set("checks", std::move(checks));
  app.say(fmt::format("{} passed, {} failed, {} not tested.",
                      count(Verdict::passed),
                      count(Verdict::failed),
                      count(Verdict::not_tested)));
  if (count(Verdict::failed) > 0)
    throw Stop(Exit::failed,
               "The store has failed a check. Correct the cause above before a cluster uses it.");
  if (count(Verdict::passed) == 0)
    throw Stop(Exit::usage, "No check has run. Leave out CHECK to run all of them.");
  app.say("Not checked: that the store keeps acknowledged writes when it crashes or fails over.");
  return Exit::done;
}

}  // namespace spilo::cli
