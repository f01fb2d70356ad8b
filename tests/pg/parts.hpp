// The parts of a controller, for tests that use one part alone. Their data directory has no server,
// or it belongs to a Node, which also has a controller of its own.
#pragma once

#include <fcntl.h>
#include <sys/resource.h>
#include <sys/stat.h>

#include <csignal>

#include "pg/copy/new_copy.hpp"
#include "pg/node.hpp"
#include "pg/rejoin/rewind_undo.hpp"
#include "pg/server/checkpoints.hpp"
#include "pg/settings/configuration.hpp"
#include "pg/upstream/upstream_log.hpp"
#include "pg/wal/own_log.hpp"

namespace spilo::test {

struct Parts {
  Parts(Bench& bench, const pg::PgOptions& o) : io(bench.io), clock(bench.clock), options(o) {
    background.belongs_to(owner);
    dynamic.document = json::Value::object();
    places.choose();
  }
  ~Parts() {
    background.close();
    postmaster.stop_watching();
    session.close();
    background.cancel();
  }
  Parts(const Parts&) = delete;
  Parts& operator=(const Parts&) = delete;

  // Looks for PostgreSQL's programs first, because the settings depend on their version.
  void use_programs(std::string_view role = "primary") {
    REQUIRE_OK(run(io, programs.look()));
    configuration.apply(role);
  }
  // Watches the server that a controller has started.
  void adopt() {
    const auto file = postmaster.live();
    REQUIRE(file);
    postmaster.adopt(file->pid);
  }
  TimePoint soon() const { return clock.now() + std::chrono::seconds(50); }
  bool has_logged(std::string_view text) const { return logged.find(text) != std::string::npos; }

  boost::asio::io_context& io;
  Clock& clock;
  pg::PgOptions options;
  DynamicConfig dynamic;
  std::string logged;
  std::string progress;
  Logger log{LogLevel::debug,
             [this](LogLevel, std::string_view text) { logged.append(text).push_back('\n'); }};
  std::function<void(std::string)> say = [this](std::string text) { progress = std::move(text); };
  std::shared_ptr<int> owner = std::make_shared<int>();
  pg::Background background{io.get_executor(), log};
  pg::Places places{options.data_dir, options};
  pg::DataDirectory data{places, clock, log};
  pg::NewCopy copy{places, data, clock, background, log};
  pg::Programs programs{options, clock};
  int lives = 0;
  pg::Postmaster postmaster{places, background, log, [this] { ++lives; }};
  pg::LocalSession session{options, postmaster, clock, background, log};
  pg::Context context{options,
                      options,
                      dynamic,
                      places,
                      data,
                      programs,
                      postmaster,
                      session,
                      clock,
                      background,
                      log,
                      say};
  pg::Checkpoints checkpoints{context};
  pg::Configuration configuration{context};
  pg::OtherServers others{context};
  pg::UpstreamLog upstream_log{context, others};
  pg::RewindUndo rewind_undo{places, data, clock, log, say};
  pg::OwnLog own_log{context};
};

// Options for parts that use PostgreSQL's programs on a data directory, but no server.
inline pg::PgOptions without_server(const Bench& bench) {
  pg::PgOptions out;
  out.data_dir = bench.directory / "data";
  out.bin_dir = programs_directory();
  out.answer_limit = std::chrono::seconds(50);
  return out;
}

// While this object exists, the process can't make a file larger than `bytes`. As on a full disk, a
// file can be created, but writing to it fails.
class FullDisk {
 public:
  explicit FullDisk(rlim_t bytes) : handler_(std::signal(SIGXFSZ, SIG_IGN)) {
    ::getrlimit(RLIMIT_FSIZE, &before_);
    const rlimit small{bytes, before_.rlim_max};
    ::setrlimit(RLIMIT_FSIZE, &small);
  }
  ~FullDisk() {
    ::setrlimit(RLIMIT_FSIZE, &before_);
    std::signal(SIGXFSZ, handler_);
  }
  FullDisk(const FullDisk&) = delete;
  FullDisk& operator=(const FullDisk&) = delete;

 private:
  rlimit before_{};
  void (*handler_)(int);
};

inline void write_text(const std::string& path, std::string_view text, mode_t mode = 0600) {
  std::ofstream(path) << text;
  REQUIRE(::chmod(path.c_str(), mode) == 0);
}

inline std::string error_of(const Result<void>& result) {
  return result.has_error() ? result.error().text() : std::string();
}

}  // namespace spilo::test
