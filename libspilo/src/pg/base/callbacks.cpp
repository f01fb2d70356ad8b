#include "base/callbacks.hpp"

#include <sys/wait.h>
#include <unistd.h>

#include "base/script_hint.hpp"
#include "pg/base/command.hpp"

namespace spilo::pg {

void Callbacks::run(const std::string& command_line,
                    const std::string& action,
                    const std::string& role,
                    const Scope& scope) {
  const auto words = split_command_line(command_line);
  if (!words || words->empty()) {
    log_.warning("callback {}: a quote is not closed: {}", action, command_line);
    return;
  }
  const auto& program = action == "on_reload" ? reload_ : other_;
  if (program->pid != 0) {
    kill_session(program->pid);
    reap_killed(program->pid);
    program->pid = 0;
    program->watch.stop();
  }
  Command command;
  command.argv = *words;
  command.arg(action).arg(role).arg(scope.str());
  const auto started = start_program(command, STDERR_FILENO);  // its output goes to our log
  if (started.has_error()) {
    log_.warning("callback {}: {}", action, started.error().text());
    return;
  }
  program->pid = *started;
  program->watch.watch(
      executor_, *started, [weak = std::weak_ptr(program), log = log_, action, command](pid_t pid) {
        const auto ended = weak.lock();
        int status = 0;
        ::waitpid(pid, &status, WNOHANG);
        if (!ended || ended->pid != pid) return;
        ended->pid = 0;
        ended->watch.stop();
        if (status == 0) return;
        const auto hint = script_hint(command);
        log.warning("callback {} ended with {}{}{}",
                    action,
                    Outcome(status, {}).how(),
                    hint.empty() ? "" : ": ",
                    hint);
      });
}

void Callbacks::stop_watching() {
  reload_->watch.stop();
  other_->watch.stop();
}

}  // namespace spilo::pg
