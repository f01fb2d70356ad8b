#include "common/system/files.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <charconv>
#include <cstdio>
#include <cstring>
#include <fstream>
#include <utility>

namespace appliance {

spilo::Result<std::string> read_file(const std::string& path) {
  const int fd = ::open(path.c_str(), O_RDONLY | O_CLOEXEC);
  std::string out;
  std::array<char, 4096> block{};
  ssize_t count = -1;
  while (fd >= 0 && (count = ::read(fd, block.data(), block.size())) > 0)
    out.append(block.data(), static_cast<std::size_t>(count));

  const int failure = errno;
  if (fd >= 0) ::close(fd);
  if (count == 0) return out;
  return spilo::Error(spilo::errc::not_found, "can't read " + path + ": " + std::strerror(failure));
}

std::string read_text(const std::string& path) {
  auto text = read_file(path);
  return text ? std::move(*text) : std::string();
}

bool write_private(const std::string& path, std::string_view text) {
  const auto fresh = path + ".new";
  ::unlink(fresh.c_str());
  const int fd = ::open(fresh.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC | O_NOFOLLOW, 0600);
  const bool written =
      fd >= 0 && ::write(fd, text.data(), text.size()) == static_cast<ssize_t>(text.size());
  if (fd >= 0) ::close(fd);
  if (written && ::rename(fresh.c_str(), path.c_str()) == 0) return true;
  std::printf("%s: can't write %s: %s\n",
              program_invocation_short_name,
              path.c_str(),
              std::strerror(errno));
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
