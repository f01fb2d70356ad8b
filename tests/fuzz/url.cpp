#include "config/address.hpp"
#include "core/comma_list.hpp"
#include "fuzz/targets.hpp"
#include "net/http.hpp"
#include "spilo/config/load.hpp"

namespace spilo::fuzz {

void url(std::string_view bytes) {
  if (const auto url = net::Url::parse(bytes); url.has_value()) {
    must(!url->host().empty() && url->port() != 0, "a URL leads somewhere");
    // In a URL, the % before the zone of an IPv6 address is written as %25, but host() and origin()
    // show it as %. So such an origin can't always be parsed again.
    const auto again = net::Url::parse(url->origin());
    const bool zone = url->host().find('%') != std::string::npos;
    must(again.has_value() || zone, "an origin is a URL");
    must(zone || (again->host() == url->host() && again->port() == url->port() &&
                  again->tls() == url->tls()),
         "an origin leads to the same place");
    must(url->target().starts_with('/'), "a target begins with a slash");
  }
  if (const auto address = config::parse_address(bytes, 2379)) {
    must(address->port >= 0 && address->port <= 65535, "a port is one");
    static_cast<void>(config::is_wildcard(address->host));
    static_cast<void>(config::is_loopback(address->host));
  }
  for (const auto& one : split_list(bytes)) must(!one.empty(), "no item of a list is empty");
  static_cast<void>(config::parse_store_url(bytes));
}

}  // namespace spilo::fuzz
