#include "backup/tool/recovery_libraries.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <filesystem>
#include <utility>

#include "config/sources.hpp"
#include "core/comma_list.hpp"

namespace backup {
namespace {

using namespace common;

constexpr const char* list_parameter = "shared_preload_libraries";
constexpr const char* path_parameter = "dynamic_library_path";

// These functions read PostgreSQL's messages, which the recovery's server does not translate.
bool lacks_resource_manager(const std::string& cause) {
  return cause.starts_with("resource manager with ID ") && cause.contains(" not registered");
}

std::string unloadable_file(const std::string& cause) {
  for (const std::string_view words : {"could not access file \"", "could not load library \""})
    if (cause.starts_with(words))
      return cause.substr(words.size(), cause.find('"', words.size()) - words.size());
  return {};
}

Words libraries_in(const std::string& list) {
  return spilo::split_list(list, " \"");
}

}  // namespace

bool RecoveryLibraries::adapt(const std::string& cause, const Sources& sources) {
  const auto file = unloadable_file(cause);
  if (file.empty() && !lacks_resource_manager(cause)) return false;
  if (!has_list_) {
    loaded_ = of_backup_ = libraries_in(sources.of_backup(list_parameter));
    path_ = path_of_backup_ = sources.of_backup(path_parameter);
    has_list_ = true;
  }

  if (!(file.empty() ? add(sources.of_cluster()) : leave_out(file))) return false;
  fmt::print("the recovery continues with {} = '{}'\n", list_parameter, fmt::join(loaded_, ","));
  return true;
}

bool RecoveryLibraries::add(const std::vector<spilo::json::Value>& configurations) {
  const auto before = loaded_.size();
  for (const auto& parameters : configurations) {
    for (auto& name : libraries_in(parameters.get_string(list_parameter)))
      if (!std::ranges::contains(loaded_, name) && !std::ranges::contains(left_out_, name))
        loaded_.push_back(std::move(name));

    const auto path = parameters.get_string(path_parameter);
    if (!path.empty() && !(":" + path_ + ":").contains(":" + path + ":"))
      path_ += (path_.empty() ? "" : ":") + path;
  }
  return loaded_.size() != before;
}

// If the WAL needs this library, the next attempt fails at its first record.
bool RecoveryLibraries::leave_out(const std::string& file) {
  const auto stem_of = [](const std::string& name) { return std::filesystem::path(name).stem(); };
  auto found = std::ranges::find(loaded_, file);
  if (found == loaded_.end()) found = std::ranges::find(loaded_, stem_of(file), stem_of);
  if (found == loaded_.end()) return false;

  fmt::print(stderr, "warning: PostgreSQL can't load {} on this machine\n", *found);
  left_out_.push_back(std::move(*found));
  loaded_.erase(found);
  return true;
}

Words RecoveryLibraries::arguments() const {
  if (!has_list_) return {};
  return {fmt::format("--{}={}", list_parameter, fmt::join(loaded_, ",")),
          fmt::format("--{}={}", path_parameter, path_)};
}

std::string RecoveryLibraries::advice(const std::string& cause) const {
  if (!lacks_resource_manager(cause)) return {};
  if (!left_out_.empty())
    return fmt::format("The WAL has records of an extension. Install {} on this machine",
                       fmt::join(left_out_, ", "));
  return fmt::format(
      "The WAL has records of an extension. Install it on this machine, and name its library in "
      "the node's file, as postgresql.parameters.{}",
      list_parameter);
}

bool RecoveryLibraries::apply_to(spilo::json::Value& configuration, bool keeps_missing) const {
  auto all = keeps_missing ? of_backup_ : Words();
  for (const auto& name : loaded_)
    if (!std::ranges::contains(all, name)) all.push_back(name);
  if (all == of_backup_) return false;

  const std::string section = "postgresql.parameters.";
  spilo::config::set_path(
      configuration, section + list_parameter, fmt::format("{}", fmt::join(all, ",")));
  if (path_ != path_of_backup_)
    spilo::config::set_path(configuration, section + path_parameter, path_);
  return true;
}

}  // namespace backup
