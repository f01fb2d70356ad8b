#include "archiving.hpp"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <boost/algorithm/string/replace.hpp>
#include <cctype>
#include <filesystem>

#include "model/shell_word.hpp"
#include "readers.hpp"
#include "sources.hpp"

namespace spilo::config {
namespace {

// A plain path gets no quotes, because pgBackRest can't write a restore_command that has them.
std::string path_word(const std::string& path) {
  const auto is_plain = [](unsigned char letter) {
    return std::isalnum(letter) ||
           std::string_view("/._-+@:,=").contains(static_cast<char>(letter));
  };
  return std::ranges::all_of(path, is_plain) ? path : shell_word(path);
}

// The same for a command in which PostgreSQL replaces %p and %f.
std::string wal_command_word(const std::string& path) {
  return boost::replace_all_copy(path_word(path), "%", "%%");
}

}  // namespace

std::string pgbackrest_file(const std::string& work_dir) {
  return work_dir + "/pgbackrest.conf";
}

std::string backup_status_file(const std::string& work_dir) {
  return work_dir + "/backup.json";
}

std::string get_wal_command(const std::string& program, const std::string& file) {
  return fmt::format("{} get-wal {} %f \"%p\"", wal_command_word(program), wal_command_word(file));
}

std::vector<std::pair<std::string, json::Value>> archiving_settings(const std::string& program,
                                                                    const std::string& work_dir,
                                                                    const std::string& data_dir) {
  const auto file = pgbackrest_file(work_dir);
  return {{"postgresql.parameters.archive_mode", "on"},
          {"postgresql.parameters.archive_command",
           fmt::format("{} put-wal {} \"%p\"", wal_command_word(program), wal_command_word(file))},
          {"postgresql.recovery_conf.restore_command",
           get_wal_command(program, file) + " " + wal_command_word(data_dir + ".promoting")},
          {"postgresql.create_replica_methods", json::Array{"backup", "basebackup"}},
          {"postgresql.backup.command", path_word(program) + " restore"},
          {"postgresql.backup.no_leader", true},
          {"postgresql.backup.config", file},
          {"postgresql.backup_status", backup_status_file(work_dir)}};
}

std::string backup_program() {
  std::error_code failure;
  const auto beside =
      std::filesystem::read_symlink("/proc/self/exe", failure).replace_filename("spilo-backup");
  return ::access(beside.c_str(), X_OK) == 0 ? beside.string() : "spilo-backup";
}

void expand_backup_section(json::Value& document, Reporter& report) {
  const Section section(document, "backup");
  if (section.text("repository").empty()) {
    if (Section(document, "").find("backup") != nullptr)
      report.warning("backup", "has no effect without backup.repository, such as /mnt/backups");
    return;
  }

  if (document.find_path("backup.encryption") != nullptr &&
      Section(document, "backup.encryption").text("password").empty())
    report.error("backup.encryption",
                 "has no password, so the backups would not be encrypted; set `password` or "
                 "`password_file`, or remove this section");

  const auto data_dir = absolute_path(Section(document, "postgresql").text("data_dir"));
  const auto work_dir = absolute_path(section.text("work_dir", data_dir + ".pgbackrest"));
  if (!data_dir.empty() && (work_dir + "/").starts_with(data_dir + "/"))
    report.error("backup.work_dir", "must be outside of postgresql.data_dir");
  set_path(document, "backup.work_dir", work_dir);

  constexpr auto conflict = "can't be used together with backup.repository; keep one of them";
  if (!Section(document, "postgresql.parameters").text("archive_library").empty())
    report.error("postgresql.parameters.archive_library", conflict);

  auto settings = archiving_settings(backup_program(), work_dir, data_dir);
  settings.emplace_back("postgresql.parameters.archive_timeout", archive_timeout_seconds);
  for (auto& [key, value] : settings) {
    const auto* given = document.find_path(key);
    if (given == nullptr || given->is_null())
      set_path(document, key, std::move(value));
    else if (key.ends_with("archive_mode") && parse_switch(*given) != true)
      report.error(key, "must be on with backup.repository; remove it");
    else if ((key.ends_with("archive_command") || key.ends_with("backup_status")) &&
             *given != value)
      report.error(key, conflict);
  }
}

}  // namespace spilo::config
