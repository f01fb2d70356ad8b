// What the tests of spilo::Client share.
#pragma once

#include <condition_variable>
#include <future>

#include "cli_world.hpp"
#include "spilo/client.hpp"
#include "support/fails.hpp"

namespace spilo::test {

using Seen = Expected<Client::State>;

template <class T>
T value(Expected<T> result) {
  REQUIRE_MESSAGE(bool(result), result.error().message);
  if constexpr (!std::is_void_v<T>) return *std::move(result);
}

inline Client client_of(const CliWorld& world) {
  return value(Client::from_file(world.config()));
}

inline long changes_at(StubApi& api) {
  return std::ranges::count_if(api.requests(), [](const auto& one) { return one.method != "GET"; });
}

// What a watch has reported.
class Reports {
 public:
  auto callback() {
    return [this](const Seen& seen) {
      const std::lock_guard lock(mutex_);
      all_.push_back(seen);
      changed_.notify_all();
    };
  }
  // Waits until the latest report has this leader, or is "no cluster" or "outage". Returns the number
  // of reports.
  std::size_t await(const std::string& leader) {
    std::unique_lock lock(mutex_);
    REQUIRE(changed_.wait_for(lock, std::chrono::minutes(2), [&] {
      if (all_.empty()) return false;
      const auto& last = all_.back();
      if (last) return last->leader == leader;
      return leader == (last.error().code == Code::not_found ? "no cluster" : "outage");
    }));
    return all_.size();
  }

 private:
  std::mutex mutex_;
  std::condition_variable changed_;
  std::vector<Seen> all_;
};

template <class T>
T awaited(std::promise<T>& promise) {
  auto future = promise.get_future();
  REQUIRE(future.wait_for(std::chrono::minutes(2)) == std::future_status::ready);
  return future.get();
}

}  // namespace spilo::test
