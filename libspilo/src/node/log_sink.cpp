#include "spilo/node/log_sink.hpp"

#include <fcntl.h>
#include <fmt/chrono.h>
#include <fmt/format.h>
#include <poll.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <chrono>
#include <cstdio>
#include <cstring>
#include <ctime>
#include <optional>
#include <system_error>
#include <thread>
#include <utility>

#include "os/file_descriptor.hpp"
#include "spilo/core/json.hpp"

namespace spilo {
namespace {

std::string timestamp(std::int64_t at, const std::string& format) {
  const auto seconds = static_cast<std::time_t>(at / 1000);
  std::tm local{};
  ::localtime_r(&seconds, &local);
  if (!format.empty()) {
    std::array<char, 256> text{};
    return std::string(text.data(),
                       std::strftime(text.data(), text.size(), format.c_str(), &local));
  }
  return fmt::format("{:%Y-%m-%d %H:%M:%S},{:03}", local, at % 1000);
}

// Puts a message on one line, so that text from a server or a client can't forge a log line.
std::string on_one_line(std::string_view message) {
  std::string out(message);
  while (!out.empty() && (out.back() == '\n' || out.back() == '\r')) out.pop_back();
  for (char& c : out)
    if (static_cast<unsigned char>(c) < 0x20) c = ' ';
  return out;
}

// Writes the whole text. False if that failed; errno has the reason.
bool write_all(int fd, std::string_view text) noexcept {
  while (!text.empty()) {
    const auto n = ::write(fd, text.data(), text.size());
    if (n < 0 && errno == EINTR) continue;
    if (n <= 0) return false;
    text.remove_prefix(static_cast<std::size_t>(n));
  }
  return true;
}

std::int64_t milliseconds_now() {
  return std::chrono::duration_cast<std::chrono::milliseconds>(
             std::chrono::system_clock::now().time_since_epoch())
      .count();
}
const std::int64_t started = milliseconds_now();

struct Record {
  const config::LogOptions& options;
  LogLevel level;
  const std::string& message;
  std::int64_t at;

  std::string attribute(std::string_view name) const {
    if (name == "message") return message;
    if (name == "levelname") return std::string(to_text(level));
    if (name == "asctime") return timestamp(at, options.dateformat);
    if (name == "msecs") return fmt::format("{:03}", at % 1000);
    if (name == "levelno") return std::to_string(10 * (static_cast<int>(level) + 1));
    if (name == "created") return fmt::format("{}.{:03}", at / 1000, at % 1000);
    if (name == "process" || name == "thread") return std::to_string(::getpid());
    if (name == "lineno") return "0";
    if (name == "relativeCreated") return std::to_string(at - started);
    for (const char* source : {"name",
                               "processName",
                               "threadName",
                               "taskName",
                               "pathname",
                               "filename",
                               "module",
                               "funcName"})
      if (name == source) return "spilod";
    return {};
  }
};

// Formats a log line as Python does. An item such as "%(levelname)-8s" consists of a name, a width,
// and a letter for the type. A minus before the width aligns the text to the left.
std::string plain_line(const Record& record) {
  std::string out;
  std::string_view rest = record.options.format;
  for (;;) {
    const auto begin = rest.find('%');
    out += rest.substr(0, begin);
    if (begin == rest.npos) return out;
    rest.remove_prefix(begin + 1);
    const auto end = rest.starts_with('(') ? rest.find(')') : rest.npos;
    if (end == rest.npos) {  // "%%", or an unknown format
      out += '%';
      if (rest.starts_with('%')) rest.remove_prefix(1);
      continue;
    }
    const auto value = record.attribute(rest.substr(1, end - 1));
    rest.remove_prefix(end + 1);
    const bool left = rest.starts_with('-');
    std::size_t width = 0;
    while (!rest.empty() && std::string_view("-+ 0123456789.").contains(rest.front())) {
      if (rest.front() >= '0' && rest.front() <= '9')
        width =
            std::min<std::size_t>(width * 10 + static_cast<std::size_t>(rest.front() - '0'), 200);
      rest.remove_prefix(1);
    }
    if (!rest.empty()) rest.remove_prefix(1);
    out += left ? fmt::format("{:<{}}", value, width) : fmt::format("{:>{}}", value, width);
  }
}

// The log file; standard error if no directory is configured.
class File {
 public:
  explicit File(const config::LogOptions& options)
      : options_(options), path_(options.dir + "/patroni.log") {}

  void write(std::string_view line) {
    if (options_.dir.empty()) {
      write_all(STDERR_FILENO, line);
      return;
    }
    // Without old files, the log goes on in the same file, as in Patroni.
    if (fd_ && options_.files > 0 &&
        written_ + static_cast<std::int64_t>(line.size()) > options_.file_bytes)
      rotate();
    if (!fd_) open();
    // If the last write has failed, for example on a full disk, the file may end with an incomplete
    // line. Then begin a new line first.
    const bool written =
        fd_ && (!told_ || write_all(fd_.get(), "\n")) && write_all(fd_.get(), line);
    if (fd_ && !written) tell();
    if (!written) {
      write_all(STDERR_FILENO, line);
      return;
    }
    told_ = false;
    written_ += static_cast<std::int64_t>(line.size());
  }

 private:
  // Reports a problem with the log file on standard error. Then reports nothing more until a line
  // could be written to the file again.
  void tell() {
    const auto problem =
        fmt::format("log file {}: {}; logging to standard error\n", path_, std::strerror(errno));
    if (!std::exchange(told_, true)) write_all(STDERR_FILENO, problem);
  }
  void open() {
    fd_.reset(::open(path_.c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0666));
    if (!fd_) return tell();
    if (options_.mode != 0) ::fchmod(fd_.get(), static_cast<mode_t>(options_.mode));
    struct stat info{};
    ::fstat(fd_.get(), &info);
    written_ = info.st_size;
  }
  // Renames the full log file to patroni.log.1, after each older file has got the next number.
  void rotate() {
    fd_.reset();
    for (int n = options_.files; n > 1; --n)
      std::rename(fmt::format("{}.{}", path_, n - 1).c_str(),
                  fmt::format("{}.{}", path_, n).c_str());
    std::rename(path_.c_str(), fmt::format("{}.1", path_).c_str());
  }

  config::LogOptions options_;
  std::string path_;
  FileDescriptor fd_;
  std::int64_t written_ = 0;
  bool told_ = false;
};

// Writes to the log file or to standard error on another thread. While the disk or the reader of
// standard error hangs, a write does not return, but the agent must renew its lease.
class LineWriter {
 public:
  explicit LineWriter(const config::LogOptions& options) {
    int ends[2];
    if (::socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) != 0) return;
    try {
      std::thread([options, lines = ends[1]] {
        File file(options);
        std::string line(longest, '\0');
        for (;;) {
          const auto n = ::recv(lines, line.data(), line.size(), 0);
          if (n < 0 && errno == EINTR) continue;
          if (n <= 0) break;
          file.write(std::string_view(line).substr(0, static_cast<std::size_t>(n)));
          // Wait for room in the socket. If an answer were lost, each later line would wait for it.
          ::send(lines, "", 1, MSG_NOSIGNAL);
        }
        ::close(lines);
      }).detach();
      lines_ = ends[0];
    } catch (const std::system_error&) {
      for (const int end : ends) ::close(end);
    }
  }
  ~LineWriter() {
    if (lines_ < 0) return;
    wait(std::chrono::seconds(1));
    ::shutdown(lines_, SHUT_RDWR);  // a forked child of the program may have a copy
    ::close(lines_);
  }
  LineWriter(const LineWriter&) = delete;
  LineWriter& operator=(const LineWriter&) = delete;

  // Waits until the line is written, but not for a disk or a reader that hangs. During a long hang, the
  // lines for which the socket has no more room are lost.
  void write(std::string_view line) {
    if (lines_ < 0) {
      write_all(STDERR_FILENO, line);
      return;
    }
    line = line.substr(0, longest);
    wait(std::chrono::milliseconds(0));  // the thread may have written the earlier lines meanwhile
    const bool hangs = unwritten_ > 0;
    if (::send(lines_, line.data(), line.size(), MSG_NOSIGNAL | MSG_DONTWAIT) > 0) ++unwritten_;
    wait(std::chrono::milliseconds(hangs ? 0 : 500));
  }

 private:
  // Waits until the thread has written all lines.
  void wait(std::chrono::milliseconds patience) {
    const auto limit = std::chrono::steady_clock::now() + patience;
    while (unwritten_ > 0) {
      const auto left = std::chrono::duration_cast<std::chrono::milliseconds>(
          limit - std::chrono::steady_clock::now());
      pollfd written{lines_, POLLIN, 0};
      char one = 0;
      if (::poll(&written, 1, std::max(0, static_cast<int>(left.count()))) <= 0 ||
          ::recv(lines_, &one, 1, MSG_DONTWAIT) <= 0)
        return;
      --unwritten_;
    }
  }

  static constexpr std::size_t longest = 64 * 1024;
  int lines_ = -1;     // -1: no thread writes
  int unwritten_ = 0;  // lines that the thread has not written yet
};

}  // namespace

struct ReloadableLog::Sink {
  Sink(const config::LogOptions& o, std::string l)
      : options(o), label(std::move(l)), writer(std::in_place, o) {}

  void write(LogLevel level, std::string_view message) {
    const auto now = milliseconds_now();
    const auto line =
        label.empty() ? format_log_line(options, level, message, now)
                      : format_log_line(options, level, fmt::format("{}: {}", label, message), now);
    writer->write(line);
  }

  config::LogOptions options;
  std::string label;
  std::optional<LineWriter> writer;  // never empty
};

ReloadableLog::ReloadableLog(const config::LogOptions& options, std::string label)
    : sink_(std::make_shared<Sink>(options, std::move(label))) {}

Logger ReloadableLog::logger() const {
  return Logger(threshold(), [sink = sink_](LogLevel level, std::string_view message) {
    sink->write(level, message);
  });
}

std::shared_ptr<const LogLevel> ReloadableLog::threshold() const {
  return {sink_, &sink_->options.level};
}

void ReloadableLog::reload(const config::LogOptions& options) {
  if (options == sink_->options) return;
  sink_->options = options;
  sink_->writer.emplace(options);
}

std::string format_log_line(const config::LogOptions& options,
                            LogLevel level,
                            std::string_view message,
                            std::int64_t at) {
  const auto text = on_one_line(message);
  const Record record{options, level, text, at};
  if (!options.json) return plain_line(record) + "\n";
  json::Value line = json::Value::object();
  for (const auto& [attribute, name] : options.fields) line.set(name, record.attribute(attribute));
  for (const auto& [name, value] : options.static_fields) line.set(name, value);
  return json::dump(line, json::Style::spaced) + "\n";
}

Logger make_logger(const config::LogOptions& options, std::string label) {
  return ReloadableLog(options, std::move(label)).logger();
}

}  // namespace spilo
