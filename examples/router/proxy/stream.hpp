// Moves bytes between sockets and buffers, with or without TLS. It knows nothing of PostgreSQL.
#pragma once

#include "proxy/crew.hpp"
#include "proxy/tls.hpp"
#include "system.hpp"

namespace router::proxy {

// Something that waits for a descriptor.
class Watcher {
 public:
  // Runs before any on_ready() of this round, on any thread. It may touch only this object.
  virtual void fetch(std::uint32_t) {}
  // The bytes that fetch() will probably read.
  virtual std::size_t expected_bytes() const { return 0; }
  virtual void on_ready(std::uint32_t events) = 0;

 protected:
  ~Watcher() = default;
};

class Stream;

class Poller final : Watcher {
 public:
  // The crew shares rounds only while the process uses `least_load` of a core.
  explicit Poller(double least_load = 0.85);
  void watch(int descriptor, std::uint32_t events, Watcher& watcher);
  void forget(int descriptor);
  // Calls the watchers that are ready. A watcher must tolerate a call without cause.
  // A round has three steps: the reads, the calls, and the postponed writes. If the round is large
  // and one core is not enough, the crew shares the first and the last step.
  void wait(Time until);

  Crew crew;

 private:
  friend Stream;
  void on_ready(std::uint32_t) override { crew.collect(); }
  std::size_t helpers_for(std::size_t bytes) const;
  void measure_load(Time now);
  void send_postponed();

  FileDescriptor epoll_;
  std::vector<Watcher*> watchers_;  // by descriptor
  const double least_load_;
  double load_ = 0;  // in cores, during the last interval
  Time interval_began_{};
  std::chrono::nanoseconds cpu_time_{};  // of the process, at that time
  bool postpones_ = false;
  std::vector<Stream*> postponed_;  // null: destroyed since then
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
  // Returns true if the poller sends `out` at the end of this round, and then calls advance() again.
  // For the owner, that is the same as a socket that is full for a moment.
  bool postpone();
  // Sends, and waits for the socket. Call it at the end of each advance(). Without `reads`, the peer
  // has to wait.
  void flush(bool reads = true);
  // The second half of flush(), for an owner whose `reads` depends on what is left in `out`.
  void await(bool reads);

  // Do not use the object while in_handshake(): another thread can have it.
  SSL* tls() const { return channel_->tls.get(); }
  bool in_handshake() const { return in_handshake_; }
  int socket() const { return channel_->socket.get(); }

  Task* owner;
  std::string in, out;
  bool peeks = false;          // `in` gets only a copy of the next byte, which stays in the socket
  bool keeps_buffers = false;  // more bytes will follow soon
  bool ended = false;          // no more bytes will come, and none can be sent
  std::string failure;

 private:
  friend Poller;
  // A step of the handshake shares it, and can outlast the stream.
  struct Channel {
    FileDescriptor socket;
    TlsConnection tls{nullptr, SSL_free};
  };
  struct TlsResult {
    TlsResult() = default;
    // Call this on the thread that got `result`.
    TlsResult(SSL* connection, int result);
    int error = SSL_ERROR_NONE;
    const char* cause = nullptr;
  };

  void fetch(std::uint32_t events) override;
  std::size_t expected_bytes() const override { return last_fetched_; }
  void on_ready(std::uint32_t events) override;
  void continue_handshake();
  void receive(bool to_the_end);
  bool read_once();
  bool write_once();
  bool tls_goes_on(const TlsResult& result);
  void end(std::string cause);

  Poller& poller_;
  std::shared_ptr<Channel> channel_;
  Crew::Errand handshake_step_;
  std::size_t last_fetched_ = 0;
  std::uint32_t watched_ = 0;
  bool in_handshake_ = false, tls_must_write_ = false, is_postponed_ = false;
};

// Begins to connect to a numeric address. A failure shows as the end of the stream, or throws.
FileDescriptor connect_to(const Endpoint& address);
// No delay for small messages, and keepalives.
void tune_connection(int socket);

}  // namespace router::proxy
