// Makes a spilo::Client from another one, and cancels the clients that belong together.
#include "client_impl.hpp"

namespace spilo {

void Client::cancel() const noexcept {
  impl_->cancel->cancel();
}

Client Client::clone() const {
  auto copy = std::make_shared<Impl>(*impl_);
  copy->cancel = std::make_shared<front::CancelSwitch>();
  return Client(std::move(copy));
}

std::string Client::cluster() const {
  return impl_->settings.store.scope.str();
}

Client Client::for_cluster(const std::string& name) const {
  auto copy = std::make_shared<Impl>(*impl_);
  copy->settings.store.scope = Scope(name.empty() ? any_cluster : name);
  return Client(std::move(copy));
}

Client Client::with_reason(const std::string& reason) const {
  auto copy = std::make_shared<Impl>(*impl_);
  copy->reason = reason;
  return Client(std::move(copy));
}

}  // namespace spilo
