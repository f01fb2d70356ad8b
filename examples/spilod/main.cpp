// spilod: manages the PostgreSQL server of one node in a highly available cluster.
//
//   spilod node.yml            one member of one cluster
//   spilod a.yml b.yml         members of two clusters in one process, in one thread
//   spilod /etc/spilo/node.d   a directory: its *.yml files are merged in the order of their names
//
// SIGTERM and SIGINT hand leadership over, shut PostgreSQL down and end spilod. SIGHUP reads the
// files again. Exit status: 0 after SIGTERM or SIGINT, 1 after an error that the log explains, 2
// for wrong arguments.
#include <CLI/CLI.hpp>
#include <algorithm>
#include <boost/asio/co_spawn.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/asio/signal_set.hpp>
#include <boost/asio/steady_timer.hpp>
#include <cerrno>
#include <chrono>
#include <csignal>
#include <cstdio>
#include <cstring>
#include <exception>
#include <limits>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/system/memory.hpp"
#include "config/node_options.hpp"
#include "config/yaml.hpp"
#include "front/environment.hpp"
#include "generated_config.hpp"
#include "init.hpp"
#include "node/systemd.hpp"
#include "pg/base/command.hpp"
#include "runtime/status_board.hpp"
#include "sample_config.hpp"
#include "spilo/config/load.hpp"
#include "spilo/node/log_sink.hpp"
#include "spilo/node/node.hpp"
#include "spilo/runtime/system_clock.hpp"
#include "spilo/version.hpp"

namespace {

using namespace spilo;

struct Arguments {
  std::vector<std::string> files;
  bool validate = false;
  bool ignore_listen_port = false;
  bool print = false;
  bool sample = false;
  bool generate = false;
  std::string dsn;
  pid_t reload = 0;
};

// Reads the environment, and removes our own variables from it. So the programs that we start do
// not see our secrets. Also removes variables that would lead our own connections elsewhere.
config::Environment capture_environment() {
  auto out = front::environment();
  for (const auto& [name, value] : out) {
    const bool is_read_later = name == "SPILO_GUARD_PATH" || name == "SPILO_STORE_PATH";
    const bool is_ours = name.starts_with("PATRONI_") || name.starts_with("SPILO_");
    if ((is_ours && !is_read_later) || name == "NOTIFY_SOCKET") ::unsetenv(name.c_str());
  }
  pg::hide_libpq_variables();
  return out;
}

void print_problems(const std::vector<config::Problem>& problems) {
  for (const auto& problem : problems) std::fprintf(stderr, "%s\n", to_text(problem).c_str());
}

bool has_errors(const std::vector<config::Problem>& problems) {
  return std::ranges::contains(
      problems, config::Problem::Severity::error, &config::Problem::severity);
}

// Writes problems of the configuration to the node's own log, where the node's operator looks for
// them.
void log_problems(const Logger& log, const std::vector<config::Problem>& problems) {
  for (const auto& problem : problems) {
    // The log has its own column for the severity.
    auto text = problem.file;
    if (problem.line > 0) text += ":" + std::to_string(problem.line);
    if (!text.empty()) text += ": ";
    if (!problem.path.empty()) text += problem.path + ": ";
    const bool is_error = problem.severity == config::Problem::Severity::error;
    log.write(is_error ? LogLevel::error : LogLevel::warning, text + problem.message);
  }
}

// Returns the configuration files of each cluster. Each file or directory on the command line
// configures one cluster. Without any, the environment variables configure one cluster.
std::vector<std::vector<std::string>> clusters_of(const Arguments& arguments) {
  std::vector<std::vector<std::string>> out;
  for (const auto& file : arguments.files) out.push_back({file});
  if (out.empty()) out.emplace_back();
  return out;
}

int validate(const Arguments& arguments, const config::Environment& environment) {
  bool good = true;
  for (const auto& paths : clusters_of(arguments)) {
    const auto loaded = config::load(paths, environment);
    auto problems = loaded.problems;
    if (loaded.config) {
      config::ValidateOptions options;
      options.ignore_listen_ports = arguments.ignore_listen_port;
      if (const auto path = environment.find("PATH"); path != environment.end())
        options.search_path = path->second;
      for (auto& problem : config::validate(*loaded.config, options)) problems.push_back(problem);
      if (arguments.print)
        std::printf("%s",
                    config::dump_yaml(loaded.config->document, config::KeyOrder::as_is).c_str());
    }
    print_problems(problems);
    good = good && loaded.config && !has_errors(problems);
  }
  return good ? 0 : 1;
}

// Sends SIGHUP to a running spilod, unless it would refuse its files. This leaves out the checks of the
// machine that validate() makes, because a reload does not depend on them.
int request_reload(const Arguments& arguments, const config::Environment& environment) {
  bool good = true;
  for (const auto& paths : clusters_of(arguments)) {
    const auto loaded = config::load(paths, environment);
    print_problems(loaded.problems);
    good = good && loaded.config;
  }
  if (good && ::kill(arguments.reload, SIGHUP) == 0) return 0;

  std::fprintf(stderr,
               "spilod: process %d was not reloaded: %s\n",
               arguments.reload,
               good ? std::strerror(errno) : "correct the errors above first");
  return 1;
}

// All nodes that run in this process.
class Daemon {
 public:
  Daemon(const Arguments& arguments, config::Environment environment)
      : clusters_(clusters_of(arguments)),
        environment_(std::move(environment)),
        notifier_(environment_.contains("NOTIFY_SOCKET") ? environment_.at("NOTIFY_SOCKET") : "") {}

  int run() {
    common::keep_heap_small();
    if (!make_nodes()) return 1;
    signals_.add(SIGTERM);
    signals_.add(SIGINT);
    signals_.add(SIGHUP);
    wait_for_signal();
    running_ = nodes_.size();
    starting_.assign(nodes_.size(), 1);
    for (std::size_t n = 0; n < nodes_.size(); ++n) {
      nodes_[n]->on_ready([this, n] { settled(n); });
      trim_after_upgrades(nodes_[n]->board());
      nodes_[n]->on_reload_asked([this] { reload(); });
      boost::asio::co_spawn(
          io_, nodes_[n]->run(), [this, n](std::exception_ptr failure, Result<int> status) {
            if (failure) std::rethrow_exception(failure);
            ended(n, status.has_value() ? *status : 1);
          });
    }
    io_.run();
    return status_;
  }

 private:
  bool make_nodes() {
    bool good = true;
    for (const auto& paths : clusters_) {
      auto loaded = config::load(paths, environment_);
      good = good && loaded.config;
      if (!loaded.config) {
        print_problems(loaded.problems);
        continue;
      }
      const auto& log =
          logs_.emplace_back(loaded.config->log,
                             clusters_.size() > 1 ? loaded.config->node->identity.scope.str() : "");
      log_problems(log.logger(), loaded.problems);
      nodes_.push_back(std::make_unique<Node>(
          io_.get_executor(), clock_, std::move(*loaded.config), log.logger()));
    }
    return good;
  }

  bool all_settled() const {
    return std::ranges::none_of(starting_, [](char still) { return still != 0; });
  }

  // Notes that a node is ready, or has ended with an error. When this is true for all nodes, tells
  // systemd that the process is ready.
  void settled(std::size_t n) {
    if (!std::exchange(starting_[n], char{0})) return;
    if (!all_settled()) return;
    notifier_.ready();
    trim_soon();
  }

  void trim_after_upgrades(StatusBoard& board) {
    // The board calls a copy of this function.
    board.subscribe([this, &board, seen = std::make_shared<dcs::Version>()] {
      const auto& cluster = board.get()->cluster;
      if (cluster && std::exchange(*seen, cluster->upgrade_version) != cluster->upgrade_version)
        trim_soon();
    });
  }

  // After 30 s, PostgreSQL is running or being copied. Then free the memory that only the start or
  // a major upgrade needed.
  void trim_soon() {
    trim_.expires_after(std::chrono::seconds(30));
    trim_.async_wait([](boost::system::error_code ec) {
      if (!ec) common::give_back_startup_memory();
    });
  }

  void wait_for_signal() {
    signals_.async_wait([this](boost::system::error_code ec, int signal) {
      if (ec) return;
      if (signal == SIGHUP)
        reload();
      else
        stop();
      wait_for_signal();
    });
  }

  void stop() {
    notifier_.stopping();
    for (const auto& node : nodes_) node->stop();
  }

  void reload() {
    if (all_settled()) notifier_.reloading();
    for (std::size_t n = 0; n < nodes_.size(); ++n) {
      auto loaded = config::load(clusters_[n], environment_);
      if (loaded.config) logs_[n].reload(loaded.config->log);
      log_problems(logs_[n].logger(), loaded.problems);
      if (loaded.config) nodes_[n]->apply(std::move(*loaded.config));
    }
    if (all_settled()) notifier_.ready();
  }

  // The process ends only after all of its nodes have ended.
  void ended(std::size_t n, int status) {
    if (status != 0) status_ = status;
    if (--running_ > 0) {
      if (status != 0) settled(n);
      return;
    }
    signals_.cancel();
    trim_.cancel();
  }

  std::vector<std::vector<std::string>> clusters_;
  std::vector<ReloadableLog> logs_;  // of each node
  config::Environment environment_;
  SystemdNotifier notifier_;
  // Members are destroyed in reverse order. So `nodes_` must come after the members that the nodes
  // use.
  boost::asio::io_context io_{1};
  SystemClock clock_{io_.get_executor()};
  boost::asio::signal_set signals_{io_};
  boost::asio::steady_timer trim_{io_};
  std::vector<std::unique_ptr<Node>> nodes_;
  std::size_t running_ = 0;
  std::vector<char> starting_;  // for each node: 1 until it is ready or has ended
  int status_ = 0;
};

}  // namespace

int main(int argc, char** argv) {
  CLI::App app("Keeps the PostgreSQL server of this node in its highly available cluster.",
               "spilod");
  // If this program is called as `patroni`, `--version` prints Patroni's version, because some
  // tools check it.
  const bool as_patroni = std::string_view(argv[0]).ends_with("patroni");
  app.set_version_flag(
      "--version",
      as_patroni ? "patroni 4.1.4" : "spilod " SPILO_VERSION " (speaks Patroni 4.1.4)");
  Arguments arguments;
  app.add_option(
      "configuration",
      arguments.files,
      "YAML files or directories, one for each cluster; without any, PATRONI_* variables");
  auto* check = app.add_flag("--validate-config",
                             arguments.validate,
                             "Report all problems and exit: 0 without errors, else 1");
  app.add_flag("-i,--ignore-listen-port",
               arguments.ignore_listen_port,
               "Do not mind ports that are in use")
      ->needs(check);
  app.add_flag("-p,--print", arguments.print, "Print the merged configuration, secrets included")
      ->needs(check);
  app.add_flag("--generate-sample-config",
               arguments.sample,
               "Write a configuration to begin with, to that file or to standard output")
      ->excludes(check);
  app.add_option(
         "--reload",
         arguments.reload,
         "Send SIGHUP to this running spilod; if the files have errors, exit with 1 instead")
      ->option_text("PID")
      ->check(CLI::Range(1, std::numeric_limits<pid_t>::max()))
      ->excludes(check)
      ->excludes("--generate-sample-config");
  auto* generate = app.add_flag("--generate-config",
                                arguments.generate,
                                "Write the configuration that adopts a running server, to that "
                                "file or to standard output")
                       ->excludes(check, "--generate-sample-config", "--reload");
  app.add_option(
         "--dsn", arguments.dsn, "The connection string of that server; default: libpq's variables")
      ->needs(generate);
  app.footer(
      "Run it as the user that owns the data directory, never as root. Patroni's YAML works "
      "too.\n\n"
      "Examples:\n"
      "  spilod node1.yml                    one node\n"
      "  spilod sales.yml stock.yml          two clusters in one process\n"
      "  spilod --validate-config node1.yml  all that is wrong with a file, at once\n"
      "  spilod --generate-sample-config node1.yml  a file to begin with\n\n"
      "Signals:\n"
      "  TERM, INT  hand the lock over, stop PostgreSQL in order, end (while paused: leave all as "
      "it is)\n"
      "  HUP        read the files again and apply what can change while running\n"
      "  KILL       PostgreSQL runs until its lease expires; if spilod is back in time, it "
      "takes the server over\n\n"
      "Exit codes:\n"
      "  0  told to stop\n"
      "  1  the start failed, and the log says why: invalid configuration, node name in use, "
      "data of another cluster\n"
      "  2  wrong arguments");
  try {
    app.parse(argc, argv);
  } catch (const CLI::ParseError& e) {
    return app.exit(e) == 0 ? 0 : 2;
  }
  const auto output = arguments.files.empty() ? "" : arguments.files.front();
  if (arguments.sample) return spilod::write_sample_config(output);
  if (arguments.generate)
    return spilod::write_generated_config(output, arguments.dsn, front::environment());
  if (arguments.reload != 0) return request_reload(arguments, capture_environment());
  if (!arguments.validate) spilod::become_init_if_first();
  ::signal(SIGPIPE, SIG_IGN);
  auto environment = capture_environment();
  if (arguments.validate) return validate(arguments, environment);
  return Daemon(arguments, std::move(environment)).run();
}
