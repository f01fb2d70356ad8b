// Finds and loads the shared library of a store plug-in.
#include <dlfcn.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <vector>

#include "added_store.hpp"
#include "os/account.hpp"
#include "os/installation.hpp"
#include "store_settings.hpp"

namespace spilo::config {

// In backends/plugin. The address is null if the program does not link that adapter.
extern "C" [[gnu::weak]] void spilo_validate_plugin(const StoreOptions& options, Reporter& report);

namespace {

using Path = std::filesystem::path;

// libspilo/CMakeLists.txt defines the macros.
Result<std::vector<Path>> plugin_folders() {
  std::vector<Path> out;
  if (const char* chosen = ::secure_getenv("SPILO_STORE_PATH"); chosen != nullptr && *chosen != 0) {
    if (*chosen != '/')
      return Error(errc::invalid_argument,
                   fmt::format("SPILO_STORE_PATH is {}; it must be an absolute path", chosen));
    out.emplace_back(chosen);
  }
  const auto add = [&](const Path& folder) {
    if (!std::ranges::contains(out, folder)) out.push_back(folder);
  };
  add(SPILO_OWN_INSTALLED "/stores");

  // The installed tree may have been moved.
  for (const auto& [base, own] :
       {std::pair(installation::directory_of_program(), SPILO_OWN_FROM_PROGRAM),
        std::pair(installation::directory_of_library(), "spilo"),
        std::pair(installation::directory_of_header(), SPILO_OWN_FROM_HEADER)}) {
    std::error_code unknown;
    const auto moved = (base / own / "stores").lexically_normal();
    if (!base.empty() && std::filesystem::is_directory(moved, unknown)) add(moved);
  }
  add(SPILO_OWN_PACKAGED "/stores");
  return out;
}

// A user who can replace the file, or a directory above it, could run code in this process.
Result<void> check_plugin_owners(const Path& file) {
  const uid_t process_owner = assumed_account() != nullptr ? 0 : ::geteuid();
  for (auto path = file; path != path.root_path(); path = path.parent_path()) {
    struct stat seen{};
    if (::stat(path.c_str(), &seen) != 0)
      return Error(errc::denied, fmt::format("{}: {}", path.string(), std::strerror(errno)));
    if (seen.st_uid != 0 && seen.st_uid != process_owner)
      return Error(errc::denied,
                   fmt::format("{0} belongs to another user ({1}); run `chown root {0}`",
                               path.string(),
                               seen.st_uid));

    // In a sticky directory such as /tmp, others can add files, but can't replace ours.
    const bool is_sticky_above =
        (seen.st_mode & S_ISVTX) != 0 && path != file && path != file.parent_path();
    if ((seen.st_mode & (S_IWGRP | S_IWOTH)) != 0 && !is_sticky_above)
      return Error(errc::denied,
                   fmt::format("other users can write {0}; run `chmod go-w {0}`", path.string()));
  }
  return {};
}

// The library is never unloaded, because an abandoned call may still run in it.
Result<void> load_plugin_file(const std::string& name, const Path& wanted) {
  std::error_code error;
  const auto folder = std::filesystem::canonical(wanted.parent_path(), error);
  const auto file = std::filesystem::canonical(wanted, error);
  if (error) return Error(errc::denied, error.message());
  // A user who can replace a link could choose any other library.
  for (const auto& path : {folder / wanted.filename(), file})
    if (auto safe = check_plugin_owners(path); !safe) return safe;

  void* library = ::dlopen(file.c_str(), RTLD_NOW | RTLD_LOCAL);
  if (library == nullptr)
    return Error(errc::unsupported,
                 fmt::format("{}; install the libraries that it needs, or build it for this system",
                             ::dlerror()));
  const auto entry =
      reinterpret_cast<decltype(&spilo_store_entry)>(::dlsym(library, "spilo_store_entry"));
  if (entry == nullptr)
    return Error(errc::unsupported,
                 "it does not export the function spilo_store_entry; define it as "
                 "spilo/store_plugin.h declares it");

  auto added = add_plugin(name, entry());
  if (!added && added.error().is(errc::conflict)) return {};  // another thread has loaded it
  return added;
}

}  // namespace

Result<void> add_plugin(const std::string& name, const spilo_store_plugin* plugin) {
  if (plugin == nullptr)
    return Error(errc::invalid_argument, "it gives null instead of its spilo_store_plugin");
  if (plugin->interface_version != SPILO_STORE_INTERFACE)
    return Error(errc::invalid_argument,
                 fmt::format("it has version {} of the plug-in interface, and this libspilo has "
                             "version {}; build it with this release's spilo/store_plugin.h",
                             plugin->interface_version,
                             SPILO_STORE_INTERFACE));

  // The struct of a plug-in for another release can be shorter or longer.
  spilo_store_plugin own{};
  std::memcpy(&own, plugin, std::min<std::size_t>(plugin->size, sizeof own));
  for (const auto& [function, is_set] : {std::pair("open", own.open != nullptr),
                                         std::pair("close", own.close != nullptr),
                                         std::pair("get", own.get != nullptr),
                                         std::pair("put", own.put != nullptr),
                                         std::pair("remove", own.remove != nullptr),
                                         std::pair("list", own.list != nullptr)})
    if (!is_set)
      return Error(errc::invalid_argument,
                   fmt::format("it lacks the function `{}`; set that member and `size` in its "
                               "spilo_store_plugin",
                               function));
  return add_store({.name = name, .plugin = own});
}

std::vector<Problem> plugin_problems(const StoreOptions& options) {
  Reporter report;
  const auto* store = store_of(options);
  const bool is_plugin = store != nullptr && store->added != nullptr && store->added->plugin;
  if (is_plugin && spilo_validate_plugin != nullptr) spilo_validate_plugin(options, report);
  return report.take();
}

Result<void> load_plugin(const std::string& name) {
  if (auto valid = check_store_name(name); !valid) return valid;
  if (store_named(name) != nullptr) return {};
  const auto folders = plugin_folders();
  if (!folders) return folders.error();

  std::vector<std::string> searched;
  for (const auto& folder : *folders) {
    std::error_code error;
    const auto wanted = folder / (name + ".so");
    if (!std::filesystem::exists(wanted, error) && !error) {
      searched.push_back(folder.string());
      continue;
    }
    const auto loaded = load_plugin_file(name, wanted);
    if (loaded) return {};
    return loaded.error().in(fmt::format("the plug-in {} can't be used", wanted.string()));
  }
  return Error(errc::not_found,
               fmt::format("there is no plug-in {}.so in {}; install it there, or set "
                           "SPILO_STORE_PATH to its directory",
                           name,
                           one_of(searched)));
}

}  // namespace spilo::config
