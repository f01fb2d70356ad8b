// Queries the state of the running server.
#include <fmt/format.h>

#include <algorithm>
#include <filesystem>

#include "base/answer_due.hpp"
#include "base/conninfo.hpp"
#include "base/files.hpp"
#include "base/foreign_bytes.hpp"
#include "core/comma_list.hpp"
#include "core/numbers.hpp"
#include "model/codec.hpp"
#include "model/spelling.hpp"
#include "observe/observer.hpp"
#include "pg/datadir/control_file.hpp"
#include "slots/new_slots.hpp"
#include "wal/log_end.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

// Without an observation, the agent neither judges a disk nor replaces a lost standby.
constexpr const char* id_if_commits_can_end = R"(
SELECT system_identifier FROM pg_control_system()
WHERE NOT EXISTS (SELECT FROM pg_stat_get_activity(NULL)
    WHERE wait_event_type IN ('IO', 'LWLock') AND wait_event ~* '^wal(init)?(write|sync)$')
  AND (current_setting('synchronous_standby_names') = '' OR
    EXISTS (SELECT FROM pg_stat_get_wal_senders() WHERE sync_state IN ('sync', 'quorum'))))";

// Gets everything that an observation needs from a running server in one round trip. The role is
// read once. Some functions fail on a primary or on a standby, so a CASE calls them only in the
// other role.
//
// A new WAL receiver has the status `streaming` while it still waits for the upstream's answer, which
// can be a refusal. Two signs show that the stream has begun: the two message times differ, or the
// receiver waits in its main loop. An idle upstream may send no message.
//
// The start time of the WAL writer shows when the server began to accept writes. If it lies in the
// future, the clock was set back, and the server began some time ago. The agent's own sessions have
// another value of synchronous_commit, so the configured value is read from the files.
//
// The settings include those that wait for a restart, with two exceptions. On a promoted server,
// recovery settings can wait for a restart, but they no longer matter. And data_directory in a file
// can name another node's directory, but the command line overrides it.
//
// An invalidated physical slot is reported without a position. PostgreSQL 18 keeps the position of a
// slot that has exceeded idle_replication_slot_timeout.
//
// {0} tells whether to read the settings. With a parameter in its place, PostgreSQL would plan each
// execution again, which takes three times as long as the execution.
constexpr const char* observation = R"(
SELECT r.rec,
  current_setting('server_version_num'),
  to_char(pg_postmaster_start_time(), 'YYYY-MM-DD HH24:MI:SS.US') ||
    to_char(pg_postmaster_start_time(), 'TZH:TZM'),
  (SELECT system_identifier FROM pg_control_system()),
  current_setting('config_file'),
  CASE WHEN r.rec THEN NULL
       ELSE ('x' || substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8))::bit(32)::int END,
  CASE WHEN r.rec THEN NULL ELSE pg_current_wal_flush_lsn() END,
  CASE WHEN r.rec AND pg_last_wal_receive_lsn() IS DISTINCT FROM pg_last_wal_replay_lsn() THEN
    (SELECT CASE
        WHEN wait_event IN ('RecoveryRetrieveRetryInterval', 'RecoveryWalStream') THEN NULL
        WHEN wait_event = 'RestoreCommand' OR wait_event IS NULL AND
          current_setting('server_version_num')::int < 150000 THEN 'restores'
        ELSE 'replays' END
      FROM pg_stat_get_activity(NULL) WHERE backend_type = 'startup') END,
  pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn(),
  CASE WHEN r.rec THEN pg_is_wal_replay_paused() END,
  to_char(pg_last_xact_replay_timestamp(), 'YYYY-MM-DD HH24:MI:SS.US') ||
    to_char(pg_last_xact_replay_timestamp(), 'TZH:TZM'),
  w.pid, w.status,
  r.rec AND (w.last_msg_send_time <> w.last_msg_receipt_time OR
    (SELECT wait_event FROM pg_stat_get_activity(NULL) WHERE pid = w.pid) = 'WalReceiverMain'),
  w.written_lsn, w.latest_end_lsn, w.received_tli,
  current_setting('primary_conninfo'), current_setting('primary_slot_name'),
  current_setting('restore_command'),
  CASE current_setting('archive_mode') WHEN 'always' THEN true WHEN 'on' THEN NOT r.rec END,
  current_setting('synchronous_standby_names'),
  (SELECT json_agg(json_build_object('a', application_name, 'u', usename, 'c', client_addr,
      's', state, 'y', sync_state, 'p', sync_priority, 'w', write_lsn, 'f', flush_lsn,
      'r', replay_lsn, 'l', slot_name,
      'x', CASE WHEN r.rec THEN 0 ELSE (flush_lsn > pg_current_wal_flush_lsn())::int END))
    FROM pg_stat_replication w LEFT JOIN pg_replication_slots l ON l.active_pid = w.pid),
  (SELECT json_object_agg(slot_name, CASE slot_type WHEN 'physical' THEN
        to_json(CASE WHEN wal_status IS DISTINCT FROM 'lost' THEN restart_lsn END)
      ELSE json_build_array(database, plugin, confirmed_flush_lsn, to_json(s) -> 'synced',
        CASE WHEN wal_status = 'lost' THEN
          coalesce(to_json(s) ->> 'invalidation_reason', 'its WAL was removed') END,
        (SELECT format('%s (user %s%s)', application_name, usename, ' at ' || host(client_addr))
          FROM pg_stat_activity WHERE pid = s.active_pid), restart_lsn,
        to_json(s) -> 'two_phase', to_json(s) -> 'failover') END)
    FROM pg_replication_slots s WHERE NOT temporary),
  (SELECT json_object_agg(slot_name, active_pid) FROM pg_replication_slots
    WHERE active AND wal_status = 'unreserved' AND (SELECT wait_event FROM pg_stat_get_activity(NULL)
      WHERE backend_type = 'checkpointer') = 'ReplicationSlotDrop'),
  CASE WHEN {0} THEN (SELECT json_agg(json_build_object('n', s.name,
      'v', current_setting(s.name), 'p', s.pending_restart, 'f',
      CASE WHEN s.pending_restart THEN (SELECT f.setting FROM pg_file_settings f
        WHERE f.name = s.name ORDER BY f.seqno DESC LIMIT 1) END))
    FROM pg_settings s WHERE s.name = ANY ($1::text[]) OR (s.pending_restart AND
      s.name <> 'data_directory' AND
      (r.rec OR s.name !~ '^(recovery_target|restore_command|primary_)'))) END,
  pg_conf_load_time(),
  current_setting('spilo.gate', true) = 'open', current_setting('spilo.gate_wait', true),
  NOT r.rec AND EXISTS (SELECT FROM pg_stat_get_activity(NULL)
    WHERE wait_event_type IN ('IO', 'LWLock') AND wait_event ~* '^wal(init)?(write|sync)$'),
  NOT r.rec AND NOT EXISTS (SELECT FROM pg_stat_get_activity(NULL)
    WHERE backend_type = 'walwriter' AND
      backend_start NOT BETWEEN clock_timestamp() - interval '3 s' AND clock_timestamp()),
  CASE WHEN {0} THEN (SELECT lower(setting) FROM pg_file_settings
    WHERE name = 'synchronous_commit' AND error IS NULL ORDER BY seqno DESC LIMIT 1) END,
  r.rec AND current_setting('recovery_min_apply_delay') <> '0',
  lower(current_setting('synchronized_standby_slots', true)),
  current_setting('sync_replication_slots', true) = 'on',
  CASE WHEN {0} THEN EXISTS (SELECT FROM pg_settings WHERE name = 'spilo.module') END
FROM (SELECT pg_is_in_recovery() AS rec OFFSET 0) r LEFT JOIN pg_stat_wal_receiver w ON true)";

enum Column : std::size_t {
  in_recovery,
  server_version,
  start_time,
  system_id,
  config_file,
  timeline,
  flushed,
  own_log,  // before the positions, because the replay may end meanwhile
  received,
  replayed,
  paused,
  replayed_at,
  receiver_pid,
  receiver_status,
  stream_began,
  written,
  upstream_end,
  received_timeline,
  conninfo,
  slot,
  restore_command,
  archives,
  sync_names,
  senders,
  slots,
  awaited,
  settings_json,
  load_time,
  gate_open,
  gate_wait,
  waits_for_disk,
  just_opened,
  synchronous_commit,
  delays_replay,
  standby_slots,
  synchronizes_slots,
  has_module
};

// True if the postmaster has synchronous_standby_names on its command line, which overrides all files.
bool has_fixed_standbys(pid_t postmaster) {
  const auto words = read_file(fmt::format("/proc/{}/cmdline", postmaster));
  if (words.has_error()) return false;
  auto text = lower_case(*words);
  std::ranges::replace(text, '-', '_');  // PostgreSQL accepts both in a name
  return text.contains(std::string(sync_parameter) + '=');
}

// Whether this standby has WAL up to the end of a segment, and has not replayed all of it.
bool may_end_with_split_record(const std::string& data_dir, const NodeView& view) {
  // PostgreSQL reads the archive only while it does not stream.
  const bool from_archive = view.received != Lsn{} && !view.restore_command.empty() &&
                            (view.received < view.replayed || !view.streaming);
  const bool lags = view.received > view.replayed;
  if (!lags && !from_archive) return false;
  const auto control = read_control_file(data_dir);
  if (control.has_error() || control->wal_segment_size == 0) return true;
  const std::uint64_t size = control->wal_segment_size;
  if (lags && to_int(view.received) % size == 0) return true;
  // WAL from the archive does not count as received, so only the files show its end.
  const auto known = to_int(std::max(view.received, view.replayed));
  return from_archive && to_int(log_end(data_dir, *control)) / size > known / size;
}

void add_problem(NodeView& view, std::string_view problem) {
  if (!problem.empty() && !view.configuration_problem.empty()) view.configuration_problem += "; ";
  view.configuration_problem += problem;
}

Lsn to_lsn(std::string_view text) {
  return parse_lsn(text).value_or(Lsn{});
}

// A part that can't be read must fail the whole observation. Without it, the server would seem to
// have no standbys or no slots.
Result<void> check_json_columns(const Rows& rows) {
  for (const auto column : {senders, slots, awaited, settings_json})
    if (const auto parsed = parse_server_json(rows.text(0, column)); parsed.has_error())
      return parsed.error();
  return {};
}

// Call check_json_columns() first.
json::Value json_in(const Rows& rows, Column column) {
  return parse_server_json(rows.text(0, column)).value();
}

std::vector<WalSender> wal_senders(const json::Value& answer) {
  std::vector<WalSender> out;
  const auto* rows = answer.as_array();
  if (rows == nullptr) return out;
  for (const auto& row : *rows) {
    WalSender sender;
    sender.application_name = row.get_string("a");
    sender.user = row.get_string("u");
    sender.client_addr = row.get_string("c");
    sender.state = row.get_string("s");
    sender.sync_state = row.get_string("y");
    sender.sync_priority = static_cast<int>(row.get_int("p").value_or(0));
    sender.write_lsn = to_lsn(row.get_string("w"));
    sender.flush_lsn = to_lsn(row.get_string("f"));
    sender.replay_lsn = to_lsn(row.get_string("r"));
    sender.slot = row.get_string("l");
    sender.ahead = row.get_int("x").value_or(0) != 0;
    out.push_back(std::move(sender));
  }
  return out;
}

}  // namespace

Async<void> Observer::ask_server(NodeView* view, const PostmasterFile& file, TimePoint deadline) {
  if (file.single_user || file.status == "starting")
    co_return Error(errc::unavailable, "PostgreSQL is starting");
  // If a kept connection fails, try a new one. An administrator might have closed the old one,
  // which says nothing about the server.
  for (int attempt = 0; attempt < 2; ++attempt) {
    const bool kept = session_.has_kept_one();
    auto taken = co_await session_.take(deadline);
    if (taken.has_error()) co_return taken.error();
    auto connection = std::move(*taken);
    auto answer = co_await ask_connection(connection.get(), view, deadline);
    const bool lost = !connection->usable();
    session_.give_back(std::move(connection));
    if (answer.has_value() || !lost || !kept || clock_.now() >= deadline) co_return answer;
  }
  co_return Error(errc::timed_out, "PostgreSQL closes our connections");
}

// A login and its first observation cost the server far more CPU time than a later one. On saturated
// CPUs, no new session would answer in time. The cheap question shows that the server is only slow,
// even if no observation succeeds.
Async<void> Observer::warm_up_session(PostmasterFile file) {
  const auto deadline = clock_.now() + 1min;
  auto opened = co_await Connection::open(clock_, session_.params(file, true), deadline);
  Result<Rows> rows = Error(errc::unavailable);
  if (opened.has_value())
    rows = co_await (*opened)->query("SET statement_timeout = '10s'", deadline);
  for (const bool with_settings : {true, false})
    for (bool again = rows.has_value(); again;) {
      const auto serving = co_await (*opened)->query(id_if_commits_can_end, deadline);
      if (serving.has_value() && !serving->empty() && last_ &&
          serving->text(0, 0) == last_->system_id.str())
        answered_late_at_ = clock_.now();
      rows = co_await query_state(opened->get(), with_settings, deadline);
      again = rows.has_error() && (*opened)->usable() && (*opened)->sqlstate() == "57014";
    }
  if (rows.has_value()) rows = co_await (*opened)->query("RESET statement_timeout", deadline);
  warms_up_ = false;
  if (rows.has_error() || postmaster_.pid() != file.pid) co_return Result<void>{};
  session_.give_back(std::move(*opened));
  background_.changed();
  co_return Result<void>{};
}

Async<Rows> Observer::query_state(Connection* connection, bool with_settings, TimePoint deadline) {
  std::string names = "{";
  for (const auto& [name, value] : configuration_.settings().fixed)
    names += (names.size() > 1 ? "," : "") + name;
  return connection->query_prepared(with_settings ? "observe_settings" : "observe",
                                    fmt::format(observation, with_settings),
                                    {names + "}"},
                                    deadline);
}

Async<void> Observer::ask_connection(Connection* connection, NodeView* view, TimePoint deadline) {
  const bool with_settings = pending_.is_due(clock_.now()) || settings_of_ != view->postmaster_pid;
  Result<Rows> rows = Error(errc::unavailable);
  for (int attempt = 0; attempt < 2; ++attempt) {
    rows = co_await query_state(connection, with_settings, deadline);
    // Try the statement twice: it fails if the recovery ends while the server computes the columns.
    if (rows.has_value() || !connection->usable()) break;
  }
  if (rows.has_error()) {
    // 57014: the statement took too long. Report that differently from a refused login.
    const auto& error = rows.error();
    if (connection->sqlstate() == "57014") co_return Error(errc::timed_out, error.detail());
    co_return error;
  }

  // Another PostgreSQL server might use our port. Do not take its answer for our server's.
  if (!view->system_id.empty() && rows->text(0, Column::system_id) != view->system_id.str())
    co_return Error(errc::command_failed,
                    fmt::format("the server that answers on port {} has system identifier {}, not "
                                "{}: another PostgreSQL uses our port",
                                options_.port,
                                rows->text(0, Column::system_id),
                                view->system_id.str()));
  if (const auto readable = check_json_columns(*rows); readable.has_error()) co_return readable;
  take_answer(*rows, *view, with_settings);
  if (view->role == NodeView::Role::replica) {
    // Only pg_stat_wal_receiver shows a standby's timeline. Without a WAL receiver, no SQL function
    // returns the timeline, and the control file has an old timeline until data are flushed. Then
    // find() asks the server with IDENTIFY_SYSTEM.
    const bool told = first_number<int>(rows->text(0, Column::received_timeline)) > 0;
    if (told) {
      timelines_.note(*view);
    } else {
      const auto found = co_await timelines_.find(view, deadline);
      if (found.has_error()) log_.debug("{}", found.error().text());
      view->history = timelines_.history(view->timeline);  // the timeline may be a later one now
    }
  }
  co_return Result<void>{};
}

Result<std::string> Observer::lacks_parameters() const {
  const auto control = read_control_file(options_.data_dir);
  if (control.has_error()) return control.error();
  return fmt::format(
      "pg_is_wal_replay_paused() AND "
      "(current_setting('max_connections')::int < {} OR "
      "current_setting('max_prepared_transactions')::int < {} OR "
      "current_setting('max_locks_per_transaction')::int < {} OR "
      "current_setting('max_worker_processes')::int < {} OR "
      "current_setting('max_wal_senders')::int < {})",
      control->max_connections,
      control->max_prepared_xacts,
      control->max_locks_per_xact,
      control->max_worker_processes,
      control->max_wal_senders);
}

void Observer::look_after_paused_replay(const NodeView& view) {
  // resume_replay() can end PostgreSQL. Another member might then be promoted without the rest of the
  // other site's archive. So leave the restart to the promotion: see correct_parameters().
  const bool awaits_promotion = configuration_.keeps_site_restore_command() && !dynamic_.pause;
  if (view.replay_paused && !awaits_promotion && clock_.now() >= replay_looked_at_ + 30s) {
    replay_looked_at_ = clock_.now();
    background_.spawn(resume_replay(), "resume the replay");
  }
}

// Ends the pause that lacks_parameters() describes. PostgreSQL then shuts down, and is started again
// with the new value. A pause that an operator has requested stays. While the cluster is paused, only
// notes the problem.
Async<void> Observer::resume_replay() {
  const auto lacks = lacks_parameters();
  if (lacks.has_error()) co_return lacks.error();
  // PostgreSQL ends when this replay is resumed. In pause the agent would not start it again.
  const bool keep = dynamic_.pause;
  std::string question = keep ? "SELECT 1 WHERE " : "SELECT pg_wal_replay_resume() WHERE ";
  question += *lacks;

  const auto found = co_await session_.ask(std::move(question), answer_due(clock_, options_, 5s));
  if (found.has_error()) co_return found.error();
  replay_lacks_parameters_ = keep && !found->empty();
  if (!keep && !found->empty())
    log_.info(
        "the primary has other parameters than this standby was started with: it is restarted");
  co_return Result<void>{};
}

void Observer::take_answer(const Rows& rows, NodeView& view, bool with_settings) {
  const bool replica = rows.is_true(0, Column::in_recovery);
  view.role = replica ? NodeView::Role::replica : NodeView::Role::primary;
  view.server_version = first_number<int>(rows.text(0, Column::server_version));
  configuration_.note_server_version(view.server_version);
  view.start_time = rows.text(0, Column::start_time);
  view.restore_command = rows.text(0, Column::restore_command);
  view.wal_senders = wal_senders(json_in(rows, Column::senders));
  take_sync_names(rows, view, with_settings);
  take_slots(rows, view);
  silent_readers_.free_checkpoint(json_in(rows, Column::awaited));
  view.flushed = replica ? Lsn{} : to_lsn(rows.text(0, Column::flushed));
  view.waits_for_disk = rows.is_true(0, Column::waits_for_disk);
  view.gate_open = rows.is_true(0, Column::gate_open);
  view.gate_wait = std::chrono::milliseconds(first_number<int>(rows.text(0, Column::gate_wait)));
  view.just_opened = rows.is_true(0, Column::just_opened);
  view.replayed = replica ? to_lsn(rows.text(0, Column::replayed)) : Lsn{};
  view.upstream_end = replica ? to_lsn(rows.text(0, Column::upstream_end)) : Lsn{};
  if (replica) {
    take_replay(rows, view);
    take_stream(rows, view);
    if (!task_running_) postmaster_.watch_status();
  } else {
    view.timeline =
        TimelineId{static_cast<std::uint32_t>(first_number<int>(rows.text(0, Column::timeline)))};
    postmaster_.forget_receiver();
    postmaster_.forget_status();
  }

  view.history = timelines_.history(view.timeline);
  take_settings(rows, view, with_settings);
  if (!replica) add_problem(view, router_access_.problem());
  if (rows.is_true(0, Column::archives) && !view.just_opened)
    view.archive_problem = archive_health_.problem(view.postmaster_pid);
}

void Observer::take_sync_names(const Rows& rows, NodeView& view, bool with_settings) {
  const bool replica = view.role == NodeView::Role::replica;
  view.sync_names = replica ? SyncNames{} : parse_sync_names(rows.text(0, Column::sync_names));
  if (!replica) view.sync_names_text = rows.text(0, Column::sync_names);
  view.sync_names_emptied = replica && dynamic_.synchronous_mode &&
                            configuration_.sync_names().count > 0 &&
                            rows.text(0, Column::sync_names).empty();
  if (view.sync_names_emptied) sync_commits_.note_emptied();
  if (with_settings) synchronous_commit_ = rows.text(0, Column::synchronous_commit);
  view.synchronous_commit = synchronous_commit_;

  if (!configuration_.knows_sync_names() && !replica)
    configuration_.adopt_sync_names(view.sync_names);
  // A person has set a list with `*`. Report it like the name of an unknown server, so that the agent
  // replaces it even if commits are to wait for no standby.
  if (dynamic_.synchronous_mode && !replica && view.sync_names.count == 0 &&
      !rows.text(0, Column::sync_names).empty())
    view.sync_names = {.count = 1, .names = {NodeName("*")}};
}

void Observer::take_slots(const Rows& rows, NodeView& view) {
  view.awaited_slots = split_list(rows.text(0, Column::standby_slots), " \t\"");
  view.synchronizes_slots = rows.is_true(0, Column::synchronizes_slots);
  const auto parsed = json_in(rows, Column::slots);
  const auto* all = parsed.as_object();
  if (all == nullptr) return;
  for (const auto& [name, about] : *all) {
    const auto* logical = about.as_array();
    if (logical == nullptr || logical->size() != 9) {
      view.slots[name] = about.is_string() ? to_lsn(*about.as_string()) : Lsn{};
      continue;
    }
    const auto& confirmed = (*logical)[2];
    view.logical_slots.push_back(
        {.name = name,
         .database = (*logical)[0].scalar_text(),
         .plugin = (*logical)[1].scalar_text(),
         .confirmed = confirmed.is_string() ? to_lsn(*confirmed.as_string()) : Lsn{},
         .synced = (*logical)[3].as_bool() == true,
         .lost = (*logical)[4].is_string(),
         .restart = to_lsn((*logical)[6].scalar_text()),
         .two_phase = (*logical)[7].as_bool() == true,
         .failover = (*logical)[8].as_bool() == true});
    view.logical_slots.back().is_new = is_new_slot(options_.data_dir, name);
    const auto text = [&](std::size_t at) {
      return (*logical)[at].is_string() ? *(*logical)[at].as_string() : std::string();
    };
    lost_slots_.look(
        view.logical_slots.back(), text(4), text(5), view.role == NodeView::Role::replica);
  }
}

// How much WAL a standby has, and what its replay does.
void Observer::take_replay(const Rows& rows, NodeView& view) {
  view.received =
      std::max(to_lsn(rows.text(0, Column::received)), to_lsn(rows.text(0, Column::written)));
  view.replay_paused = rows.is_true(0, Column::paused);
  view.delays_replay = rows.is_true(0, Column::delays_replay);

  const auto own_log = rows.text(0, Column::own_log);
  bool restores = own_log == "restores" && !view.restore_command.empty();
  if (restores) {
    // PostgreSQL runs restore_command for each segment before it reads the file in pg_wal.
    const auto control = read_control_file(options_.data_dir);
    restores = control.has_value() && !log_goes_on(options_.data_dir, *control, view.replayed);
  }

  bool busy = !own_log.empty();
  if (!busy && view.received > view.replayed) {
    // A frozen startup process keeps its last wait event. It has not tried to replay the rest.
    const auto state = process_state(startup_process_of(postmaster_.pid()).pid);
    busy = state == 'T' || state == 't' || state == 'D';
  }

  replay_.look(view, busy, restores, clock_.now());
  // After the end of its WAL receiver, the startup process can sleep for wal_retrieve_retry_interval before it reads the
  // last WAL. Wake the process, or this WAL would not count in an election.
  if (replay_.idles() && rows.text(0, Column::receiver_pid).empty())
    postmaster_.wake_startup_process(startup_process_of(postmaster_.pid()).pid);
  view.replays_own_log = view.replays && rows.text(0, Column::received).empty();
  if (view.replays_own_log)
    if (const auto control = read_control_file(options_.data_dir); control.has_value())
      view.own_log_end = log_end(options_.data_dir, *control);

  // A person may have deleted WAL that is not replayed yet. A promotion would end at the first missing segment, without
  // an error. So the WAL after that segment does not count in an election.
  for (Lsn* end : {&view.received, &view.own_log_end}) {
    if (*end <= view.replayed) continue;
    if (const auto control = read_control_file(options_.data_dir); control.has_value())
      *end = end_without_gap(options_.data_dir, *control, view.replayed, *end);
  }
  view.replayed_timestamp = rows.text(0, Column::replayed_at);
}

// Whether a standby streams, from which upstream, and on which timeline.
void Observer::take_stream(const Rows& rows, NodeView& view) {
  const int receiver = first_number<int>(rows.text(0, Column::receiver_pid));
  // A receiver that streams can lack both signs for a moment, so one observation of a sign is enough.
  const bool known = receiver == connected_receiver_;
  const bool connected = (known || rows.is_true(0, Column::stream_began)) &&
                         rows.text(0, Column::receiver_status) == "streaming";
  connected_receiver_ = connected ? receiver : 0;

  // PostgreSQL ends a receiver whose WAL it can't replay. So if the same receiver is still connected, a
  // stalled replay only waits for the rest of a large record.
  view.streaming = connected && (known || !replay_.stalled());
  view.may_have_split_record =
      replay_.stalled() || may_end_with_split_record(options_.data_dir, view);
  if (const int line = first_number<int>(rows.text(0, Column::received_timeline)); line > 0) {
    view.timeline = TimelineId{static_cast<std::uint32_t>(line)};
  } else {
    view.timeline = timelines_.of_wal(view.timeline, std::max(view.received, view.replayed));
  }

  system_id_ = SystemId(std::string(rows.text(0, Column::system_id)));
  conninfo_ = rows.text(0, Column::conninfo);
  slot_ = rows.text(0, Column::slot);
  view.names_no_slot = slot_.empty();
  view.upstream = host_and_port(conninfo_);
  view.upstream_is_standby = accepts_standby(conninfo_);
  view.streams_as = application_name_in(conninfo_);

  const bool has_slot =
      !configuration_.settings().use_slots || slot_ == codec::slot_name(options_.name);
  view.lacks_name_or_slot = view.streams_as.empty() || !has_slot;

  // Without a WAL receiver, this server does not know how much WAL its upstream has. Use the last
  // position that the agent got from the external server.
  const auto& outside = dynamic_.standby_cluster;
  if (view.upstream_end == Lsn{} && outside && view.upstream == outside->endpoint())
    view.upstream_end = external_end_;

  const int streamer = view.streaming ? receiver : 0;
  if (std::exchange(streaming_receiver_, streamer) != streamer) streams_since_ = clock_.now();
  if (receiver > 0 && view.streaming) postmaster_.watch_receiver(receiver);
}

// Which settings wait for a restart, and what is wrong with the configuration.
void Observer::take_settings(const Rows& rows, NodeView& view, bool with_settings) {
  if (with_settings) {
    const auto next_value = [this](const std::string& name) {
      return configuration_.on_command_line(name);
    };
    pending_.take(json_in(rows, Column::settings_json), next_value, clock_.now());
    settings_of_ = view.postmaster_pid;
    has_module_ = rows.is_true(0, Column::has_module);
  }

  // If the server has reloaded its configuration since the last observation, the next one also
  // queries the settings.
  pending_.note_load(rows.text(0, Column::load_time), with_settings);
  view.pending_restart_reason = pending_.reasons();
  look_at_file(std::string(rows.text(0, Column::config_file)), view);
  view.pending_restart = !view.pending_restart_reason.is_null();
  view.configuration_problem = configuration_.problems();
  add_problem(view, configuration_.target().advice(view));
  view.started_as_before = started_as_before_;
  replay_lacks_parameters_ = replay_lacks_parameters_ && view.replay_paused;
  if (replay_lacks_parameters_)
    add_problem(
        view,
        "the replay has stopped, because the primary has a higher max_connections or another "
        "parameter of this kind: restart this member (`spiloctl restart`)");
}

// Reports a server that does not use the agent's configuration file, or whose command line
// overrides the synchronous standbys in that file. `file`: the file that the server uses.
void Observer::look_at_file(const std::string& file, NodeView& view) {
  const auto own = configuration_.path();
  std::error_code unknown;
  const bool ours = postmaster_.child() == view.postmaster_pid;
  const bool overridden =
      !ours && dynamic_.synchronous_mode && has_fixed_standbys(view.postmaster_pid);
  const std::string used = overridden ? fmt::format("-c {}", sync_parameter) : file;
  // The paths can differ although they lead to the same file, for example through a link.
  const bool same =
      !overridden && (ours || file == own || std::filesystem::equivalent(file, own, unknown));
  other_file_ = same ? "" : used;
  configuration_.refuse(
      "the agent's configuration file",
      same ? ""
           : fmt::format("PostgreSQL was started with {}, so it ignores the cluster's settings{}. "
                         "Disable the service that starts it, and restart this member (`spiloctl "
                         "restart`)",
                         used,
                         dynamic_.synchronous_mode && view.role == NodeView::Role::primary
                             ? ", and commits may wait for no standby"
                             : ""));
  if (same) return;

  auto reason = json::Value::object();
  reason.set("old_value", used).set("new_value", own);
  view.pending_restart_reason.set("config_file", reason);
}

}  // namespace spilo::pg
