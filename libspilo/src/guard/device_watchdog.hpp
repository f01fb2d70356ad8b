// The device /dev/watchdog, which is used in addition to the guard. It resets the whole machine if
// neither the agent nor the guard can act, for example because the machine is frozen.
#pragma once

#include <optional>
#include <string>

#include "ports/guard.hpp"
#include "spilo/config/config.hpp"
#include "spilo/core/log.hpp"

namespace spilo {

// The device resets the machine `safety_margin_s` seconds before the lease ends. The testing driver
// writes the commands as text, such as "Ctimeout=N\n", "1" or "V".
using config::WatchdogOptions;

// Call these functions from one strand only. They do not block it, because they only write a few
// bytes to a character device.
class DeviceWatchdog final : public Watchdog {
 public:
  explicit DeviceWatchdog(WatchdogOptions options, Logger logger = {});
  ~DeviceWatchdog() override;
  DeviceWatchdog(const DeviceWatchdog&) = delete;
  DeviceWatchdog& operator=(const DeviceWatchdog&) = delete;

  // Opens the device and sets its timeout. A later call can change the timeout. The result depends
  // on the mode:
  //   off        Does nothing, and succeeds.
  //   automatic  Always succeeds. If a device exists but can't be used, the log has one warning.
  //   required   If the device can't be used, fails and leaves the watchdog inactive:
  //              invalid_argument  the timeout (ttl less safety_margin) is below loop_wait
  //              unavailable       the device can't be opened, or refuses the timeout
  Result<void> activate(Duration ttl, Duration loop_wait) override;
  // Restarts the device's timeout. If the write to the device fails, returns errc::unavailable. The
  // device then resets the machine at the end of the timeout.
  Result<void> keepalive();
  // Switches the device off. Some devices can't be switched off (nowayout). Such a device will
  // reset the machine, and the log says so.
  void disable() override;
  Duration margin(Duration ttl, Duration loop_wait) const noexcept override;
  bool required() const noexcept override;
  bool active() const noexcept { return fd_ >= 0; }
  // An active device keeps its options until the next activate() or disable(). A new timeout restarts
  // the countdown, which is safe only right after a renewal of the lease.
  void reconfigure(WatchdogOptions options);

 private:
  void use_next_options();
  int timeout_for(int ttl_s) const noexcept;
  Result<void> open_with(int timeout_s);
  Result<void> set_timeout(int timeout_s);

  WatchdogOptions options_;
  Logger logger_;
  int fd_ = -1;
  int timeout_s_ = 0;
  bool warned_ = false;
  std::optional<WatchdogOptions> next_options_;
};

}  // namespace spilo
