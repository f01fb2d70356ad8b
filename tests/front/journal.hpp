// What the tests of the front door share.
#pragma once

#include <doctest/doctest.h>

#include <mutex>
#include <string>
#include <utility>

#include "spilo/election.hpp"
#include "support/fails.hpp"
#include "support/process.hpp"

namespace spilo::test {

constexpr TimeLimit generous = std::chrono::seconds(120);

// Collects what callbacks tell.
class Journal {
 public:
  void add(const std::string& word) {
    const std::lock_guard lock(mutex_);
    text_ += (text_.empty() ? "" : " ") + word;
  }
  std::string text() const {
    const std::lock_guard lock(mutex_);
    return text_;
  }
  // Waits for this text, and returns the text that there is.
  std::string await(const std::string& wanted) const {
    wait_until([&] { return text() == wanted; }, generous);
    return text();
  }

 private:
  mutable std::mutex mutex_;
  std::string text_;
};

template <class T>
T must(Expected<T> result) {
  REQUIRE_MESSAGE(static_cast<bool>(result), result.error().message);
  if constexpr (!std::is_void_v<T>) return std::move(*result);
}

}  // namespace spilo::test
