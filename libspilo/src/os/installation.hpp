// Tells where the running program and this library lie, so that the installed files beside them are
// found also in a tree that was moved. Each function returns an empty path if it can't know.
#pragma once

#include <dlfcn.h>

#include <cstring>
#include <filesystem>

// See spilo/guard/place.hpp. The address is null if no file of the program includes that header.
extern "C" [[gnu::weak]] const char spilo_installed_header[];

namespace spilo::installation {

inline std::filesystem::path directory_of_program() {
  std::error_code unknown;
  return std::filesystem::read_symlink("/proc/self/exe", unknown).parent_path();
}

// Empty if this code is linked statically.
inline std::filesystem::path directory_of_library() {
  Dl_info info{};
  if (::dladdr("a text in this library", &info) == 0 || info.dli_fname == nullptr ||
      std::strstr(info.dli_fname, ".so") == nullptr)
    return {};
  std::error_code unknown;
  return std::filesystem::canonical(info.dli_fname, unknown).parent_path();
}

// The directory of place.hpp on the machine that has compiled the program.
inline std::filesystem::path directory_of_header() {
  const char* header = spilo_installed_header;
  if (header == nullptr || header[0] != '/') return {};
  return std::filesystem::path(header).parent_path();
}

}  // namespace spilo::installation
