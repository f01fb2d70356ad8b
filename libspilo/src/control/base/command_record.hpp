// Puts a command into the cluster's list of events, as soon as the command has sent a change. The
// command never waits for this record before its work is done, and does not fail without it.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "control/base/caller.hpp"
#include "runtime/event_store.hpp"

namespace spilo::control {

class CommandRecord {
 public:
  // `text` must have no secret. Only one record of a caller can exist at a time.
  CommandRecord(Caller& caller, std::string text, std::string reason);
  ~CommandRecord() { caller_.record = nullptr; }
  CommandRecord(const CommandRecord&) = delete;
  CommandRecord& operator=(const CommandRecord&) = delete;

  void add_word(const std::string& word);
  // Returns the store that the command must use instead.
  std::unique_ptr<dcs::Store> tap(std::shared_ptr<dcs::Store> store);
  void note_change();
  // The value of events::command_header. A command without a store lets the member record the outcome.
  std::string header(bool has_store) const;
  void finish(Exit code);

 private:
  Async<void> write(TimePoint deadline);
  Async<void> write_later();

  Caller& caller_;
  events::Entry entry_;
  std::vector<events::ConfigWrite> config_writes_;
  std::shared_ptr<dcs::Store> store_;
  bool has_changed_ = false;
  std::unique_ptr<Pending<void>> beginning_;
};

}  // namespace spilo::control
