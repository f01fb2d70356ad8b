#include "wal/shutdown_segment.hpp"

#include <chrono>
#include <filesystem>
#include <fstream>

#include "base/bytes.hpp"
#include "wal/wal_files.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

// A primary that archives begins a new segment before its shutdown checkpoint.
std::string shutdown_segment(const std::string& data_dir, LogPosition received) {
  const auto control = read_control_file(data_dir);
  if (control.has_error() || control->wal_segment_size == 0) return {};
  auto name = segment_name(received.timeline, received.lsn, control->wal_segment_size);
  const auto path = data_dir + "/pg_wal/" + name;

  std::error_code missing;
  const auto written = std::filesystem::last_write_time(path, missing);
  if (missing || std::chrono::abs(std::chrono::file_clock::now() - written) > 1s) return {};

  // The header of the first page, and that of the first record. XLOG_CHECKPOINT_SHUTDOWN is the
  // record 0 of resource manager 0.
  constexpr std::size_t record = 40;
  std::string bytes(record + 24, '\0');
  if (!std::ifstream(path, std::ios::binary).read(bytes.data(), std::ssize(bytes))) return {};
  const bool is_whole = at<std::uint32_t>(bytes, 16) == 0;  // no rest of an earlier record
  const bool is_shutdown = (at<std::uint8_t>(bytes, record + 16) & 0xF0) == 0 &&
                           at<std::uint8_t>(bytes, record + 17) == 0;
  const auto length = (std::uint64_t{at<std::uint32_t>(bytes, record)} + 7) / 8 * 8;
  const bool is_last = at<std::uint64_t>(bytes, 8) + record + length == to_int(received.lsn);
  return is_whole && is_shutdown && is_last ? name : std::string();
}

}  // namespace spilo::pg
