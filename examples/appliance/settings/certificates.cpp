#include <fmt/format.h>

#include "appliance/settings/steps.hpp"

namespace appliance {

// PostgreSQL refuses a key that other users can read, and mounted files often have such a mode. So
// PostgreSQL reads copies of the user's certificates and key. The copies are in run_dir, by default
// in memory.
void set_tls(Draft& draft) {
  const struct {
    const char* variable;
    const char* setting;
    const char* copy;
  } parts[] = {{"SSL_CERTIFICATE", "ssl_cert_file", "server.crt"},
               {"SSL_PRIVATE_KEY", "ssl_key_file", "server.key"},
               {"SSL_CA", "ssl_ca_file", "ca.crt"},
               {"SSL_CRL", "ssl_crl_file", "server.crl"}};
  const bool own_files =
      draft.parameter("ssl_cert_file") != nullptr || draft.parameter("ssl_key_file") != nullptr;
  const bool off = draft.parameter("ssl") != nullptr && !switched_on(draft.parameter("ssl"));
  const auto with_file = [&](const std::string& name) { return name + "_FILE"; };
  for (const auto& part : parts) {
    const std::string name = part.variable;
    const auto* path = draft.given(with_file(name));
    const auto* text = draft.given(name);
    if (path == nullptr && text == nullptr) continue;
    const auto from = path != nullptr ? with_file(name) : name;
    if (path != nullptr && text != nullptr)
      return draft.error(from, fmt::format("stands beside {}; keep one of them", name));
    if (own_files || off)
      return draft.error(from, "can't be used together with other settings for TLS");
    draft.out.tls.files.push_back({from,
                                   path != nullptr ? *path : "",
                                   text != nullptr ? *text : "",
                                   fmt::format("{}/{}", draft.out.run_dir, part.copy)});
    draft.derive("postgresql", part.setting, draft.out.tls.files.back().copy, from);
  }
  if (own_files || off) return;
  const auto has = [&](const char* setting) { return draft.parameter(setting) != nullptr; };
  if (has("ssl_cert_file") != has("ssl_key_file"))
    return has("ssl_cert_file") ? draft.error("SSL_PRIVATE_KEY_FILE",
                                              "is not set, but the certificate needs its key")
                                : draft.error("SSL_CERTIFICATE_FILE",
                                              "is not set, but the key needs its certificate");
  draft.out.tls.certificate = draft.out.run_dir + "/server.crt";
  draft.out.tls.key = draft.out.run_dir + "/server.key";
  draft.out.tls.host_name = draft.text("name");
  draft.out.tls.address =
      draft.given("POD_IP") != nullptr ? draft.value("POD_IP") : draft.facts.address;
  draft.derive("postgresql", "ssl", "on", by_default);
  draft.derive("postgresql", "ssl_cert_file", draft.out.tls.certificate, "made at the start");
  draft.derive("postgresql", "ssl_key_file", draft.out.tls.key, "made at the start");
}

}  // namespace appliance
