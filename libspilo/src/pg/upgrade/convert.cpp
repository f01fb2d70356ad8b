// Makes the new version's cluster from the leader's data.
#include <fmt/format.h>

#include <memory>

#include "archive/unarchived_wal.hpp"
#include "base/files.hpp"
#include "base/foreign_bytes.hpp"
#include "base/long_disk_work.hpp"
#include "net/seal.hpp"
#include "pg/datadir/control_file.hpp"
#include "settings/settings.hpp"
#include "upgrade/new_server.hpp"
#include "upgrade/offer.hpp"
#include "wal/timeline_marks.hpp"

namespace spilo::pg {
namespace {

std::string old_config_file(const UpgradeWork& work) {
  const auto& options = work.options;
  const auto& directory = options.config_dir.empty() ? work.space.data() : options.config_dir;
  return directory + "/" + options.config_base_name + ".conf";
}

// The new version can't archive the old one's WAL. After a rollback, the old version does it.
Async<void> require_complete_archive(const UpgradeWork& work, const NewServer& server) {
  const auto waiting = waiting_files(work.space.data(), "");
  if (waiting.empty()) co_return work.space.mark("archived");

  auto show = server.old_postgres();
  show.arg("-C").arg("archive_mode").arg("-D").arg(work.space.data());
  show.arg("--config-file=" + old_config_file(work));
  const auto mode = co_await server.run(show);
  if (mode.has_error()) co_return mode.error();
  if (mode->output.ends_with("off\n")) co_return work.space.mark("archived");
  co_return Error(errc::unavailable,
                  fmt::format("the archive lacks the old version's WAL from {} on: repair "
                              "archiving, or let it catch up, and repeat the upgrade",
                              waiting.front()));
}

// pg_upgrade passes these options to a shell. The checks have refused paths with quotes.
std::string options_of_old_server(const UpgradeWork& work, const NewServer& server) {
  auto settings = quiet_settings();
  settings.emplace_back("config_file", old_config_file(work));
  settings.emplace_back("hba_file", server.hba_file());
  // The replicas do not get this server's last WAL, so the archive must not offer it to them. With
  // archive_mode=off the server would remove segments that the archive still lacks.
  settings.emplace_back("archive_command", "");
  if (work.record.from >= 15) settings.emplace_back("archive_library", "");
  if (work.record.from >= 17) settings.emplace_back("event_triggers", "off");
  std::string out;
  for (const auto& [name, value] : settings) out += fmt::format(" -c {}='{}'", name, value);
  return out;
}

Async<void> link_tables(const UpgradeWork& work, NewServer& server) {
  auto command = server.pg_upgrade();
  command.arg("--old-options=" + options_of_old_server(work, server));
  if (work.record.to >= 15) command.arg("--no-sync");  // see Workspace::flush()
  if (const auto jobs = read_file(work.space.path("jobs"))) command.arg("--jobs=" + *jobs);
  auto ready = server.configure(NewServer::Access::upgrade);
  if (ready.has_value()) ready = work.space.check_tablespaces();
  if (ready.has_value()) ready = work.space.mark("vacant");
  if (ready.has_value()) ready = work.space.mark("converts");
  if (ready.has_error()) co_return ready;
  const auto outcome = co_await server.run_pg_upgrade(command);
  const auto recovered = work.space.recover();
  if (outcome.has_error()) co_return outcome.error();
  co_return recovered;
}

// Continues the old cluster's history, as a promotion at its last checkpoint would.
Result<void> write_history(const UpgradeWork& work, TimelineId timeline) {
  const auto& old = work.record.old_checkpoint;
  const auto file = [](const std::string& directory, std::uint32_t number) {
    return fmt::format("{}/pg_wal/{:08X}.history", directory, number);
  };
  const auto control = read_control_file(work.space.fresh());
  if (control.has_error()) return control.error();
  auto last = *control;  // the size of pages and segments is the same in both clusters
  last.checkpoint = old.lsn;
  std::string history;
  for (std::uint32_t number = 2; number < to_int(timeline); ++number) {
    auto text = read_file(file(work.space.data(), number));
    if (number > to_int(old.timeline)) text = std::string(timeline_mark_text);
    if (text.has_error()) continue;
    if (number == to_int(old.timeline)) history = *text + '\n';
    if (const auto done = write_unsynced(file(work.space.fresh(), number), *text); !done)
      return done;
  }
  history += fmt::format("{}\t{}\tupgrade to PostgreSQL {}\n",
                         to_int(old.timeline),
                         to_text(checkpoint_record_end(last)),
                         work.record.to);
  return write_unsynced(file(work.space.fresh(), to_int(timeline)), history);
}

// pg_upgrade keeps no physical slot. Its logical slots point to WAL that pg_resetwal has removed,
// and no change was made since.
Async<void> renew_slots(const UpgradeWork& work, Sessions sessions) {
  const auto logical = co_await sessions.ask(
      "SELECT database, slot_name, plugin, to_json(s) FROM pg_replication_slots s");
  if (logical.has_error()) co_return logical.error();
  for (std::size_t row = 0; row < logical->size(); ++row) {
    const auto slot = parse_server_json(logical->text(row, 3));
    if (slot.has_error()) co_return slot.error();
    const auto sql = fmt::format(
        "SELECT pg_drop_replication_slot({0}); "
        "SELECT pg_create_logical_replication_slot({0}, {1}, false, {2}, {3})",
        sql_literal(logical->text(row, 1)),
        sql_literal(logical->text(row, 2)),
        slot->get_bool("two_phase"),
        slot->get_bool("failover"));
    const auto made = co_await sessions.ask(sql, std::string(logical->text(row, 0)));
    if (made.has_error()) co_return made.error();
  }
  std::string sql = "SELECT";
  for (const auto& name : work.record.slots)
    sql += fmt::format("; SELECT pg_create_physical_replication_slot({}, true)", sql_literal(name));
  const auto made = co_await sessions.ask(sql);
  if (made.has_error()) co_return made.error();
  co_return Result<void>{};
}

// pg_upgrade begins with timeline 1 again. pg_resetwal records that wal_level is `minimal`, which
// one start of the server corrects.
Async<void> begin_timeline(const UpgradeWork& work, NewServer& server, TimelineId timeline) {
  auto reset = server.program("pg_resetwal");
  reset.arg("-l").arg(fmt::format("{:08X}{:016X}", to_int(timeline), 0)).arg(work.space.fresh());
  const auto outcome = co_await server.run(reset);
  if (outcome.has_error()) co_return outcome.error();
  auto done = write_history(work, timeline);
  if (done.has_value()) done = co_await server.start(NewServer::Access::upgrade);
  if (done.has_value()) done = co_await renew_slots(work, server.sessions());
  if (done.has_value()) done = co_await server.stop();
  co_return done;
}

std::string key_of_offer(const UpgradeWork& work, const std::string& in_store) {
  const auto secret = offer_secret(in_store, work.options);
  return work.options.replication.password.empty() ? with_secret_of_data(secret, work.space)
                                                   : secret;
}

}  // namespace

Async<Converted> convert(const UpgradeWork& work, TimelineId timeline) {
  const auto programs = co_await find_both_versions(work);
  if (programs.has_error()) co_return programs.error();
  NewServer server(work, *programs);

  const auto stamps = std::make_shared<Result<FileStamps>>();
  LongDiskWork stamp = [space = work.space, stamps](const auto&) -> Result<void> {
    *stamps = stamp_relations(space);
    if (stamps->has_error()) return stamps->error();
    return {};
  };
  auto done = co_await require_complete_archive(work, server);
  if (done.has_value()) done = co_await run_disk_work(work.clock, stamp, TimePoint::max());
  const auto began = work.clock.now();
  if (done.has_value()) done = co_await link_tables(work, server);
  if (done.has_value())
    work.log.info("pg_upgrade has taken {:.1f} s", in_seconds(work.clock.now() - began));
  if (done.has_value()) done = co_await begin_timeline(work, server, timeline);
  if (done.has_error()) co_return done.error();
  const auto control = read_control_file(work.space.fresh());
  if (control.has_error()) co_return control.error();
  if (!control->shut_down() || control->timeline != timeline)
    co_return Error(errc::command_failed, "the new cluster was not shut down on its new timeline");
  const auto secret = net::new_secret();
  if (secret.has_error()) co_return secret.error();

  const auto offered = std::make_shared<Offer>();
  LongDiskWork offer =
      [space = work.space, key = key_of_offer(work, *secret), stamps, offered, timeline](
          const std::atomic<bool>& called_off) -> Result<void> {
    const auto written = write_offer(space, key, **stamps, called_off);
    if (written.has_error()) return written.error();
    *offered = *written;
    const auto for_archive = fmt::format(
        "{}/pg_wal/archive_status/{:08X}.history.ready", space.fresh(), to_int(timeline));
    return write_unsynced(for_archive, "");
  };
  done = co_await run_disk_work(work.clock, offer, TimePoint::max());
  if (done.has_error()) co_return done.error();
  Converted out{control->system_id,
                {timeline, control->checkpoint},
                *secret,
                offered->parts,
                offered->relations_changed,
                server.warnings()};
  co_return out;
}

}  // namespace spilo::pg
