// What every command of spiloctl uses: the global options, a terminal, a clock, and functions that
// wait for operations of libspilo. A process has one App and uses it in one thread.
#pragma once

#include <boost/asio/io_context.hpp>
#include <exception>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "cli/exit.hpp"
#include "cli/interrupt.hpp"
#include "spilo/ports/async.hpp"
#include "spilo/runtime/call_set.hpp"
#include "spilo/runtime/system_clock.hpp"
#include "spilo/runtime/with_deadline.hpp"

namespace spilo::cli {

struct GlobalOptions {
  std::string program = "spiloctl";
  std::string config_file;  // -c
  std::string dcs_url;      // -d
  std::string node_url;     // --node
  bool insecure = false;    // -k
  bool compat = false;      // exit codes and texts of patronictl
};

// Input and output for the user: results go to standard output, everything else to standard error.
class Terminal {
 public:
  virtual ~Terminal() = default;
  virtual void out(std::string_view text) = 0;  // prints the text unchanged, and flushes
  virtual void err(std::string_view text) = 0;
  // The next line of standard input without its line break; nullopt at the end of the input.
  virtual std::optional<std::string> read_line() = 0;
  virtual std::string read_all() = 0;
  // Like read_line(), but a terminal does not show what the user types.
  virtual std::optional<std::string> read_secret() { return read_line(); }
  virtual bool stdin_is_terminal() = 0;
  virtual bool stdout_is_terminal() = 0;
};
std::unique_ptr<Terminal> system_terminal();

// A running operation. The destructor cancels it and waits until it has ended.
template <class T>
class Pending {
 public:
  Pending(boost::asio::io_context& io, Async<T> operation)
      : io_(io),
        call_(std::make_shared<CallSet>(
            io.get_executor(),
            [this](std::exception_ptr failure) { failure_ = failure; },
            nullptr)) {
    call_->start(spilo::detail::keep(std::move(operation), result_));
  }
  Pending(const Pending&) = delete;
  Pending& operator=(const Pending&) = delete;
  ~Pending() {
    if (done()) return;
    cancel();
    while (!done()) step();
  }

  bool done() const noexcept { return call_->idle(); }
  void cancel() { call_->cancel_all(); }
  Result<T> get() {
    while (!done()) step();
    if (failure_) std::rethrow_exception(failure_);
    return std::move(*result_);
  }

 private:
  void step() {
    if (io_.stopped()) io_.restart();
    if (io_.run_one() == 0 && !done())
      end_after_bug("an operation can't complete, because it waits for no event");
  }

  boost::asio::io_context& io_;
  std::shared_ptr<CallSet> call_;
  std::optional<Result<T>> result_;
  std::exception_ptr failure_;
};

class App {
 public:
  App(GlobalOptions options, Terminal& terminal);

  const GlobalOptions& options() const noexcept { return options_; }
  Terminal& terminal() noexcept { return terminal_; }
  boost::asio::io_context& io() noexcept { return io_; }
  SystemClock& clock() noexcept { return clock_; }
  TimePoint in(Duration time) const noexcept { return clock_.now() + time; }

  // say() prints a line to standard output, note() to standard error.
  void say(std::string_view line) { terminal_.out(std::string(line) + "\n"); }
  void note(std::string_view line) { terminal_.err(std::string(line) + "\n"); }
  void print(std::string_view text) { terminal_.out(text); }

  // Asks until the user answers, and returns the answer. `otherwise` is the default: it is shown in
  // brackets, and an empty answer selects it. Without a default an empty answer is not accepted.
  // Throws Stop "Aborted!" at the end of the input.
  std::string ask(std::string_view question, std::optional<std::string> otherwise = std::nullopt);
  bool confirm(std::string_view question);
  std::string ask_secret(std::string_view question);  // the answer may be empty

  // Returns the content of the file; "-" is standard input. Throws Stop if the file can't be read.
  std::string file_text(const std::string& name);

  // Waits until the operation has ended. Other operations go on in the meantime.
  template <class T>
  Result<T> wait(Async<T> operation) {
    Pending<T> pending(io_, std::move(operation));
    return pending.get();
  }
  template <class T>
  std::unique_ptr<Pending<T>> start(Async<T> operation) {
    return std::make_unique<Pending<T>>(io_, std::move(operation));
  }
  // Runs the event loop until the condition holds, but not longer than `until`. Returns false if
  // the condition does not hold by then.
  bool run_until(const std::function<bool()>& condition, TimePoint until);

  // The current local time, as patronictl prints it before its messages: "2026-01-02 03:04:05".
  std::string stamp() const;

  // The exit code if the REST API has refused a request. With --compat it is 0, as with patronictl.
  Exit refused(Exit code = Exit::refused) const noexcept {
    return options_.compat ? Exit::done : code;
  }

 private:
  GlobalOptions options_;
  Terminal& terminal_;
  boost::asio::io_context io_{1};
  SystemClock clock_;
};

}  // namespace spilo::cli
