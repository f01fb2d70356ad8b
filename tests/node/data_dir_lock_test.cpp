// Only one agent can use a data directory. A second one must be refused, even if the directory was
// replaced or is reached by another path.
#include "node/data_dir_lock.hpp"

#include <doctest/doctest.h>
#include <fcntl.h>
#include <sched.h>
#include <signal.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>
#include <optional>

#include "support/process.hpp"

using namespace spilo;
using namespace spilo::test;

TEST_CASE("a data directory has one agent, until that agent is gone") {
  TempDir dir;
  const auto data_dir = dir / "data";
  auto first = std::make_optional(node::DataDirLock::take(data_dir));
  REQUIRE(first->has_value());
  const auto second = node::DataDirLock::take(data_dir + "/");
  REQUIRE(second.has_error());
  CHECK(second.error().is(errc::conflict));
  CHECK(second.error().text().find("process " + std::to_string(::getpid())) != std::string::npos);
  // The lock still holds if a copy has replaced the data directory.
  std::filesystem::create_directory(data_dir);
  CHECK(node::DataDirLock::take(data_dir).has_error());
  CHECK(node::DataDirLock::take(dir / "other").has_value());
  first.reset();
  CHECK(node::DataDirLock::take(data_dir).has_value());
}

TEST_CASE(
    "one data directory that is reached by two paths has one agent, as a volume in two "
    "containers") {
  TempDir dir;
  std::filesystem::create_directory(dir / "data");
  std::filesystem::create_directory_symlink(dir / "data", dir / "same");
  const auto first = node::DataDirLock::take(dir / "data");
  REQUIRE(first.has_value());
  const auto second = node::DataDirLock::take(dir / "same");
  REQUIRE(second.has_error());
  CHECK(second.error().is(errc::conflict));
}

TEST_CASE("missing directories above the data directory are created, for their owner only") {
  TempDir dir;
  CHECK(node::DataDirLock::take(dir / "15/main/data").has_value());
  CHECK(std::filesystem::status(dir / "15/main").permissions() ==
        std::filesystem::perms::owner_all);
}

TEST_CASE("an agent that is killed leaves no lock") {
  TempDir dir;
  const auto data_dir = dir / "data";
  int ready[2];
  REQUIRE(::pipe(ready) == 0);
  const auto child = ::fork();
  if (child == 0) {
    const auto lock = node::DataDirLock::take(data_dir);
    const char told = lock.has_value() ? 'y' : 'n';
    [[maybe_unused]] const auto n = ::write(ready[1], &told, 1);
    while (true) ::pause();
  }
  char told = 0;
  REQUIRE(::read(ready[0], &told, 1) == 1);
  CHECK(told == 'y');
  const auto refused = node::DataDirLock::take(data_dir);
  REQUIRE(refused.has_error());
  CHECK(refused.error().text().find("process " + std::to_string(child)) != std::string::npos);
  ::kill(child, SIGKILL);
  ::waitpid(child, nullptr, 0);
  CHECK(node::DataDirLock::take(data_dir).has_value());
  ::close(ready[0]);
  ::close(ready[1]);
}

TEST_CASE("if no file can be created, the directory itself is locked") {
  TempDir dir;
  const auto data_dir = dir / "data";
  std::filesystem::create_directory(data_dir);
  // A directory with the name of the lock file is in the way, so not even root can create the file.
  std::filesystem::create_directory(data_dir + ".lock");
  const auto first = node::DataDirLock::take(data_dir);
  REQUIRE(first.has_value());
  const auto second = node::DataDirLock::take(data_dir);
  REQUIRE(second.has_error());
  CHECK(second.error().is(errc::conflict));
}

TEST_CASE("a data directory is refused while a server of another PID namespace uses it") {
  TempDir dir;
  const std::string data_dir = dir / "data";
  std::filesystem::create_directory(data_dir);
  struct stat ours{};
  REQUIRE(::stat("/proc/self/ns/pid", &ours) == 0);
  for (const int distance : {-1, 0, 1}) {
    const int server = ::open(data_dir.c_str(), O_RDONLY | O_CLOEXEC);
    struct flock byte{};
    byte.l_type = F_RDLCK;
    byte.l_start = static_cast<off_t>(ours.st_ino) + distance;
    byte.l_len = 1;
    REQUIRE(::fcntl(server, F_OFD_SETLK, &byte) == 0);
    CHECK(node::DataDirLock::take(data_dir).has_value() == (distance == 0));
    ::close(server);
    CHECK(node::DataDirLock::take(data_dir).has_value());
  }
}

TEST_CASE("a data directory is refused if its server is the first process of this container") {
  TempDir dir;
  const std::string data_dir = dir / "data";
  std::filesystem::create_directory(data_dir);
  constexpr int no_namespaces = 2;
  const auto status_of_child = [](const auto& work) {
    const int child = ::fork();
    if (child == 0) ::_exit(work());
    int status = 0;
    return ::waitpid(child, &status, 0) == child && WIFEXITED(status) ? WEXITSTATUS(status) : 1;
  };
  const auto first_process = [&] {
    if (::mount("proc", "/proc", "proc", 0, nullptr) != 0) return no_namespaces;
    // Without postmaster.pid, this process could be a script such as postgres-entrypoint.sh.
    ::prctl(PR_SET_NAME, "postgres");
    if (::chdir(data_dir.c_str()) != 0 || node::DataDirLock::take(data_dir).has_error()) return 1;
    std::ofstream(data_dir + "/postmaster.pid") << "1\n";
    const auto lock = node::DataDirLock::take(data_dir);
    return lock.has_error() && lock.error().detail().find("first process") != std::string::npos ? 0
                                                                                                : 1;
  };
  const int status = status_of_child([&] {
    if (::unshare(CLONE_NEWPID | CLONE_NEWNS) != 0 ||
        ::mount(nullptr, "/", nullptr, MS_REC | MS_PRIVATE, nullptr) != 0)
      return no_namespaces;
    return status_of_child(first_process);
  });
  if (status == no_namespaces) MESSAGE("skipped: this user can't create namespaces");
  CHECK((status == 0 || status == no_namespaces));
}
