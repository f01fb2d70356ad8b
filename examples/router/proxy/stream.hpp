// Moves bytes between sockets and buffers, with or without TLS. It knows nothing of PostgreSQL.
#pragma once

#include "proxy/tls.hpp"
#include "system.hpp"

namespace router::proxy {

// Something that waits for a descriptor.
class Watcher {
 public:
  virtual void on_ready(std::uint32_t events) = 0;

 protected:
  ~Watcher() = default;
};

class Poller {
 public:
  Poller();
  void watch(int descriptor, std::uint32_t events, Watcher& watcher);
  void forget(int descriptor);
  // Calls the watchers that are ready. A watcher must tolerate a call without cause.
  void wait(Time until);

 private:
  FileDescriptor epoll_;
  std::vector<Watcher*> watchers_;  // by descriptor
};

// The owner of streams.
class Task {
 public:
  virtual ~Task() = default;
  // Does all that can be done now. It may be called at any time.
  virtual void advance() = 0;
  bool finished = false;
};

class Stream final : Watcher {
 public:
  Stream(Poller& poller, FileDescriptor socket, Task& task);
  Stream(const Stream&) = delete;
  Stream& operator=(const Stream&) = delete;
  ~Stream();

  // The buffers must be empty.
  void start_tls(TlsConnection connection);
  // If the process dies, the peer gets a reset. lib/pq repeats its request after an orderly end.
  void reset_if_killed();
  // Ends the stream if its peer has long acknowledged nothing. Keepalives cover only an idle socket.
  void end_if_peer_is_gone();
  bool awaits_acknowledgement() const;
  // Reads all that has arrived.
  void drain() { receive(true); }
  // Sends what the socket takes of `out`.
  void send();
  // Sends, and waits for the socket. Call it at the end of each advance(). Without `reads`, the peer
  // has to wait.
  void flush(bool reads = true);
  // The second half of flush(), for an owner whose `reads` depends on what is left in `out`.
  void await(bool reads);

  SSL* tls() const { return tls_.get(); }
  bool in_handshake() const { return tls_ && SSL_is_init_finished(tls_.get()) == 0; }
  int socket() const { return socket_.get(); }

  Task* owner;
  std::string in, out;
  bool peeks = false;  // `in` gets only a copy of the next byte, which stays in the socket
  bool ended = false;  // no more bytes will come, and none can be sent
  std::string failure;

 private:
  void on_ready(std::uint32_t events) override;
  void receive(bool to_the_end);
  bool read_once();
  bool write_once();
  bool tls_goes_on(int result);
  void end(std::string cause);

  Poller& poller_;
  FileDescriptor socket_;
  TlsConnection tls_{nullptr, SSL_free};
  std::uint32_t watched_ = 0;
  bool tls_must_write_ = false;
};

// Begins to connect to a numeric address. A failure shows as the end of the stream, or throws.
FileDescriptor connect_to(const Endpoint& address);
// No delay for small messages, and keepalives.
void tune_connection(int socket);

}  // namespace router::proxy
