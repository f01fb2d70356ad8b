#include "server/server_log.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <set>
#include <string_view>
#include <vector>

#include "base/files.hpp"
#include "core/lines.hpp"
#include "pg/base/command.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

// The first message of a start has the version of PostgreSQL. No translation changes this part of it.
constexpr std::string_view start_mark = ", compiled by ";
// PostgreSQL writes this between the severity and the text of a message, in all languages.
constexpr std::string_view after_severity = ":  ";

bool has(std::string_view text, std::string_view mark) {
  return text.contains(mark);
}

// Whether a line of an English log can give the reason for a failure. Not the refusals of clients, and
// not the hint that only names the logging collector's file.
bool is_telling(std::string_view line) {
  return !has(line, "FATAL:  the database system is ") &&
         (has(line, "FATAL") || has(line, "PANIC") || has(line, "ERROR") ||
          has(line, "could not") || (has(line, "HINT") && !has(line, "log output")));
}

// PostgreSQL quotes a command that has failed. The command can contain a secret, and each client of
// the REST interface sees these lines.
std::string_view without_command(std::string_view line) {
  for (const std::string_view mark : {"_command \"", "_command\": \"", " command was: "})
    if (const auto at = line.find(mark); at != line.npos)
      return line.substr(0, at + mark.size() - 2);
  return line;
}

// Commands such as restore_command write to the log, too, and their output can contain secrets. A
// text without any message in PostgreSQL's plain form stays whole, such as an error of the loader.
std::string messages_of_server(std::string_view text) {
  const bool has_messages = has(text, after_severity);
  std::string out;
  for (const auto line : split_lines(text)) {
    if (!has_messages || has(line, after_severity)) out.append(without_command(line)) += '\n';
  }
  return out;
}

// Returns the lines that give the reason for a failure: about 800 characters. Of a log in another
// language than English, these are the last lines. A repeated message counts once, because a long
// start refuses many clients.
std::string telling_lines(std::string_view text) {
  const bool english = has(text, "starting PostgreSQL") || has(text, "system is shut down");
  std::vector<std::string_view> lines;
  std::set<std::string_view> messages;
  for (const auto line : split_lines(text)) {
    const auto message = line.substr(has(line, after_severity) ? line.find(after_severity) : 0);
    if (!line.empty() && (!english || is_telling(line)) && messages.insert(message).second)
      lines.push_back(line);
  }
  if (!english) std::ranges::reverse(lines);
  std::string chosen;
  for (const auto line : lines) {
    if (chosen.size() >= 800) break;
    const auto separator = chosen.empty() ? "" : " | ";
    chosen = english ? fmt::format("{}{}{}", chosen, separator, line)
                     : fmt::format("{}{}{}", line, separator, chosen);
  }
  return chosen;
}

}  // namespace

// If the log can't be opened, for example because root created it, use another file. PostgreSQL
// must start nevertheless.
int ServerLog::open_file() {
  const auto open = [](const std::string& path) {
    // The log can be a named pipe. Without O_NONBLOCK, open() would block the agent until another
    // process reads the pipe.
    constexpr int how = O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC | O_NONBLOCK;
    return ::open(path.c_str(), how, 0600);
  };
  elsewhere_.clear();
  places_.refresh();
  const int usual = open(path());
  if (usual >= 0) return usual;
  const std::string problem = std::strerror(errno);
  elsewhere_ = places_.data_dir() + "/postgresql.log";
  int other = open(path());
  if (other < 0) {
    elsewhere_ = "/dev/null";
    other = ::fcntl(STDERR_FILENO, F_DUPFD_CLOEXEC, 3);
  }
  log_.error("the server's log {} can't be opened: {}; its messages go to {}",
             places_.log_file(),
             problem,
             elsewhere_ == "/dev/null" ? "the log of this agent" : elsewhere_);
  return other;
}

int ServerLog::open() {
  const int out = open_file();
  struct stat info{};
  begin_ = ::fstat(out, &info) == 0 ? static_cast<std::uint64_t>(info.st_size) : 0;
  started_at_s_ =
      std::chrono::floor<std::chrono::seconds>(clock_.wall_now()).time_since_epoch().count();
  return out;
}

std::string ServerLog::words() const {
  const auto text = read_file(path());
  const bool silent = text.has_error() || text->size() <= begin_;
  const auto messages = messages_of_server(silent ? "" : std::string_view(*text).substr(begin_));
  const auto own = telling_lines(messages);
  if (!has(own, "FATAL") && !has(own, "PANIC"))
    if (const auto collected = collected_words(); !collected.empty()) return collected;
  if (silent) return "nothing in " + path();
  if (!own.empty()) return own;
  const ProgramEnd words(0, messages);
  return words.last_words();
}

// Returns the file to which PostgreSQL's logging collector writes now. Empty: there is no collector.
std::string ServerLog::collected_file() const {
  const auto files = read_file(places_.data_dir() + "/current_logfiles");
  if (files.has_error()) return {};
  const auto name = files->substr(files->find(' ') + 1);
  return std::filesystem::path(places_.data_dir()) / name.substr(0, name.find('\n'));
}

// Returns the errors that the logging collector has written since the server was started.
std::string ServerLog::collected_words() const {
  const auto path = collected_file();
  struct stat info{};
  if (::stat(path.c_str(), &info) != 0 || info.st_mtim.tv_sec < started_at_s_) return {};
  // The collector may write all messages of a day to this file, so do not read the whole file.
  constexpr off_t of_one_start = 8192;
  std::ifstream file(path, std::ios::binary);
  file.seekg(std::max<off_t>(0, info.st_size - of_one_start));
  const std::string tail(std::istreambuf_iterator<char>(file), {});
  // The file can have messages of several starts. Only those of the latest start matter.
  const auto start = tail.rfind(start_mark);
  const auto begin = start == tail.npos ? 0 : tail.rfind('\n', start) + 1;
  return telling_lines(messages_of_server(std::string_view(tail).substr(begin)));
}

std::string ServerLog::current_file() const {
  const auto collected = collected_file();
  return collected.empty() ? path() : collected;
}

void ServerLog::forget_words_of_receiver() {
  forgotten_.file = current_file();
  forgotten_.size = size().value_or(0);
}

std::string ServerLog::last_words_of_receiver() const {
  const auto file = current_file();
  std::ifstream text_end(file, std::ios::binary | std::ios::ate);
  const std::streamoff end = text_end.tellg();
  auto passed = static_cast<std::streamoff>(forgotten_.size);
  if (file != forgotten_.file || passed > end) passed = 0;  // the log was rotated
  // A standby that can't replay its WAL writes about 100 KB a minute, and its clients cause
  // messages, too.
  constexpr std::streamoff enough = 4 << 20;
  text_end.seekg(std::max(passed, end - enough));
  std::string words;
  // In any language, the WAL receiver quotes an error of its upstream with that error's severity. The
  // receiver repeats its attempt every few seconds, so only one of the last lines counts.
  std::string quoted;
  int lines_left = 0;
  for (std::string line; std::getline(text_end, line);) {
    // An error from before the last start proves nothing: the data may have been replaced since.
    if (has(line, "started streaming WAL") || has(line, start_mark)) words = quoted = "";
    if (has(line, "FATAL") &&
        (has(line, "walreceiver") || has(line, "WAL stream") || has(line, "primary")))
      words = line.substr(line.find("FATAL"));
    if (const auto first = line.find(after_severity); first != line.rfind(after_severity)) {
      quoted = line.substr(first + after_severity.size());
      lines_left = 20;
    } else if (lines_left > 0 && --lines_left == 0) {
      quoted.clear();
    }
  }
  return words.empty() ? quoted : words;
}

std::optional<std::uintmax_t> ServerLog::size() const {
  std::error_code unknown;
  const auto bytes = std::filesystem::file_size(current_file(), unknown);
  if (unknown) return std::nullopt;
  return bytes;
}

// The server only appends to the file, so the agent can empty it while the server runs. The last 64
// MB are kept in a second file if there is enough space.
void ServerLog::keep_small() {
  constexpr off_t size_max = 64 << 20;
  struct stat info{};
  if (clock_.now() < looked_at_ + 1min || shortening_ || background_.closed()) return;
  looked_at_ = clock_.now();
  if (::stat(path().c_str(), &info) != 0 || info.st_size <= size_max) return;
  shortening_ = true;
  background_.spawn(shorten(), "keep the server's log small");
}

Async<void> ServerLog::shorten() {
  Command command("/bin/sh");
  command.arg("-c").arg("tail -c 67108864 \"$1\" >\"$1.1\" || rm -f \"$1.1\"");
  command.arg("sh").arg(path());
  co_await run_program(clock_, command, clock_.now() + 10min);
  // If PostgreSQL was started meanwhile, its messages begin in the emptied file.
  if (::truncate(path().c_str(), 0) == 0)
    begin_ = 0;
  else
    log_.warning("empty {}: {}", path(), std::strerror(errno));
  shortening_ = false;
  co_return Result<void>{};
}

}  // namespace spilo::pg
