#include "backup/engine/catalog.hpp"

#include <fmt/chrono.h>
#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <map>
#include <sstream>

#include "backup/engine/archive.hpp"
#include "common/system/process.hpp"
#include "model/codec.hpp"
#include "spilo/core/ids.hpp"
#include "spilo/core/json.hpp"

namespace backup {
namespace {

using namespace common;
using namespace std::chrono_literals;

std::int64_t seconds_of(spilo::WallTime time) {
  return std::chrono::floor<std::chrono::seconds>(time).time_since_epoch().count();
}

// Returns the start of the newest backup of one of these types, or 0 if there is none. Ignores
// backups that start in the future, which were made while a clock was wrong. Otherwise no backup
// would be due before that time.
std::int64_t newest(const Catalog& catalog, std::string_view types, spilo::WallTime now) {
  const auto latest = seconds_of(now + std::chrono::hours(1));  // clocks of nodes differ a little
  std::int64_t out = 0;
  for (const auto& backup : catalog.backups)
    if (types.contains(backup.type) && backup.start <= latest) out = std::max(out, backup.start);
  return out;
}

bool is_due(const std::optional<Schedule>& schedule, std::int64_t newest, spilo::WallTime now) {
  const auto last = schedule ? schedule->last(now) : std::nullopt;
  return last && newest < seconds_of(*last);
}

// pgBackRest quotes the raw bytes of a file that it can't decrypt, and its output is no JSON then.
std::string printable(std::string_view text) {
  std::string out(text);
  std::ranges::replace_if(
      out,
      [](unsigned char letter) { return letter != '\n' && (letter < ' ' || letter > '~'); },
      '?');
  return out;
}

// Returns the line of a tool's output that is a list in JSON.
std::optional<spilo::json::Array> list_in(std::string_view text) {
  std::istringstream lines{printable(text)};
  for (std::string line; std::getline(lines, line);)
    if (auto parsed = spilo::json::parse(line); parsed.has_value() && parsed->as_array() != nullptr)
      return std::move(*parsed->as_array());
  return {};
}

spilo::Error no_list(std::string_view text) {
  return {spilo::errc::protocol,
          fmt::format("this is no list of backups: \"{}\"", one_line(printable(text)))};
}

// Returns the reason why pgBackRest could not read the repository, or nothing. `info` exits
// with 0 in both cases. The codes are 0: ok, 1: no directory, 2: no backup, 3: no stanza. For other
// codes the status of the stanza has only the word "other", and that of the repository the reason.
std::optional<spilo::Error> failure_in(const spilo::json::Value& about) {
  std::vector<const spilo::json::Value*> parts;
  if (const auto* all = about.find("repo"); all && all->as_array())
    for (const auto& repository : *all->as_array()) parts.push_back(&repository);
  parts.push_back(&about);
  for (const auto* part : parts) {
    const auto* status = part->find("status");
    const auto code = status == nullptr ? std::nullopt : status->get_int("code");
    if (!code) return spilo::Error(spilo::errc::protocol, "pgBackRest does not tell its status");
    if (*code >= 0 && *code <= 3) continue;
    // The agent shows only the end of a long message. Two lines have the cause; hints follow them.
    const auto whole = status->get_string("message");
    const auto reason = one_line(whole.substr(0, whole.find('\n', whole.find('\n') + 1)));
    const bool garbled = reason.contains("CryptoError") || reason.contains("FormatError");
    return spilo::Error(garbled ? spilo::errc::denied : spilo::errc::command_failed,
                        fmt::format("status {} of pgBackRest: {}", *code, reason));
  }
  return {};
}

}  // namespace

std::vector<Backup> Catalog::all() const {
  auto out = earlier;
  out.insert(out.end(), backups.begin(), backups.end());
  return out;
}

spilo::Result<Catalog> parse_catalog(std::string_view text) {
  const auto stanzas = list_in(text);
  if (!stanzas || stanzas->empty()) return no_list(text);
  const auto& about = stanzas->front();
  if (const auto failure = failure_in(about)) return *failure;
  Catalog out;
  // Each major upgrade adds an entry to `db`, and the last one describes the present data.
  std::map<std::int64_t, std::string> versions;  // id of the data -> version of PostgreSQL
  std::int64_t present = 0;
  if (const auto* all = about.find("db"); all && all->as_array())
    for (const auto& data : *all->as_array()) {
      present = data.get_int("id").value_or(0);
      versions[present] = data.get_string("version");
      if (const auto* id = data.find("system-id")) out.system_id = id->scalar_text();
      out.system_ids[present] = out.system_id;
    }
  if (const auto* all = about.find("archive"); all && all->as_array())
    for (const auto& archive : *all->as_array()) {
      out.has_wal = out.has_wal || !archive.get_string("max").empty();
      out.archive = archive.get_string("id");
    }
  const auto* backups = about.find("backup");
  if (backups == nullptr || backups->as_array() == nullptr || backups->as_array()->empty()) {
    if (about.find("status")->get_int("code") == 0) return no_list(text);  // 0 means: has backups
    return out;
  }
  for (const auto& entry : *backups->as_array()) {
    Backup backup;
    backup.label = entry.get_string("label");
    backup.type = entry.get_string("type");
    const auto* data = entry.find("database");
    const auto id = data == nullptr ? present : data->get_int("id").value_or(0);
    backup.version = versions[id];
    backup.system_id = out.system_ids[id];
    backup.data_id = id;
    if (const auto* times = entry.find("timestamp")) {
      backup.start = times->get_int("start").value_or(0);
      backup.stop = times->get_int("stop").value_or(0);
    }
    if (const auto* lsn = entry.find("lsn")) backup.stop_lsn = lsn->get_string("stop");
    if (const auto* info = entry.find("info")) backup.size = info->get_int("size").value_or(0);
    if (const auto* wal = entry.find("archive")) backup.first_wal = wal->get_string("start");
    backup.has_page_errors = entry.get_bool("error");
    if (const auto* notes = entry.find("annotation"))
      backup.missing_file = notes->get_string(missing_file_key);
    (id == present ? out.backups : out.earlier).push_back(std::move(backup));
  }
  std::ranges::sort(out.earlier, {}, &Backup::stop);
  std::ranges::sort(out.backups, {}, &Backup::stop);
  return out;
}

spilo::Result<Catalog> parse_walg_catalog(std::string_view text) {
  Catalog out;
  const auto backups = list_in(text);
  if (!backups) {
    // For an empty repository, some versions of wal-g print only this log line.
    if (text.contains("No backups found")) return out;
    return no_list(text);
  }
  for (const auto& entry : *backups) {
    Backup backup;
    backup.label = entry.get_string("backup_name");
    const auto end = spilo::codec::parse_wall_time(entry.get_string("finish_time"));
    if (backup.label.empty() || !end) return no_list(spilo::json::dump(entry));
    backup.stop = std::chrono::ceil<std::chrono::seconds>(*end).time_since_epoch().count();
    out.backups.push_back(std::move(backup));
  }
  std::ranges::sort(out.backups, {}, &Backup::stop);
  return out;
}

const Backup* backup_before(const Catalog& catalog, spilo::WallTime time) {
  const Backup* out = nullptr;
  for (const auto* backups : {&catalog.earlier, &catalog.backups})
    for (const auto& backup : *backups)
      if (backup.stop < seconds_of(time)) out = &backup;
  return out;
}

std::span<const Backup> newest_backups(const Catalog& catalog) {
  const std::span all(catalog.backups);
  auto first = all.size();
  while (first > 0 && all[--first].type != "full") {
  }
  return all.subspan(first);
}

std::vector<Backup> whole_backups(std::vector<Backup> backups) {
  std::vector<Backup> out;
  bool whole = true;  // since the last full backup
  for (auto& backup : backups) {
    whole = (whole || backup.type == "full") && backup.missing_file.empty();
    if (whole) out.push_back(std::move(backup));
  }
  return out;
}

Retention safe_retention(Retention configured, const Catalog& catalog, spilo::WallTime now) {
  auto all = catalog.all();
  std::int64_t good = 0;  // the end of the last backup without errors
  for (const auto& backup : whole_backups(all))
    if (!backup.has_page_errors) good = backup.stop;

  std::erase_if(all, [](const Backup& backup) { return backup.type != "full"; });
  const auto later = std::ranges::upper_bound(all, good, {}, &Backup::stop);
  // pgBackRest always keeps the last full backup.
  if (later == all.begin() || later == all.end()) return configured;
  const auto needed = std::prev(later);
  const std::int64_t count = all.end() - needed;
  const auto days = (seconds_of(now) - needed->stop) / (24h / 1s) + 1;
  configured.amount = std::max(configured.amount, configured.in_days ? days : count);
  return configured;
}

std::string due_backup(const Backups& plan, const Catalog& catalog, spilo::WallTime now) {
  const auto full = newest(catalog, "full", now);
  const bool has_hole = std::ranges::any_of(
      newest_backups(catalog), [](const Backup& backup) { return !backup.missing_file.empty(); });
  if (full == 0 || has_hole || is_due(plan.full, full, now)) return "full";
  if (is_due(plan.differential, newest(catalog, "full diff", now), now)) return "diff";
  if (is_due(plan.incremental, newest(catalog, "full diff incr", now), now)) return "incr";
  return {};
}

bool first_backup_waits(const Catalog& catalog, std::chrono::seconds leads_for, bool gives_copy) {
  return catalog.backups.empty() && leads_for < (gives_copy ? 60s : 5s);
}

std::vector<std::string> wal_of_earlier_leaders(const Backup& backup,
                                                std::string_view history,
                                                std::uint64_t segment_size) {
  if (!is_segment(backup.first_wal) || segment_size == 0) return {};
  const auto first_timeline = timeline_of(backup.first_wal);
  auto first = number_of_segment(backup.first_wal, segment_size);
  std::vector<std::string> out;
  for (const auto& [timeline, end, rollback] : parse_forks(history)) {
    if (timeline < first_timeline) continue;
    for (; first < end / segment_size; ++first)
      out.push_back(name_of_segment(timeline, first, segment_size));
  }
  return out;
}

bool is_on_abandoned_timeline(const Backup& backup,
                              std::string_view timeline,
                              std::string_view history) {
  const auto stop = spilo::parse_lsn(backup.stop_lsn);
  if (backup.first_wal.starts_with(timeline) || history.empty() || !stop) return false;
  return std::ranges::none_of(parse_forks(history), [&](const Fork& fork) {
    return fork.parent == timeline_of(backup.first_wal) && fork.lsn >= to_int(*stop);
  });
}

bool backups_are_late(const Backups& plan, const Catalog& catalog, spilo::WallTime now) {
  const auto late = [&](const std::optional<Schedule>& schedule, std::string_view types) {
    const auto last = schedule ? schedule->last(now) : std::nullopt;
    return last && is_due(schedule, newest(catalog, types, now), *last - std::chrono::minutes(1));
  };
  return late(plan.full, "full") || late(plan.differential, "full diff") ||
         late(plan.incremental, "full diff incr");
}

std::optional<spilo::WallTime> time_with_zone(const std::string& text) {
  return text.contains(':') ? spilo::codec::parse_wall_time(text) : std::nullopt;
}

std::string utc_text(std::int64_t seconds) {
  return fmt::format("{:%Y-%m-%d %H:%M:%S}+00", fmt::gmtime(static_cast<std::time_t>(seconds)));
}

}  // namespace backup
