// Finds the program spilo-guard, in a build tree or in an installation.
#include <dlfcn.h>
#include <fmt/format.h>
#include <unistd.h>

#include <array>
#include <climits>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <vector>

#include "guard/places.hpp"
#include "guard/process_guard.hpp"

// See guard/place.hpp. The address is null if no file of the program includes that header.
extern "C" [[gnu::weak]] const char spilo_installed_header[];

namespace spilo {
namespace {

std::string directory_of_running_program() {
  std::array<char, 4096> target;
  const auto n = ::readlink("/proc/self/exe", target.data(), target.size());
  if (n <= 0) return {};
  const std::string path(target.data(), static_cast<std::size_t>(n));
  return path.substr(0, path.find_last_of('/'));
}

// The directory of the shared library that contains this code. Empty if the code is linked
// statically.
std::string directory_of_this_library() {
  static const char here = 0;
  Dl_info info{};
  if (::dladdr(&here, &info) == 0 || info.dli_fname == nullptr ||
      std::strstr(info.dli_fname, ".so") == nullptr)
    return {};
  std::array<char, PATH_MAX> target;
  if (::realpath(info.dli_fname, target.data()) == nullptr) return {};
  const std::string path(target.data());
  return path.substr(0, path.find_last_of('/'));
}

// The directory of the header that the program was compiled with. Empty if it is not known.
std::string directory_of_header() {
  const char* header = spilo_installed_header;
  if (header == nullptr || header[0] != '/') return {};
  const std::string path(header);
  return path.substr(0, path.find_last_of('/'));
}

}  // namespace

std::vector<std::string> guard::places_of_program() {
  std::vector<std::string> places;
  if (const char* named = std::getenv("SPILO_GUARD_PATH"); named != nullptr && named[0] != '\0')
    places.emplace_back(named);
  if (const auto here = directory_of_running_program(); !here.empty()) {
    places.push_back(here + "/spilo-guard");
    places.push_back(here + "/../libexec/spilo/spilo-guard");
  }
  if (const auto library = directory_of_this_library(); !library.empty())
    places.push_back(library + "/" SPILO_GUARD_FROM_LIBRARY);
#ifdef SPILO_GUARD_BUILT
  places.emplace_back(SPILO_GUARD_BUILT);
#endif
  if (const auto header = directory_of_header(); !header.empty()) {
    // The first path follows links. The second one also works on a machine without the headers.
    const std::filesystem::path through_header = header + "/" SPILO_GUARD_FROM_HEADER;
    places.push_back(through_header);
    places.push_back(through_header.lexically_normal());
  }
  places.emplace_back(SPILO_GUARD_INSTALLED);
  // The packages install below /usr, whichever prefix their build had.
  constexpr std::string_view packaged = "/usr/libexec/spilo/spilo-guard";
  if (places.back() != packaged) places.emplace_back(packaged);
  return places;
}

Result<std::string> find_guard_program() {
  std::string tried;
  for (const auto& place : guard::places_of_program()) {
    if (::access(place.c_str(), X_OK) == 0) return place;
    tried += (tried.empty() ? "" : ", ") + place;
  }
  return Error(errc::not_found,
               fmt::format("no executable spilo-guard (looked at {}); install it, set "
                           "SPILO_GUARD_PATH, or turn the guard off with `guard: off`",
                           tried));
}

}  // namespace spilo
