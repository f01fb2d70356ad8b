#include "backup/engine/archive.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cstdlib>
#include <sstream>

#include "backup/engine/tools.hpp"
#include "core/numbers.hpp"
#include "spilo/core/ids.hpp"

namespace backup {
namespace {

using namespace common;
using namespace std::chrono_literals;

spilo::Error archive_error(std::string detail) {
  return {spilo::errc::command_failed, std::move(detail)};
}

// Returns the timelines that have WAL. The other history files only reserve a number, or their
// server was lost before it archived a segment.
std::set<Timeline> timelines_with_wal(const Archive& archive) {
  std::set<Timeline> out;
  for (const auto& name : archive.segments) out.insert(timeline_of(name));
  return out;
}

// Returns the point at which the history of `timeline` has left `parent`, or null.
const Fork* fork_from(const Archive& archive, Timeline timeline, Timeline parent) {
  const auto history = archive.histories.find(timeline);
  if (history == archive.histories.end()) return nullptr;
  const auto& forks = history->second.forks;
  const auto found = std::ranges::find(forks, parent, &Fork::parent);
  return found == forks.end() ? nullptr : &*found;
}

bool reaches(const Archive& archive, const Backup& backup, Timeline timeline) {
  const auto own = timeline_of(backup.first_wal);
  const auto* fork = fork_from(archive, timeline, own);
  const auto end = spilo::parse_lsn(backup.stop_lsn).value_or(spilo::Lsn{});
  return own == timeline || (fork != nullptr && fork->lsn >= to_int(end));
}

// A wrong time of a history file, as in a copied repository, gives an older timeline. The recovery
// then fails before its target, and does not return other data.
Timeline current_at(const Archive& archive,
                    const Backup& newest,
                    std::optional<spilo::WallTime> time) {
  auto out = timeline_of(newest.first_wal);
  for (const auto timeline : timelines_with_wal(archive)) {
    const auto history = archive.histories.find(timeline);
    const bool began =
        !time || (history != archive.histories.end() &&
                  spilo::WallTime(std::chrono::seconds(history->second.archived)) <= *time);
    if (began) out = std::max(out, timeline);
  }
  return out;
}

// The directories of the archive are named VERSION-ID.
std::int64_t data_id_of(const std::string& path) {
  return std::atol(path.c_str() + (path.find('-') + 1));
}

// Data that return after an upgrade get a further directory. pgBackRest then reads their WAL from both.
spilo::Result<std::set<std::int64_t>> directories_of(const std::string& config,
                                                     const spilo::json::Value& files,
                                                     const std::string& version,
                                                     const std::string& system_id) {
  std::set<std::int64_t> out;
  for (const auto& [path, about] : *files.as_object())
    if (path.starts_with(version + "-")) out.insert(data_id_of(path));
  if (out.size() < 2) return out;

  auto catalog = read_catalog(config, "its password");
  if (!catalog) return archive_error("the repository " + catalog.error().detail());
  std::erase_if(out, [&](std::int64_t id) { return catalog->system_ids[id] != system_id; });
  return out;
}

}  // namespace

Timeline timeline_of(std::string_view name) {
  return name.size() < 8 ? 0 : spilo::first_number<Timeline>(name.substr(0, 8), 16);
}

bool is_segment(std::string_view name) {
  return name.size() == 24 && name.find_first_not_of("0123456789ABCDEF") == name.npos;
}

std::uint64_t number_of_segment(std::string_view name, std::uint64_t size) {
  const auto part = [&](std::size_t at) {
    return std::stoull(std::string(name.substr(at, 8)), nullptr, 16);
  };
  return part(8) * (0x1'0000'0000U / size) + part(16);
}

std::string name_of_segment(Timeline timeline, std::uint64_t number, std::uint64_t size) {
  const auto per_log = 0x1'0000'0000U / size;
  return fmt::format("{:08X}{:08X}{:08X}", timeline, number / per_log, number % per_log);
}

std::vector<Fork> parse_forks(std::string_view history) {
  std::vector<Fork> out;
  std::istringstream lines{std::string(history)};
  for (std::string line; std::getline(lines, line);) {
    std::istringstream words(line);
    Timeline parent = 0;
    std::string position;
    if (!(words >> parent >> position)) continue;
    // PostgreSQL does not translate the reason.
    const bool rollback = !line.contains("no recovery target specified");
    if (const auto lsn = spilo::parse_lsn(position))
      out.push_back({parent, to_int(*lsn), rollback});
  }
  return out;
}

spilo::Result<Archive> list_archive(const std::string& config,
                                    const std::string& version,
                                    const std::string& system_id) {
  const auto top = fmt::format("archive/{}", stanza);
  const auto listed =
      run(pgbackrest(config, {"--output=json", "--recurse", "repo-ls", top}), 30min);
  if (!listed.ok()) return archive_error("the WAL archive can't be listed: " + listed.words());
  const auto files = spilo::json::parse(listed.last_line());
  if (!files || files->find("archive.info") == nullptr)
    return archive_error(fmt::format("the repository has no file {}/archive.info", top));

  const auto own = directories_of(config, *files, version, system_id);
  if (!own) return own.error();

  Archive out;
  for (const auto& [path, about] : *files->as_object()) {
    const auto id = data_id_of(path);
    const auto whole_path = fmt::format("{}/{}", top, path);
    if (auto& first = out.first_histories[id];
        path.ends_with(".history") && (first.empty() || whole_path < first))
      first = whole_path;
    if (!own->contains(id) || path.ends_with(".tmp")) continue;
    const auto file = path.substr(path.rfind('/') + 1);  // a segment is SEGMENT-CHECKSUM.TYPE
    const auto name = file.substr(0, file.find('-'));
    const auto time = about.get_int("time").value_or(0);
    if (file.ends_with(".history")) out.histories[timeline_of(file)] = {time, {}, whole_path, id};
    if (file.starts_with(contested_prefix))
      out.contested.insert(timeline_of(file.substr(contested_prefix.size())));
    if (file.starts_with(libraries_prefix)) out.library_notes.push_back(whole_path);
    if (name.ends_with(".partial")) out.partial.insert(name.substr(0, name.find('.')));
    if (!is_segment(name)) continue;
    out.segments.insert(name);
    out.archived[name] = time;
  }

  std::erase_if(out.partial, [&](const std::string& name) { return out.segments.contains(name); });
  if (out.partial.empty() || out.segments.empty()) return out;
  const auto& last = *out.partial.rbegin();
  const auto& last_whole = *out.segments.rbegin();
  const bool is_reachable =
      timeline_of(last) == timeline_of(last_whole) || out.histories.contains(timeline_of(last));
  if (last > last_whole && is_reachable) out.segments.insert(last);
  return out;
}

spilo::Result<Archive> read_archive(const std::string& config,
                                    const Backup& backup,
                                    Timeline wanted) {
  auto out = list_archive(config, backup.version, backup.system_id);
  if (!out) return out;
  const auto used = timelines_with_wal(*out);
  for (auto& [timeline, history] : out->histories) {
    if (!used.contains(timeline) && timeline != wanted) continue;
    auto forks = read_forks(config, history.path);
    if (!forks) return forks.error();
    history.forks = std::move(*forks);
  }
  return out;
}

spilo::Result<std::vector<Fork>> read_forks(const std::string& config, const std::string& path) {
  const auto got = run(pgbackrest(config, {"repo-get", path}), 2min);
  if (!got.ok()) return archive_error(fmt::format("{} can't be read: {}", path, got.words()));
  return parse_forks(got.output);
}

spilo::Result<std::vector<std::string>> missing_in_archive(const std::string& config,
                                                           const std::string& directory,
                                                           std::vector<std::string> names,
                                                           int repository) {
  std::set<std::string> paths, found;
  for (const auto& name : names)
    paths.insert(fmt::format(
        "archive/{}/{}{}", stanza, directory, is_segment(name) ? "/" + name.substr(0, 16) : ""));
  for (const auto& path : paths) {
    const auto listed =
        run(pgbackrest(config, {fmt::format("--repo={}", repository), "repo-ls", path}), 1min);
    if (!listed.ok()) return archive_error("the WAL archive can't be listed: " + listed.words());
    std::istringstream files(listed.output);
    for (std::string file; std::getline(files, file);)
      if (!file.ends_with(".tmp")) found.insert(file.substr(0, file.find('-')));
  }

  std::erase_if(names, [&](const std::string& name) { return found.contains(name); });
  return names;
}

std::string last_segment(const Archive& archive, Timeline timeline) {
  auto next = archive.segments.lower_bound(fmt::format("{:08X}G", timeline));
  return next != archive.segments.begin() && timeline_of(*--next) == timeline ? *next : "";
}

std::string segment_after(const Archive& archive,
                          const std::set<Timeline>& route,
                          const std::string& name) {
  for (auto later = archive.segments.upper_bound(name); later != archive.segments.end(); ++later) {
    const auto timeline = timeline_of(*later);
    const bool follows = timeline == timeline_of(name) || route.contains(timeline);
    if (follows && later->substr(8) >= name.substr(8)) return *later;
  }
  return {};
}

spilo::Result<Route> choose_route(const std::vector<Backup>& backups,
                                  const Archive& archive,
                                  std::optional<spilo::WallTime> time,
                                  Timeline wanted) {
  const auto timeline = wanted != 0 ? wanted : current_at(archive, backups.back(), time);
  const auto backup = std::find_if(backups.rbegin(), backups.rend(), [&](const Backup& one) {
    return reaches(archive, one, timeline);
  });
  const auto used = timelines_with_wal(archive);
  if (wanted == 0 && archive.contested.contains(timeline))
    return archive_error(fmt::format(
        "two clusters have used this repository: one has begun timeline {}, as in a drill, and the "
        "other has continued an earlier one. Name the timeline of the right cluster; the archive "
        "has WAL of the timelines {}",
        timeline,
        fmt::join(used, ", ")));
  if (backup == backups.rend())
    return archive_error(
        fmt::format("no backup{} leads to timeline {}{}. The archive has WAL of the timelines {}",
                    time ? " from before the target" : "",
                    timeline,
                    timeline == 1 || archive.histories.contains(timeline)
                        ? ""
                        : fmt::format(", because the archive lacks {:08X}.history", timeline),
                    fmt::join(used, ", ")));

  // After a failover, only the next timeline has the last segment of this one.
  Route out{*backup, timeline};
  for (const auto later : used) {
    const auto* fork = fork_from(archive, later, timeline);
    if (wanted != 0 || fork == nullptr || fork->rollback || archive.contested.contains(later))
      continue;
    // With another identifier, the cluster has run another major version in between.
    if (archive.histories.at(later).data_id == backup->data_id && reaches(archive, *backup, later))
      out.timeline = later;
  }
  return out;
}

}  // namespace backup
