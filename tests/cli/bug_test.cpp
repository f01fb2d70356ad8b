// Tests that a bug ends spiloctl with a message and the exit code 5, not with a signal.
#include <doctest/doctest.h>
#include <sys/wait.h>
#include <unistd.h>

#include <boost/asio/use_awaitable.hpp>
#include <stdexcept>

#include "cli/app.hpp"
#include "core/assert.hpp"

using namespace spilo;

namespace {

// Runs `bug` in a child process, and returns what that process has printed.
std::string message_after(void (*bug)()) {
  int ends[2];
  REQUIRE(::pipe(ends) == 0);
  const pid_t child = ::fork();
  if (child == 0) {
    ::dup2(ends[1], STDERR_FILENO);
    cli::install_interrupt_handler();
    bug();
    ::_exit(0);
  }
  ::close(ends[1]);
  std::string out;
  for (char letter = 0; ::read(ends[0], &letter, 1) == 1;) out += letter;
  ::close(ends[0]);
  int status = 0;
  REQUIRE(::waitpid(child, &status, 0) == child);
  CHECK(WIFEXITED(status));
  CHECK(WEXITSTATUS(status) == 5);
  return out;
}

// Drops its completion handler, so nothing can resume it.
Async<void> never_resumed() {
  auto token = boost::asio::use_awaitable;
  co_await boost::asio::async_initiate<decltype(token), void()>([](auto) {}, token);
  co_return Result<void>();
}

}  // namespace

TEST_CASE("an operation that can't end does not abort the command") {
  const auto message = message_after([] {
    boost::asio::io_context io;
    const cli::Pending<void> pending(io, never_resumed());
  });
  CHECK(message.find("spiloctl has a bug: an operation can't complete") != std::string::npos);
  CHECK(message.find("check with `spiloctl list`") != std::string::npos);
}

TEST_CASE("a failed assertion or an exception in a destructor does not abort the command") {
  CHECK(message_after([] { SPILO_ASSERT(false, "as told"); }).find("spiloctl has a bug") !=
        std::string::npos);
  const auto message = message_after([] {
    try {
      throw std::logic_error("as told");
    } catch (const std::logic_error&) {
      std::terminate();
    }
  });
  CHECK(message.find("spiloctl has a bug: as told") != std::string::npos);
}
