#include "pg/datadir/control_file.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <boost/crc.hpp>
#include <cerrno>
#include <cstring>

#include "base/bytes.hpp"

namespace spilo::pg {
namespace {

// The sizes and offsets in pg_control that differ between PostgreSQL 13 and 19 (catalog/pg_control.h).
struct ControlLayout {
  std::uint32_t version;        // pg_control_version
  std::size_t checkpoint_size;  // sizeof(CheckPoint)
  std::size_t wal_sizes;        // xlog_blcksz, and then xlog_seg_size
  std::size_t data_checksums;
  std::size_t crc;
};
constexpr ControlLayout layout_of_18{1800, 88, 224, 252, 292};
constexpr ControlLayout layout_of_19{1905, 96, 236, 268, 308};
constexpr std::array<ControlLayout, 4> control_layouts = {
    {{1300, 88, 224, 252, 288}, {1700, 88, 224, 252, 288}, layout_of_18, layout_of_19}};
constexpr std::uint32_t catalog_version_of_18 = 202506291;

constexpr std::array<std::string_view, 7> states = {"starting up",
                                                    "shut down",
                                                    "shut down in recovery",
                                                    "shutting down",
                                                    "in crash recovery",
                                                    "in archive recovery",
                                                    "in production"};

Result<std::string> read_bytes(const std::string& path) {
  const int fd = ::open(path.c_str(), O_RDONLY | O_CLOEXEC);
  if (fd < 0) {
    const auto code = errno == ENOENT ? errc::not_found : errc::denied;
    return Error(code, fmt::format("open {}: {}", path, std::strerror(errno)));
  }
  std::string bytes(8192, '\0');
  const auto got = ::read(fd, bytes.data(), bytes.size());
  const int problem = errno;
  ::close(fd);
  if (got < 0) return Error(errc::denied, fmt::format("read {}: {}", path, std::strerror(problem)));
  bytes.resize(static_cast<std::size_t>(got));
  return bytes;
}

}  // namespace

std::uint32_t crc32c(std::string_view bytes) noexcept {
  boost::crc_optimal<32, 0x1EDC6F41, 0xFFFFFFFF, 0xFFFFFFFF, true, true> crc;
  crc.process_bytes(bytes.data(), bytes.size());
  return crc.checksum();
}

Result<ControlData> parse_control_file(std::string_view bytes) {
  constexpr std::size_t size_min = 296;
  if (bytes.size() < size_min)
    return Error(errc::protocol, fmt::format("pg_control has only {} bytes", bytes.size()));
  const auto version = at<std::uint32_t>(bytes, 8);
  const auto layout = std::ranges::find(control_layouts, version, &ControlLayout::version);
  if (layout == control_layouts.end())
    return Error(
        errc::unsupported,
        fmt::format("pg_control has version {}, of a PostgreSQL that is not known here: 13 "
                    "to 19 are",
                    version));
  if (bytes.size() < layout->crc + 4 ||
      at<std::uint32_t>(bytes, layout->crc) != crc32c(bytes.substr(0, layout->crc)))
    return Error(errc::protocol, "pg_control has a wrong checksum");
  const auto state = at<std::uint32_t>(bytes, 16);
  if (state >= states.size())
    return Error(errc::protocol, fmt::format("pg_control has the unknown state {}", state));
  ControlData data;
  data.system_id = SystemId(std::to_string(at<std::uint64_t>(bytes, 0)));
  data.catalog_version = at<std::uint32_t>(bytes, 12);
  data.state = states.at(state);
  data.written = at<std::int64_t>(bytes, 24);
  data.checkpoint = Lsn{at<std::uint64_t>(bytes, 32)};
  data.redo = Lsn{at<std::uint64_t>(bytes, 40)};
  data.timeline = TimelineId{at<std::uint32_t>(bytes, 48)};

  const auto rest = bytes.substr(40 + layout->checkpoint_size);  // after the copy of the checkpoint
  data.min_recovery_point = Lsn{at<std::uint64_t>(rest, 8)};
  data.min_recovery_timeline = TimelineId{at<std::uint32_t>(rest, 16)};
  // From PostgreSQL 15 on, a stop during crash recovery leaves the state of a stopped standby, but no minimum recovery point.
  // The data files are still those of a crashed primary: they depend on all its WAL.
  if (data.shut_down_in_recovery() && data.min_recovery_point == Lsn{})
    data.state = "in crash recovery";
  data.backup_start = Lsn{at<std::uint64_t>(rest, 24)};
  data.minimal_wal = at<std::int32_t>(rest, 44) == 0;
  data.wal_log_hints = at<std::uint8_t>(rest, 48) != 0;
  data.max_connections = at<std::int32_t>(rest, 52);
  data.max_worker_processes = at<std::int32_t>(rest, 56);
  data.max_wal_senders = at<std::int32_t>(rest, 60);
  data.max_prepared_xacts = at<std::int32_t>(rest, 64);
  data.max_locks_per_xact = at<std::int32_t>(rest, 68);
  data.wal_block_size = at<std::uint32_t>(bytes, layout->wal_sizes);
  data.wal_segment_size = at<std::uint32_t>(bytes, layout->wal_sizes + 4);
  data.checksums = at<std::uint32_t>(bytes, layout->data_checksums) != 0;
  return data;
}

Result<ControlData> read_control_file(const std::string& data_dir) {
  // The server overwrites the file in place, so a read might get a mixture of old and new bytes.
  // The checksum shows this. Then read again.
  Result<ControlData> parsed = Error(errc::protocol);
  for (int attempt = 0; attempt < 5; ++attempt) {
    auto bytes = read_bytes(data_dir + "/global/pg_control");
    if (bytes.has_error()) return bytes.error();
    parsed = parse_control_file(*bytes);
    if (parsed.has_value() || !parsed.error().is(errc::protocol)) break;
  }
  if (parsed.has_error()) return parsed.error().in(data_dir + "/global/pg_control");
  return parsed;
}

Lsn checkpoint_record_end(const ControlData& data) noexcept {
  // A checkpoint record consists of the XLogRecord header, the short data header and CheckPoint.
  const auto& layout = data.catalog_version > catalog_version_of_18 ? layout_of_19 : layout_of_18;
  const std::uint64_t record = 24 + 2 + layout.checkpoint_size;
  constexpr std::uint64_t short_header = 24;
  constexpr std::uint64_t long_header = 40;
  if (data.wal_block_size == 0 || data.wal_segment_size == 0) return Lsn{};
  std::uint64_t position = to_int(data.checkpoint);
  if (position == 0) return Lsn{};
  std::uint64_t left = record;
  for (;;) {
    const std::uint64_t room = data.wal_block_size - position % data.wal_block_size;
    if (left <= room) {
      position += left;
      break;
    }
    left -= room;
    position += room;
    position += position % data.wal_segment_size == 0 ? long_header : short_header;
  }
  return Lsn{(position + 7) & ~std::uint64_t{7}};
}

}  // namespace spilo::pg
