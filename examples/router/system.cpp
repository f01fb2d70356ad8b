#include "system.hpp"

#include <fcntl.h>
#include <fmt/chrono.h>
#include <netdb.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>

#include "common/system/files.hpp"
#include "core/trimmed.hpp"

namespace router {
namespace {

std::string_view without_comment(std::string_view line) {
  bool quoted = false;
  for (std::size_t at = 0; at < line.size(); ++at) {
    quoted ^= line[at] == '"';
    const bool begins_word = at == 0 || std::string_view(" \t;").contains(line[at - 1]);
    if (line[at] == '#' && begins_word && !quoted) return line.substr(0, at);
  }
  return line;
}

}  // namespace

void log_line(std::string_view level, std::string_view text) {
  timespec now{};
  ::clock_gettime(CLOCK_REALTIME, &now);
  // The format of PgBouncer, whose lines are in the same log.
  auto line = fmt::format("{:%F %T}.{:03} UTC [router] {} {}",
                          fmt::gmtime(now.tv_sec),
                          now.tv_nsec / 1'000'000,
                          level,
                          text);
  std::ranges::replace_if(line, [](unsigned char c) { return c < ' '; }, ' ');
  std::fputs((line + '\n').c_str(), stderr);
}

void Complaint::raise(const std::string& text) {
  if (std::exchange(last_, text) != text) log_line("WARNING", text);
}

Time clock_now() {
  return std::chrono::steady_clock::now();
}

std::string read_user_file(const std::string& path) {
  const auto text = common::or_throw(common::read_file(path));
  return text.substr(text.starts_with("\xEF\xBB\xBF") ? 3 : 0);
}

void overwrite_private(const std::string& path, std::string_view text) {
  const FileDescriptor file(::open(path.c_str(), O_WRONLY | O_CREAT | O_CLOEXEC, 0600));
  const auto size = std::ssize(text);
  while (file.get() >= 0 && !text.empty()) {
    const auto count = ::write(file.get(), text.data(), text.size());
    if (count < 0) break;
    text.remove_prefix(static_cast<std::size_t>(count));
  }
  if (file.get() < 0 || !text.empty() || ::ftruncate(file.get(), size) != 0)
    fail("{} can't be written: {}", path, last_system_error());
}

std::vector<std::string> split(std::string_view text, std::string_view separators) {
  std::vector<std::string> parts(1);
  bool quoted = false;
  for (const char c : text) {
    quoted ^= c == '"';
    if (quoted || !separators.contains(c))
      parts.back() += c;
    else
      parts.emplace_back();
  }

  for (auto& part : parts) part = spilo::trimmed(part);
  std::erase(parts, "");
  return parts;
}

std::vector<std::string> split_entries(std::string_view text) {
  std::vector<std::string> entries;
  while (!text.empty()) {
    const auto line = text.substr(0, text.find_first_of("\r\n"));
    text.remove_prefix(std::min(line.size() + 1, text.size()));
    for (auto& entry : split(without_comment(line), ";")) entries.push_back(std::move(entry));
  }
  return entries;
}

std::string in_quotes(std::string_view text) {
  std::string out = "\"";
  for (const char c : text) out.append(c == '"' ? 2 : 1, c);
  return out + '"';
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
