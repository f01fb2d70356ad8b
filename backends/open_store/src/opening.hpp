// Functions that the open.cpp files of several stores (backends/*/open.cpp) share.
#pragma once

#include <fmt/format.h>

#include <string>
#include <string_view>
#include <vector>

#include "config/store_settings.hpp"
#include "net/http.hpp"

namespace spilo {

inline net::TlsOptions tls_of(const config::Section& section) {
  const auto files = config::read_tls(section);
  return {files.ca_file,
          files.cert_file,
          files.key_file,
          files.key_password,
          files.verify,
          section.flag("verify_hostname", true)};
}

// Parses the URLs of the servers. `section` is the place of `texts` in the configuration. An error
// names this place and all texts that are no URL.
inline Result<std::vector<net::Url>> parse_servers(std::string_view section,
                                                   const std::vector<std::string>& texts) {
  std::vector<net::Url> out;
  std::vector<std::string> problems;
  for (const auto& text : texts) {
    auto url = net::Url::parse(text);
    if (url.has_error())
      problems.push_back(url.error().in(section).detail());
    else
      out.push_back(std::move(*url));
  }
  if (!problems.empty())
    return Error(errc::invalid_argument, fmt::format("{}", fmt::join(problems, "; ")));
  return out;
}

// The servers as one text without secrets: "http://a:2379,http://b:2379".
inline std::string origins(const std::vector<net::Url>& servers) {
  std::vector<std::string> out;
  for (const auto& server : servers) out.push_back(server.origin());
  return fmt::format("{}", fmt::join(out, ","));
}

}  // namespace spilo
