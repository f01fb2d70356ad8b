// Recovers a crashed server while no client can write to it.
#include <fmt/format.h>

#include "base/warn_of.hpp"
#include "impl.hpp"
#include "wal/wal_files.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

constexpr Duration recovery_limit = std::chrono::hours(6);

}  // namespace

// Makes a crashed standby consistent: starts it without an upstream, and stops it again. A
// single-user server can't do this, because it would open files before they are consistent.
Async<void> PgController::Impl::recover_standby() {
  const auto control = read_control_file(options.data_dir);
  if (control.has_error()) co_return control.error();
  if (const auto gap = gap_in_wal(options.data_dir, control->redo, *control))
    co_return Error(errc::not_found, "its WAL from " + to_text(*gap) + " on is missing");
  // If the WAL on disk is not enough, the server waits for more for ever. So the time is limited.
  constexpr Duration limit = 30min;
  std::optional<Following> nobody;
  nobody.emplace();
  // The server must stay on its own timeline, and must keep its old WAL for pg_rewind. "current" is
  // the timeline of the last checkpoint, which needs no history file.
  const auto newest = control->min_recovery_timeline;
  const auto target = newest > control->timeline ? std::to_string(to_int(newest)) : "current";
  const std::vector<std::string> more{
      "--recovery_target_timeline=" + target, "--restore_command=", "--wal_keep_size=1000000000"};
  const auto started = co_await start_server(false, nobody, limit, more, true);
  const bool called_off = co_await is_cancelled();
  if (started.has_value() && !called_off)
    co_return co_await stop_server(ha::StopMode::fast, false, 10min, true);
  const auto killed = postmaster.kill_now();
  if (killed.has_error()) co_return killed.error();
  if (started.has_error()) co_return started.error();
  co_return Error(errc::cancelled, "recovery");
}

// Runs crash recovery in a single-user server without input, so that no client can reach the server
// while it is a primary.
Async<void> PgController::Impl::recover_single_user(bool archive_mode) {
  say("crash recovery");
  configuration.put_back_files();  // an earlier agent may have ended during the second attempt
  std::optional<Following> none;
  auto valid = co_await configuration.validate(none);
  if (valid.has_error()) co_return valid.error();
  auto signals = standby_signal(options.data_dir, false);
  // The recovery hides the crash from the server module: see libspilo/module/confirmation.c.
  if (const auto control = read_control_file(options.data_dir);
      control.has_value() && !control->clean())
    signals.push_back({options.data_dir + "/spilo.unconfirmed", "", 0600, false});
  const auto signalled = co_await writer.write(std::move(signals), TimePoint::max());
  if (signalled.has_error()) co_return signalled.error();
  if (co_await is_cancelled()) co_return Error(errc::cancelled, "crash recovery");
  const auto command = single_user_server(archive_mode);
  const auto recovered = co_await run_recovery(command);
  const bool called_off = co_await is_cancelled();
  auto before = configuration.accepted_settings();
  if (recovered.has_value() || called_off || !before) co_return recovered;
  if (recovered.error().is(errc::timed_out)) co_return recovered;  // it was not refused
  // PostgreSQL may have refused a change of its configuration. So try again with the configuration
  // that it accepted last.
  const auto moved = co_await configuration.set_files_aside();
  if (moved.has_error()) co_return recovered;
  auto again = co_await configuration.write_beside(none, TimePoint::max(), &*before);
  configuration.swap(*before);
  const auto command_before = single_user_server(archive_mode);
  configuration.swap(*before);
  if (co_await is_cancelled()) again = Error(errc::cancelled, "crash recovery");
  if (again.has_value()) again = co_await run_recovery(command_before);
  configuration.put_back_files();
  const auto restored = co_await configuration.write_beside(none, TimePoint::max());
  warn_of(log, restored);
  // If this attempt fails, too, the first one shows what PostgreSQL refuses now.
  if (again.has_error()) co_return recovered;
  co_return again;
}

Command PgController::Impl::single_user_server(bool archive_mode) {
  Command command(programs.path("postgres"));
  command.arg("--single");
  auto raised = configuration.raised_parameters(true);
  for (auto& value : slot_files.raised_parameters()) raised.push_back(std::move(value));
  for (auto& argument : postmaster_arguments(
           configuration.settings(), programs.major(), configuration.place(), raised))
    command.arg(std::move(argument));
  command.arg(archive_mode ? "--archive_mode=on" : "--archive_mode=off");
  command.arg("--archive_command=false");
  // The checkpoint at the end of the recovery must not remove the old WAL, which pg_rewind needs.
  command.arg("--wal_keep_size=1000000000").arg("template1");
  postmaster.accept_stale_file(command);
  return command;
}

Async<void> PgController::Impl::run_recovery(Command server) {
  const auto outcome = co_await run_program(clock, server, clock.now() + recovery_limit);
  if (outcome.has_error()) co_return outcome.error().in("crash recovery");
  if (!outcome->ok())
    co_return Error(
        errc::command_failed,
        fmt::format("crash recovery ended with {}: {}", outcome->how(), outcome->last_words()));
  co_return Result<void>{};
}

}  // namespace spilo::pg
