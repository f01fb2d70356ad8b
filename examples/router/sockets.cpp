#include "sockets.hpp"

#include <netdb.h>
#include <netinet/in.h>
#include <poll.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include <algorithm>
#include <cstring>
#include <filesystem>

namespace router {
namespace {

constexpr std::size_t most_descriptors = 253;  // of one message, in Linux
constexpr std::string_view mailbox_prefix = "worker-";
constexpr int worker_answers_within = 5000;  // milliseconds

std::string mailbox_of(const std::string& run_dir, pid_t worker) {
  return fmt::format("{}/{}{}", run_dir, mailbox_prefix, worker);
}

FileDescriptor datagram_socket() {
  return FileDescriptor(::socket(AF_UNIX, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
}

struct Envelope {
  Envelope(char* text, std::size_t size) : content{text, size} {}
  iovec content;
  alignas(cmsghdr) char control[CMSG_SPACE(most_descriptors * sizeof(int))] = {};
  msghdr header{.msg_iov = &content,
                .msg_iovlen = 1,
                .msg_control = control,
                .msg_controllen = sizeof control};
};

bool send_letter(int socket, std::string text, const std::vector<int>& descriptors) {
  Envelope envelope(text.data(), text.size());
  const auto size = std::min(descriptors.size(), most_descriptors) * sizeof(int);
  auto* rights = CMSG_FIRSTHDR(&envelope.header);
  rights->cmsg_len = CMSG_LEN(size);
  rights->cmsg_level = SOL_SOCKET;
  rights->cmsg_type = SCM_RIGHTS;
  if (size > 0) std::memcpy(CMSG_DATA(rights), descriptors.data(), size);
  envelope.header.msg_controllen = CMSG_SPACE(size);
  return ::sendmsg(socket, &envelope.header, MSG_DONTWAIT | MSG_NOSIGNAL) > 0;
}

bool post_letter(const std::string& path, const std::string& text, int descriptor) {
  const auto socket = datagram_socket();
  const auto address = SocketAddress::of(path);
  if (::connect(socket.get(), address.get(), address.size) == 0)
    return send_letter(socket.get(), text, {descriptor});
  if (errno == ECONNREFUSED) ::unlink(path.c_str());  // its worker was killed
  return false;
}

std::optional<Mailbox::Letter> receive_letter(int socket) {
  char text[512];
  Envelope envelope(text, sizeof text);
  const auto size = ::recvmsg(socket, &envelope.header, MSG_DONTWAIT | MSG_CMSG_CLOEXEC);
  if (size <= 0) return std::nullopt;

  Mailbox::Letter letter{std::string(text, static_cast<std::size_t>(size))};
  const auto* rights = CMSG_FIRSTHDR(&envelope.header);
  if (rights == nullptr || rights->cmsg_type != SCM_RIGHTS) return letter;
  std::vector<int> numbers((rights->cmsg_len - CMSG_LEN(0)) / sizeof(int));
  std::memcpy(numbers.data(), CMSG_DATA(rights), numbers.size() * sizeof(int));
  for (const int number : numbers) letter.descriptors.emplace_back(number);
  return letter;
}

// Removes the socket of a router that was killed, but no other file, and no socket that is in use.
void remove_dead_socket(const SocketAddress& address) {
  struct stat status{};
  if (::lstat(address.name().c_str(), &status) != 0 || !S_ISSOCK(status.st_mode)) return;
  const FileDescriptor probe(::socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
  if (::connect(probe.get(), address.get(), address.size) != 0 && errno == ECONNREFUSED)
    ::unlink(address.name().c_str());
}

[[noreturn]] void cannot_listen(const SocketAddress& address, const std::string& cause) {
  fail("can't listen on {}: {}; choose another address or port, or stop the service that has it",
       address.name(),
       cause);
}

FileDescriptor bound_socket(const SocketAddress& address) {
  FileDescriptor socket(::socket(address.family(), SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
  if (socket.get() < 0) cannot_listen(address, last_system_error());
  const int yes = 1;
  ::setsockopt(socket.get(), SOL_SOCKET, SO_REUSEADDR, &yes, sizeof yes);
  if (address.family() == AF_INET6)
    ::setsockopt(socket.get(), IPPROTO_IPV6, IPV6_V6ONLY, &yes, sizeof yes);
  if (address.family() == AF_UNIX) remove_dead_socket(address);

  if (::bind(socket.get(), address.get(), address.size) != 0)
    cannot_listen(address, last_system_error());
  // As in PostgreSQL, the directory and the access rules decide who may connect.
  if (address.family() == AF_UNIX) ::chmod(address.name().c_str(), 0777);
  return socket;
}

FileDescriptor inherited_or_bound(const SocketAddress& address,
                                  std::vector<FileDescriptor>& inherited) {
  for (auto& socket : inherited) {
    SocketAddress its;
    const bool same =
        ::getsockname(socket.get(), its.get(), &its.size) == 0 && its.name() == address.name();
    // A stopping worker has removed the file of its Unix socket.
    if (same && (address.family() != AF_UNIX || ::access(address.name().c_str(), F_OK) == 0))
      return std::move(socket);
  }
  return bound_socket(address);
}

}  // namespace

SocketAddress SocketAddress::of(const Endpoint& numeric) {
  const addrinfo hints{.ai_flags = AI_NUMERICHOST | AI_NUMERICSERV, .ai_socktype = SOCK_STREAM};
  addrinfo* found = nullptr;
  if (::getaddrinfo(numeric.host.c_str(), std::to_string(numeric.port).c_str(), &hints, &found) !=
      0)
    fail("'{}' is not an IP address", numeric.host);
  SocketAddress address{.size = found->ai_addrlen};
  std::memcpy(&address.storage, found->ai_addr, found->ai_addrlen);
  ::freeaddrinfo(found);
  return address;
}

SocketAddress SocketAddress::of(const std::string& path) {
  sockaddr_un local{.sun_family = AF_UNIX};
  if (path.size() >= sizeof local.sun_path) fail("{} is too long for a socket", path);
  path.copy(local.sun_path, path.size());
  SocketAddress address{.size = sizeof local};
  std::memcpy(&address.storage, &local, sizeof local);
  return address;
}

std::string SocketAddress::ip_bytes() const {
  const auto* bytes = reinterpret_cast<const char*>(&storage);
  if (family() == AF_INET) return {bytes + offsetof(sockaddr_in, sin_addr), 4};
  if (family() == AF_INET6) return {bytes + offsetof(sockaddr_in6, sin6_addr), 16};
  return "";
}

// Both kinds of IP addresses have their port at the same place.
int SocketAddress::port() const {
  return family() == AF_UNIX ? 0 : ntohs(reinterpret_cast<const sockaddr_in*>(get())->sin_port);
}

std::string SocketAddress::name() const {
  if (family() == AF_UNIX)
    return reinterpret_cast<const char*>(&storage) + offsetof(sockaddr_un, sun_path);
  char host[NI_MAXHOST] = "", port[NI_MAXSERV] = "";
  ::getnameinfo(get(), size, host, sizeof host, port, sizeof port, NI_NUMERICHOST | NI_NUMERICSERV);
  return fmt::format("{}:{}", host, port);
}

bool Listener::listens() const {
  int accepts = 0;
  socklen_t size = sizeof accepts;
  ::getsockopt(socket.get(), SOL_SOCKET, SO_ACCEPTCONN, &accepts, &size);
  return accepts != 0;
}

void Listener::listen() const {
  if (::listen(socket.get(), SOMAXCONN) != 0) cannot_listen(address, last_system_error());
}

void Listener::shut() const {
  if (address.family() == AF_UNIX)
    ::unlink(address.name().c_str());
  else
    ::shutdown(socket.get(), SHUT_RDWR);
}

Listeners open_listeners(const Place& place, std::vector<FileDescriptor> inherited) {
  Listeners listeners;
  for (const auto& [service, port] : place.ports) {
    if (is_pooled(service)) continue;
    const auto add = [&, kind = service](const SocketAddress& address) {
      listeners.push_back({kind, address, inherited_or_bound(address, inherited)});
    };

    try {
      for (const auto& host : place.listen) {
        add(SocketAddress::of(Endpoint{host == "*" ? "0.0.0.0" : host, port}));
        const FileDescriptor has_ipv6(::socket(AF_INET6, SOCK_STREAM | SOCK_CLOEXEC, 0));
        if (host == "*" && has_ipv6.get() >= 0) add(SocketAddress::of(Endpoint{"::", port}));
      }
      if (!place.socket_dir.empty())
        add(SocketAddress::of(fmt::format("{}/.s.PGSQL.{}", place.socket_dir, port)));
    } catch (const std::runtime_error& error) {
      if (port != place.optional_port) throw;
      log_line("WARNING", fmt::format("session_read_port: {}", error.what()));
    }
  }
  return listeners;
}

std::optional<std::vector<FileDescriptor>> ask_for_listeners(const std::string& run_dir,
                                                             pid_t worker) {
  int pair[2];
  if (::socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair) != 0) return std::nullopt;
  const FileDescriptor ours(pair[0]);
  if (const FileDescriptor theirs(pair[1]);
      !post_letter(mailbox_of(run_dir, worker), {Mailbox::listeners}, theirs.get()))
    return std::nullopt;

  pollfd answer{.fd = ours.get(), .events = POLLIN};
  ::poll(&answer, 1, worker_answers_within);
  auto letter = receive_letter(ours.get());
  if (!letter) return std::nullopt;
  return std::move(letter->descriptors);
}

void send_listeners(const FileDescriptor& asker, const Listeners& listeners) {
  std::vector<int> numbers;
  for (const auto& listener : listeners) numbers.push_back(listener.socket.get());
  send_letter(asker.get(), {Mailbox::listeners}, numbers);
}

Mailbox::Mailbox(const std::string& run_dir)
    : path_(mailbox_of(run_dir, ::getpid())), socket_(datagram_socket()) {
  ::unlink(path_.c_str());
  const auto address = SocketAddress::of(path_);
  if (::bind(socket_.get(), address.get(), address.size) != 0)
    fail("{} can't be created: {}", path_, last_system_error());
}

Mailbox::~Mailbox() {
  ::unlink(path_.c_str());
}

std::optional<Mailbox::Letter> Mailbox::receive() const {
  return receive_letter(socket());
}

void Mailbox::tell_others(const std::string& run_dir, const std::string& text, int descriptor) {
  const auto own = mailbox_of(run_dir, ::getpid());
  std::error_code ignored;
  for (const auto& file : std::filesystem::directory_iterator(run_dir, ignored))
    if (file.path().filename().string().starts_with(mailbox_prefix) && file.path() != own)
      post_letter(file.path(), text, descriptor);
}

}  // namespace router
