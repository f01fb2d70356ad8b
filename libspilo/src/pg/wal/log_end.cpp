// Finds the end of a server's log in its WAL files, without asking the server.
//
// The header of each WAL page contains the page's own address. The flushed pages follow each other
// without a gap. So a binary search finds the last page that has the right address. That page might
// not have been flushed, or might contain the beginning of a record that was never completed. Then
// the result is higher than the end of the flushed log.
#include "wal/log_end.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <iterator>

#include "base/bytes.hpp"
#include "base/files.hpp"
#include "core/numbers.hpp"
#include "os/file_descriptor.hpp"
#include "wal/wal_files.hpp"

namespace spilo::pg {
namespace {

// Sizes and flags of XLogPageHeaderData and XLogRecord. They are the same in PostgreSQL 13 to 19.
constexpr std::size_t short_header = 24;
constexpr std::size_t long_header = 40;  // on the first page of a segment
constexpr std::size_t record_header = 24;
constexpr std::uint16_t begins_with_rest = 0x0001;
constexpr std::uint8_t switch_record = 0x40;  // a record of resource manager 0 (XLOG)

constexpr std::size_t aligned(std::size_t length) noexcept {
  return (length + 7) & ~std::size_t{7};
}

std::string read_at(const std::string& path, std::uint64_t offset, std::size_t length) {
  std::string bytes(length, '\0');
  const FileDescriptor file(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (!file) return {};
  const auto got = ::pread(file.get(), bytes.data(), length, static_cast<off_t>(offset));
  return got == static_cast<ssize_t>(length) ? bytes : std::string();
}

struct Segment {
  std::string path;
  std::uint64_t begin = 0;
  std::uint64_t page_size = 0;
  TimelineId timeline{};

  std::string read(std::uint64_t page, std::size_t length) const {
    return read_at(path, page * page_size, length);
  }
  // Whether this page was written since the segment file got its present name. PostgreSQL reuses
  // old segment files, and a page that is not overwritten yet has its earlier address.
  bool has_page(std::uint64_t page) const {
    const auto header = read(page, short_header);
    return !header.empty() && at<std::uint16_t>(header, 0) != 0 &&
           at<std::uint64_t>(header, 8) == begin + page * page_size;
  }
  // The last page that was written. The segment must have its first page.
  std::uint64_t last_page(std::uint64_t size) const {
    std::uint64_t page = 0;
    for (auto behind = size / page_size; behind - page > 1;) {
      const auto middle = page + (behind - page) / 2;
      (has_page(middle) ? page : behind) = middle;
    }
    return page;
  }
};

// `newer`: also the segments of timelines that are newer than the last one in pg_control.
std::vector<Segment> segments_of(const std::string& directory,
                                 const ControlData& control,
                                 bool newer = false) {
  const std::uint64_t size = control.wal_segment_size;
  const auto timeline = control.reached_timeline();
  const auto prefix = fmt::format("{:08X}", to_int(timeline));
  std::vector<Segment> out;
  for (const auto& name : names_in(directory)) {
    if (name.size() != 24 || (newer ? name < prefix : !name.starts_with(prefix))) continue;
    const auto line = first_number<std::uint32_t>(name.substr(0, 8), 16);
    const auto log = first_number<std::uint64_t>(name.substr(8, 8), 16);
    const auto number = first_number<std::uint64_t>(name.substr(16), 16);
    out.push_back({directory + "/" + name,
                   (log << 32) + number * size,
                   control.wal_block_size,
                   TimelineId{line}});
  }
  std::ranges::sort(out, {}, &Segment::begin);
  return out;
}

// Whether the record that ends with the first `rest` bytes of this page can be a switch to the next
// segment. A switch is only a header, so its length is at a known place on the previous page.
bool may_end_switch(const Segment& segment, std::uint64_t number, std::size_t rest) {
  if (rest >= record_header || rest != aligned(rest)) return false;
  if (number == 0) return true;
  const auto begin = number * segment.page_size - (record_header - rest);
  const auto length = read_at(segment.path, begin, sizeof(std::uint32_t));
  return length.empty() || at<std::uint32_t>(length, 0) == record_header;
}

// Returns the end of the last record that begins on this page.
std::uint64_t end_on_page(const Segment& segment, std::uint64_t number, std::uint64_t segment_end) {
  const auto begin = segment.begin + number * segment.page_size;
  const auto page = segment.read(number, segment.page_size);
  if (page.empty()) return begin + segment.page_size;
  std::size_t next = number == 0 ? long_header : short_header;
  if ((at<std::uint16_t>(page, 2) & begins_with_rest) != 0) {
    const auto rest = at<std::uint32_t>(page, 16);
    next += aligned(rest);
    // If no other record follows, this one might be a switch to the next segment.
    const bool is_last = next + sizeof(rest) > page.size() || at<std::uint32_t>(page, next) == 0;
    if (is_last && may_end_switch(segment, number, rest)) return segment_end;
  }
  for (std::uint64_t previous = 0; next < page.size();) {
    const auto length = at<std::uint32_t>(page, next);
    // A standby writes only the bytes that it receives. The rest of the page can have the records of
    // a reused file, which name another predecessor.
    const bool is_stale =
        previous != 0 && next + 16 <= page.size() && at<std::uint64_t>(page, next + 8) != previous;
    if (length < record_header || is_stale) return begin + next;
    previous = begin + next;
    const bool whole = next + record_header <= page.size();
    const bool switches = whole && at<std::uint8_t>(page, next + 17) == 0 &&
                          (at<std::uint8_t>(page, next + 16) & 0xF0) == switch_record;
    if (switches) return segment_end;  // the rest of the segment is unused
    next += aligned(length);
  }
  return begin + segment.page_size;
}

// The end of a timeline in the upstream's history.
struct Limit {
  ControlData control;  // with this timeline, for segments_of() and log_end()
  std::uint64_t end = 0;
};

std::vector<Limit> limits(const ControlData& control, const std::vector<TimelineEnd>& history) {
  std::vector<Limit> out;
  for (const auto& line : history) {
    if (line.timeline < control.reached_timeline()) continue;
    auto& limit = out.emplace_back();
    limit.control = control;
    limit.control.timeline = limit.control.min_recovery_timeline = line.timeline;
    limit.end = to_int(line.end);
  }
  return out;
}

// Replaces the bytes from `begin` on by zeros.
Result<void> clear_rest(const std::string& path, std::uint64_t begin, std::uint64_t size) {
  const FileDescriptor file(::open(path.c_str(), O_WRONLY | O_CLOEXEC));
  if (!file) return file_error("open", path);
  const auto from = static_cast<off_t>(begin);
  bool done = ::ftruncate(file.get(), from) == 0;
  if (done) errno = ::posix_fallocate(file.get(), from, static_cast<off_t>(size - begin));
  done = done && errno == 0 && ::fsync(file.get()) == 0;
  if (!done) return file_error("clear the end of", path);
  return {};
}

// Copies the pages that `own` lacks from `parent`, from page `first` up to the offset `shared`.
Result<void> copy_missing_pages(const Segment& parent,
                                const Segment& own,
                                std::uint64_t first,
                                std::uint64_t shared) {
  const FileDescriptor file(::open(own.path.c_str(), O_WRONLY | O_CLOEXEC));
  if (!file) return file_error("open", own.path);
  bool done = true;
  for (auto page = first; done && page * own.page_size < shared; ++page) {
    if (own.has_page(page)) continue;
    const auto offset = page * own.page_size;
    const auto bytes = parent.read(page, std::min(own.page_size, shared - offset));
    done = !bytes.empty() &&
           ::pwrite(file.get(), bytes.data(), bytes.size(), static_cast<off_t>(offset)) ==
               static_cast<ssize_t>(bytes.size());
  }
  done = done && ::fsync(file.get()) == 0;
  if (!done) return file_error("complete", own.path);
  return {};
}

}  // namespace

TimelineId newest_wal_timeline(const std::string& data_dir, const ControlData& control) {
  TimelineId newest{};
  for (const auto& segment : segments_of(data_dir + "/pg_wal", control, true))
    if (segment.timeline > newest &&
        segment.begin + control.wal_segment_size > to_int(control.checkpoint) &&
        segment.has_page(0))
      newest = segment.timeline;
  return newest;
}

Lsn log_end(const std::string& data_dir, const ControlData& control) {
  if (control.wal_segment_size == 0 || control.wal_block_size == 0) return Lsn{};
  const auto segments = segments_of(data_dir + "/pg_wal", control);
  const auto unwritten = std::ranges::partition_point(
      segments, [](const Segment& segment) { return segment.has_page(0); });
  if (unwritten == segments.begin()) return Lsn{};
  const auto& last = *std::prev(unwritten);
  const auto page = last.last_page(control.wal_segment_size);
  return Lsn{end_on_page(last, page, last.begin + control.wal_segment_size)};
}

Lsn padding_begin(const std::string& data_dir, const ControlData& control, LogPosition start) {
  const std::uint64_t size = control.wal_segment_size;
  const Segment segment{
      fmt::format(
          "{}/pg_wal/{:08X}{}", data_dir, to_int(start.timeline), segment_with(start.lsn, size)),
      to_int(start.lsn),
      control.wal_block_size};
  if (segment.has_page(size / segment.page_size - 1) || !segment.has_page(0)) return Lsn{};

  const auto page = segment.last_page(size);
  const auto end = segment.begin + size;
  if (end_on_page(segment, page, end) != end) return Lsn{};

  // The switch record ends with its checksum, and only zeros follow.
  const auto last = segment.read(page, segment.page_size).find_last_not_of('\0');
  if (last == std::string::npos) return Lsn{};
  return Lsn{segment.begin + page * segment.page_size + aligned(last + 1)};
}

bool log_goes_on(const std::string& data_dir, const ControlData& control, Lsn position) {
  const std::uint64_t size = control.wal_segment_size;
  if (size == 0 || control.wal_block_size == 0 || position == Lsn{}) return false;
  const auto next = (to_int(position) - 1) / size * size + size;
  return std::ranges::any_of(
      segments_of(data_dir + "/pg_wal", control, true),
      [&](const Segment& segment) { return segment.begin == next && segment.has_page(0); });
}

Lsn end_without_gap(const std::string& data_dir,
                    const ControlData& control,
                    Lsn replayed,
                    Lsn end) {
  const std::uint64_t size = control.wal_segment_size;
  if (size == 0) return end;
  // A restartpoint may have removed segments since `replayed` was read.
  const auto begin = to_int(std::max(replayed, control.checkpoint));
  std::uint64_t next = (begin + size - 1) / size * size;
  if (next >= to_int(end)) return end;
  for (const auto& segment : segments_of(data_dir + "/pg_wal", control, true))
    if (segment.begin == next) next += size;
  return std::min(end, Lsn{next});
}

bool has_next_record(const std::string& data_dir,
                     const ControlData& control,
                     Lsn replayed,
                     Lsn received) {
  const std::uint64_t size = control.wal_segment_size;
  const std::uint64_t page = control.wal_block_size;
  if (size == 0 || page == 0 || received <= replayed) return false;
  const auto segments = segments_of(data_dir + "/pg_wal", control, true);
  // An invalid page reads as zeros. The upstream sends such pages after a segment switch.
  const auto read = [&](std::uint64_t position, std::size_t length) {
    std::string bytes;
    TimelineId newest{};
    for (const auto& segment : segments) {
      if (segment.begin != position / size * size || segment.timeline < newest) continue;
      auto found = read_at(segment.path, position % size, length);
      if (segment.has_page(position % size / page)) {
        bytes = std::move(found);
        newest = segment.timeline;
      } else if (bytes.empty()) {
        bytes.assign(found.size(), '\0');
      }
    }
    return bytes;
  };
  const auto after_header = [&](std::uint64_t position) {
    if (position % page != 0) return position;
    return position + (position % size == 0 ? long_header : short_header);
  };
  auto next = after_header(to_int(replayed));
  const auto header = read(next, std::min<std::size_t>(record_header, page - next % page));
  if (header.empty() || next >= to_int(received)) return false;
  std::uint64_t rest = at<std::uint32_t>(header, 0);
  // A record has at most 1 GB, and its header has the position of the record before it.
  constexpr std::uint64_t distance_max = std::uint64_t{2} << 30;
  const bool linked = header.size() < 16 || next - at<std::uint64_t>(header, 8) < distance_max;
  if (rest < record_header || !linked) return true;
  // Follow the record to its end, or to the last page that was received.
  for (;;) {
    const auto room = page - next % page;
    if (rest <= room) return next + rest <= to_int(received);
    if (next + room >= to_int(received)) break;
    rest -= room;
    next = after_header(next + room);
  }
  if (next / page == to_int(replayed) / page) return false;
  const auto last = read(next / page * page, short_header);
  return !last.empty() && ((at<std::uint16_t>(last, 2) & begins_with_rest) == 0 ||
                           at<std::uint32_t>(last, 16) != rest);
}

bool log_goes_past(const std::string& data_dir,
                   const ControlData& control,
                   const std::vector<TimelineEnd>& history) {
  return std::ranges::any_of(limits(control, history), [&](const Limit& limit) {
    return to_int(log_end(data_dir, limit.control)) > limit.end;
  });
}

Result<void> trim_log(const std::string& data_dir,
                      const ControlData& control,
                      const std::vector<TimelineEnd>& history) {
  const std::uint64_t size = control.wal_segment_size;
  for (const auto& limit : limits(control, history)) {
    auto segments = segments_of(data_dir + "/pg_wal", limit.control);
    std::ranges::reverse(segments);
    for (const auto& segment : segments) {
      if (segment.begin >= limit.end) {
        if (::unlink(segment.path.c_str()) != 0) return file_error("remove", segment.path);
      } else if (segment.begin + size > limit.end) {
        const auto cleared = clear_rest(segment.path, limit.end - segment.begin, size);
        if (cleared.has_error()) return cleared.error();
      }
    }
  }
  sync_directory(data_dir + "/pg_wal");
  return {};
}

bool has_split_record(const std::string& data_dir,
                      const ControlData& control,
                      const std::vector<TimelineEnd>& history,
                      TimelineId timeline,
                      Lsn replayed) {
  const std::uint64_t size = control.wal_segment_size;
  if (size == 0) return false;
  return std::ranges::any_of(limits(control, history), [&](const Limit& limit) {
    const bool passed = timeline > limit.control.timeline && to_int(replayed) > limit.end;
    return !passed && to_int(log_end(data_dir, limit.control)) / size > limit.end / size;
  });
}

bool is_left_segment(const std::string& path,
                     const ControlData& control,
                     const std::vector<TimelineEnd>& history) {
  const std::uint64_t size = control.wal_segment_size;
  if (size == 0) return false;
  return std::ranges::any_of(limits(control, history), [&](const Limit& limit) {
    return Segment{path, limit.end / size * size, control.wal_block_size}.has_page(0);
  });
}

std::function<Result<void>()> first_segment_repair(const std::string& data_dir,
                                                   const ControlData& control,
                                                   TimelineId timeline,
                                                   bool may_have_gaps) {
  const std::uint64_t size = control.wal_segment_size;
  const std::uint64_t page_size = control.wal_block_size;
  const auto history = read_history(data_dir, timeline);
  if (history.empty() || size == 0 || page_size == 0) return {};
  const Lsn began = history.back().end;
  const std::uint64_t shared = to_int(began) % size;  // the bytes that both files have in common
  if (shared == 0) return {};
  const auto segment_of = [&](TimelineId line) {
    return Segment{
        fmt::format("{}/pg_wal/{:08X}{}", data_dir, to_int(line), segment_with(began, size)),
        to_int(began) - shared,
        page_size};
  };
  const auto parent = segment_of(history.back().timeline);
  const auto own = segment_of(timeline);
  const auto last = (shared - 1) / page_size;
  if (!parent.has_page(last) || !exists(own.path)) return {};
  std::uint64_t first = 0;  // the first page that is missing
  if (!may_have_gaps && own.has_page(last)) return {};
  while (first <= last && own.has_page(first)) ++first;
  if (first > last) return {};
  return [=] { return copy_missing_pages(parent, own, first, shared); };
}

}  // namespace spilo::pg
