// A node's files in a major upgrade, as plain directories without a server.
#pragma once

#include <chrono>
#include <cstdint>
#include <cstring>
#include <map>

#include "config_texts.hpp"
#include "pg/base/files.hpp"
#include "pg/datadir/control_file.hpp"
#include "pg/upgrade/workspace.hpp"

namespace spilo::test {

// The content of each file, the target of each link, and "/" for each directory, by relative path.
using FileTree = std::map<std::string, std::string>;

inline FileTree tree_of(const std::string& top) {
  FileTree out;
  for (const auto& entry : fs::recursive_directory_iterator(top)) {
    const auto path = entry.path().string();
    out[path.substr(top.size() + 1)] = entry.is_symlink() ? "-> " + fs::read_symlink(path).string()
                                       : entry.is_directory() ? "/"
                                                              : pg::read_file(path).value();
  }
  return out;
}

// Empty: no failure. A failed check then shows the cause.
template <class T>
std::string failure_in(const Result<T>& result) {
  return result.has_error() ? result.error().text() : std::string();
}

inline void put_file(const std::string& path, std::string_view content) {
  fs::create_directories(pg::parent_of(path));
  std::ofstream(path, std::ios::binary) << content;
}

inline constexpr const char* first_segment = "/000000010000000000000001";

struct UpgradeFiles {
  // The folder of this version in a tablespace.
  static std::string folder(int major) {
    return "/PG_" + std::to_string(major) + "_" + std::to_string(2000 + major);
  }

  // Creates a cluster in which each directory has a file that tells the version.
  static void make_cluster(const std::string& top, int major) {
    const auto version = std::to_string(major) + "\n";
    for (const auto name : pg::cluster_entries) {
      const auto entry = top + "/" + std::string(name);
      if (name == "pg_tblspc")
        fs::create_directories(entry);
      else if (name == "pg_wal")
        put_file(entry + first_segment, version);
      else
        put_file(name == "PG_VERSION" ? entry : entry + "/version", version);
    }
    std::string control(296, '\0');
    const auto set = [&](std::size_t offset, std::uint32_t value) {
      std::memcpy(&control[offset], &value, sizeof value);
    };
    set(8, 1300);                                       // the version of this file's format
    set(12, static_cast<std::uint32_t>(2000 + major));  // the version of the catalogs
    set(288, pg::crc32c(std::string_view(control).substr(0, 288)));
    put_file(top + "/global/pg_control", control);
  }

  static void move_wal(const std::string& cluster, const std::string& place) {
    fs::rename(cluster + "/pg_wal", place);
    fs::create_directory_symlink(place, cluster + "/pg_wal");
  }

  UpgradeFiles() {
    make_cluster(data, 15);
    fs::permissions(data, fs::perms::owner_all);
    for (const auto& [name, content] : users_files) put_file(data + "/" + name, content);
  }

  pg::Workspace space() const {
    pg::PgOptions options;
    options.data_dir = data;
    return {options, WallTime(std::chrono::seconds(1'800'000'000))};
  }

  void add_tablespace(const std::string& cluster, int major, const char* oid = "16400") const {
    put_file(tablespace + folder(major) + "/5/700", "rows");
    fs::create_directory_symlink(tablespace, cluster + "/pg_tblspc/" + oid);
  }

  const FileTree users_files{
      {"postgresql.conf", "port = 5432"}, {"server.key", "key"}, {"log/monday.log", "a line"}};
  const Directory directory;
  const std::string top = fs::canonical(directory.path());
  const std::string data = top + "/data";
  const std::string tablespace = top + "/tablespace";
};

}  // namespace spilo::test
