#include <fmt/format.h>

#include "address.hpp"
#include "model/dynamic_config.hpp"
#include "model/spelling.hpp"
#include "readers.hpp"
#include "settings_table.hpp"

namespace spilo::config {
namespace {

void read_credentials(const Section& section,
                      std::string& username,
                      std::string& password,
                      Reporter& report) {
  if (!section.present()) return;
  username = section.text("username");
  password = section.text("password");
  if (username.empty() != password.empty())
    report.error(section.path_of(username.empty() ? "username" : "password"),
                 fmt::format("is not set, but {} is; both are needed",
                             username.empty() ? "password" : "username"));
}

void read_certificates(const Section& section, RestOptions& out, Reporter& report) {
  out.certfile = absolute_path(section.text("certfile"));
  out.keyfile = absolute_path(section.text("keyfile"));
  out.keyfile_password = section.text("keyfile_password");
  out.cafile = absolute_path(section.text("cafile"));
  out.ciphers = section.text("ciphers");
  const auto verify = lower_case(section.text("verify_client", "none"));
  if (verify == "required")
    out.verify_client = VerifyClient::required;
  else if (verify == "optional")
    out.verify_client = VerifyClient::optional;
  else if (verify != "none")
    report.error("restapi.verify_client",
                 fmt::format("must be none, optional or required, but is \"{}\"", verify));
  if (out.certfile.empty() && !out.keyfile.empty()) {
    report.warning("restapi.keyfile",
                   "has no effect: the interface speaks HTTP, because certfile is not set");
    out.keyfile.clear();
  }
  if (out.verify_client == VerifyClient::none) return;
  if (out.certfile.empty())
    report.error("restapi.certfile",
                 "is not set, but verify_client is: client certificates need TLS");
  if (out.cafile.empty())
    report.error("restapi.cafile",
                 "is not set; it says which authority signs the clients' certificates");
}

void read_limits(RestOptions& out, const json::Value& document, Reporter& report) {
  const Section limits(document, "restapi.limits");
  const auto read_size = [&](std::string_view key, std::size_t& into) {
    into = static_cast<std::size_t>(
        read_bounded(limits, key, static_cast<std::int64_t>(into), report));
  };
  read_size("body_bytes", out.body_bytes_max);
  read_size("connections", out.connections_max);
  if (const auto* timeout = limits.find("timeout")) {
    const auto time = parse_duration(*timeout);
    if (time && *time >= std::chrono::milliseconds(100) && *time <= std::chrono::hours(1))
      out.request_timeout = *time;
    else
      report.error(
          "restapi.limits.timeout",
          fmt::format("must be a time from 100ms to 1h such as 10s, but {}", described(*timeout)));
  }
}

}  // namespace

RestOptions read_rest(const json::Value& document, Reporter& report) {
  RestOptions out;
  const Section section(document, "restapi");
  if (const auto listen = read_address(section, "listen", 0, report))
    out.listen = *listen;
  else if (section.find("listen") == nullptr)
    report.error("restapi.listen",
                 "is not set; the other nodes ask there, for example 0.0.0.0:8008");
  out.connect_address = out.listen;
  if (const auto address = read_address(section, "connect_address", out.listen.port, report))
    out.connect_address = *address;
  if (is_wildcard(out.connect_address.host) && out.connect_address.port != 0)
    report.error("restapi.connect_address",
                 "must be the address under which the other nodes reach this one, for example "
                 "10.0.0.1:8008; a wildcard is not allowed");
  read_credentials(Section(document, "restapi.authentication"), out.username, out.password, report);
  out.former_password = Section(document, "restapi.authentication").text("former_password");
  read_certificates(section, out, report);
  out.allowlist = section.texts("allowlist");
  const auto* allowed = section.find("allowlist");
  if (out.allowlist.empty() && allowed != nullptr && allowed->is_array() && is_set(*allowed)) {
    report.warning("restapi.allowlist",
                   "has only empty items, so all requests that change something are refused; name "
                   "addresses, or remove the key");
    out.allowlist.emplace_back();  // an empty list would allow every address
  }
  out.allowlist_include_members = section.flag("allowlist_include_members", false);
  out.http_extra_headers = section.pairs("http_extra_headers");
  out.https_extra_headers = section.pairs("https_extra_headers");
  out.server_tokens = lower_case(section.text("server_tokens", "original"));
  if (out.server_tokens != "original" && out.server_tokens != "minimal" &&
      out.server_tokens != "productonly") {
    report.warning("restapi.server_tokens",
                   fmt::format("must be Original, Minimal or ProductOnly, but is \"{}\"; Original "
                               "is used",
                               section.text("server_tokens")));
    out.server_tokens = "original";
  }
  read_limits(out, document, report);
  const bool remote = !is_loopback(out.listen.host) && out.listen.port != 0;
  if (remote && !out.protected_by_something())
    report.warning("restapi",
                   "requests that change something will be refused from other machines; set "
                   "authentication, verify_client or allowlist to allow them");
  return out;
}

WatchdogOptions read_watchdog(const json::Value& document, Reporter& report) {
  WatchdogOptions out;
  const Section section(document, "watchdog");
  if (const auto* whole = document.find("watchdog"); whole != nullptr && whole->as_bool() == false)
    out.mode = WatchdogOptions::Mode::off;  // `watchdog: off`
  if (const auto* mode = section.find("mode")) {
    // YAML reads `mode: off` as the boolean false, unless `off` is in quotes.
    const auto text = mode->as_bool() == false ? "off" : lower_case(mode->scalar_text());
    // Patroni also knows the other words.
    if (text == "off" || text == "disable" || text == "disabled")
      out.mode = WatchdogOptions::Mode::off;
    else if (text == "required" || text == "require")
      out.mode = WatchdogOptions::Mode::required;
    else if (text != "automatic" && text != "auto")
      report.error("watchdog.mode",
                   fmt::format("must be off, automatic or required, but {}", described(*mode)));
  }
  out.device = section.text("device", out.device);
  out.testing_driver = section.text("driver") == "testing";
  const auto margin = section.integer("safety_margin", out.safety_margin_s);
  const auto& bounds = key_at("watchdog.safety_margin");
  if (margin < bounds.least || margin > bounds.most)
    report.error(
        "watchdog.safety_margin",
        fmt::format(
            "must be -1 (half of the ttl) or seconds up to {}, but is {}", bounds.most, margin));
  else
    out.safety_margin_s = static_cast<int>(margin);
  return out;
}

CtlOptions read_ctl(const json::Value& document) {
  CtlOptions out;
  const Section section(document, "ctl");
  const Section rest(document, "restapi");
  out.tls.ca_file = absolute_path(section.text("cacert", rest.text("cafile")));
  out.tls.cert_file = absolute_path(section.text("certfile"));
  out.tls.key_file = absolute_path(section.text("keyfile"));
  out.tls.key_password = section.text("keyfile_password");
  out.tls.verify = !section.flag("insecure", false);
  const Section login(document, "ctl.authentication");
  const Section fallback(document, "restapi.authentication");
  const auto& source = login.present() ? login : fallback;
  out.username = source.text("username");
  out.password = source.text("password");
  out.former_password = source.text("former_password");
  return out;
}

}  // namespace spilo::config
