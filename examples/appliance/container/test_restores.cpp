#include "appliance/container/test_restores.hpp"

#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <filesystem>
#include <stdexcept>
#include <utility>

#include "backup/tool/cluster_keys.hpp"
#include "backup/tool/verify.hpp"
#include "backup/tool/verify_schedule.hpp"
#include "common/system/failure.hpp"
#include "common/system/log.hpp"
#include "common/system/process.hpp"

namespace appliance {
namespace {

using namespace common;

constexpr int minute_ms = 60'000;

backup::NodeBackups node_with(backup::Backups plan) {
  auto loaded = spilo::config::load({plan.server.node_file}, read_environment());
  if (!loaded.config) fail("{} can't be read", plan.server.node_file);

  // RW_DIR is in memory.
  if (auto& place = plan.options.verify_dir; place.empty())
    place = std::filesystem::path(plan.server.data_dir).parent_path();
  // The restore shares the container's CPU quota and memory with the node.
  plan.options.download_processes = 1;
  return {std::move(*loaded.config), std::move(plan), "spilo-appliance"};
}

bool has_two_members(const backup::NodeBackups& node) try {
  return backup::read_cluster(node).members.size() > 1;
} catch (const std::runtime_error&) {
  return false;  // the agent logs the store's failures
}

[[noreturn]] void work_on_restores(const backup::Backups& plan, bool is_asked_for) {
  try {
    const auto node = node_with(plan);
    backup::clean_up_verification(node);
    while (!is_asked_for && !has_two_members(node)) ::poll(nullptr, 0, minute_ms);
    backup::follow_verify_schedule(node);
  } catch (const std::exception& problem) {
    write_log(false, std::string("error: backup: ") + problem.what());
  }
  ::_exit(1);
}

// Gives each line of the worker and its tools the format of the container's log.
void run_restore_worker(const backup::Backups& plan, bool is_asked_for, bool json) {
  std::array<int, 2> ends{};
  if (::pipe2(ends.data(), O_CLOEXEC) != 0) return;
  const pid_t worker = ::fork();
  if (worker == 0) {
    ::prctl(PR_SET_PDEATHSIG, SIGKILL);
    ::dup2(ends[1], STDOUT_FILENO);
    ::dup2(ends[1], STDERR_FILENO);
    work_on_restores(plan, is_asked_for);
  }
  ::close(ends[1]);

  std::string line;
  for (char letter = 0; ::read(ends[0], &letter, 1) == 1;)
    if (letter == '\n')
      write_log(json, std::exchange(line, {}));
    else
      line += letter;
  ::close(ends[0]);
  if (worker > 0) ::waitpid(worker, nullptr, 0);
}

}  // namespace

void keep_testing_restores(const backup::Backups& plan, bool is_asked_for, bool json) {
  if (plan.own.address.empty() || ::fork() != 0) return;
  ::prctl(PR_SET_PDEATHSIG, SIGKILL);
  for (;;) {
    run_restore_worker(plan, is_asked_for, json);
    write_log(json, "error: backup: the process for test restores has ended, and starts again");
    ::poll(nullptr, 0, minute_ms);
  }
}

std::string test_restore(const backup::Backups& plan) try {
  if (plan.own.address.empty())
    return "this node has no backups; name a repository, such as BACKUP_DIRECTORY";
  backup::verify_backup(node_with(plan), backup::Occasion::command);
  return {};
} catch (const std::exception& problem) {
  return problem.what();
}

}  // namespace appliance
