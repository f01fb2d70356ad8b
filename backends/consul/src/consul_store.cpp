#include "consul_store.hpp"

#include <fmt/format.h>

#include <utility>

#include "../../open_store/src/cluster_names.hpp"
#include "store_impl.hpp"

namespace spilo::consul {

std::string base_path(std::string_view name_space, const Scope& scope) {
  return with_single_slashes(fmt::format("/{}/{}/", name_space, scope.str())).substr(1);
}

ConsulStore::ConsulStore(asio::any_io_executor executor, Clock& clock, Options options)
    : impl_(std::make_unique<Impl>(std::move(executor), clock, std::move(options))) {}
ConsulStore::~ConsulStore() = default;

dcs::Limits ConsulStore::limits() const noexcept {
  const bool short_ones = impl_->may_end_early || !impl_->options.checks.empty();
  return dcs::Limits{impl_->ttl_min,
                     short_ones ? wire::lock_delay_max : Duration(session_ttl_max),
                     value_bytes_max};
}
Async<dcs::Snapshot> ConsulStore::read(dcs::Freshness freshness, TimePoint deadline) {
  return impl_->read(freshness, deadline);
}
Async<dcs::Committed> ConsulStore::commit(dcs::Transaction transaction, TimePoint deadline) {
  return impl_->commit(std::move(transaction), deadline);
}
Async<dcs::Lease> ConsulStore::renew(Duration ttl, TimePoint deadline) {
  return impl_->renew(ttl, deadline);
}
Async<void> ConsulStore::end_session(TimePoint deadline) {
  return impl_->end_session(deadline);
}
Async<dcs::Index> ConsulStore::changed_since(dcs::Index seen, TimePoint deadline) {
  return impl_->changed_since(seen, deadline);
}

Result<void> ConsulStore::use_credentials(std::string token, net::TlsOptions tls) {
  impl_->servers.use_token(std::move(token));
  if (tls == impl_->options.tls) return {};
  impl_->options.tls = std::move(tls);
  return impl_->servers.use_certificates(impl_->options);
}

}  // namespace spilo::consul
