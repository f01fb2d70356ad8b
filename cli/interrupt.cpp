#include "cli/interrupt.hpp"

#include <signal.h>
#include <unistd.h>

#include <atomic>
#include <cstring>
#include <exception>

#include "core/assert.hpp"

namespace spilo::cli {
namespace {

constexpr const char* abort_notice = "\nAborted!\n";
// The signal handler reads these two variables. Only lock-free atomics are safe in a signal
// handler.
std::atomic<const char*> notice{abort_notice};
std::atomic<int> code{static_cast<int>(Exit::error)};
std::atomic<bool> wants_result{false};
static_assert(std::atomic<const char*>::is_always_lock_free);

// Safe in a signal handler. The process ends next, so a failed write cannot be reported.
void last_words(const char* text, int descriptor = STDERR_FILENO) noexcept {
  [[maybe_unused]] const auto written = ::write(descriptor, text, std::strlen(text));
}

[[noreturn]] void exit_at_once(int status) noexcept {
  if (wants_result.load())
    last_words(status == static_cast<int>(Exit::unknown)
                   ? R"({"ok": false, "code": "ambiguous", "reason": "ambiguous", )"
                     R"("message": "Interrupted", "changed": true, "notes": []})"
                     "\n"
                   : R"({"ok": false, "code": "cancelled", "reason": "cancelled", )"
                     R"("message": "Aborted!", "changed": false, "notes": []})"
                     "\n",
               STDOUT_FILENO);
  ::_exit(status);
}

void on_interrupt(int) {
  last_words(notice.load());
  exit_at_once(code.load());
}

void on_terminate() {
  const auto failure = std::current_exception();
  end_after_bug(failure ? describe_exception(failure).c_str() : "it was terminated");
}

}  // namespace

void install_interrupt_handler() {
  struct sigaction action{};
  action.sa_handler = on_interrupt;
  ::sigaction(SIGINT, &action, nullptr);
  ::signal(SIGPIPE, SIG_IGN);
  action.sa_handler = [](int) { end_after_bug("an internal check has failed"); };
  ::sigaction(SIGABRT, &action, nullptr);
  std::set_terminate(on_terminate);
}

void print_last_result() noexcept {
  wants_result.store(true);
}

void end_after_bug(const char* what) noexcept {
  last_words("Error: spiloctl has a bug: ");
  last_words(what);
  last_words(
      "\nThe command may have taken effect: check with `spiloctl list` before you try again.\n");
  exit_at_once(static_cast<int>(Exit::unknown));
}

InterruptNotice::InterruptNotice(const char* text, bool compat) noexcept {
  code.store(static_cast<int>(compat ? Exit::error : Exit::unknown));
  notice.store(text);
}

InterruptNotice::~InterruptNotice() {
  notice.store(abort_notice);
  code.store(static_cast<int>(Exit::error));
}

}  // namespace spilo::cli
