#include "credentials.hpp"

#include <openssl/err.h>
#include <openssl/pem.h>
#include <sys/random.h>
#include <unistd.h>

#include <memory>

#include "common/system/files.hpp"

namespace router {
namespace {

Values tls_paths(const Settings& settings) {
  Values paths = {{"client_tls_cert_file", settings.certfile},
                  {"client_tls_key_file", settings.keyfile},
                  {"client_tls_ca_file", settings.cafile},
                  {"server_tls_cert_file", settings.account.sslcert},
                  {"server_tls_key_file", settings.account.sslkey},
                  {"server_tls_ca_file", settings.account.sslrootcert}};
  std::erase_if(paths, [](const auto& entry) { return entry.second.empty(); });
  return paths;
}

template <class Object, class Read>
auto from_pem(const std::string& text, Read read, void (*release)(Object*)) {
  const std::unique_ptr<BIO, decltype(&BIO_free)> input(BIO_new_mem_buf(text.c_str(), -1),
                                                        BIO_free);
  char no_passphrase[] = "";  // otherwise OpenSSL asks on the terminal
  std::unique_ptr<Object, void (*)(Object*)> object(
      read(input.get(), nullptr, nullptr, no_passphrase), release);
  ERR_clear_error();
  return object;
}

}  // namespace

Values read_tls_files(const Settings& settings) {
  auto files = tls_paths(settings);
  for (auto& [setting, text] : files) text = read_user_file(text);
  return files;
}

void check_tls_files(const Values& files, const Settings& settings) {
  for (const auto& [setting, path] : tls_paths(settings)) {
    if (setting.ends_with("key_file")) continue;
    const auto certificate = from_pem(files.at(setting), PEM_read_bio_X509, X509_free);
    if (!certificate) fail("{} has no certificate in PEM format", path);
    if (setting.ends_with("ca_file")) continue;

    const auto text = files.find(setting.substr(0, setting.find("cert_file")) + "key_file");
    const auto key =
        from_pem(text == files.end() ? "" : text->second, PEM_read_bio_PrivateKey, EVP_PKEY_free);
    if (!key) fail("the certificate {} needs a key in PEM format, without a passphrase", path);
    if (X509_check_private_key(certificate.get(), key.get()) != 1)
      fail("the key does not belong to the certificate {}", path);
  }
}

Credentials::Credentials(std::string directory) : directory_(std::move(directory)) {
  std::uint64_t bits[2];
  if (::getentropy(bits, sizeof bits) != 0) fail("getentropy: {}", last_system_error());
  unguessable_ = fmt::format("revoked-{:x}{:x}", bits[0], bits[1]);

  if (::access(path_of("auth_file").c_str(), F_OK) == 0)
    written_logins_ = parse_logins(read_user_file(path_of("auth_file")));
}

void Credentials::refresh(const Settings& settings) try {
  auto files = read_tls_files(settings);
  files["auth_hba_file"] = settings.access;
  if (files == files_) return about_files_.clear();

  check_tls_files(files, settings);
  for (const auto& [setting, text] : files)
    common::write_or_throw(path_of(setting), text, common::unsynced);
  if (!files_.empty()) log_line("LOG", "loaded the changed certificates or access rules");
  files_ = std::move(files);
  ++changes_;
} catch (const std::runtime_error& error) {
  about_files_.raise(fmt::format("{}; the previous files stay in use", error.what()));
}

void Credentials::set_logins(const Logins& logins) try {
  auto wanted = with_revoked(logins, written_logins_, unguessable_);
  if (wanted == written_logins_) return about_logins_.clear();
  common::write_or_throw(path_of("auth_file"), logins_file(wanted), common::unsynced);

  // PgBouncer logs in to PostgreSQL with keys that it has taken from a client's SCRAM login.
  for (const auto& [role, secret] : written_logins_)
    if (secret.starts_with("SCRAM-") && logins.contains(role) && logins.at(role) != secret)
      log_line("WARNING",
               fmt::format("the password of role {} has changed; its connected clients get no new "
                           "server connection until one client has logged in on their port",
                           role));
  written_logins_ = std::move(wanted);
  ++changes_;
} catch (const std::runtime_error& error) {
  about_logins_.raise(error.what());
}

std::string Credentials::settings_text() const {
  auto text =
      fmt::format("; version {} of the files\nauth_file = {}\n", changes_, path_of("auth_file"));
  for (const auto& [setting, content] : files_)
    text += fmt::format("{} = {}\n", setting, path_of(setting));

  if (!files_.contains("client_tls_cert_file")) return text;
  if (files_.contains("client_tls_ca_file")) return text + "client_tls_sslmode = verify-full\n";
  // Without a CA file, each RELOAD parses all CA certificates of the system while the clients wait.
  return fmt::format("{}client_tls_sslmode = prefer\nclient_tls_ca_file = {}\n",
                     text,
                     path_of("client_tls_cert_file"));
}

void Credentials::remove_files() const {
  ::unlink(path_of("auth_file").c_str());
  for (const auto& [setting, content] : files_) ::unlink(path_of(setting).c_str());
}

}  // namespace router
