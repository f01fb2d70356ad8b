// Finds the program spilo-guard, in a build tree or in an installation.
#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <vector>

#include "guard/places.hpp"
#include "guard/process_guard.hpp"
#include "os/installation.hpp"

namespace spilo {

// libspilo/CMakeLists.txt defines the macros.
std::vector<std::string> guard::places_of_program() {
  std::vector<std::string> places;
  const auto add = [&](const std::string& place) {
    if (!std::ranges::contains(places, place)) places.push_back(place);
  };
  if (const char* named = std::getenv("SPILO_GUARD_PATH"); named != nullptr && named[0] != '\0')
    add(named);

  // The library's own copy is of the library's release, so it goes first.
  const auto library = installation::directory_of_library();
  if (!library.empty()) add(library / "spilo/spilo-guard");
  if (const auto program = installation::directory_of_program(); !program.empty()) {
    add(program / "spilo-guard");
    add(program / "../libexec/spilo/spilo-guard");
  }
  if (!library.empty()) add(library / SPILO_GUARD_FROM_LIBRARY);
#ifdef SPILO_GUARD_BUILT
  add(SPILO_GUARD_BUILT);
#endif

  if (const auto header = installation::directory_of_header(); !header.empty())
    for (const char* file : {SPILO_OWN_FROM_HEADER "/spilo-guard", SPILO_GUARD_FROM_HEADER}) {
      // The first path follows links. The second one also works on a machine without the headers.
      add(header / file);
      add((header / file).lexically_normal());
    }
  add(SPILO_GUARD_INSTALLED);
  add(SPILO_OWN_PACKAGED "/spilo-guard");
  add("/usr/libexec/spilo/spilo-guard");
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
