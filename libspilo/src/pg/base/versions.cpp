#include "base/versions.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cstdlib>

#include "base/files.hpp"
#include "base/programs.hpp"
#include "model/supported_versions.hpp"
#include "os/distribution.hpp"
#include "os/host_programs.hpp"

namespace spilo::pg {
namespace {

// Replaces the last number in `path` that is a major version. Empty: the path has none.
std::string with_major(std::string path, int major) {
  constexpr const char* digits = "0123456789";
  for (auto last = path.find_last_of(digits); last != std::string::npos;) {
    const auto before = path.find_last_not_of(digits, last);
    const auto first = before + 1;
    const bool minor = before != std::string::npos && path[before] == '.';
    if (last == first + 1 && !minor && postgres_version_problem(std::atoi(&path[first])).empty())
      return path.replace(first, 2, std::to_string(major));
    if (before == std::string::npos) break;
    last = path.find_last_of(digits, before);
  }
  return {};
}

}  // namespace

int major_of_data(const std::string& directory) {
  const auto version = read_file(directory + "/PG_VERSION");
  return version.has_value() ? std::atoi(version->c_str()) : 0;
}

std::vector<std::string> places_of_programs(const std::string& configured, int major) {
  std::vector<std::string> out{configured};
  const auto in_path = configured.empty() ? find_executable("postgres", own_search_path()) : "";
  const auto known = in_path.empty() ? configured : parent_of(without_links(in_path));
  auto others = packaged_postgres_places(major);
  others.insert(others.begin(), with_major(known, major));
  for (const auto& place : others)
    if (!place.empty() && !std::ranges::contains(out, place)) out.push_back(place);
  return out;
}

int major_after_removed_programs(const PgOptions& options) {
  if (options.bin_dir.empty() || exists(options.bin_dir + "/pg_ctl")) return 0;
  const int major = major_of_data(options.data_dir);
  const auto fitting = with_major(options.bin_dir, major);
  return fitting.empty() || fitting == options.bin_dir ? 0 : major;
}

Async<std::string> find_programs(PgOptions options, int major, Clock& clock) {
  const auto places = places_of_programs(options.bin_dir, major);
  const Programs programs(options, clock);
  for (const auto& place : places) {
    options.bin_dir = place;
    const auto found = co_await programs.ask_major();
    if (found.has_value() && *found == major) co_return place;
    if (found.has_error() && found.error().is(errc::cancelled)) co_return found.error();
  }
  co_return Error(
      errc::not_found,
      fmt::format("the programs of PostgreSQL {} are not in {}: install them, or create a link at "
                  "one of these places",
                  major,
                  fmt::join(places.begin() + 1, places.end(), ", ")));
}

}  // namespace spilo::pg
