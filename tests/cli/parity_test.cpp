// Fails if spiloctl has a command or an option that spilo::Client and the C interface lack.
#include <doctest/doctest.h>

#include <set>

#include "cli/command_line.hpp"
#include "spilo/client.hpp"
#include "spilo/spilo.h"

// Each of these is `words`, and compiles only if the counterpart exists.
#define BY_CALL(words, call, c_name) \
  WordsIfValid<decltype(std::declval<spilo::Client>().call), decltype(spilo_client_##c_name)>(words)
#define BY_FIELD(words, field) WordsIfValid<decltype(spilo::field)>(words)
template <class...>
using WordsIfValid = std::string;

TEST_CASE("Client and the C interface have each cluster operation of spiloctl") {
  std::set<std::string> in_client = {
      BY_CALL("list", state(), state),
      BY_CALL("topology", members(), state),
      BY_CALL("dsn", leader(), state),
      BY_CALL("clusters", clusters(), clusters),
      BY_CALL("wait", wait(), wait),
      BY_FIELD("wait --state", WaitOptions::state),
      BY_FIELD("wait --members", WaitOptions::members),
      BY_CALL("switchover --dry-run", plan_switchover(), plan),
      BY_CALL("failover --dry-run", plan_failover("n2"), plan),
      BY_CALL("restart --dry-run", plan_restart("n2"), plan),
      BY_CALL("history", history(), history),
      BY_CALL("why", why(), why),
      BY_CALL("events", events(), events),
      BY_CALL("sessions", sessions(), sessions),
      BY_FIELD("sessions --blocked", Client::Session::blocked_by),
      BY_CALL("remove-member", remove_member("n3"), remove_member),
      BY_CALL("version", versions(), versions),
      BY_CALL("switchover", switchover(), switchover),
      BY_CALL("switchover --no-terminate", switchover("", {.no_terminate = true}), switchover_with),
      BY_FIELD("switchover --terminate", HandoverOptions::terminate),
      BY_CALL("switchover --site", switchover("", {.site = "b"}), switchover_with),
      BY_CALL("switchover --scheduled", schedule_switchover({}), schedule_switchover),
      BY_CALL("failover", failover("n2"), failover),
      BY_CALL("upgrade", upgrade(18), upgrade),
      BY_CALL("upgrade --to", upgrade(18), upgrade),
      BY_CALL("upgrade --check", check_upgrade(18), check_upgrade),
      BY_CALL("upgrade --abort", abort_upgrade(), abort_upgrade),
      BY_CALL("upgrade --keep", upgrade(18, {.keep = "n3"}), upgrade_with),
      BY_CALL("upgrade --rollback", rollback_upgrade(), rollback_upgrade),
      BY_CALL("upgrade --finalize", finalize_upgrade(), finalize_upgrade),
      BY_CALL("demote-cluster", demote_cluster({}), demote_cluster),
      BY_FIELD("demote-cluster --host", StandbySource::host),
      BY_FIELD("demote-cluster --port", StandbySource::port),
      BY_FIELD("demote-cluster --restore-command", StandbySource::restore_command),
      BY_FIELD("demote-cluster --primary-slot-name", StandbySource::primary_slot_name),
      BY_FIELD("demote-cluster --discard", StandbySource::discard),
      BY_CALL("promote-cluster", promote_cluster(), promote_cluster),
      BY_CALL("restart", restart("n2"), restart),
      BY_CALL("restart --scheduled", schedule_restart({}, "n2"), schedule_restart),
      BY_FIELD("restart --pending", RestartOptions::if_pending),
      BY_FIELD("restart --pg-version", RestartOptions::if_older_than),
      BY_CALL("restart --rolling", rolling_restart(), rolling_restart),
      BY_FIELD("restart --no-terminate", RestartOptions::work.no_terminate),
      BY_FIELD("restart --terminate", RestartOptions::work.terminate),
      BY_FIELD("upgrade --no-terminate", UpgradeOptions::work.no_terminate),
      BY_FIELD("upgrade --terminate", UpgradeOptions::work.terminate),
      BY_CALL("doctor", doctor(), doctor),
      BY_FIELD("doctor --accept", Client::Finding::code),
      BY_CALL("reinit", reinit("n2"), reinit),
      BY_FIELD("reinit --from-leader", ReinitOptions::from_leader),
      BY_CALL("reload", reload("n2"), reload),
      BY_CALL("flush", flush_restart("n2"), flush_restart),
      BY_CALL("flush", flush_switchover(), flush_switchover),
      BY_CALL("pause", pause(), pause),
      BY_CALL("resume", resume(), resume),
      BY_CALL("remove", remove(), remove),
      BY_CALL("show-config", config(), config),
      BY_CALL("edit-config", patch_config("{}"), patch_config),
      BY_CALL("edit-config --set", patch_config("{}"), patch_config),
      BY_CALL("edit-config --pg", patch_config("{}"), patch_config),
      BY_CALL("edit-config --apply", patch_config("{}"), patch_config),
      BY_CALL("edit-config --replace", replace_config("{}"), replace_config),
  };
  // A program runs SQL with its own driver. The other commands use no cluster.
  const std::set<std::string> not_operations = {
      "query", "rules", "completion", "check-store", "lock"};
  // These options choose members, shape the output, control questions and waiting, or give
  // the reason of any change.
  const std::set<std::string> general = {
      "--any",       "--candidate", "--extended",
      "--force",     "--format",    "--help",
      "--leader",    "--lines",     "--master",
      "--member",    "--no-wait",   "--output",
      "--primary",   "--quiet",     BY_CALL("--reason", with_reason(""), with_reason),
      "--role",      "--since",     "--timeout",
      "--timestamp", "--wait",      "--watch"};

  const auto require = [&](const std::string& words) {
    CHECK_MESSAGE(in_client.erase(words) == 1,
                  "add `spiloctl ",
                  words,
                  "` to Client, to spilo.h and to this table");
  };
  for (const auto& [command, options] : spilo::cli::verbs_and_options()) {
    if (not_operations.contains(command)) continue;
    require(command);
    for (const auto& option : options)
      if (option.starts_with("--") && !general.contains(option)) require(command + " " + option);
  }
  for (const auto& words : in_client) FAIL_CHECK("spiloctl has no `", words, "`");
}
