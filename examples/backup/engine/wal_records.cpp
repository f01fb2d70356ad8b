#include "backup/engine/wal_records.hpp"

#include <algorithm>
#include <cstring>
#include <fstream>

namespace backup {
namespace {

// The offsets in this file are those of PostgreSQL's xlog_internal.h, xlogrecord.h and xact.h.
template <class T>
T wal_field(std::string_view bytes, std::size_t offset) {
  T out{};
  if (offset + sizeof out <= bytes.size()) std::memcpy(&out, bytes.data() + offset, sizeof out);
  return out;
}

struct RecordKind {
  explicit RecordKind(std::string_view record)
      : info(wal_field<std::uint8_t>(record, 16)), manager(wal_field<std::uint8_t>(record, 17)) {}

  bool is_of_wal(int kind) const { return manager == 0 && (info & 0xF0) == kind; }
  bool ends_or_prepares() const { return manager == 1 && (info & 0x70) <= 0x40; }
  bool prepares() const { return manager == 1 && (info & 0x70) == 0x10; }

  int info, manager;
};

// Returns the data of a record that refers to no page.
std::string_view main_data(std::string_view record) {
  constexpr int top_xid = 252, origin = 253, long_data = 254;
  std::size_t at = 24;
  if (wal_field<std::uint8_t>(record, at) == origin) at += 3;
  if (wal_field<std::uint8_t>(record, at) == top_xid) at += 5;
  at += wal_field<std::uint8_t>(record, at) == long_data ? 5U : 2U;
  return record.substr(std::min(at, record.size()));
}

class RecordReader {
 public:
  explicit RecordReader(const std::function<bool(const WalRecord&)>& visit) : visit_(visit) {}

  bool has_ended() const { return has_ended_; }

  void read_segment(const std::string& path) {
    std::ifstream file(path, std::ios::binary);
    std::string page(long_header, '\0');
    file.read(page.data(), long_header).seekg(0);
    auto address = wal_field<std::uint64_t>(page, 8);
    page.resize(std::clamp(wal_field<std::uint32_t>(page, 36), 1U << 10, 1U << 16));
    // The pages after the end of the WAL are empty, or those of a recycled file.
    while (!has_ended_ && file.read(page.data(), std::ssize(page)) &&
           wal_field<std::uint64_t>(page, 8) == address) {
      read_page(page, address);
      address += page.size();
    }
  }

 private:
  static constexpr std::size_t short_header = 24, long_header = 40, needed_bytes = 128;

  void read_page(std::string_view page, std::uint64_t address) {
    constexpr int continues_record = 1, has_long_header = 2;
    const int flags = wal_field<std::uint16_t>(page, 2);
    auto at = (flags & has_long_header) != 0 ? long_header : short_header;
    // After a crash, PostgreSQL abandons a record whose rest was not written.
    std::size_t left = (flags & continues_record) != 0 ? wal_field<std::uint32_t>(page, 16) : 0;
    while (at < page.size() && !has_ended_) {
      if (left == 0) {
        left = wal_field<std::uint32_t>(page, at);
        if (left == 0) return;
        start_ = address + at;
        record_.clear();
      }
      const auto piece = page.substr(at, left);
      if (record_.size() < needed_bytes || RecordKind(record_).ends_or_prepares()) record_ += piece;
      left -= piece.size();
      at += (piece.size() + 7) / 8 * 8;
      if (left == 0 && start_ != 0) end_record();
    }
  }

  void end_record() {
    const bool is_broken = previous_ != 0 && wal_field<std::uint64_t>(record_, 8) != previous_;
    previous_ = start_;
    has_ended_ = is_broken || !visit_({start_, record_});
  }

  const std::function<bool(const WalRecord&)>& visit_;
  std::string record_;
  std::uint64_t start_ = 0, previous_ = 0;  // 0: the record began before the first segment
  bool has_ended_ = false;
};

}  // namespace

std::optional<CommitTime> WalRecord::time() const {
  constexpr int end_of_recovery = 0x90;
  const RecordKind kind(bytes);
  if (!kind.ends_or_prepares() && !kind.is_of_wal(end_of_recovery)) return {};
  constexpr std::chrono::sys_days epoch = std::chrono::year(2000) / 1 / 1;
  return epoch + std::chrono::microseconds(
                     wal_field<std::int64_t>(main_data(bytes), kind.prepares() ? 16 : 0));
}

bool WalRecord::ends_transaction(std::uint32_t xid, int major) const {
  constexpr int has_parts = 0x80;
  constexpr unsigned database = 1, children = 2, files = 4, messages = 8, prepared = 16,
                     statistics = 256;
  const RecordKind kind(bytes);
  if (!kind.ends_or_prepares() || kind.prepares()) return false;
  if (wal_field<std::uint32_t>(bytes, 4) == xid) return true;

  const auto data = main_data(bytes);
  const auto parts = (kind.info & has_parts) != 0 ? wal_field<std::uint32_t>(data, 8) : 0;
  std::size_t at = (parts & database) != 0 ? 20 : 12;
  const auto next_list = [&](unsigned part, std::size_t item_size) {
    if ((parts & part) == 0) return std::string_view();
    const auto list =
        data.substr(std::min(at + 4, data.size()), wal_field<std::uint32_t>(data, at) * item_size);
    at += 4 + list.size();
    return list;
  };
  for (auto list = next_list(children, 4); list.size() >= 4; list.remove_prefix(4))
    if (wal_field<std::uint32_t>(list, 0) == xid) return true;
  next_list(files, 12);
  next_list(statistics, major >= 18 ? 16 : 12);
  next_list(messages, 16);
  return (parts & prepared) != 0 && wal_field<std::uint32_t>(data, at) == xid;
}

bool WalRecord::is_restore_point(std::string_view name) const {
  constexpr int restore_point = 0x70;
  if (!RecordKind(bytes).is_of_wal(restore_point)) return false;
  const auto data = main_data(bytes);
  const auto text = data.substr(std::min<std::size_t>(8, data.size()));
  return text.substr(0, text.find('\0')) == name;
}

bool read_records(std::span<const std::string> segments,
                  const FetchSegment& fetch,
                  const std::function<bool(const WalRecord&)>& visit) {
  RecordReader reader(visit);
  for (const auto& name : segments)
    if (!reader.has_ended()) reader.read_segment(fetch(name));
  return !reader.has_ended();
}

std::vector<std::string> segments_on(const Archive& archive,
                                     const Route& route,
                                     std::uint64_t size,
                                     std::string* missing) {
  const auto history = archive.histories.find(route.timeline);
  const auto forks =
      history == archive.histories.end() ? std::vector<Fork>() : history->second.forks;
  std::vector<std::string> out;
  for (auto number = number_of_segment(route.backup.first_wal, size);; ++number) {
    auto timeline = route.timeline;
    for (auto fork = forks.rbegin(); fork != forks.rend() && number < fork->lsn / size; ++fork)
      timeline = fork->parent;
    auto name = name_of_segment(timeline, number, size);
    if (missing != nullptr) *missing = name;
    if (!archive.segments.contains(name)) return out;
    out.push_back(std::move(name));
  }
}

}  // namespace backup
