#include "backup/engine/inspection.hpp"

#include <fmt/format.h>

#include <chrono>
#include <set>
#include <sstream>

#include "backup/engine/tools.hpp"

namespace backup {
namespace {

using namespace common;

// The name of a stored file can end in the type of its compression, so each name is also returned
// without its ending.
std::set<std::string> stored_names(std::string_view listing) {
  std::set<std::string> out;
  std::istringstream lines{std::string(listing)};
  for (std::string line; std::getline(lines, line);) {
    out.insert(line.substr(0, line.rfind('.')));
    out.insert(line);
  }
  return out;
}

}  // namespace

Inspection compare_with_manifest(std::string_view manifest, std::string_view listing) {
  const auto stored = stored_names(listing);
  Inspection out;
  std::string section;
  std::istringstream lines{std::string(manifest)};
  for (std::string line; std::getline(lines, line);) {
    if (line.starts_with('[')) section = line;
    // Such as pg_data/base/1/112={"bni":1,"bno":8,"checksum":"…","size":8192}
    const auto equals = line.find("={\"");
    if (section != "[target:file]" || equals == line.npos) continue;
    const auto about = spilo::json::parse(line.substr(equals + 1));
    if (!about) continue;

    const auto name = line.substr(0, equals);
    if (const auto* pages = about->find("checksum-page");
        pages && *pages == spilo::json::Value(false))
      out.damaged_files.push_back(name.substr(name.starts_with("pg_data/") ? 8 : 0));

    // An earlier backup has the files with a reference, and an empty file need not be stored.
    if (about->find("reference") != nullptr || about->get_int("size").value_or(0) == 0) continue;
    const auto bundle = about->get_int("bni");
    const auto place = bundle ? fmt::format("bundle/{}", *bundle) : name;
    if (out.missing_file.empty() && !stored.contains(place)) out.missing_file = place;
  }
  return out;
}

spilo::Result<Inspection> inspect_backup(const Backups& plan, const Backup& backup) {
  const auto directory = fmt::format("backup/{}/{}", stanza, backup.label);
  const auto ask = [&](const Words& more) {
    return run(pgbackrest(own_conf(plan.server.run_dir), more), std::chrono::minutes(5));
  };
  const auto failure = [&](const std::string& reason) {
    return spilo::Error(spilo::errc::command_failed,
                        fmt::format("the backup {} can't be checked: {}", backup.label, reason));
  };

  const auto listed = ask({"--recurse", "repo-ls", directory});
  if (!listed.ok()) return failure(listed.words());
  // The listing of a repository that is not mounted is empty, and proves nothing.
  if (!listed.output.contains("backup.manifest")) return failure("its manifest is missing");
  const auto manifest = ask({"repo-get", directory + "/backup.manifest"});
  if (!manifest.ok()) return failure(manifest.words());
  return compare_with_manifest(manifest.output, listed.output);
}

void annotate_backup(const Backups& plan, const Backup& backup, const Inspection& found) {
  if (backup.missing_file == found.missing_file) return;
  // An empty value removes the annotation.
  const auto annotation = fmt::format("--annotation={}={}", missing_file_key, found.missing_file);
  run(pgbackrest(own_conf(plan.server.run_dir), {"--set=" + backup.label, annotation, "annotate"}),
      std::chrono::minutes(2));
}

std::string missing_file_problem(const Backup& backup, const Inspection& found) {
  if (found.missing_file.empty()) return {};
  return fmt::format(
      "the backup {0} lacks its file {1}, so it can't be restored. When a newer full backup "
      "exists, delete it on the leader, with pgBackRest's command `expire --set={0}`",
      backup.label,
      found.missing_file);
}

std::string damaged_page_problem(const Backup& backup, const Inspection& found) {
  if (!backup.has_page_errors) return {};
  const auto& files = found.damaged_files;
  return fmt::format(
      "the backup {} has found page checksum errors in {}{}. Switch over to a node with intact "
      "data, reinitialize the damaged node, and make a full backup. Until then, the last backup "
      "without errors does not expire",
      backup.label,
      files.empty() ? "the data" : files.front(),
      files.size() > 1 ? fmt::format(" and {} more files", files.size() - 1) : "");
}

}  // namespace backup
