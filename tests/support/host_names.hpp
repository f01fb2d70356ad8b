// Host names for tests, and a name service that fails. Include this file in one source file of a
// program: its getaddrinfo() takes the place of the C library's.
#pragma once

#include <dlfcn.h>
#include <netdb.h>

#include <atomic>
#include <string_view>

namespace spilo::test {

// While this is true, a lookup of a name in the domain `example` does not end.
inline std::atomic<bool> names_are_silent{false};
// Threads that have looked up such a name, and have ended. Only then has a thread passed its result on.
inline std::atomic<int> lookup_threads_ended{0};
struct LookupThread {
  ~LookupThread() { ++lookup_threads_ended; }
};

// Makes the name service silent until the end of the block. Declare it after the io_context, which
// waits for the resolver's thread when it is destroyed.
struct SilentNames {
  SilentNames() { names_are_silent = true; }
  ~SilentNames() {
    names_are_silent = false;
    names_are_silent.notify_all();
  }
};

}  // namespace spilo::test

// All names in the domain `example` lead to 127.0.0.1.
extern "C" int getaddrinfo(const char* host,
                           const char* port,
                           const addrinfo* hints,
                           addrinfo** found) {
  static const auto real =
      reinterpret_cast<decltype(&::getaddrinfo)>(::dlsym(RTLD_NEXT, "getaddrinfo"));
  if (host == nullptr || !std::string_view(host).ends_with(".example"))
    return real(host, port, hints, found);
  if (spilo::test::names_are_silent) {
    spilo::test::names_are_silent.wait(true);
    return EAI_AGAIN;
  }
  thread_local const spilo::test::LookupThread counted;
  return real("127.0.0.1", port, hints, found);
}
