#include "datadir/linked_places.hpp"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <filesystem>

#include "base/files.hpp"
#include "pg/datadir/control_file.hpp"

namespace spilo::pg {

namespace {

std::string real_path_of(const std::filesystem::path& path) {
  std::error_code error;
  auto real = std::filesystem::weakly_canonical(path, error).string();
  if (error) real = path.string();
  while (real.size() > 1 && real.back() == '/') real.pop_back();
  return real;
}

bool is_same_directory(const std::string& one, const std::string& other) {
  std::error_code missing;
  return one == other || std::filesystem::equivalent(one, other, missing);
}

// The names that PostgreSQL and the agent use in pg_wal.
bool is_wal_entry(std::string_view name) {
  const auto digits = name.find_first_not_of("0123456789ABCDEF");
  const bool is_segment = std::min(digits, name.size()) == 24;
  const bool is_history = digits == 8 && name.substr(digits).starts_with(".history");
  return is_segment || is_history || name == "archive_status" || name == "summaries" ||
         name == "RECOVERYXLOG" || name == "RECOVERYHISTORY" || name.starts_with("xlogtemp.") ||
         name.starts_with("spilo.");
}

}  // namespace

std::string link_text(const std::string& path) {
  char target[4096];
  const auto length = ::readlink(path.c_str(), target, sizeof target);
  return length > 0 ? std::string(target, static_cast<std::size_t>(length)) : std::string();
}

Result<void> write_link(const std::string& path, const std::string& target) {
  // PostgreSQL refuses other entries in pg_tblspc, so the temporary link is not made there.
  auto folder = parent_of(path);
  if (folder.ends_with("/pg_tblspc")) folder = parent_of(folder);
  const auto temporary = folder + "/spilo.link.tmp";
  ::unlink(temporary.c_str());
  if (::symlink(target.c_str(), temporary.c_str()) != 0) return file_error("create", temporary);
  if (::rename(temporary.c_str(), path.c_str()) != 0) return file_error("replace", path);
  sync_directory(parent_of(path));
  return {};
}

Result<std::vector<LinkedPlace>> linked_places(const std::string& directory) {
  std::vector<std::string> links{std::string(wal_link)};
  const auto spaces = directory + "/pg_tblspc";
  for (const auto& name : names_in(spaces)) links.push_back("pg_tblspc/" + name);
  if (links.size() == 1 && errno != 0 && errno != ENOENT) return file_error("read", spaces);
  std::vector<LinkedPlace> out;
  for (const auto& link : links) {
    const auto path = fmt::format("{}/{}", directory, link);
    const auto target = link_text(path);
    if (target.empty() && errno != EINVAL && errno != ENOENT) return file_error("read", path);
    if (!target.empty())
      out.push_back({link, target, real_path_of(std::filesystem::path(parent_of(path)) / target)});
  }
  return out;
}

bool lies_in(const LinkedPlace& place, const std::string& directory) {
  return (place.path + "/").starts_with(real_path_of(directory) + "/");
}

bool leads_to(const std::vector<LinkedPlace>& places, const std::string& path) {
  return std::ranges::any_of(places, [&](const LinkedPlace& place) {
    return place.target == path || is_same_directory(place.path, path);
  });
}

std::string tablespace_folder(const std::string& directory) {
  const auto version = read_file(directory + "/PG_VERSION");
  const auto control = read_control_file(directory);
  if (version.has_error() || control.has_error()) return {};
  return fmt::format("PG_{}_{}", std::atoi(version->c_str()), control->catalog_version);
}

std::vector<std::string> server_files_in(const LinkedPlace& place, const std::string& directory) {
  const auto folder = tablespace_folder(directory);
  auto names = names_in(place.path);
  std::erase_if(names, [&](const std::string& name) {
    return place.link == wal_link ? !is_wal_entry(name) : name != folder;
  });
  return names;
}

bool running_server_uses(const std::string& path) {
  return std::ranges::any_of(names_in("/proc"), [&](const std::string& name) {
    if (name[0] < '1' || name[0] > '9') return false;
    const auto process = "/proc/" + name;
    const auto program = read_file(process + "/comm");
    if (program.has_error() || (*program != "postgres\n" && *program != "postmaster\n"))
      return false;
    // A server's working directory is its data directory. A server in a container can have another
    // volume at the same path, so follow its links below its own root.
    const auto places = linked_places(process + "/cwd");
    return places.has_value() && std::ranges::any_of(*places, [&](const LinkedPlace& place) {
             return is_same_directory(place.target.starts_with('/')
                                          ? fmt::format("{}/root{}", process, place.target)
                                          : fmt::format("{}/cwd/{}", process, place.link),
                                      path);
           });
  });
}

}  // namespace spilo::pg
