// Reads "host:port" in its various spellings.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "spilo/config/config.hpp"

namespace spilo::config {

// Accepts "host:port", "host", ":port", "[::1]:port" and "::1". `otherwise` is the port if the text
// has none; 0: the text must have a port. Returns nothing if the port is not a number from 1 to
// 65535.
std::optional<Address> parse_address(std::string_view text, int otherwise);
bool is_wildcard(std::string_view host) noexcept;  // "", "*", "0.0.0.0", "::"
bool is_loopback(std::string_view host) noexcept;

}  // namespace spilo::config
