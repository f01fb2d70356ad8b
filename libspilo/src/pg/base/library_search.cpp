#include "base/library_search.hpp"

#include <unistd.h>

#include <filesystem>
#include <sstream>
#include <string_view>

namespace spilo::pg {
namespace {

constexpr std::string_view libdir_macro = "$libdir";

bool is_library_at(std::string path, const LibrarySearch& search) {
  if (path.starts_with(libdir_macro)) path.replace(0, libdir_macro.size(), search.libdir);
  if (!path.starts_with('/')) path = search.data_dir + "/" + path;

  for (const auto& file : {path, path + ".so"}) {
    std::error_code unknown;
    if (std::filesystem::is_regular_file(file, unknown) && ::access(file.c_str(), R_OK) == 0)
      return true;
  }
  return false;
}

}  // namespace

bool has_library(const std::string& name, const LibrarySearch& search) {
  const auto slash = name.rfind('/');
  const bool in_libdir = slash == libdir_macro.size() && name.starts_with(libdir_macro);
  if (slash == name.npos || (in_libdir && search.ignores_libdir)) {
    const auto file = in_libdir ? name.substr(slash) : "/" + name;
    std::istringstream path(search.path);
    for (std::string directory; std::getline(path, directory, ':');)
      if (is_library_at(directory + file, search)) return true;
  }
  return is_library_at(name, search);
}

}  // namespace spilo::pg
