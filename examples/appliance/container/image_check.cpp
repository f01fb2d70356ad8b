#include "appliance/container/image_check.hpp"

#include <fmt/format.h>
#include <locale.h>

#include <algorithm>
#include <filesystem>
#include <sstream>
#include <system_error>
#include <vector>

namespace appliance {
namespace {

namespace fs = std::filesystem;

std::string source_of(const Configuration& configuration, const std::string& key) {
  const auto found = configuration.sources.find(key);
  return found == configuration.sources.end() ? key : found->second;
}

// Returns the first library in `list` that PostgreSQL would find in none of `directories`.
std::string missing_library(const std::string& list, const std::vector<fs::path>& directories) {
  std::istringstream names(list);
  for (std::string name; std::getline(names, name, ',');) {
    std::erase_if(name, [](char letter) { return letter == ' ' || letter == '"'; });
    if (name.starts_with("$libdir/")) name.erase(0, 8);
    if (name.empty() || name.starts_with('/')) continue;
    std::error_code failure;
    const auto file = name + (name.ends_with(".so") ? "" : ".so");
    if (std::ranges::none_of(directories,
                             [&](const auto& one) { return fs::exists(one / file, failure); }))
      return name;
  }
  return {};
}

bool has_locale(const std::string& name) {
  const auto found = ::newlocale(LC_ALL_MASK, name.c_str(), nullptr);
  if (found != nullptr) ::freelocale(found);
  return found != nullptr;
}

}  // namespace

std::string image_problem(const Configuration& configuration,
                          const std::map<int, std::string>& engines) {
  const auto& document = configuration.document;
  const auto* programs = document.find_path("postgresql.bin_dir");
  // The cluster can have another version than the one that this node has chosen without data.
  std::vector libraries{fs::path(programs == nullptr ? "" : programs->scalar_text()).parent_path() /
                        "lib"};
  for (const auto& [major, directory] : engines)
    libraries.push_back(fs::path(directory).parent_path() / "lib");
  std::error_code failure;
  for (const std::string section : {"postgresql", "bootstrap.dcs.postgresql"}) {
    const auto parameters = section + ".parameters.";
    const auto key = parameters + "shared_preload_libraries";
    const auto* list = document.find_path(key);
    if (list == nullptr || document.find_path(parameters + "dynamic_library_path") != nullptr ||
        !fs::is_directory(libraries.front(), failure))
      continue;
    if (const auto name = missing_library(list->scalar_text(), libraries); !name.empty())
      return fmt::format(
          "{}: shared_preload_libraries names {}, which this image does not have; remove it from "
          "the list",
          source_of(configuration, key),
          name);
  }
  const std::string options = "bootstrap.initdb";
  if (const auto* all = document.find_path(options); all != nullptr && all->as_array() != nullptr)
    for (const auto& option : *all->as_array())
      if (const auto locale = option.get_string("locale"); !locale.empty() && !has_locale(locale))
        return fmt::format(
            "{}: this image does not have the locale {}; build it with `build.sh --locale`",
            source_of(configuration, options),
            locale);
  return {};
}

}  // namespace appliance
