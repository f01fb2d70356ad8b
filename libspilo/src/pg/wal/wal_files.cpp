#include "wal/wal_files.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <filesystem>
#include <set>
#include <string_view>
#include <vector>

#include "base/files.hpp"
#include "pg/wal/history_file.hpp"

namespace spilo::pg {

std::string segment_with(Lsn position, std::uint64_t segment_size) {
  const auto segment = to_int(position) / segment_size;
  const auto per_log = 0x1'0000'0000U / segment_size;
  return fmt::format("{:08X}{:08X}", segment / per_log, segment % per_log);
}

std::string segment_name(TimelineId timeline, Lsn position, std::uint64_t segment_size) {
  return fmt::format("{:08X}{}", to_int(timeline), segment_with(position, segment_size));
}

std::string history_path(const std::string& data_dir, TimelineId timeline) {
  return fmt::format("{}/pg_wal/{:08X}.history", data_dir, to_int(timeline));
}

std::vector<TimelineEnd> read_history(const std::string& data_dir, TimelineId timeline) {
  const auto text = read_file(history_path(data_dir, timeline));
  return text.has_value() ? parse_timeline_history(*text) : std::vector<TimelineEnd>();
}

// PostgreSQL sends the last segment of a timeline only from the file of the next timeline. If that timeline also
// ends in this segment, a promotion with archive_mode has renamed its file to NAME.partial.
std::string sent_file(Lsn position,
                      std::uint64_t segment_size,
                      const std::vector<TimelineEnd>& history) {
  const auto segment = segment_with(position, segment_size);
  const auto line =
      std::ranges::find_if(history, [&](const TimelineEnd& one) { return position < one.end; });
  if (history.end() - line < 2 || segment_with(line[1].end, segment_size) != segment)
    return segment;
  return fmt::format("{:08X}{}", to_int(line[1].timeline), segment);
}

std::string archive_command_for(std::string_view pattern,
                                const std::string& file,
                                std::string_view path) {
  // %r is the oldest segment that the archive must keep. These zeros stand for all segments.
  const std::string all(24, '0');
  std::string out;
  for (std::size_t i = 0; i < pattern.size(); ++i) {
    const char next = pattern[i] == '%' && i + 1 < pattern.size() ? pattern[i + 1] : '\0';
    if (next == 'p') out += path;
    if (next == 'f') out += file;
    if (next == 'r') out += all;
    if (next == '%') out += '%';
    if (next == 'p' || next == 'f' || next == 'r' || next == '%') {
      ++i;
    } else {
      out += pattern[i];
    }
  }
  return out;
}

std::optional<Lsn> gap_in_wal(const std::string& data_dir, Lsn begin, const ControlData& control) {
  const auto names = names_in(data_dir + "/pg_wal");
  const std::set<std::string> present(names.begin(), names.end());
  const auto newest = control.min_recovery_timeline;
  const auto lines = read_history(data_dir, newest);
  const std::uint64_t size = control.wal_segment_size;
  const auto end = to_int(control.min_recovery_point);
  for (auto at = to_int(begin) / size * size; at < end; at += size) {
    // A segment in which a timeline began is also complete under the number of that timeline.
    const Lsn last{std::min(at + size, end) - 1};
    const auto line =
        std::ranges::find_if(lines, [&](const TimelineEnd& one) { return last < one.end; });
    const auto timeline = line == lines.end() ? newest : line->timeline;
    if (!present.contains(segment_name(timeline, Lsn{at}, size))) return Lsn{at};
  }
  return {};
}

namespace {

// Returns the position in backup_label at which the recovery begins. Empty: there is no such file.
std::optional<Lsn> start_of_backup(const std::string& data_dir) {
  constexpr std::string_view mark = "START WAL LOCATION: ";
  const auto label = read_file(data_dir + "/backup_label");
  if (label.has_error() || !label->starts_with(mark)) return {};
  return parse_lsn(label->substr(mark.size(), label->find(' ', mark.size()) - mark.size()));
}

}  // namespace

std::optional<Lsn> gap_after_rewind(const std::string& data_dir) {
  const auto control = read_control_file(data_dir);
  const auto begin = start_of_backup(data_dir);
  if (control.has_error() || !begin) return {};
  return gap_in_wal(data_dir, *begin, *control);
}

std::optional<Lsn> gap_before_start(const std::string& data_dir) {
  const auto control = read_control_file(data_dir);
  if (control.has_error()) return {};
  const auto backup = start_of_backup(data_dir);
  if (!backup && !control->was_in_recovery()) return {};
  const auto begin = backup.value_or(control->redo);
  if (!has_wal(data_dir, begin)) return begin;
  return gap_in_wal(data_dir, begin, *control);
}

bool has_wal(const std::string& data_dir, Lsn from) {
  const auto control = read_control_file(data_dir);
  if (control.has_error()) return false;
  const auto end = segment_with(from, control->wal_segment_size);
  std::error_code ignored;
  for (const auto& entry : std::filesystem::directory_iterator(data_dir + "/pg_wal", ignored))
    if (const auto name = entry.path().filename().string();
        name.size() == 24 && name.ends_with(end))
      return true;
  return false;
}

}  // namespace spilo::pg
