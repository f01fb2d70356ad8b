#include "cli/app.hpp"

#include <fmt/format.h>
#include <signal.h>
#include <termios.h>
#include <unistd.h>

#include <algorithm>
#include <iostream>
#include <iterator>

#include "cli/render.hpp"
#include "cli/schedule.hpp"
#include "core/trimmed.hpp"
#include "model/spelling.hpp"
#include "os/read_file.hpp"

namespace spilo::cli {
namespace {

// Reads a line without showing it on the terminal. Ctrl-C ends only the wait for the line, not the
// program, so that the destructor can restore the terminal.
class HiddenInput {
 public:
  HiddenInput() {
    ::tcgetattr(STDIN_FILENO, &before_);
    termios hidden = before_;
    hidden.c_lflag &= ~static_cast<tcflag_t>(ECHO);
    struct sigaction ends_the_wait{};
    ends_the_wait.sa_handler = [](int) {};
    ::sigaction(SIGINT, &ends_the_wait, &interrupt_);
    ::tcsetattr(STDIN_FILENO, TCSAFLUSH, &hidden);
  }
  ~HiddenInput() {
    ::tcsetattr(STDIN_FILENO, TCSAFLUSH, &before_);
    ::sigaction(SIGINT, &interrupt_, nullptr);
  }
  HiddenInput(const HiddenInput&) = delete;
  HiddenInput& operator=(const HiddenInput&) = delete;

  std::optional<std::string> line() {
    std::string out;
    for (char letter = 0; ::read(STDIN_FILENO, &letter, 1) == 1;) {
      if (letter == '\n') return out;
      out += letter;
    }
    return std::nullopt;
  }

 private:
  termios before_{};
  struct sigaction interrupt_{};
};

class SystemTerminal final : public Terminal {
 public:
  void out(std::string_view text) override { std::cout << text << std::flush; }
  void err(std::string_view text) override { std::cerr << text << std::flush; }
  std::optional<std::string> read_line() override {
    std::string line;
    if (!std::getline(std::cin, line)) return std::nullopt;
    return line;
  }
  std::string read_all() override {
    return std::string(std::istreambuf_iterator<char>(std::cin), {});
  }
  std::optional<std::string> read_secret() override {
    if (!stdin_is_terminal()) return read_line();
    return HiddenInput().line();
  }
  bool stdin_is_terminal() override { return ::isatty(STDIN_FILENO) == 1; }
  bool stdout_is_terminal() override { return ::isatty(STDOUT_FILENO) == 1; }
};

Aborted aborted(Terminal& terminal) {
  const bool person = terminal.stdin_is_terminal();
  return Aborted(person
                     ? ""
                     : "\nThe question needs an answer, and standard input has none. Most commands "
                       "ask nothing with --force.");
}

}  // namespace

std::unique_ptr<Terminal> system_terminal() {
  return std::make_unique<SystemTerminal>();
}

App::App(GlobalOptions options, Terminal& terminal)
    : Caller(options.compat), options_(std::move(options)), terminal_(terminal) {}

void App::print(std::string_view text) {
  if (options_.prints_result)
    terminal_.err(text);
  else
    terminal_.out(text);
}

void App::note(std::string_view line) {
  terminal_.err(std::string(line) + "\n");
  result_.add_note(line);
}

std::string App::answer_to(std::string_view prompt) {
  print(prompt);
  if (const auto line = terminal_.read_line()) return std::string(trimmed(*line));
  print("\n");
  throw aborted(terminal_);
}

std::string App::ask(std::string_view question, std::optional<std::string> otherwise) {
  for (;;) {
    auto answer = answer_to(otherwise ? fmt::format("{} [{}]: ", question, *otherwise)
                                      : fmt::format("{}: ", question));
    if (!answer.empty()) return answer;
    if (otherwise) return *otherwise;
  }
}

bool App::confirm(std::string_view question) {
  for (;;) {
    const auto answer = lower_case(answer_to(fmt::format("{} [y/N]: ", question)));
    if (answer == "y" || answer == "yes") return true;
    if (answer.empty() || answer == "n" || answer == "no") return false;
    say("Please answer y or n.");
  }
}

std::string App::ask_secret(std::string_view question) {
  // Standard output has the result and may be a file. So the question goes to standard error.
  terminal_.err(fmt::format("{}: ", question));
  auto answer = terminal_.read_secret();
  terminal_.err("\n");
  if (!answer) throw aborted(terminal_);
  return std::move(*answer);
}

std::string App::file_text(const std::string& name) {
  if (name == "-") return terminal_.read_all();
  auto text = read_whole_file(name);
  if (!text) throw Stop(Exit::error, Reason::not_found, fmt::format("{} can't be read", name));
  return std::move(*text);
}

void App::phase(const ReportedDecision& decision, WallTime start) {
  say(phase_line(decision, start));
}

Exit App::tell(const Report& report, const NodeName& member) {
  if (member.empty())
    result_.add(report);
  else
    result_.add(report, member.str());
  if (!report.text.empty()) say(report.text);
  if (!report.advice.empty()) note(report.advice);
  return report.code;
}

std::string App::stamp() const {
  return local_time(clock().wall_now());
}

}  // namespace spilo::cli
