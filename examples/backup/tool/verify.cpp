#include "backup/tool/verify.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <signal.h>
#include <sys/file.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/syscall.h>

#include <algorithm>
#include <csignal>
#include <ctime>
#include <filesystem>
#include <fstream>
#include <stdexcept>

#include "backup/tool/data_checks.hpp"
#include "backup/tool/recovery.hpp"
#include "backup/tool/scratch.hpp"
#include "common/system/failure.hpp"
#include "common/system/files.hpp"
#include "common/system/resources.hpp"
#include "model/verification.hpp"
#include "pg/base/files.hpp"
#include "pg/datadir/control_file.hpp"

namespace backup {
namespace {

using namespace common;
namespace fs = std::filesystem;

// Ends a verification for a reason that says nothing about the backup.
struct Unfinished : std::runtime_error {
  using std::runtime_error::runtime_error;
};

volatile std::sig_atomic_t is_interrupted = 0;

void note_interruptions() {
  sigset_t signals;
  ::sigemptyset(&signals);
  for (const int signal : {SIGTERM, SIGINT, SIGHUP}) {
    std::signal(signal, [](int) { is_interrupted = 1; });
    ::sigaddset(&signals, signal);
  }
  ::sigprocmask(SIG_UNBLOCK, &signals, nullptr);
}

// The children inherit this: the node's own server gets CPU, disk and memory first.
void lower_priority() {
  constexpr int of_process = 1, lowest_best_effort = 2 << 13 | 7;  // see ioprio_set(2)
  ::setpriority(PRIO_PROCESS, 0, 19);
  ::syscall(SYS_ioprio_set, of_process, 0, lowest_best_effort);
  std::ofstream("/proc/self/oom_score_adj") << 1000;
}

// Several nodes may share verify_dir.
std::string verify_path(const NodeBackups& node) {
  const auto& server = node.plan.server;
  auto name = fmt::format("verify-{}-{}", server.scope, server.name);
  std::ranges::replace(name, '/', '_');
  const auto& given = node.plan.options.verify_dir;
  return (fs::path(given.empty() ? server.run_dir : given) / name).lexically_normal();
}

void require_room(const NodeBackups& node, const std::string& directory, std::uintmax_t needed) {
  const auto space = fs::space(directory);
  const auto reserve = reserved_room(space.capacity);
  if (space.available < needed + reserve)
    throw Unfinished(fmt::format(
        "{} lacks the room: {} MB are free, the restore needs {}, and {} MB must stay free. Set "
        "{} to a directory on a larger volume",
        spilo::pg::parent_of(directory),
        space.available >> 20,
        needed == 0 ? "more" : fmt::format("{} MB", needed >> 20),
        reserve >> 20,
        node.plan.names[BackupField::verify_dir]));
}

// At the limit, Kubernetes lets the kernel kill all processes of the container.
void require_memory(std::int64_t needed_mib) {
  constexpr std::int64_t reserve_mib = 64;
  if (const auto left = memory_left_mib(); left && *left < needed_mib + reserve_mib)
    throw Unfinished(fmt::format(
        "only {} MB are left below the limit of memory, and {} MB must be. Raise that limit",
        *left,
        needed_mib + reserve_mib));
}

// Returns the control file of the restored data.
spilo::pg::ControlData require_same_cluster(const NodeBackups& node, const Recovery& recovery) {
  auto restored = or_throw(spilo::pg::read_control_file(recovery.data_dir()));
  const auto own = spilo::pg::read_control_file(node.plan.server.data_dir);
  if (own && own->system_id != restored.system_id)
    fail("the newest backup in {} belongs to other data than those of this node; make a new backup",
         node.plan.own.address);
  return restored;
}

void restore_and_check(const NodeBackups& node, const std::string& directory) {
  Recovery recovery(node, directory, {}, Recovery::Use::test);
  const auto& backup = recovery.plan().route.backup;
  require_room(node, directory, static_cast<std::uintmax_t>(backup.size));
  require_memory(96);
  recovery.watch = [&] {
    if (is_interrupted != 0) throw Unfinished("it was interrupted");
    require_room(node, directory, 0);
    require_memory(0);
  };

  recovery.copy_backup();
  const auto control = require_same_cluster(node, recovery);
  fmt::print("{}\n", recovery.replay());
  check_tables_and_indexes(recovery, directory);

  recovery.stop();
  if (control.checksums) {
    require_passed("pg_checksums",
                   recovery.run_program("pg_checksums", {"--check", "-D", recovery.data_dir()}));
    fmt::print("pg_checksums finds no error\n");
  } else {
    fmt::print("pages are not checked: the cluster has no data checksums\n");
  }
  fmt::print("the backup {} is verified\n", backup.label);
}

Scratch take_scratch(const NodeBackups& node) {
  try {
    return Scratch(verify_path(node));
  } catch (const std::runtime_error& problem) {
    throw Unfinished(problem.what());
  }
}

void verify_in_scratch(const NodeBackups& node) {
  const auto scratch = take_scratch(node);
  try {
    scratch.clear();
    restore_and_check(node, scratch.path());
  } catch (const std::exception&) {
    scratch.remove();
    // A signal to the process group also ends the tools, which then look like a failure.
    if (is_interrupted != 0) throw Unfinished("it was interrupted");
    throw;
  }
  scratch.remove();
}

}  // namespace

void verify_backup(const NodeBackups& node, Occasion occasion) {
  note_interruptions();
  lower_priority();
  fs::current_path("/");  // after `sudo -u`, this user may not be able to read the present one
  ::mkdir(node.plan.server.run_dir.c_str(), 0700);
  try {
    verify_in_scratch(node);
  } catch (const std::exception& problem) {
    const bool is_verdict = dynamic_cast<const Unfinished*>(&problem) == nullptr;
    if (is_verdict || (occasion == Occasion::schedule && is_interrupted == 0))
      record_failed_verification(node, problem.what());
    fail("the backup is not verified: {}", problem.what());
  }
  update_verification(node, [](spilo::Verification& record) {
    record.last = std::time(nullptr);
    record.failed.reset();
  });
}

void clean_up_verification(const NodeBackups& node) {
  if (Scratch::is_at(verify_path(node))) Scratch(verify_path(node)).remove();
}

spilo::Verification update_verification(const NodeBackups& node,
                                        const std::function<void(spilo::Verification&)>& change) {
  const auto& directory = node.plan.server.run_dir;
  const spilo::FileDescriptor lock(::open(directory.c_str(), O_RDONLY | O_CLOEXEC));
  ::flock(lock.get(), LOCK_EX);

  const auto file = status_file(directory) + spilo::verification_suffix;
  const auto stored = spilo::json::parse(read_text(file));
  auto record = spilo::Verification::from(stored ? &*stored : nullptr);
  const auto before = record;
  change(record);
  if (record != before || !stored) write_or_throw(file, spilo::json::dump(record.document()));
  return record;
}

void record_failed_verification(const NodeBackups& node, const std::string& cause) {
  update_verification(node, [&](spilo::Verification& record) {
    record.failed = std::max<std::int64_t>(std::time(nullptr), record.last.value_or(0) + 1);
    record.problem = fmt::format(
        "the verification of the backup failed on {}: {}", node.plan.server.name, one_line(cause));
  });
}

std::uintmax_t reserved_room(std::uintmax_t capacity) {
  return std::min<std::uintmax_t>(capacity / 10, std::uintmax_t{32} << 30);
}

}  // namespace backup
