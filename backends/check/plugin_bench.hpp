// What the checks of a plug-in work with: several handles, and calls that throw if they fail.
#pragma once

#include <fmt/format.h>

#include <array>
#include <atomic>
#include <boost/asio/io_context.hpp>
#include <boost/asio/steady_timer.hpp>
#include <functional>
#include <future>
#include <mutex>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "plugin_handle.hpp"

namespace spilo::check {

struct Broken {
  std::string text;
};

inline void demand(bool holds, std::string_view otherwise) {
  if (!holds) throw Broken{std::string(otherwise)};
}

inline std::string failure_of(const plugin::Answer& answer) {
  return fmt::format("result {}{}{}",
                     answer.result,
                     answer.error.empty() ? "" : ", ",
                     answer.error.substr(0, answer.error.find_last_not_of(" \n") + 1));
}

inline plugin::Answer succeeded(plugin::Answer answer, std::string_view what) {
  if (answer.result != SPILO_STORE_OK)
    throw Broken{fmt::format("{} has failed: {}", what, failure_of(answer))};
  return answer;
}

inline void let_pass(std::chrono::milliseconds time) {
  boost::asio::io_context io;
  boost::asio::steady_timer(io, time).wait();
}

// The functions take the number of a handle, modulo `count`. Even handles are in this process, and
// each odd one has a process of its own. An empty `record` means `name`.
class PluginBench {
 public:
  static constexpr std::size_t count = 4;

  PluginBench(std::shared_ptr<const plugin::Driver> driver, std::string record)
      : name(std::move(record)), driver_(std::move(driver)) {
    for (std::size_t i = 0; i < count; ++i) reopen(i);
  }

  void reopen(std::size_t i) {
    handles_[i].reset();
    handles_[i] = i % 2 == 0 ? handle_in_this_process(driver_) : handle_in_new_process(*driver_);
  }
  bool can_wait() const { return driver_->functions.wait != nullptr; }

  plugin::Answer ask(std::size_t i, const PluginCall& call) {
    if (call.function == PluginCall::put) {
      const std::lock_guard lock(mutex_);
      written_.insert(call.name);
    }
    return handles_[i % count]->ask(call);
  }

  // A missing record has an empty version.
  plugin::Answer get(std::size_t i, const std::string& record = {}) {
    auto answer = ask(i, {PluginCall::get, record.empty() ? name : record});
    if (answer.result == SPILO_STORE_NOT_FOUND) return {};
    return with_version(succeeded(std::move(answer), "get"));
  }

  // Returns the new version, or an empty one after a conflict.
  std::string try_put(std::size_t i,
                      const std::string& data,
                      const std::string& expected,
                      const std::string& record = {}) {
    auto answer = ask(i, {PluginCall::put, record.empty() ? name : record, expected, data});
    if (answer.result == SPILO_STORE_CONFLICT) return {};
    return with_version(succeeded(std::move(answer), "put")).version;
  }

  std::string put(std::size_t i,
                  const std::string& data,
                  const std::string& expected,
                  const std::string& record = {}) {
    auto version = try_put(i, data, expected, record);
    demand(!version.empty(), "a put at the current version has returned SPILO_STORE_CONFLICT");
    return version;
  }

  void remove(std::size_t i, const std::string& expected, const std::string& record = {}) {
    succeeded(ask(i, {PluginCall::remove, record.empty() ? name : record, expected}), "remove");
  }

  void demand_all_see(const std::string& data,
                      const std::string& version,
                      std::string_view otherwise) {
    for (std::size_t i = 0; i < count; ++i) {
      const auto seen = get(i);
      demand(seen.data == data && seen.version == version, otherwise);
    }
  }

  // Calls `work` with the number of each handle, at the same time.
  static void with_each_handle(const std::function<void(std::size_t)>& work) {
    // std::latch needs a newer libstdc++ than RHEL 9 has.
    std::atomic<std::size_t> arrived = 0;
    std::promise<void> all_arrived;
    const auto ready = all_arrived.get_future().share();
    std::vector<std::future<void>> runs;
    for (std::size_t i = 0; i < count; ++i)
      runs.push_back(std::async(std::launch::async, [&, i] {
        if (++arrived == count) all_arrived.set_value();
        ready.wait();
        work(i);
      }));
    for (auto& run : runs) run.get();
  }

  // Removes each record for which there was a put.
  void clean_up() {
    const std::vector names(written_.begin(), written_.end());
    with_each_handle([&](std::size_t i) {
      reopen(i);  // a failed check can leave a handle that hangs
      for (auto k = i; k < names.size(); k += count) discard(i, names[k]);
    });
  }

  const std::string name;

 private:
  static plugin::Answer with_version(plugin::Answer answer) {
    demand(!answer.version.empty(), "the plug-in has returned SPILO_STORE_OK without set_version");
    return answer;
  }

  // An abandoned put can land between the two calls.
  void discard(std::size_t i, const std::string& record) {
    for (int attempt = 1;; ++attempt) {
      auto seen = ask(i, {PluginCall::get, record});
      if (seen.result == SPILO_STORE_NOT_FOUND || seen.result == SPILO_STORE_INVALID) return;
      const auto version = with_version(succeeded(std::move(seen), "get")).version;
      auto removed = ask(i, {PluginCall::remove, record, version});
      if (removed.result == SPILO_STORE_CONFLICT && attempt < 3) continue;
      succeeded(std::move(removed), "remove");
      return;
    }
  }

  std::shared_ptr<const plugin::Driver> driver_;
  std::array<std::unique_ptr<PluginHandle>, count> handles_;
  std::mutex mutex_;
  std::set<std::string> written_;
};

// In plugin_races.cpp.
void one_writer_wins(PluginBench& bench);
void history_is_linear(PluginBench& bench);
// In plugin_waits.cpp.
void wait_follows_changes(PluginBench& bench);

}  // namespace spilo::check
