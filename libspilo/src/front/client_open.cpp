// Makes a spilo::Client from a file or a URL.
#include "client_impl.hpp"
#include "config/store_settings.hpp"
#include "environment.hpp"
#include "failure.hpp"
#include "os/forks.hpp"

namespace spilo {
namespace {

template <class Tls>
void set_files(Tls& tls, const Access& access) {
  tls.ca_file = access.ca_file;
  tls.cert_file = access.cert_file;
  tls.key_file = access.key_file;
  tls.key_password = access.key_password;
}

Expected<void> set_store_access(config::StoreOptions& store, const ClientOptions& options) {
  const auto& access = options.store;
  const bool tls = options.store_tls || !access.ca_file.empty() || !access.cert_file.empty() ||
                   !access.key_file.empty();
  const bool has_login = !access.user.empty() || !access.password.empty();
  if (!tls && !has_login) return {};

  const auto& kind = *config::store_of(store);
  if ((tls && kind.set_tls == nullptr) || (has_login && kind.set_login == nullptr))
    return Failure{Code::invalid_argument,
                   "this store takes no password or certificate from ClientOptions; leave `store` "
                   "empty, or use Client::from_file()"};
  config::TlsFiles files;
  set_files(files, access);
  if (tls) kind.set_tls(files, store);
  if (!has_login) return {};
  return front::expected_of(kind.set_login(access.user, access.password, store));
}

Expected<control::Settings> client_settings(const control::Sources& sources,
                                            const config::Environment& variables,
                                            const std::string& cluster) try {
  if (sources.file.empty() && sources.store_url.empty())
    return Failure{Code::invalid_argument, "a client needs a file or the URL of a store"};
  auto settings = control::read_settings(sources, variables);
  if (!cluster.empty()) settings.store.scope = Scope(cluster);
  if (settings.store.scope.empty())
    return Failure{Code::invalid_argument, "the cluster has no name; give it as `cluster`"};
  return settings;
} catch (const control::Stop& stop) {
  return front::failure_of(stop);
}

}  // namespace

Expected<Client> Client::from_file(const std::string& path, const std::string& cluster) {
  auto settings = client_settings({.file = path}, front::environment(), cluster);
  if (!settings) return settings.error();
  watch_forks();
  return Client(std::make_shared<Impl>(Impl{std::move(*settings)}));
}

Expected<Client> Client::from_url(const std::string& url,
                                  const std::string& cluster,
                                  const ClientOptions& options) {
  auto settings = client_settings({.store_url = url}, {}, cluster);
  if (!settings) return settings.error();
  if (const auto set = set_store_access(settings->store, options); !set) return set.error();
  settings->user = options.members.user;
  settings->password = options.members.password;
  set_files(settings->tls, options.members);
  watch_forks();
  return Client(std::make_shared<Impl>(Impl{std::move(*settings)}));
}

}  // namespace spilo
