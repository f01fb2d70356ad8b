// What every command of spiloctl uses: the global options, a terminal and an event loop. A
// process has one App and uses it in one thread.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "cli/exit.hpp"
#include "cli/interrupt.hpp"
#include "cli/result.hpp"
#include "control/base/caller.hpp"
#include "control/base/settings.hpp"

namespace spilo::cli {

struct GlobalOptions {
  std::string program = "spiloctl";
  std::string config_file;     // -c
  std::string dcs_url;         // -d
  std::string node_url;        // --node
  bool insecure = false;       // -k
  bool compat = false;         // exit codes and texts of patronictl
  bool prints_result = false;  // standard output gets only the CommandResult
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

class App final : public Caller {
 public:
  App(GlobalOptions options, Terminal& terminal);

  const GlobalOptions& options() const noexcept { return options_; }
  Terminal& terminal() noexcept { return terminal_; }

  CommandResult& result() noexcept { return result_; }

  // say() prints a line to standard output, note() to standard error. With `prints_result`, all text
  // for people goes to standard error.
  void say(std::string_view line) override { print(std::string(line) + "\n"); }
  void note(std::string_view line) override;
  void announce(std::string_view line) override { say(stamp() + " " + std::string(line)); }
  void phase(const ReportedDecision& decision, WallTime start) override;
  void print(std::string_view text);

  // Prints the report, adds it to the result, and returns its code. A command for several members
  // names the `member`.
  Exit tell(const Report& report, const NodeName& member = {});

  // Asks until the user answers, and returns the answer. `otherwise` is the default: it is shown in
  // brackets, and an empty answer selects it. Without a default an empty answer is not accepted.
  // Throws Aborted at the end of the input.
  std::string ask(std::string_view question, std::optional<std::string> otherwise = std::nullopt);
  bool confirm(std::string_view question);
  std::string ask_secret(std::string_view question);  // the answer may be empty

  // Returns the content of the file; "-" is standard input. Throws Stop if the file can't be read.
  std::string file_text(const std::string& name);

  // The current local time, as patronictl prints it before its messages: "2026-01-02 03:04:05".
  std::string stamp() const;

 private:
  std::string answer_to(std::string_view prompt);

  GlobalOptions options_;
  Terminal& terminal_;
  CommandResult result_;
};

// Finds the configuration file, and reads it. Throws Stop if the configuration has errors.
Settings load_settings(const App& app);

}  // namespace spilo::cli
