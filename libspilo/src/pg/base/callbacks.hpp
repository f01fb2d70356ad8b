// Runs the programs that operators configure under `callbacks`.
#pragma once

#include <boost/asio/any_io_executor.hpp>
#include <memory>
#include <string>

#include "base/process_watch.hpp"
#include "spilo/core/ids.hpp"
#include "spilo/core/log.hpp"

namespace spilo::pg {

// Runs one callback at a time. A new callback ends a running one and its child processes, because
// only the new one knows the current role of the node. But on_reload runs separately, so that it
// does not end on_role_change.
class Callbacks {
 public:
  Callbacks(boost::asio::any_io_executor executor, Logger log)
      : executor_(std::move(executor)), log_(std::move(log)) {}

  // Starts the program with the action, the role and the scope as arguments, and does not wait for
  // its end. If the program fails, the log shows it.
  void run(const std::string& command_line,
           const std::string& action,
           const std::string& role,
           const Scope& scope);
  // The running programs continue, but the log does not show any more whether they fail.
  void stop_watching();

 private:
  struct Program {
    pid_t pid = 0;  // 0: it has ended
    ProcessWatch watch;
  };

  boost::asio::any_io_executor executor_;
  Logger log_;
  std::shared_ptr<Program> reload_ = std::make_shared<Program>();
  std::shared_ptr<Program> other_ = std::make_shared<Program>();
};

}  // namespace spilo::pg
