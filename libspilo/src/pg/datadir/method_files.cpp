#include "datadir/method_files.hpp"

#include <fmt/format.h>
#include <sys/stat.h>

#include <cctype>
#include <filesystem>

#include "datadir/linked_places.hpp"

namespace spilo::pg {

namespace {

constexpr off_t largest_text = 1 << 20;

void add_method_files(const std::string& directory,
                      const Places& places,
                      bool is_top,
                      MethodFiles& out) {
  const bool in_copy = directory.starts_with(places.new_dir());
  for (const auto& name : names_in(directory)) {
    const auto path = fmt::format("{}/{}", directory, name);
    // config_dir can be the parent of the data directory.
    if (!in_copy && (path == places.data_dir() || path.starts_with(places.beside() + ".") ||
                     path.starts_with(places.given_data_dir() + ".")))
      continue;
    struct stat info{};
    if (::lstat(path.c_str(), &info) != 0) continue;
    if (S_ISLNK(info.st_mode)) {
      out.links.push_back(path);
    } else if (S_ISDIR(info.st_mode)) {
      if (!is_top || exists(path + "/PG_VERSION")) continue;
      out.folders.push_back(path);
      add_method_files(path, places, false, out);
    } else if (S_ISREG(info.st_mode) && info.st_size <= largest_text &&
               (name.ends_with(".conf") || (is_top && !name.contains(".log")))) {
      const auto text = read_file(path);
      if (text.has_value() && !text->contains('\0'))
        out.texts.push_back({path, *text, info.st_mode & 0777});
    }
  }
}

}  // namespace

MethodFiles method_files_in(const std::string& directory, const Places& places) {
  MethodFiles out;
  add_method_files(directory, places, true, out);
  return out;
}

std::string with_final_name(std::string text, const Places& places) {
  // The program may have resolved the links in the path.
  std::error_code ignored;
  const auto real = std::filesystem::weakly_canonical(places.new_dir(), ignored).string();
  for (const auto& name : {places.new_dir(), real}) {
    if (name.empty()) continue;
    for (auto at = text.find(name); at != text.npos; at = text.find(name, at + 1)) {
      const auto next = static_cast<unsigned char>(text[at + name.size()]);
      if (std::isalnum(next) == 0 && next != '_' && next != '-' && next != '.')
        text.replace(at, name.size(), places.data_dir());
    }
  }
  return text;
}

Result<void> write_final_name(const std::string& directory, const Places& places) {
  const auto files = method_files_in(directory, places);
  for (const auto& file : files.texts) {
    const auto text = with_final_name(file.content, places);
    if (text == file.content) continue;
    if (auto done = write_file(file.path, text, file.mode); done.has_error()) return done;
  }
  for (const auto& link : files.links) {
    const auto present = link_text(link);
    const auto target = with_final_name(present, places);
    if (target == present) continue;
    if (auto done = write_link(link, target); done.has_error()) return done;
  }
  return {};
}

}  // namespace spilo::pg
