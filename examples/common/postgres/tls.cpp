#include "common/postgres/tls.hpp"

#include <fmt/format.h>
#include <openssl/bio.h>
#include <openssl/ec.h>
#include <openssl/evp.h>
#include <openssl/pem.h>
#include <openssl/rand.h>
#include <openssl/x509.h>
#include <openssl/x509v3.h>

#include <memory>
#include <utility>

#include "common/system/files.hpp"

namespace common {
namespace {

template <auto end>
struct End {
  template <class T>
  void operator()(T* value) const noexcept {
    end(value);
  }
};
using Certificate = std::unique_ptr<X509, End<X509_free>>;
using Key = std::unique_ptr<EVP_PKEY, End<EVP_PKEY_free>>;
using Memory = std::unique_ptr<BIO, End<BIO_free_all>>;

constexpr int days_before_the_end = 60;

// Gives OpenSSL an empty passphrase. Without this function, OpenSSL would ask for one on a
// terminal.
int no_passphrase(char*, int, int, void*) {
  return 0;
}

Memory memory_of(const std::string& text) {
  return Memory(::BIO_new_mem_buf(text.data(), static_cast<int>(text.size())));
}
Certificate certificate_in(const std::string& text) {
  return Certificate(::PEM_read_bio_X509(memory_of(text).get(), nullptr, nullptr, nullptr));
}
Key key_in(const std::string& text) {
  return Key(::PEM_read_bio_PrivateKey(memory_of(text).get(), nullptr, no_passphrase, nullptr));
}

std::string text_of(BIO* memory) {
  char* data = nullptr;
  const auto size = BIO_get_mem_data(memory, &data);
  return {data, static_cast<std::size_t>(size)};
}

void add_extension(X509* certificate, X509* issuer, int id, const std::string& value) {
  X509V3_CTX context;
  X509V3_set_ctx_nodb(&context);
  X509V3_set_ctx(&context, issuer, certificate, nullptr, nullptr, 0);
  const std::unique_ptr<X509_EXTENSION, End<X509_EXTENSION_free>> extension(
      ::X509V3_EXT_conf_nid(nullptr, &context, id, value.c_str()));
  if (extension) ::X509_add_ext(certificate, extension.get(), -1);
}

void add_extensions(X509* certificate, X509* issuer, const std::string& hosts) {
  const auto add = [&](int id, const std::string& value) {
    add_extension(certificate, issuer, id, value);
  };
  if (!hosts.empty()) add(NID_subject_alt_name, hosts);
  add(NID_subject_key_identifier, "hash");
  if (issuer == certificate) {
    add(NID_basic_constraints, "critical,CA:TRUE");
    if (hosts.empty()) add(NID_key_usage, "critical,keyCertSign,cRLSign");
    return;
  }

  add(NID_authority_key_identifier, "keyid");
  add(NID_basic_constraints, "critical,CA:FALSE");
  add(NID_key_usage, "critical,digitalSignature");
  add(NID_ext_key_usage, "serverAuth,clientAuth");
}

bool expires_soon(const std::string& text, std::time_t now) {
  const auto certificate = certificate_in(text);
  auto limit = now + days_before_the_end * 86400;
  return !certificate || ::X509_cmp_time(::X509_get0_notAfter(certificate.get()), &limit) < 0;
}

}  // namespace

std::pair<std::string, std::string> make_certificate(const CertificateOrder& about,
                                                     std::time_t now) {
  const Key key(::EVP_EC_gen("P-256"));
  const Certificate certificate(::X509_new());
  std::uint64_t serial = 0;
  if (!key || !certificate ||
      ::RAND_bytes(reinterpret_cast<unsigned char*>(&serial), sizeof serial) != 1)
    return {};
  auto* x509 = certificate.get();

  const auto ca = certificate_in(about.issuer);
  const auto ca_key = key_in(about.issuer);
  const bool self_signed = about.issuer.empty();
  if (!self_signed && (!ca || !ca_key || ::X509_check_private_key(ca.get(), ca_key.get()) != 1))
    return {};
  auto* issuer = self_signed ? x509 : ca.get();

  ::X509_set_version(x509, X509_VERSION_3);
  ::ASN1_INTEGER_set_uint64(::X509_get_serialNumber(x509), serial >> 1);
  // The certificate is valid since yesterday, so that clients whose clock is behind accept it, too.
  ::X509_time_adj_ex(::X509_getm_notBefore(x509), -1, 0, &now);
  ::X509_time_adj_ex(::X509_getm_notAfter(x509), about.days, 0, &now);
  auto* name = ::X509_get_subject_name(x509);
  // A common name has at most 64 characters, so cut a longer one. Clients only check the
  // alternative names.
  const auto common = about.name.substr(0, 64);
  ::X509_NAME_add_entry_by_txt(
      name, "CN", MBSTRING_UTF8, reinterpret_cast<const unsigned char*>(common.c_str()), -1, -1, 0);
  ::X509_set_issuer_name(x509, ::X509_get_subject_name(issuer));
  ::X509_set_pubkey(x509, key.get());
  add_extensions(x509, issuer, about.hosts);

  const Memory written(::BIO_new(::BIO_s_mem()));
  const Memory secret(::BIO_new(::BIO_s_mem()));
  if (::X509_sign(x509, (self_signed ? key : ca_key).get(), ::EVP_sha256()) == 0 ||
      ::PEM_write_bio_X509(written.get(), x509) != 1 ||
      ::PEM_write_bio_PrivateKey(secret.get(), key.get(), nullptr, nullptr, 0, nullptr, nullptr) !=
          1)
    return {};
  return {text_of(written.get()), text_of(secret.get())};
}

Refreshed refresh(const Tls& tls, std::time_t now, std::string& problem) {
  if (tls.certificate.empty()) return Refreshed::unchanged;
  std::vector<std::pair<std::string, std::string>> wanted;  // path and content
  std::string certificate;
  std::string key;
  const TlsFile* key_source = nullptr;
  for (const auto& file : tls.files) {
    auto text = file.path.empty() ? file.text : read_text(file.path);
    if (text.empty()) {
      problem = fmt::format("{}: can't read {}", file.variable, file.path);
      return Refreshed::failed;
    }
    if (file.copy == tls.certificate) certificate = text;
    if (file.copy == tls.key) {
      key = text;
      key_source = &file;
    }
    wanted.emplace_back(file.copy, std::move(text));
  }
  if (key_source != nullptr) {
    const auto public_part = certificate_in(certificate);
    const auto private_part = key_in(key);
    const char* wrong = !public_part    ? "its certificate can't be read"
                        : !private_part ? "is no private key without a passphrase"
                        : ::X509_check_private_key(public_part.get(), private_part.get()) != 1
                            ? "does not belong to the certificate"
                            : nullptr;
    if (wrong != nullptr) {
      problem = fmt::format("{}: {}", key_source->variable, wrong);
      return Refreshed::failed;
    }
  } else if (expires_soon(read_text(tls.certificate), now) || read_text(tls.key).empty()) {
    CertificateOrder about{tls.host_name, "DNS:" + tls.host_name};
    if (!tls.address.empty()) about.hosts += ",IP:" + tls.address;
    auto [made, secret] = make_certificate(about, now);
    if (made.empty()) {
      problem = "TLS: OpenSSL can't make a certificate";
      return Refreshed::failed;
    }
    wanted.emplace_back(tls.certificate, std::move(made));
    wanted.emplace_back(tls.key, std::move(secret));
  }
  bool changed = false;
  for (const auto& [path, text] : wanted) {
    if (read_text(path) == text) continue;
    if (!write_private(path, text)) {
      problem = fmt::format("TLS: can't write {}", path);
      return Refreshed::failed;
    }
    changed = true;
  }
  return changed ? Refreshed::changed : Refreshed::unchanged;
}

}  // namespace common
