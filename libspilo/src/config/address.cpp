#include "address.hpp"

#include <arpa/inet.h>
#include <fmt/format.h>
#include <netinet/in.h>

#include <algorithm>

#include "core/numbers.hpp"

namespace spilo::config {
namespace {

std::optional<int> port_number(std::string_view text) {
  const auto port = exact_number<int>(text);
  return port && *port >= 1 && *port <= 65535 ? port : std::nullopt;
}

// Whether a port follows an IPv6 address without brackets, as in ::1:5432. Patroni always reads the
// last group as a port. Here a group of less than four digits belongs to the address.
bool ends_with_port(std::string_view text, std::size_t colon) {
  const std::string host(text.substr(0, std::min(colon, text.find('%'))));
  in6_addr address{};
  return text.size() - colon > 4 && port_number(text.substr(colon + 1)) &&
         ::inet_pton(AF_INET6, host.c_str(), &address) == 1;
}

}  // namespace

std::string to_text(const Address& address) {
  if (address.host.contains(':')) return fmt::format("[{}]:{}", address.host, address.port);
  return fmt::format("{}:{}", address.host, address.port);
}

std::optional<Address> parse_address(std::string_view text, int otherwise) {
  Address out;
  out.port = otherwise;
  std::string_view port;
  if (text.starts_with('[')) {
    const auto close = text.find(']');
    if (close == std::string_view::npos) return {};
    out.host = std::string(text.substr(1, close - 1));
    port = text.substr(close + 1);
    if (!port.empty() && port.front() != ':') return {};
    if (out.host.empty()) return {};
  } else if (const auto colon = text.rfind(':');
             colon != std::string_view::npos &&
             (text.find(':') == colon || ends_with_port(text, colon))) {
    out.host = std::string(text.substr(0, colon));
    port = text.substr(colon);
  } else {
    out.host = std::string(text);  // no port, or an IPv6 address without brackets
  }
  if (out.host.find_first_of(" /@") != std::string::npos) return {};
  if (port.empty()) return out.port > 0 ? std::optional(out) : std::nullopt;
  const auto number = port_number(port.substr(1));
  if (!number) return {};
  out.port = *number;
  return out;
}

bool is_wildcard(std::string_view host) noexcept {
  return host.empty() || host == "*" || host == "0.0.0.0" || host == "::";
}

bool is_loopback(std::string_view host) noexcept {
  return host == "localhost" || host == "::1" || host.starts_with("127.");
}

}  // namespace spilo::config
