#include "store_settings.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "address.hpp"
#include "core/trimmed.hpp"

namespace spilo::config {

std::string trimmed_slashes(std::string_view text) {
  std::string out;
  for (const char letter : trimmed(text, "/"))
    if (letter != '/' || out.empty() || out.back() != '/') out += letter;
  return out;
}

TlsFiles read_tls(const Section& section) {
  TlsFiles out;
  out.ca_file = absolute_path(section.text("cacert"));
  out.cert_file = absolute_path(section.text("cert"));
  out.key_file = absolute_path(section.text("key"));
  out.key_password = section.text("key_password");
  out.verify = section.flag("verify", true);
  return out;
}

void write_tls(const TlsFiles& tls, json::Value& settings) {
  settings.set("cacert", tls.ca_file).set("cert", tls.cert_file).set("key", tls.key_file);
  settings.set("key_password", tls.key_password).set("verify", tls.verify);
}

void use_https(const TlsFiles& tls, StoreOptions& out) {
  auto urls = Section(out.own_settings, "").texts("hosts");
  for (auto& url : urls)
    if (url.starts_with("http://")) url.insert(4, "s");
  write_tls(tls, out.own_settings.set("hosts", json_list(urls)));
}

json::Value json_list(const std::vector<std::string>& texts) {
  return json::Array(texts.begin(), texts.end());
}

void warn_of_plain_text(const Section& section, std::string_view cure, Reporter& report) {
  for (const char* key : {"cacert", "cert", "key"}) {
    if (section.find(key) == nullptr) continue;
    report.warning(section.path_of(key),
                   fmt::format("has no effect: the connection is not encrypted; set {}", cure));
    return;
  }
}

bool encrypted(const std::vector<std::string>& urls) {
  return std::ranges::any_of(urls, [](const auto& url) { return url.starts_with("https:"); });
}

void check_tls_files(const StoreOptions& options, Reporter& report) {
  for (const char* key : {"cacert", "cert", "key"})
    check_readable(options.own_section + "." + key, options.own_settings.get_string(key), report);
}

std::string one_of(const std::vector<std::string>& names) {
  if (names.size() < 2) return fmt::format("{}", fmt::join(names, ""));
  return fmt::format("{} or {}", fmt::join(names.begin(), names.end() - 1, ", "), names.back());
}

std::optional<std::string> endpoint_url(std::string_view text,
                                        std::string_view protocol,
                                        int port,
                                        std::string* username,
                                        std::string* password) {
  std::string scheme(protocol);
  if (const auto colon = text.find("://"); colon != std::string_view::npos) {
    scheme = std::string(text.substr(0, colon));
    text.remove_prefix(colon + 3);
    text = text.substr(0, text.find('/'));
  }
  if (scheme != "http" && scheme != "https") return {};
  if (const auto at = text.rfind('@'); at != std::string_view::npos) {
    const auto credentials = text.substr(0, at);
    const auto colon = credentials.find(':');
    if (username != nullptr && username->empty()) {
      *username = std::string(credentials.substr(0, colon));
      if (colon != std::string_view::npos) *password = std::string(credentials.substr(colon + 1));
    }
    text.remove_prefix(at + 1);
  }
  const auto address = parse_address(text, port);
  if (!address || address->host.empty() || address->port > 65535) return {};
  return fmt::format("{}://{}", scheme, to_text(*address));
}

}  // namespace spilo::config
