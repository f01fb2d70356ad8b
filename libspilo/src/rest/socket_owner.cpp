#include "rest/socket_owner.hpp"

#include <fmt/format.h>
#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/sock_diag.h>
#include <sys/socket.h>

#include <array>
#include <cstring>
#include <fstream>
#include <sstream>
#include <string>

#include "os/file_descriptor.hpp"

namespace spilo::rest {
namespace {

using Endpoint = boost::asio::ip::tcp::endpoint;
using AddressWords = std::array<std::uint32_t, 4>;

// An IPv4 address gets the form ::ffff:127.0.0.1. The kernel finds IPv4 sockets by it, too.
AddressWords words_of(const Endpoint& at) {
  namespace ip = boost::asio::ip;
  const auto address = at.address();
  const auto bytes =
      (address.is_v6() ? address.to_v6() : ip::make_address_v6(ip::v4_mapped, address.to_v4()))
          .to_bytes();
  AddressWords out{};
  std::memcpy(out.data(), bytes.data(), bytes.size());
  return out;
}

// Returns the kernel's description of the socket, see sock_diag(7). Returns nothing after any
// error: a kernel without this service also answers ENOENT.
std::optional<inet_diag_msg> describe_socket(const Endpoint& client, const Endpoint& server) {
  struct {
    nlmsghdr head;
    inet_diag_req_v2 body;
  } question{};
  question.head.nlmsg_len = sizeof question;
  question.head.nlmsg_type = SOCK_DIAG_BY_FAMILY;
  question.head.nlmsg_flags = NLM_F_REQUEST;
  question.body.sdiag_family = AF_INET6;
  question.body.sdiag_protocol = IPPROTO_TCP;
  auto& id = question.body.id;
  id.idiag_sport = htons(client.port());
  id.idiag_dport = htons(server.port());
  std::memcpy(id.idiag_src, words_of(client).data(), sizeof id.idiag_src);
  std::memcpy(id.idiag_dst, words_of(server).data(), sizeof id.idiag_dst);
  id.idiag_cookie[0] = id.idiag_cookie[1] = INET_DIAG_NOCOOKIE;

  struct {
    nlmsghdr head;
    inet_diag_msg body;
  } answer{};
  // The kernel answers during send(). It cuts off the attributes that follow `body`.
  const FileDescriptor kernel(
      ::socket(AF_NETLINK, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, NETLINK_SOCK_DIAG));
  sockaddr_nl sender{};
  socklen_t size = sizeof sender;
  if (!kernel || ::send(kernel.get(), &question, sizeof question, 0) < 0 ||
      ::recvfrom(
          kernel.get(), &answer, sizeof answer, 0, reinterpret_cast<sockaddr*>(&sender), &size) !=
          static_cast<ssize_t>(sizeof answer) ||
      sender.nl_pid != 0 || answer.head.nlmsg_type != SOCK_DIAG_BY_FAMILY)
    return std::nullopt;
  return answer.body;
}

// The form in /proc/net/tcp6, or in /proc/net/tcp: the words in the CPU's byte order, and the port.
std::string text_in_proc(const Endpoint& at, bool ipv6) {
  const auto words = words_of(at);
  std::string out;
  for (std::size_t i = ipv6 ? 0 : 3; i < words.size(); ++i) out += fmt::format("{:08X}", words[i]);
  return fmt::format("{}:{:04X}", out, at.port());
}

}  // namespace

std::optional<uid_t> socket_owner_in_proc(const Endpoint& client, const Endpoint& server) {
  const bool may_be_ipv4 = client.address().is_v4() || client.address().to_v6().is_v4_mapped();
  for (const bool ipv6 : {false, true}) {
    if (!ipv6 && !may_be_ipv4) continue;
    const auto ends = text_in_proc(client, ipv6) + ' ' + text_in_proc(server, ipv6);
    std::ifstream table(ipv6 ? "/proc/net/tcp6" : "/proc/net/tcp");
    for (std::string line; std::getline(table, line);) {
      const auto at = line.find(ends);
      if (at == line.npos) continue;
      std::istringstream columns(line.substr(at + ends.size()));
      std::string other;
      uid_t user = 0;
      std::uint64_t inode = 0;
      columns >> other >> other >> other >> other >> user >> other >> inode;
      if (columns && inode != 0) return user;
    }
  }
  return std::nullopt;
}

std::optional<uid_t> socket_owner(const Endpoint& client, const Endpoint& server) {
  const auto found = describe_socket(client, server);
  if (!found) return socket_owner_in_proc(client, server);
  // If the connection is gone, the kernel describes a socket that listens on the client's port.
  if (found->idiag_inode == 0 || found->id.idiag_dport != htons(server.port())) return std::nullopt;
  return found->idiag_uid;
}

}  // namespace spilo::rest
