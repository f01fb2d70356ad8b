#include "backup/tool/service.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <signal.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <optional>
#include <stdexcept>

#include "backup/engine/backup_keeper.hpp"
#include "backup/tool/node_backups.hpp"
#include "backup/tool/verify.hpp"
#include "backup/tool/verify_schedule.hpp"
#include "common/system/failure.hpp"
#include "common/system/files.hpp"
#include "common/system/log.hpp"
#include "config/node_options.hpp"
#include "model/verification.hpp"

namespace backup {
namespace {

using namespace common;

// Writes the configuration that archive_command and restore_command use. It outlives the service, so
// archiving goes on without the service.
void prepare_work_dir(const Backups& plan) {
  const auto& directory = plan.server.run_dir;
  ::mkdir(directory.c_str(), 0700);
  // The lock lasts as long as this process.
  const int lock =
      ::open((directory + "/service.lock").c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600);
  if (lock >= 0 && ::lockf(lock, F_TLOCK, 0) != 0)
    fail("another `spilo-backup run` uses {}; stop it first", directory);
  if (lock < 0 || !write_private(own_conf(directory), plan.own.conf))
    fail("can't write to {}; create it for this user, or set backup.work_dir", directory);
}

// Adds a problem to the report that the agent publishes.
void report_stop(const Backups& plan) {
  const auto file = status_file(plan.server.run_dir);
  const auto last = spilo::json::parse(read_text(file));
  auto status = last && last->is_object() ? *last : spilo::json::Value::object();
  status.set("problem",
             fmt::format("spilo-backup does not run on {}; start its service", plan.server.name));
  write_private(file, spilo::json::dump(status));
}

// A reload cancels a running backup, so only these settings count.
bool same_backups(const NodeBackups& a, const NodeBackups& b) {
  return a.plan.own == b.plan.own &&
         *a.config.document.find("backup") == *b.config.document.find("backup") &&
         a.config.node->postgresql.superuser == b.config.node->postgresql.superuser &&
         a.config.node->postgresql.use_unix_socket == b.config.node->postgresql.use_unix_socket;
}

class ServiceProcess {
 public:
  explicit ServiceProcess(pid_t forked) : pid_(forked) {
    if (pid_ < 0) fail("fork: {}", std::strerror(errno));
  }
  ~ServiceProcess() {
    ::kill(pid_, SIGKILL);  // its children end with it
    ::waitpid(pid_, nullptr, 0);
  }
  ServiceProcess(const ServiceProcess&) = delete;
  ServiceProcess& operator=(const ServiceProcess&) = delete;

  bool has_ended() const {
    siginfo_t info{};
    return ::waitid(P_PID, static_cast<id_t>(pid_), &info, WEXITED | WNOHANG | WNOWAIT) == 0 &&
           info.si_pid != 0;
  }

 private:
  pid_t pid_;
};

// The processes of the service, for one version of the node's settings.
struct ServiceProcesses {
  explicit ServiceProcesses(const NodeBackups& node)
      : keeper(keep_backups(node.plan, false)), verifier(keep_verifying(node)) {
    write_log(false,
              fmt::format("backup: {} makes backups to {} whenever it leads",
                          node.plan.server.name,
                          node.plan.own.address));
  }
  bool has_ended() const { return keeper.has_ended() || verifier.has_ended(); }

  ServiceProcess keeper;
  ServiceProcess verifier;
};

// Returns the node's new settings, or nothing if the old ones stay.
std::optional<NodeBackups> reloaded(const NodeBackups& node,
                                    const spilo::config::Environment& environment) {
  try {
    auto fresh = read_node(node.plan.server.node_file, environment);
    if (same_backups(node, fresh)) return {};
    require_repository(fresh);
    prepare_work_dir(fresh.plan);
    return fresh;
  } catch (const std::runtime_error& problem) {
    write_log(false, fmt::format("error: the old settings stay: {}", problem.what()));
    return {};
  }
}

}  // namespace

void serve_backups(const std::string& file, const spilo::config::Environment& environment) {
  sigset_t signals;
  ::sigemptyset(&signals);
  for (const int signal : {SIGTERM, SIGINT, SIGHUP, SIGCHLD}) ::sigaddset(&signals, signal);
  ::sigprocmask(SIG_BLOCK, &signals, nullptr);

  auto node = read_node(file, environment);
  require_repository(node);
  prepare_work_dir(node.plan);
  std::optional<ServiceProcesses> processes(node);

  for (int signal = 0;
       ::sigwait(&signals, &signal) == 0 && signal != SIGTERM && signal != SIGINT;) {
    auto fresh = signal == SIGHUP ? reloaded(node, environment) : std::nullopt;
    if (fresh) node = std::move(*fresh);
    if (fresh || processes->has_ended()) processes.emplace(node);
  }

  processes.reset();
  report_stop(node.plan);
  update_verification(node, [](spilo::Verification& own) {
    own.scheduled.reset();
    own.running = false;
  });
}

}  // namespace backup
