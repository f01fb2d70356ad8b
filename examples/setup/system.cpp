#include "setup/system.hpp"

#include <arpa/inet.h>
#include <netdb.h>
#include <poll.h>
#include <pwd.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstdlib>
#include <filesystem>
#include <memory>
#include <sstream>

#include "config/yaml.hpp"
#include "model/shell_word.hpp"
#include "os/file_descriptor.hpp"
#include "os/host_programs.hpp"
#include "os/replace_file.hpp"
#include "spilo/config/config.hpp"

namespace setup {
namespace {

using spilo::FileDescriptor;

// Returns the errno of `use`, which gets a new socket and the address.
int try_socket(const std::string& address,
               int port,
               const std::function<int(int, const addrinfo&)>& use,
               int type = SOCK_STREAM) {
  const addrinfo hints{.ai_flags = AI_NUMERICHOST, .ai_socktype = type};
  addrinfo* found = nullptr;
  if (::getaddrinfo(address.c_str(), std::to_string(port).c_str(), &hints, &found) != 0)
    return EINVAL;
  const std::unique_ptr<addrinfo, void (*)(addrinfo*)> owned(found, ::freeaddrinfo);

  const FileDescriptor socket(::socket(found->ai_family, type | SOCK_CLOEXEC, 0));
  return socket.get() >= 0 && use(socket.get(), *found) == 0 ? 0 : errno;
}

std::optional<spilo::FileOwner> owner_named(const std::string& name) {
  if (name.empty()) return {};
  const auto* user = ::getpwnam(name.c_str());
  if (user == nullptr) fail("this machine has no user {}", name);
  return spilo::FileOwner{user->pw_uid, user->pw_gid};
}

}  // namespace

void Objections::fail_if_any(std::string_view outcome) const {
  if (!lines_.empty()) fail("{}, because:\n- {}", outcome, fmt::join(lines_, "\n- "));
}

void put_file(const std::string& root, const File& file) {
  const auto path = root + file.path;
  const auto directory = std::filesystem::path(path).parent_path();
  std::error_code failed;
  std::filesystem::create_directories(directory, failed);
  if (failed) fail("can't create {}: {}", directory.string(), failed.message());

  failed = spilo::replace_file(
      path, file.content, {.mode = file.mode, .owner = owner_named(file.owner)});
  if (failed)
    fail("can't write {}: {}. Correct that, and repeat the command", path, failed.message());
}

bool has_entries(const std::string& directory) {
  std::error_code failed;
  const std::filesystem::directory_iterator entries(directory, failed);
  if (failed && failed != std::errc::no_such_file_or_directory)
    fail("can't read the directory {}: {}", directory, failed.message());
  return std::any_of(begin(entries), end(entries), [](const auto& entry) {
    return entry.path().filename() != "lost+found";
  });
}

Value parse_mapping(std::string_view text, const std::string& path) {
  auto parsed = spilo::config::parse_yaml(text);
  if (!parsed) fail("{}: {}", path, parsed.error().detail());
  for (const auto& twice : parsed->duplicates)
    fail("{}:{}: {} is also in line {}; keep one", path, twice.line, twice.path, twice.first_line);

  if (parsed->value.is_null()) return Value::object();
  if (!parsed->value.is_object()) fail("{} must consist of lines like `key: value`", path);
  return std::move(parsed->value);
}

std::string yaml_text(std::string_view comment, const Value& document) {
  return fmt::format(
      "# {}\n{}", comment, spilo::config::dump_yaml(document, spilo::config::KeyOrder::as_is));
}

Value list_of(const Words& words) {
  return spilo::json::Array(words.begin(), words.end());
}

Words words_at(const Value& document, std::string_view path) {
  const auto* list = document.find_path(path);
  if (list == nullptr || list->is_null()) return {};
  if (!list->is_array() || !std::ranges::all_of(*list->as_array(), &Value::is_string))
    fail("{} must be a list of texts", path);

  Words out;
  for (const auto& item : *list->as_array()) out.push_back(*item.as_string());
  return out;
}

std::string text_at(const Value& document, std::string_view path) {
  const auto* value = document.find_path(path);
  return value != nullptr && value->is_string() ? *value->as_string() : "";
}

Value nested(std::string_view path, const Value& value) {
  const auto dot = path.find('.');
  return Value().set(std::string(path.substr(0, dot)),
                     dot == path.npos ? value : nested(path.substr(dot + 1), value));
}

void merge_at(Value& document, std::string_view path, const Value& value) {
  spilo::json::merge_patch(document, nested(path, value));
}

Words split(const std::string& text, char separator) {
  Words out;
  std::istringstream fields(text);
  for (std::string field; std::getline(fields >> std::ws, field, separator);) out.push_back(field);
  return out;
}

std::optional<std::string> ip_address(const std::string& text) {
  const int family = is_ipv6(text) ? AF_INET6 : AF_INET;
  in6_addr bytes{};
  std::array<char, INET6_ADDRSTRLEN> usual{};
  if (::inet_pton(family, text.c_str(), &bytes) != 1) return {};
  return ::inet_ntop(family, &bytes, usual.data(), usual.size());
}

bool is_ipv6(std::string_view address) {
  return address.contains(':');
}

std::string with_port(const std::string& address, int port) {
  return spilo::config::to_text(spilo::config::Address{address, port});
}

int listen_error(const std::string& address, int port) {
  return try_socket(address, port, [](int socket, const addrinfo& place) {
    const int on = 1;
    ::setsockopt(socket, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
    return ::bind(socket, place.ai_addr, place.ai_addrlen);
  });
}

bool with_connection(const std::string& address, int port, const std::function<void(int)>& use) {
  const auto connect = [&](int socket, const addrinfo& place) {
    const timeval limit{.tv_sec = 2};
    ::setsockopt(socket, SOL_SOCKET, SO_SNDTIMEO, &limit, sizeof limit);
    ::setsockopt(socket, SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof limit);
    if (::connect(socket, place.ai_addr, place.ai_addrlen) != 0) return -1;
    use(socket);
    return 0;
  };
  return try_socket(address, port, connect) == 0;
}

bool accepts_connections(const std::string& address, int port) {
  return with_connection(address, port, [](int) {});
}

std::string source_address(const std::string& destination) {
  std::array<char, NI_MAXHOST> text{};
  // For UDP, connect() only chooses the route.
  const auto ask_kernel = [&](int socket, const addrinfo& place) {
    sockaddr_storage storage{};
    auto* own = reinterpret_cast<sockaddr*>(&storage);
    socklen_t size = sizeof storage;
    if (::connect(socket, place.ai_addr, place.ai_addrlen) != 0 ||
        ::getsockname(socket, own, &size) != 0)
      return -1;
    return ::getnameinfo(own, size, text.data(), text.size(), nullptr, 0, NI_NUMERICHOST);
  };
  constexpr int any_port = 9;
  return try_socket(destination, any_port, ask_kernel, SOCK_DGRAM) == 0 ? text.data() : "";
}

bool await(std::chrono::steady_clock::time_point deadline, const std::function<bool()>& condition) {
  while (!condition()) {
    if (std::chrono::steady_clock::now() >= deadline) return false;
    ::poll(nullptr, 0, 500);
  }
  return true;
}

std::chrono::steady_clock::time_point after(std::chrono::seconds time) {
  return std::chrono::steady_clock::now() + time;
}

void require_root() {
  if (::geteuid() != 0) fail("run this command as root, for example with sudo");
}

void use_plain_environment() {
  const auto path = spilo::own_search_path() + ":/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
  const char* given = std::getenv("SUDO_USER");
  const std::string person = given != nullptr ? given : "";
  ::clearenv();
  if (!person.empty()) ::setenv("SUDO_USER", person.c_str(), 1);  // for `spiloctl events`
  ::setenv("PATH", path.c_str() + (path[0] == ':' ? 1 : 0), 1);
}

std::string shell_word(const std::string& word) {
  const auto is_plain = [](unsigned char c) {
    return std::isalnum(c) != 0 || std::string_view("/._-").contains(char(c));
  };
  return std::ranges::all_of(word, is_plain) ? word : spilo::shell_word(word);
}

}  // namespace setup
