#include "guard/device_watchdog.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <linux/watchdog.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <utility>

#include "os/forks.hpp"

namespace spilo {
namespace {

bool write_command(int fd, std::string_view text) noexcept {
  return ::write(fd, text.data(), text.size()) == static_cast<ssize_t>(text.size());
}

int to_seconds(Duration time) noexcept {
  return static_cast<int>(std::chrono::duration_cast<std::chrono::seconds>(time).count());
}

}  // namespace

DeviceWatchdog::DeviceWatchdog(WatchdogOptions options, Logger logger)
    : options_(std::move(options)), logger_(std::move(logger)) {}

// Closes the device without writing the letter V first, so the device's countdown continues. This
// is needed if the agent ends while its server might still be writable. disable() stops the
// countdown.
DeviceWatchdog::~DeviceWatchdog() {
  if (fd_ >= 0) ::close(fd_);
}

void DeviceWatchdog::reconfigure(WatchdogOptions options) {
  next_options_ = std::move(options);
  if (!active()) use_next_options();
}

void DeviceWatchdog::use_next_options() {
  auto next = std::exchange(next_options_, std::nullopt);
  if (!next) return;

  const bool same_device =
      next->device == options_.device && next->testing_driver == options_.testing_driver;
  if (!same_device || next->mode == WatchdogOptions::Mode::off) disable();
  options_ = std::move(*next);
  warned_ = false;
}

bool DeviceWatchdog::required() const noexcept {
  return options_.mode == WatchdogOptions::Mode::required;
}

Result<void> DeviceWatchdog::set_timeout(int timeout_s) {
  if (options_.testing_driver) {
    if (!write_command(fd_, fmt::format("Ctimeout={}\n", timeout_s)))
      return Error(
          errc::unavailable,
          fmt::format(
              "watchdog {}: setting the timeout: {}", options_.device, std::strerror(errno)));
    return {};
  }
  int granted = timeout_s;
  if (::ioctl(fd_, WDIOC_SETTIMEOUT, &granted) != 0)
    return Error(errc::unavailable,
                 fmt::format("watchdog {}: setting the timeout to {} s: {}",
                             options_.device,
                             timeout_s,
                             std::strerror(errno)));
  // Drivers round the timeout of a watchdog device. Refuse a timeout that is longer than requested,
  // because it would expire after the lease.
  if (granted > timeout_s)
    return Error(errc::unavailable,
                 fmt::format("watchdog {}: asked for a timeout of {} s, the device gives {} s: too "
                             "long to protect the lease; raise ttl",
                             options_.device,
                             timeout_s,
                             granted));
  return {};
}

Result<void> DeviceWatchdog::open_with(int timeout_s) {
  if (fd_ < 0) {
    // Non-blocking, because `device` might be a FIFO. Opening a FIFO without a reader would block
    // the whole agent.
    fd_ = withhold(::open(options_.device.c_str(), O_WRONLY | O_CLOEXEC | O_NONBLOCK));
    if (fd_ < 0)
      return Error(errc::unavailable,
                   fmt::format("watchdog {}: can't be opened: {}; load a driver (softdog) and give "
                               "our user the right to write to it, or set watchdog.mode to off",
                               options_.device,
                               std::strerror(errno)));
    timeout_s_ = 0;
  }
  if (timeout_s == timeout_s_) return {};
  auto set = set_timeout(timeout_s);
  if (!set) {
    disable();
    return set;
  }
  timeout_s_ = timeout_s;
  return {};
}

int DeviceWatchdog::timeout_for(int ttl_s) const noexcept {
  return options_.safety_margin_s < 0 ? ttl_s / 2 : ttl_s - options_.safety_margin_s;
}

Duration DeviceWatchdog::margin(Duration ttl, Duration loop_wait) const noexcept {
  const bool usable = options_.mode != WatchdogOptions::Mode::off && !warned_ &&
                      (active() || ::access(options_.device.c_str(), W_OK) == 0);
  const int ttl_s = to_seconds(std::chrono::ceil<std::chrono::seconds>(ttl));
  const int timeout_s = timeout_for(ttl_s);
  const bool possible = timeout_s >= 1 && timeout_s >= to_seconds(loop_wait);
  return std::chrono::seconds(usable && possible ? ttl_s - timeout_s : 0);
}

Result<void> DeviceWatchdog::activate(Duration ttl, Duration loop_wait) {
  use_next_options();
  if (options_.mode == WatchdogOptions::Mode::off) return {};
  // Most machines have no watchdog device, and by default (`automatic`) none is needed.
  if (!required() && ::access(options_.device.c_str(), F_OK) != 0) return {};
  // `ttl` is the rest of the lease when the store's answer to a renewal arrives, so it is a little
  // shorter than the configured ttl. Rounding up gives the configured ttl again. With a
  // safety_margin of 0, round down: otherwise the device would reset the machine only after the
  // lease has expired.
  const int ttl_s = to_seconds(
      options_.safety_margin_s == 0 ? ttl : std::chrono::ceil<std::chrono::seconds>(ttl));
  const int timeout_s = timeout_for(ttl_s);
  Result<void> done;
  if (timeout_s < 1 || timeout_s < to_seconds(loop_wait)) {
    disable();  // the device might still run with the timeout for a longer ttl
    done = Error(
        errc::invalid_argument,
        fmt::format("watchdog {}: ttl {} s less safety_margin leaves a timeout of {} s, which "
                    "must be at least loop_wait = {} s; raise ttl or lower "
                    "watchdog.safety_margin",
                    options_.device,
                    ttl_s,
                    timeout_s,
                    to_seconds(loop_wait)));
  } else {
    done = open_with(timeout_s);
  }
  if (done) {
    warned_ = false;
    return keepalive();
  }
  if (required()) return done;
  if (!warned_) logger_.warning("{}; going on without it", done.error().detail());
  warned_ = true;
  return {};
}

Result<void> DeviceWatchdog::keepalive() {
  if (fd_ < 0 || write_command(fd_, "1")) return {};
  return Error(errc::unavailable,
               fmt::format("watchdog {}: keep-alive: {}", options_.device, std::strerror(errno)));
}

void DeviceWatchdog::disable() {
  if (fd_ < 0) return;
  if (!write_command(fd_, "V"))
    logger_.error("watchdog {}: can't switch the device off ({}), so it may reset the machine",
                  options_.device,
                  std::strerror(errno));
  ::close(fd_);
  fd_ = -1;
  timeout_s_ = 0;
  use_next_options();
}

}  // namespace spilo
