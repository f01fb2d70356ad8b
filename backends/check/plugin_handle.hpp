// One handle of a plug-in with blocking calls, in this process or in another one. Only a second
// process shows a lock, a cache or a counter that a plug-in keeps in its own memory.
#pragma once

#include <chrono>
#include <memory>
#include <string>

#include "../plugin/src/lane.hpp"

namespace spilo::check {

struct PluginCall {
  enum Function { get, put, remove, list, wait };
  Function function = get;
  std::string name;
  std::string version = {};  // empty: no record
  std::string data = {};
  std::chrono::milliseconds limit{15'000};
};

class PluginHandle {
 public:
  virtual ~PluginHandle() = default;
  // A call that hangs or crashes the other process gives SPILO_STORE_UNKNOWN. One thread at a time
  // may call this.
  virtual plugin::Answer ask(const PluginCall& call) = 0;
};

std::unique_ptr<PluginHandle> handle_in_this_process(std::shared_ptr<const plugin::Driver> driver);
// Starts this program again, with `peer_argument`.
std::unique_ptr<PluginHandle> handle_in_new_process(const plugin::Driver& driver);

}  // namespace spilo::check
