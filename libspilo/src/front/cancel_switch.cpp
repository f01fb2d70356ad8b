#include "cancel_switch.hpp"

#include <sys/eventfd.h>
#include <unistd.h>

#include <cerrno>
#include <system_error>
#include <utility>

namespace spilo::front {

CancelSwitch::~CancelSwitch() {
  if (owned_event_ >= 0) ::close(owned_event_);
}

void CancelSwitch::cancel() noexcept {
  cancelled_ = true;
  if (const int event = event_; event >= 0) ::eventfd_write(event, 1);
}

CancelSwitch::Listener::Listener(std::shared_ptr<CancelSwitch> owner, boost::asio::io_context& io)
    : owner_(std::move(owner)), event_(io) {
  const std::lock_guard lock(owner_->mutex_);
  int& event = owner_->owned_event_;
  if (event < 0) event = ::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
  if (event < 0) throw std::system_error(errno, std::generic_category(), "eventfd");
  event_.assign(event);
  owner_->event_ = event;
  ++owner_->listeners_;

  // No listener reads the descriptor, so it wakes all of them.
  event_.async_wait(boost::asio::posix::stream_descriptor::wait_read,
                    [](boost::system::error_code) {});
}

CancelSwitch::Listener::~Listener() {
  event_.release();
  const std::lock_guard lock(owner_->mutex_);
  if (--owner_->listeners_ > 0) return;

  // cancel() sets its flag before it reads the descriptor. So without the flag it will read -1.
  owner_->event_ = -1;
  if (!owner_->cancelled_) ::close(std::exchange(owner_->owned_event_, -1));
}

}  // namespace spilo::front
