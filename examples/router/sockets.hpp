// The proxy's listening sockets. The main process has them, so they outlive each worker. A new main
// process gets them from the worker that is still running.
#pragma once

#include <sys/socket.h>
#include <sys/types.h>

#include <optional>

#include "settings.hpp"
#include "system.hpp"

namespace router {

struct SocketAddress {
  // Both throw if the text does not fit.
  static SocketAddress of(const Endpoint& numeric);
  static SocketAddress of(const std::string& path);

  sockaddr* get() { return reinterpret_cast<sockaddr*>(&storage); }
  const sockaddr* get() const { return reinterpret_cast<const sockaddr*>(&storage); }
  int family() const { return storage.ss_family; }
  // 4 or 16 bytes; none for a Unix socket.
  std::string ip_bytes() const;
  // 0 for a Unix socket.
  int port() const;
  // The path, or the address with its port.
  std::string name() const;

  sockaddr_storage storage{};
  socklen_t size = sizeof storage;
};

struct Listener {
  bool listens() const;
  void listen() const;
  // Makes the kernel refuse clients, whichever processes have the socket.
  void shut() const;

  Service service;
  SocketAddress address;
  FileDescriptor socket;
};
using Listeners = std::vector<Listener>;

// Binds the proxy's ports, or takes their sockets from `inherited`. The worker makes them listen.
Listeners open_listeners(const Place& place, std::vector<FileDescriptor> inherited);
// Asks a running worker for its sockets. None: it has no mailbox, or does not answer.
std::optional<std::vector<FileDescriptor>> ask_for_listeners(const std::string& run_dir,
                                                             pid_t worker);
void send_listeners(const FileDescriptor& asker, const Listeners& listeners);

// Each worker has a datagram socket in the private run_dir. Workers of different releases use it.
class Mailbox {
 public:
  // The first byte of a letter. Each has one descriptor.
  static constexpr char listeners = 'L';  // the socket for the answer
  static constexpr char cancel = 'C';     // the key follows; the requester's connection

  struct Letter {
    std::string text;
    std::vector<FileDescriptor> descriptors;
  };

  explicit Mailbox(const std::string& run_dir);
  Mailbox(const Mailbox&) = delete;
  Mailbox& operator=(const Mailbox&) = delete;
  ~Mailbox();

  int socket() const { return socket_.get(); }
  std::optional<Letter> receive() const;
  static void tell_others(const std::string& run_dir, const std::string& text, int descriptor);

 private:
  std::string path_;
  FileDescriptor socket_;
};

}  // namespace router
