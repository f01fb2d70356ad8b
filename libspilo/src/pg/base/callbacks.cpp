#include "base/callbacks.hpp"

#include <unistd.h>

#include "base/script_hint.hpp"
#include "base/start_program.hpp"
#include "os/host_programs.hpp"
#include "pg/base/command.hpp"

namespace spilo::pg {

void Callbacks::run(const std::string& command_line,
                    const std::string& action,
                    const std::string& role,
                    const Scope& scope) {
  const auto words = command_words(command_line);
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
  auto started = start_child(command, STDERR_FILENO);  // its output goes to our log
  if (started.has_error()) {
    log_.warning("callback {}: {}", action, started.error().text());
    return;
  }
  const auto child = std::make_shared<Child>(std::move(*started));
  program->pid = child->pid;
  program->watch.watch(
      executor_,
      child->pid,
      [weak = std::weak_ptr(program), log = log_, action, command, child](pid_t pid) {
        const auto ended = weak.lock();
        const auto status = reap(pid, child->reported ? child->end.get() : -1);
        if (!ended || ended->pid != pid) return;
        ended->pid = 0;
        ended->watch.stop();
        if (status.has_error() || *status == 0) return;
        const auto hint = script_hint(command);
        log.warning("callback {} ended with {}{}{}",
                    action,
                    ProgramEnd(*status, {}).how(),
                    hint.empty() ? "" : ": ",
                    hint);
      });
}

void Callbacks::stop_watching() {
  reload_->watch.stop();
  other_->watch.stop();
}

}  // namespace spilo::pg
