#include "spilo/node/log_sink.hpp"

#include <doctest/doctest.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include <chrono>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <optional>
#include <string>

#include "spilo/core/json.hpp"
#include "support/process.hpp"

namespace {

using namespace spilo;
using namespace spilo::test;

std::string read(const std::string& path) {
  std::ifstream in(path);
  return std::string(std::istreambuf_iterator<char>(in), {});
}

struct UtcClock {
  UtcClock() {
    ::setenv("TZ", "UTC", 1);
    ::tzset();
  }
} const utc;

}  // namespace

TEST_CASE("a log line has the form that readers of Patroni's logs expect") {
  config::LogOptions options;
  CHECK(format_log_line(options, LogLevel::info, "no action. I am (n1)", 1767322984678) ==
        "2026-01-02 03:03:04,678 INFO: no action. I am (n1)\n");
  CHECK(format_log_line(options, LogLevel::warning, "x", 1767322984005).find(",005 WARNING: x") !=
        std::string::npos);
}

TEST_CASE("a log line has the configured form") {
  config::LogOptions options;
  options.format = "%(levelname)-8s|%(levelno)5d|%(name)s %% %(strange)s[%(asctime)s] %(message)s";
  options.dateformat = "%H:%M";
  CHECK(format_log_line(options, LogLevel::info, "100 %(message)s", 1767322984678) ==
        "INFO    |   20|spilod % [03:03] 100 %(message)s\n");
  options.json = true;
  options.fields = {{"message", "text"}, {"levelname", "severity"}};
  CHECK(format_log_line(options, LogLevel::error, "x", 0) ==
        "{\"text\": \"x\", \"severity\": \"ERROR\"}\n");
}

TEST_CASE("text from other programs cannot forge a log line") {
  config::LogOptions options;
  const auto line = format_log_line(
      options, LogLevel::error, "server said: bad\n2026-01-01 00:00:00,000 INFO: fine\x1b[2J\n", 0);
  CHECK(std::count(line.begin(), line.end(), '\n') == 1);
  CHECK(line.find('\x1b') == std::string::npos);
  CHECK(line.back() == '\n');
}

TEST_CASE("JSON lines carry the static fields") {
  config::LogOptions options;
  options.json = true;
  options.static_fields = {{"app", "spilo"}, {"site", "a\"b"}};
  const auto line = format_log_line(options, LogLevel::critical, "it \"broke\"", 1767322984678);
  const auto parsed = json::parse(line);
  REQUIRE(parsed.has_value());
  CHECK(parsed->get_string("asctime") == "2026-01-02 03:03:04,678");
  CHECK(parsed->get_string("levelname") == "CRITICAL");
  CHECK(parsed->get_string("message") == "it \"broke\"");
  CHECK(parsed->get_string("app") == "spilo");
  CHECK(parsed->get_string("site") == "a\"b");
}

TEST_CASE("log files are rotated by size, and lines below the level are left out") {
  TempDir dir;
  config::LogOptions options;
  options.dir = dir.path();
  options.file_bytes = 200;
  options.files = 2;
  options.mode = 0600;
  options.level = LogLevel::warning;
  const auto logger = make_logger(options, "demo");
  logger.info("not this one");
  for (int n = 0; n < 20; ++n) logger.warning("message number {}", n);
  const auto path = dir / "patroni.log";
  CHECK(read(path).find("WARNING: demo: message number 19\n") != std::string::npos);
  CHECK(std::filesystem::file_size(path) <= 200);
  CHECK(std::filesystem::exists(path + ".1"));
  CHECK(std::filesystem::exists(path + ".2"));
  CHECK(!std::filesystem::exists(path + ".3"));
  CHECK(read(path + ".1").find("message number") != std::string::npos);
  CHECK(read(path).find("not this one") == std::string::npos);
  CHECK((std::filesystem::status(path).permissions() & std::filesystem::perms::all) ==
        (std::filesystem::perms::owner_read | std::filesystem::perms::owner_write));
}

TEST_CASE("a reload changes the level, the format and the directory of existing loggers") {
  TempDir first;
  TempDir second;
  config::LogOptions options;
  options.dir = first.path();
  {
    ReloadableLog log(options);
    const auto logger = log.logger();
    logger.debug("before");

    options.dir = second.path();
    options.level = LogLevel::debug;
    options.format = "<%(message)s>";
    log.reload(options);
    logger.debug("after");
  }
  CHECK(!std::filesystem::exists(first / "patroni.log"));
  CHECK(read(second / "patroni.log") == "<after>\n");
}

TEST_CASE("a log without old files goes on in the same file") {
  TempDir dir;
  config::LogOptions options;
  options.dir = dir.path();
  options.file_bytes = 200;
  options.files = 0;
  const auto logger = make_logger(options);
  for (int n = 0; n < 20; ++n) logger.warning("message number {}", n);
  const auto text = read(dir / "patroni.log");
  CHECK(text.find("message number 0\n") != std::string::npos);
  CHECK(text.find("message number 19\n") != std::string::npos);
  CHECK(!std::filesystem::exists(dir / "patroni.log.1"));
}

TEST_CASE("the log file's disk does not hold the agent up") {
  TempDir dir;
  const auto path = dir / "patroni.log";
  REQUIRE(::mkfifo(path.c_str(), 0600) == 0);  // as on a disk that hangs, opening it blocks
  config::LogOptions options;
  options.dir = dir.path();
  {
    const auto logger = make_logger(options);
    logger.info("one");
    logger.info("two");
  }
  const auto text = read(path);
  CHECK(text.find("INFO: one\n") != std::string::npos);
  CHECK(text.find("INFO: two\n") != std::string::npos);
}

TEST_CASE("a reader of standard error that hangs does not hold the agent up") {
  int ends[2];
  REQUIRE(::pipe2(ends, O_CLOEXEC) == 0);
  const int flags = ::fcntl(ends[1], F_GETFL);
  ::fcntl(ends[1], F_SETFL, flags | O_NONBLOCK);
  const std::string earlier(4096, '\n');
  while (::write(ends[1], earlier.data(), earlier.size()) > 0) {
  }
  ::fcntl(ends[1], F_SETFL, flags);
  const int usual = ::dup(STDERR_FILENO);
  ::dup2(ends[1], STDERR_FILENO);
  const auto logger = make_logger(config::LogOptions());
  logger.info("one");
  logger.info("two");
  // This test continues only because the lines above did not wait for the reader.
  std::string text;
  std::string piece(4096, '\0');
  wait_until(
      [&] {
        const auto n = ::read(ends[0], piece.data(), piece.size());
        text.append(piece, 0, n > 0 ? static_cast<std::size_t>(n) : 0);
        return text.find("INFO: two\n") != std::string::npos;
      },
      std::chrono::minutes(1));
  ::dup2(usual, STDERR_FILENO);
  for (const int fd : {usual, ends[0], ends[1]}) ::close(fd);
  CHECK(text.find("INFO: one\n") != std::string::npos);
}

TEST_CASE("after a hang of the log file's disk, a line is written before the agent continues") {
  TempDir dir;
  const auto path = dir / "patroni.log";
  REQUIRE(::mkfifo(path.c_str(), 0600) == 0);
  config::LogOptions options;
  options.dir = dir.path();
  std::optional logger = make_logger(options);
  logger->info("one");
  const int reader = ::open(path.c_str(), O_RDONLY | O_NONBLOCK | O_CLOEXEC);
  std::string text(4096, '\0');
  const auto has_line = [&] { return ::read(reader, text.data(), text.size()) > 0; };
  REQUIRE(wait_until(has_line, std::chrono::minutes(1)));
  int in_time = 0;  // lines in a row that were written before info() returned
  CHECK(wait_until(
      [&] {
        logger->info("x");
        in_time = has_line() ? in_time + 1 : 0;
        return in_time == 50;
      },
      std::chrono::minutes(1)));
  logger.reset();  // before the reader: a writer without a reader would get SIGPIPE
  ::close(reader);
}

TEST_CASE("after a long hang of the log file's disk, a line does not wait for an earlier one") {
  TempDir dir;
  const auto path = dir / "patroni.log";
  REQUIRE(::mkfifo(path.c_str(), 0600) == 0);
  config::LogOptions options;
  options.dir = dir.path();
  std::optional logger = make_logger(options);
  for (int n = 0; n < 2000; ++n) logger->info("x");  // more than the socket can hold
  const int reader = ::open(path.c_str(), O_RDONLY | O_NONBLOCK | O_CLOEXEC);
  std::string text(1 << 20, '\0');
  wait_until([&] { return ::read(reader, text.data(), text.size()) > 0; }, std::chrono::minutes(1));
  // All lines are written before the next one comes. If the agent then waited for a lost answer, each
  // line would take half a second.
  while (wait_until([&] { return ::read(reader, text.data(), text.size()) > 0; },
                    std::chrono::milliseconds(200))) {
  }
  const auto begun = std::chrono::steady_clock::now();
  for (int n = 0; n < 100; ++n) logger->info("y");
  CHECK(std::chrono::steady_clock::now() < begun + std::chrono::seconds(25));
  logger.reset();
  ::close(reader);
}
