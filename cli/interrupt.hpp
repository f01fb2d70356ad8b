// What spiloctl prints after Ctrl-C or a bug, and its exit code then. Only spiloctl ends: the
// cluster still completes an operation that was already requested.
#pragma once

#include "cli/exit.hpp"

namespace spilo::cli {

// Installs the handler for Ctrl-C; called by main(). The handler prints "Aborted!" and exits with
// 1, unless an InterruptNotice exists. Also makes failed assertions and uncaught exceptions call
// end_after_bug().
void install_interrupt_handler();

// From now on, Ctrl-C and a bug also print a failure as JSON on standard output.
void print_last_result() noexcept;

// Prints `what` with advice, and exits with Exit::unknown. It runs no destructor, because operations
// that have not ended still use their objects. Safe in a signal handler.
[[noreturn]] void end_after_bug(const char* what) noexcept;

// While an object of this class exists, Ctrl-C prints `text` and exits with Exit::unknown, or with
// 1 if `compat` is set. `text` must be a string literal.
class InterruptNotice {
 public:
  InterruptNotice(const char* text, bool compat) noexcept;
  ~InterruptNotice();
  InterruptNotice(const InterruptNotice&) = delete;
  InterruptNotice& operator=(const InterruptNotice&) = delete;
};

// Text for an InterruptNotice after a request that the cluster completes without spiloctl.
inline constexpr const char* request_goes_on =
    "\nInterrupted: the cluster may have received the request, and then carries it out. Check with "
    "`spiloctl list` before you try again.\n";

// Text for an InterruptNotice after a change of the configuration or of the store.
inline constexpr const char* change_was_sent =
    "\nInterrupted: the change was sent and may take effect; look at `spiloctl list` and `spiloctl "
    "show-config` before trying again.\n";

}  // namespace spilo::cli
