// Tells systemd the state of a service with Type=notify, without libsystemd.
#pragma once

#include <string>
#include <string_view>

namespace spilo {

// Sends messages to the socket whose path systemd puts into the variable NOTIFY_SOCKET. If the path
// is empty, nothing is sent. Never blocks.
class SystemdNotifier {
 public:
  SystemdNotifier() = default;
  explicit SystemdNotifier(std::string socket) : socket_(std::move(socket)) {}
  void ready() const;      // READY=1
  void reloading() const;  // RELOADING=1 with the time stamp that Type=notify-reload needs
  void stopping() const;   // STOPPING=1
  void status(std::string_view text) const;

 private:
  void send(std::string_view text) const;
  std::string socket_;
};

}  // namespace spilo
