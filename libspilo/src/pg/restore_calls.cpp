#include "restore_calls.hpp"

#include "postmaster.hpp"
#include "spilo/pg/command.hpp"

namespace spilo::pg {

std::string killable_restore_command(const std::string& restore_command) {
  return "trap '[ $? -gt 128 ] && exit 1' EXIT; " + restore_command;
}

std::string restore_command_for_standby(const std::string& restore_command) {
  // If next_timeline_file is missing, all files are found: G comes after all hexadecimal digits.
  return killable_restore_command(
      std::string("case %f in *.history) next=$(cat ") + next_timeline_file +
      " 2>/dev/null); [ %f \\< \"${next:-G}\" ] || exit 1;; esac; " + restore_command);
}

bool end_long_restore(pid_t startup_process, Duration limit, TimePoint now) {
  bool ended = false;
  for (const auto shell : children_of(startup_process)) {
    // Leave the shell alone: it tells PostgreSQL that the file is missing. If restore_command has an
    // alternative for a program that fails, the shell runs that now.
    for (const auto program : children_of(shell)) {
      if (now - limit < start_of(program)) continue;
      kill_session(program);
      ended = true;
    }
  }
  return ended;
}

}  // namespace spilo::pg
