#include "common/backup/last_commit.hpp"

#include <algorithm>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <string_view>
#include <vector>

#include "spilo/core/ids.hpp"

namespace appliance {
namespace {

// The offsets in this file are those of PostgreSQL's xlog_internal.h, xlogrecord.h and xact.h.
template <class T>
T wal_field(std::string_view bytes, std::size_t offset) {
  T out{};
  if (offset + sizeof out <= bytes.size()) std::memcpy(&out, bytes.data() + offset, sizeof out);
  return out;
}

// Returns the time of a record that ends or prepares a transaction, or that promotes a standby.
std::optional<CommitTime> time_of_record(std::string_view record) {
  constexpr int of_wal = 0, of_transaction = 1;
  constexpr int end_of_recovery = 0x90, prepare = 0x10, abort_prepared = 0x40;
  const int info = wal_field<std::uint8_t>(record, 16);
  const int manager = wal_field<std::uint8_t>(record, 17);
  const bool ends = manager == of_transaction && (info & 0x70) <= abort_prepared;
  if (!ends && !(manager == of_wal && (info & 0xF0) == end_of_recovery)) return {};

  constexpr int top_xid = 252, origin = 253, long_data = 254;
  std::size_t at = 24;
  if (wal_field<std::uint8_t>(record, at) == origin) at += 3;
  if (wal_field<std::uint8_t>(record, at) == top_xid) at += 5;
  at += wal_field<std::uint8_t>(record, at) == long_data ? 5U : 2U;
  if (ends && (info & 0x70) == prepare) at += 16;
  constexpr std::chrono::sys_days epoch = std::chrono::year(2000) / 1 / 1;
  return epoch + std::chrono::microseconds(wal_field<std::int64_t>(record, at));
}

// Reads consecutive segments, up to the first record with a time after the target.
class CommitSearch {
 public:
  explicit CommitSearch(CommitTime target) : target_(target) {}

  std::optional<std::uint64_t> last_before, first_after;  // the starts of these records
  bool has_ended() const { return first_after || is_broken_; }

  void read_segment(const std::string& path) {
    std::ifstream file(path, std::ios::binary);
    std::string page(long_header, '\0');
    file.read(page.data(), long_header).seekg(0);
    auto address = wal_field<std::uint64_t>(page, 8);
    page.resize(std::clamp(wal_field<std::uint32_t>(page, 36), 1U << 10, 1U << 16));
    // The pages after the end of the WAL are empty, or those of a recycled file.
    while (!has_ended() && file.read(page.data(), std::ssize(page)) &&
           wal_field<std::uint64_t>(page, 8) == address) {
      read_page(page, address);
      address += page.size();
    }
  }

 private:
  static constexpr std::size_t short_header = 24, long_header = 40, needed_bytes = 64;

  void read_page(std::string_view page, std::uint64_t address) {
    constexpr int continues_record = 1, has_long_header = 2;
    const int flags = wal_field<std::uint16_t>(page, 2);
    auto at = (flags & has_long_header) != 0 ? long_header : short_header;
    // After a crash, PostgreSQL abandons a record whose rest was not written.
    std::size_t left = (flags & continues_record) != 0 ? wal_field<std::uint32_t>(page, 16) : 0;
    while (at < page.size() && !has_ended()) {
      if (left == 0) {
        left = wal_field<std::uint32_t>(page, at);
        if (left == 0) return;
        start_ = address + at;
        record_.clear();
      }
      const auto piece = page.substr(at, left);
      record_ += piece.substr(0, needed_bytes - record_.size());
      left -= piece.size();
      at += (piece.size() + 7) / 8 * 8;
      if (left == 0 && start_ != 0) end_record();
    }
  }

  void end_record() {
    is_broken_ = previous_ != 0 && wal_field<std::uint64_t>(record_, 8) != previous_;
    previous_ = start_;
    if (const auto time = time_of_record(record_); time && !is_broken_)
      (*time > target_ ? first_after : last_before) = start_;
  }

  CommitTime target_;
  std::string record_;                      // its first bytes
  std::uint64_t start_ = 0, previous_ = 0;  // 0: the record began before the first segment
  bool is_broken_ = false;
};

// Returns the segments that a recovery reads, up to the first missing one.
std::vector<std::string> segments_on(const Archive& archive,
                                     const Route& route,
                                     std::uint64_t size) {
  const auto history = archive.histories.find(route.timeline);
  const auto forks =
      history == archive.histories.end() ? std::vector<Fork>() : history->second.forks;
  std::vector<std::string> out;
  for (auto number = number_of_segment(route.backup.first_wal, size);; ++number) {
    auto timeline = route.timeline;
    for (auto fork = forks.rbegin(); fork != forks.rend() && number < fork->lsn / size; ++fork)
      timeline = fork->parent;
    auto name = name_of_segment(timeline, number, size);
    if (!archive.segments.contains(name)) return out;
    out.push_back(std::move(name));
  }
}

}  // namespace

std::optional<std::uint64_t> position_after_last_commit(
    const Archive& archive,
    const Route& route,
    CommitTime target,
    const std::function<std::string(const std::string&)>& fetch) {
  const auto backup_end = spilo::parse_lsn(route.backup.stop_lsn);
  if (!backup_end || !archive.segments.contains(route.backup.first_wal)) return {};
  const auto size = std::filesystem::file_size(fetch(route.backup.first_wal));
  const auto names = segments_on(archive, route, size);

  // The times of the files only save downloads. The search goes back until it finds an earlier commit.
  const auto later = std::ranges::find_if(names, [&](const std::string& name) {
    const auto time = archive.archived.find(name);
    return time == archive.archived.end() ||
           std::chrono::sys_seconds(std::chrono::seconds(time->second)) >= target;
  });
  auto first = static_cast<std::size_t>(later - names.begin());
  for (std::size_t step = 1;; step *= 2) {
    first -= std::min(first, step);
    CommitSearch search(target);
    for (auto at = first; at < names.size() && !search.has_ended(); ++at)
      search.read_segment(fetch(names[at]));
    if (!search.last_before && first > 0) continue;

    if (search.first_after.value_or(0) < to_int(*backup_end)) return {};
    return std::max(search.last_before.value_or(0) + 1, to_int(*backup_end));
  }
}

}  // namespace appliance
