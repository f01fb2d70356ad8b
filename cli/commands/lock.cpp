// The command `lock`: runs a command on one machine at a time.
#include "cli/commands/commands.hpp"
#include "control/base/as_failure.hpp"
#include "control/lock/locked_command.hpp"

namespace spilo::cli {
namespace {

config::StoreOptions store_of_lock(const App& app) try {
  return load_settings(app).store;
} catch (const Stop& stop) {
  // The usual exit code of this error could be that of the command.
  throw Stop(lock_exit::error, stop.reason(), stop.message(), stop.advice());
}

// These exit codes are not those of other commands, so they need their own codes.
Failure failure_of_lock(const Stop& stop) {
  auto out = as_failure(stop);
  if (stop.code() == lock_exit::lost) out = {Code::session_lost, out.message};
  if (stop.code() == lock_exit::not_found) out = {Code::not_found, out.message};
  if (stop.code() == lock_exit::not_executable) out = {Code::denied, out.message};
  if (stop.code() != lock_exit::not_acquired) return out;
  return {Code::timed_out, out.message, is_general(out.reason) ? Reason::timed_out : out.reason};
}

}  // namespace

Exit lock(App& app, const VerbOptions& options) {
  if (options.words.size() != 1 || options.command.empty())
    throw WrongArguments("Name the lock, then -- and the command: lock NAME -- COMMAND");
  if (!app.options().node_url.empty())
    throw WrongArguments("A lock needs the store. Give -c or -d instead of --node.");

  LockedCommand command{.lock = options.words[0],
                        .words = options.command,
                        .ttl = from_seconds(options.ttl_s),
                        .quiet = options.quiet && !app.options().prints_result};
  if (options.no_wait || options.timeout_s > 0) command.patience = from_seconds(options.timeout_s);
  try {
    const auto code = run_locked(app, store_of_lock(app), command);
    if (code != Exit::done)
      app.result().fail(
          {Code::command_failed, "The command has failed, or a signal has ended it."});
    return code;
  } catch (const Stop& stop) {
    app.result().fail(failure_of_lock(stop));
    throw;
  }
}

}  // namespace spilo::cli
