#include "system.hpp"

#include <fcntl.h>
#include <fmt/chrono.h>
#include <netdb.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <fstream>
#include <sstream>
#include <system_error>

namespace router {

void log_line(std::string_view level, std::string_view text) {
  timespec now{};
  ::clock_gettime(CLOCK_REALTIME, &now);
  // The format of PgBouncer, whose lines are in the same log.
  auto line = fmt::format("{:%F %T}.{:03} UTC [router] {} {}",
                          fmt::gmtime(now.tv_sec),
                          now.tv_nsec / 1'000'000,
                          level,
                          text);
  std::ranges::replace_if(
      line, [](unsigned char c) { return c < ' '; }, ' ');
  std::fputs((line + '\n').c_str(), stderr);
}

void Complaint::raise(const std::string& text) {
  if (std::exchange(last_, text) != text) log_line("WARNING", text);
}

Descriptor::~Descriptor() {
  if (number_ >= 0) ::close(number_);
}

Time clock_now() {
  return std::chrono::steady_clock::now();
}

std::string last_system_error() {
  return std::generic_category().message(errno);
}

std::string read_text(const std::string& path) {
  const std::ifstream file(path);
  if (!file) fail("{} can't be read: {}", path, last_system_error());
  std::ostringstream content;
  content << file.rdbuf();
  const auto text = content.str();
  return text.substr(text.starts_with("\xEF\xBB\xBF") ? 3 : 0);
}

void overwrite_private(const std::string& path, std::string_view text) {
  const Descriptor file(::open(path.c_str(), O_WRONLY | O_CREAT | O_CLOEXEC, 0600));
  const auto size = std::ssize(text);
  while (file.get() >= 0 && !text.empty()) {
    const auto count = ::write(file.get(), text.data(), text.size());
    if (count < 0) break;
    text.remove_prefix(static_cast<std::size_t>(count));
  }
  if (file.get() < 0 || !text.empty() || ::ftruncate(file.get(), size) != 0)
    fail("{} can't be written: {}", path, last_system_error());
}

void write_private(const std::string& path, std::string_view text) {
  const auto draft = path + ".new";
  overwrite_private(draft, text);
  if (std::rename(draft.c_str(), path.c_str()) != 0)
    fail("{} can't be replaced: {}", path, last_system_error());
}

std::vector<std::string> split(std::string_view text, std::string_view separators) {
  std::vector<std::string> parts(1);
  bool quoted = false;
  for (const char c : text) {
    quoted ^= c == '"';
    if (quoted || separators.find(c) == separators.npos)
      parts.back() += c;
    else
      parts.emplace_back();
  }

  for (auto& part : parts) {
    part.erase(part.find_last_not_of(" \t\r\n") + 1);
    part.erase(0, part.find_first_not_of(" \t\r\n"));
  }
  std::erase(parts, "");
  return parts;
}

std::string describe(const Endpoints& endpoints) {
  std::string text;
  for (const auto& [host, port] : endpoints)
    text += fmt::format("{}{}:{}", text.empty() ? "" : ", ", host, port);
  return text;
}

Endpoints resolve(const Endpoint& endpoint) {
  addrinfo hints{};
  hints.ai_socktype = SOCK_STREAM;
  addrinfo* list = nullptr;
  if (::getaddrinfo(endpoint.host.c_str(), nullptr, &hints, &list) != 0) return {};

  Endpoints addresses;
  char text[NI_MAXHOST];
  for (const auto* at = list; at != nullptr; at = at->ai_next)
    if (::getnameinfo(at->ai_addr, at->ai_addrlen, text, sizeof text, nullptr, 0, NI_NUMERICHOST) ==
        0)
      addresses.insert({text, endpoint.port});
  ::freeaddrinfo(list);
  return addresses;
}

}  // namespace router
