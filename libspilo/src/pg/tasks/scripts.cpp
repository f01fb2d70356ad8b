// Runs scripts that operators have configured.
#include "impl.hpp"
#include "os/host_programs.hpp"

namespace spilo::pg {

namespace {
// A script must end this long before the lease expires. Then there is time left for a fast
// shutdown.
constexpr Duration time_to_stop = std::chrono::seconds(5);
}  // namespace

Async<void> PgController::Impl::run_script(std::string name,
                                           std::string command_line,
                                           Duration at_most,
                                           bool within_lease) {
  const auto words = command_words(command_line);
  if (!words || words->empty())
    co_return Error(errc::invalid_argument, name + ": a quote is not closed");

  Command command;
  command.argv = *words;
  const auto longest = clock.now() + at_most;
  // The time at which the script is killed. When it is reached, it is computed again, because the
  // lease might have been renewed meanwhile.
  const auto limit = [this, longest, within_lease] {
    return within_lease ? std::min(longest, may_write_until - time_to_stop) : longest;
  };
  const auto first = limit();
  if (first <= clock.now())
    co_return Error(errc::session_lost, name + " is skipped: the lease expires too soon");

  const std::function<TimePoint(pid_t)> more_time = [&limit](pid_t) { return limit(); };
  say("running " + name);
  const std::function<void(std::string_view)> no_output;
  const auto outcome = co_await run_program(clock, command, first, no_output, more_time);
  if (outcome.has_error() || !outcome->ok()) co_return script_failure(log, name, outcome);
  co_return Result<void>{};
}

void PgController::Impl::run_callback(const std::string& action, const std::string& role) {
  const auto configured = options.callbacks.find(action);
  if (configured == options.callbacks.end() || configured->second.empty() || bootstrapping) return;
  if (action == "on_reload" && !reload_changed)
    return;  // the changed setting does not concern PostgreSQL
  callbacks.run(configured->second, action, role, options.scope);
}

}  // namespace spilo::pg
