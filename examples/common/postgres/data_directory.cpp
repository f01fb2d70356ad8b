#include "common/postgres/data_directory.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <cstdint>
#include <cstdio>
#include <filesystem>
#include <fstream>
#include <system_error>

#include "common/system/files.hpp"

namespace common {

namespace {

constexpr const char* system_ids = "/system_identifiers";

}  // namespace

int data_major(const std::string& data_dir) {
  return static_cast<int>(leading_number(first_line(data_dir + "/PG_VERSION")).value_or(0));
}

std::string data_system_id(const std::string& data_dir) {
  std::uint64_t id = 0;
  std::ifstream(data_dir + "/global/pg_control").read(reinterpret_cast<char*>(&id), sizeof id);
  return std::to_string(id);
}

void note_system_id(const std::string& data_dir, const std::string& system_id) {
  if (had_system_id(data_dir, system_id)) return;
  const int fd = ::open(
      (data_dir + system_ids).c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC | O_DSYNC, 0600);
  if (fd < 0) return;  // the next call tries again
  ::dprintf(fd, "%s\n", system_id.c_str());
  ::close(fd);
}

bool had_system_id(const std::string& data_dir, const std::string& system_id) {
  return !system_id.empty() &&
         ("\n" + read_text(data_dir + system_ids)).contains("\n" + system_id + "\n");
}

std::string saved_settings_file(const std::string& data_dir) {
  return data_dir + "/patroni.dynamic.json";
}

spilo::json::Value saved_cluster_settings(const std::string& data_dir) {
  auto parsed = spilo::json::parse(read_text(saved_settings_file(data_dir)));
  return parsed ? std::move(*parsed) : spilo::json::Value();
}

std::string free_wal_place(const std::string& wal_dir) {
  std::error_code failure;
  auto out = wal_dir;
  for (int number = 2;
       std::filesystem::exists(out, failure) && !std::filesystem::is_empty(out, failure);
       ++number)
    out = wal_dir + "." + std::to_string(number);
  return out;
}

bool is_wal_place(const std::string& path, const std::string& wal_dir) {
  return path == wal_dir ||
         (path.starts_with(wal_dir + ".") &&
          path.find_first_not_of("0123456789", wal_dir.size() + 1) == std::string::npos);
}

}  // namespace common
