// One object for the process, which a child of fork() does not inherit. The parent's object can have a
// locked mutex, and threads that the child lacks.
#pragma once

#include <pthread.h>

#include <atomic>
#include <memory>

namespace spilo::front {

// The object is never destroyed, because threads can use it during exit().
template <class T>
T& process_local() {
  static std::atomic<T*> object = nullptr;
  static pthread_once_t once = PTHREAD_ONCE_INIT;
  ::pthread_once(&once, [] { ::pthread_atfork(nullptr, nullptr, [] { object = nullptr; }); });

  T* found = object;
  if (found != nullptr) return *found;
  auto made = std::make_unique<T>();
  return object.compare_exchange_strong(found, made.get()) ? *made.release() : *found;
}

// Returns the object of `slot`, or a new one if its last user is gone.
template <class T>
std::shared_ptr<T> share(std::weak_ptr<T>& slot) {
  auto out = slot.lock();
  if (!out) slot = out = std::make_shared<T>();
  return out;
}

}  // namespace spilo::front
