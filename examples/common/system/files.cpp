#include "common/system/files.hpp"

#include <charconv>
#include <cstdio>
#include <fstream>
#include <utility>

#include "common/system/failure.hpp"
#include "os/read_file.hpp"

namespace common {

spilo::Result<std::string> read_file(const std::string& path) {
  auto text = spilo::read_whole_file(path);
  if (text) return std::move(*text);
  return spilo::Error(spilo::errc::not_found, "can't read " + path + ": " + text.error().message());
}

std::string read_text(const std::string& path) {
  auto text = read_file(path);
  return text ? std::move(*text) : std::string();
}

std::optional<std::string> read_if_present(const std::string& path) {
  auto text = spilo::read_whole_file(path);
  if (text) return std::move(*text);
  if (text.error() == std::errc::no_such_file_or_directory) return {};
  fail("can't read {}: {}", path, text.error().message());
}

std::string read_or_throw(const std::string& path) {
  auto text = read_if_present(path);
  if (!text) fail("{} does not exist", path);
  return std::move(*text);
}

void write_or_throw(const std::string& path,
                    std::string_view text,
                    const spilo::ReplaceOptions& options) {
  if (const auto failure = spilo::replace_file(path, text, options))
    fail("can't write {}: {}", path, failure.message());
}

bool write_private(const std::string& path, std::string_view text) {
  const auto failure = spilo::replace_file(path, text, unsynced);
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

}  // namespace common
