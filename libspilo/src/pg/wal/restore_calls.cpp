#include "wal/restore_calls.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <cctype>

#include "base/files.hpp"
#include "core/numbers.hpp"
#include "model/shell_word.hpp"
#include "pg/base/command.hpp"
#include "server/postmaster.hpp"
#include "wal/archive_misses.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

// Whether `word` stands in `text` as a whole word, with white space after it.
bool has_command_word(const std::string& text, std::string_view word) {
  const auto letter = [&](std::size_t at) { return static_cast<unsigned char>(text[at]); };
  for (auto at = text.find(word); at != text.npos; at = text.find(word, at + 1)) {
    const bool begins = at == 0 || (!std::isalnum(letter(at - 1)) && letter(at - 1) != '_');
    if (begins && std::isspace(letter(at + word.size()))) return true;
  }
  return false;
}

// `exec` or `trap` would remove the checks from the shell, so a command with one of them runs in a subshell.
// Other commands do not, because end_long_restore() would end the subshell before it has tried an alternative.
std::string in_subshell_if_needed(const std::string& command) {
  if (!has_command_word(command, "exec") && !has_command_word(command, "trap")) return command;
  return "(eval " + shell_word(command) + ")";
}

}  // namespace

std::string checked_restore_command(const std::string& restore_command) {
  // cmp prints "A B differ: char N, line L", or nothing if it finds no difference up to the end of a
  // file. A restored segment ends before ours if it has only zeros from N to the end of that page.
  // Later pages do not count, because a copy of a recycled segment has old WAL there.
  return skip_known_miss() +
         "spilo_dir=$PWD; trap 'status=$?; [ $status -gt 128 ] && exit 1; cd \"$spilo_dir\"; "
         "[ $status = 0 ] || " +
         note_failed_call() +
         "; "
         "[ $status = 0 ] && set -- $(LC_ALL=C cmp %p pg_wal/%f 2>/dev/null) && [ $# = 7 ] && "
         "n=${5%%,} && [ -z \"$(tail -c +$n %p 2>/dev/null | head -c $((8192 - (n - 1) %% 8192)) | "
         "cmp - /dev/zero 2>/dev/null)\" ] && exit 1; "
         "exit $status' EXIT; " +
         fmt::format("case %f in *.history) [ -s pg_wal/%f ] || [ -e {} ] && exit 1;; esac; ",
                     own_wal_first_file) +
         in_subshell_if_needed(restore_command);
}

bool is_checked(std::string_view restore_command) {
  return restore_command.contains(checked_restore_command(""));
}

std::string restore_command_for_standby(const std::string& restore_command) {
  // If next_timeline_file is missing, all files are found: G comes after all hexadecimal digits.
  return checked_restore_command(
      std::string("case %f in *.history) next=; { read next <") + next_timeline_file +
      "; } 2>/dev/null; [ %f \\< \"${next:-G}\" ] || exit 1;; esac; " + restore_command);
}

std::string without_left_segments(const std::string& restore_command, std::uint32_t segment_bytes) {
  // A line of a history file begins with a timeline and its end, for example "7 0/2304A080".
  // The mark of a skipped timeline number has the position 0/1.
  return fmt::format(
      "set -- $(grep -hsw ^$((0x$(printf %%.8s %f))) pg_wal/*.history | grep -vw 0/1 | tail -n 1 | "
      "tr / ' '); "
      "[ $# -gt 2 ] && [ %f = $(printf %%08X $1 0x$2 $((0x$3 / {}))) ] && exit 1; {}",
      segment_bytes,
      restore_command);
}

std::string limited_restore_command(const std::string& restore_command, TimelineId first_hidden) {
  // The name of a WAL file begins with the number of its timeline.
  return fmt::format("[ %f \\< {:08X} ] || [ ! -e {} ] || exit 1; {}",
                     to_int(first_hidden),
                     foreign_history_file,
                     checked_restore_command(restore_command));
}

TimelineId first_hidden_by(std::string_view restore_command) {
  constexpr std::string_view begin = "[ %f \\< ";
  if (!restore_command.starts_with(begin)) return {};
  return TimelineId{first_number<std::uint32_t>(restore_command.substr(begin.size()), 16)};
}

bool end_long_restore(pid_t startup_process, Duration limit, TimePoint now) {
  bool ended = false;
  for (const auto shell : children_of(startup_process)) {
    // Leave the shell alone: it tells PostgreSQL that the file is missing. If restore_command has an
    // alternative for a program that fails, the shell runs that now.
    for (const auto program : children_of(shell)) {
      if (now - limit < start_of(program)) continue;
      kill_session(program);
      ended = true;
    }
  }
  return ended;
}

bool RepeatedCalls::asks_again(pid_t startup_process) {
  // A long replay asks for many segments, so limit the memory.
  if (startup_process != startup_process_ || shells_.size() > 1000) *this = RepeatedCalls();
  startup_process_ = startup_process;
  const auto running = children_of(startup_process);
  for (const auto shell : running) {
    // %p is RECOVERYXLOG for a segment, and RECOVERYHISTORY for a history file.
    const auto words = read_file(fmt::format("/proc/{}/cmdline", shell));
    if (words.has_error() || !words->contains("/RECOVERY")) continue;
    auto& shells = shells_[*words];
    // PostgreSQL also repeats a successful call for a history file.
    if (!words->contains("RECOVERYXLOG")) continue;
    if (shells.size() < 4) shells.insert(shell);
    repeats_ = shells.size() >= 4;
  }
  return repeats_ && !running.empty();
}

bool ArchiveEnd::is_reached(pid_t startup_process, bool replays, TimePoint now) {
  const auto files = calls_.files();
  const bool repeats = calls_.asks_again(startup_process);
  // A call for another file counts as progress. PostgreSQL reads ahead, so it can restore many nearly
  // empty segments before it replays the first one. It also asks for the history of each newer timeline.
  if (calls_.files() > files) {
    moved_at_ = std::max(moved_at_, now);
    idle_needed_ = std::max<Duration>(idle_needed_, 1s);
  }
  // The only child of a startup process is restore_command.
  if (!replays && children_of(startup_process).empty()) idle_needed_ -= step;
  return repeats || idle_needed_ < Duration{};
}

void ArchiveEnd::expect_replay() {
  idle_needed_ = 2s;  // the startup process can need a second to notice the end of a session
  calls_ = {};
}

bool ArchiveEnd::stands_still(TimePoint now) const noexcept {
  return now >= moved_at_ + 30s;
}

}  // namespace spilo::pg
