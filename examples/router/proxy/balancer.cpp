#include "proxy/balancer.hpp"

#include "proxy/wire.hpp"

namespace router::proxy {
namespace {

constexpr std::string_view header_signature{"\r\n\r\n\0\r\nQUIT\n", 12};
constexpr std::size_t fixed_header = 16;
// The version with the command, and the address family with the transport.
constexpr char local_command = 0x20, proxy_command = 0x21;
constexpr char unspecified = 0x00, tcp_over_ipv4 = 0x11, tcp_over_ipv6 = 0x21, unix_stream = 0x31;
constexpr std::string_view mapped_ipv4{"\0\0\0\0\0\0\0\0\0\0\xff\xff", 12};

}  // namespace

std::size_t missing_in_header(std::string_view bytes) {
  if (!header_signature.starts_with(bytes.substr(0, header_signature.size())))
    violation(
        "this address is in router.load_balancers, so it must send a PROXY header of version 2");
  if (bytes.size() < fixed_header) return fixed_header - bytes.size();
  const std::size_t size = fixed_header + Reader(bytes.substr(fixed_header - 2)).int16();
  if (size > longest_balancer_header) violation("the PROXY header is too long");
  return size - bytes.size();
}

void take_client_of_header(std::string_view header, Peer& peer) {
  Reader fields(header.substr(header_signature.size()));
  const char command = fields.bytes(1).front(), family = fields.bytes(1).front();
  fields.int16();
  if (command != local_command && command != proxy_command)
    violation("the PROXY header has an unknown version or command");
  if (command == local_command || family == unspecified || family == unix_stream) return;
  if (family != tcp_over_ipv4 && family != tcp_over_ipv6)
    violation("the PROXY header names a client without TCP");

  const std::size_t size = family == tcp_over_ipv4 ? 4 : 16;
  if (fields.rest().size() < 2 * size + 4) violation("the PROXY header is too short");
  auto source = fields.bytes(2 * size).substr(0, size);
  if (source.starts_with(mapped_ipv4)) source.remove_prefix(mapped_ipv4.size());

  // The router's own loopback has more rights than that of another machine.
  Peer client{.address = std::string(source), .port = static_cast<int>(fields.int16())};
  if (!client.is_local() || peer.is_local()) peer = std::move(client);
}

}  // namespace router::proxy
