// The threads that work for the proxy's thread. They get only system calls and cryptography, and
// never touch a session's state.
#pragma once

#include <functional>
#include <memory>

namespace router::proxy {

class Crew {
 public:
  explicit Crew(std::size_t threads);
  ~Crew();

  // Calls `work` for each number below `count`, on this thread and on up to `helpers` others that
  // are free. Returns when all calls have. `work` must not throw.
  void share(std::size_t helpers, std::size_t count, const std::function<void(std::size_t)>& work);

  // Runs `work` on another thread. It must not throw, and must own all that it uses. collect() then
  // calls `done`, unless the errand has been destroyed.
  using Errand = std::shared_ptr<void>;
  [[nodiscard]] Errand send(std::function<void()> work, std::function<void()> done);
  int descriptor() const;  // is readable while collect() has work
  void collect();

 private:
  struct Parts;
  std::unique_ptr<Parts> parts_;
};

}  // namespace router::proxy
