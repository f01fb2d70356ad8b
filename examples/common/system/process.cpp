#include "common/system/process.hpp"

#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/wait.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <cstring>

#include "front/environment.hpp"
#include "os/file_descriptor.hpp"
#include "os/pidfd.hpp"
#include "os/spawn.hpp"

namespace common {
namespace {

using namespace std::chrono_literals;
using Clock = std::chrono::steady_clock;
using std::chrono::milliseconds;

milliseconds left_until(Clock::time_point deadline) {
  return std::max(0ms, std::chrono::duration_cast<milliseconds>(deadline - Clock::now()));
}

}  // namespace

void become(const Words& command) {
  auto texts = command;
  const auto words = spilo::null_terminated(texts);
  std::fflush(stdout);
  ::execvp(words[0], words.data());
  std::printf("%s: %s: %s\n", program_invocation_short_name, words[0], std::strerror(errno));
  std::fflush(stdout);
  ::_exit(127);
}

pid_t start_process(const Words& command, const Launch& how) {
  std::fflush(stdout);  // otherwise the child would write this output, too
  const pid_t parent = ::getpid();
  const pid_t pid = ::fork();
  if (pid != 0) return pid;
  if (how.ends_with_parent) {
    ::prctl(PR_SET_PDEATHSIG, SIGTERM);
    if (::getppid() != parent) ::_exit(1);
  }
  if (how.own_session) ::setsid();
  // Process 1 blocks some signals and reads them from a descriptor. The new program must not
  // inherit these blocked signals.
  sigset_t none;
  ::sigemptyset(&none);
  ::sigprocmask(SIG_SETMASK, &none, nullptr);
  ::dup2(how.input, STDIN_FILENO);
  ::dup2(how.output, STDOUT_FILENO);
  ::dup2(how.output, STDERR_FILENO);
  for (const auto& [name, value] : how.environment) ::setenv(name.c_str(), value.c_str(), 1);
  if (how.prepare) how.prepare();
  become(command);
}

std::optional<int> wait_for(pid_t child, milliseconds longest) {
  const auto deadline = Clock::now() + longest;
  const spilo::FileDescriptor process(spilo::open_pidfd(child));
  pollfd end{process.get(), POLLIN, 0};
  for (;;) {
    int status = 0;
    const pid_t ended = ::waitpid(child, &status, WNOHANG);
    if (ended == child) return status;
    if (ended < 0 && errno != EINTR) return -1;
    if (Clock::now() >= deadline) return {};
    // In some containers pidfd_open() is forbidden. Then check every 10 ms whether the child has
    // ended.
    const auto pause = end.fd >= 0 ? left_until(deadline) : std::min(left_until(deadline), 10ms);
    ::poll(&end, 1, static_cast<int>(pause.count()) + 1);
  }
}

std::string one_line(std::string_view text) {
  std::string out;
  for (const char letter : text) {
    const bool space = static_cast<unsigned char>(letter) <= ' ';
    if (!space)
      out += letter;
    else if (!out.empty() && out.back() != ' ')
      out += ' ';
  }
  while (out.ends_with(' ')) out.pop_back();
  constexpr std::size_t longest = 1000;
  return out.size() <= longest ? out : "…" + out.substr(out.size() - longest);
}

std::string Outcome::words() const {
  const auto line = one_line(output);
  return line.empty() ? (status < 0 ? "no answer in time" : "exit status " + std::to_string(status))
                      : line;
}

std::string Outcome::last_line() const {
  const auto text = output.substr(0, output.find_last_not_of('\n') + 1);
  return text.substr(text.rfind('\n') + 1);
}

Outcome run(const Words& command, milliseconds limit, std::string_view input) {
  Outcome out;
  std::array<int, 2> from{}, to{};
  if (::pipe2(from.data(), O_CLOEXEC) != 0) return out;
  if (::pipe2(to.data(), O_CLOEXEC) != 0) {
    ::close(from[0]);
    ::close(from[1]);
    return out;
  }
  const Launch how{
      .input = to[0], .output = from[1], .own_session = true, .ends_with_parent = true};
  const auto deadline = Clock::now() + limit;
  const pid_t pid = start_process(command, how);
  ::close(from[1]);
  ::close(to[0]);
  // The input is smaller than the pipe's buffer, so this does not block. If the program does not
  // read its input, SIGPIPE would end this process, so ignore it.
  const auto before = ::signal(SIGPIPE, SIG_IGN);
  if (!input.empty() && ::write(to[1], input.data(), input.size()) < 0) out.output.clear();
  ::signal(SIGPIPE, before);
  ::close(to[1]);
  while (pid > 0) {
    pollfd waiting{from[0], POLLIN, 0};
    const int ready = ::poll(&waiting, 1, static_cast<int>(left_until(deadline).count()));
    if (ready < 0 && errno == EINTR) continue;
    if (ready <= 0) break;
    std::array<char, 4096> block{};
    const auto n = ::read(from[0], block.data(), block.size());
    if (n <= 0) break;
    out.output.append(block.data(), static_cast<std::size_t>(n));
  }
  ::close(from[0]);
  if (pid <= 0) return out;
  if (const auto status = wait_for(pid, left_until(deadline))) {
    if (WIFEXITED(*status)) out.status = WEXITSTATUS(*status);
    return out;
  }
  ::kill(-pid, SIGKILL);
  // Wait for at most 1 s. If the killed process is waiting for an NFS server, the process ends only
  // when that server answers.
  wait_for(pid, 1s);
  return out;
}

std::map<std::string, std::string> read_environment() {
  return spilo::front::environment();
}

}  // namespace common
