#include "common/system/files.hpp"

#include <charconv>
#include <cstdio>
#include <fstream>
#include <utility>

#include "os/read_file.hpp"
#include "os/replace_file.hpp"

namespace appliance {

spilo::Result<std::string> read_file(const std::string& path) {
  auto text = spilo::read_whole_file(path);
  if (text) return std::move(*text);
  return spilo::Error(spilo::errc::not_found, "can't read " + path + ": " + text.error().message());
}

std::string read_text(const std::string& path) {
  auto text = read_file(path);
  return text ? std::move(*text) : std::string();
}

bool write_private(const std::string& path, std::string_view text) {
  const auto failure = spilo::replace_file(path, text, {.waits_for_disk = false});
  if (!failure) return true;
  std::printf("%s: can't write %s: %s\n",
              program_invocation_short_name,
              path.c_str(),
              failure.message().c_str());
  return false;
}

std::string first_line(const std::string& path) {
  std::ifstream file(path);
  std::string out;
  std::getline(file, out);
  return out;
}

std::optional<double> leading_number(std::string_view text) {
  double out = 0;
  const auto read = std::from_chars(text.data(), text.data() + text.size(), out);
  return read.ec == std::errc() ? std::optional(out) : std::nullopt;  // "max" means no limit
}

}  // namespace appliance
