// One handle of ZooKeeper's C client, driven by Asio: the event loop (called the pump), the calls,
// and ways to end a handle without blocking. Private.
//
// The C client has side effects, which this class handles:
//  - It closes and reopens its descriptor inside its calls, often under the same number. So each
//    wait uses a fresh duplicate of the descriptor.
//  - zookeeper_close() of a connected handle sends a close request and then polls for anything to
//    read, for up to 1.5 s. So end_session() calls it while an answer lies unread in the socket:
//    the poll returns immediately. Then end_session() reads the server's confirmation from a
//    duplicate of the descriptor. Without a connection zookeeper_close() only frees memory, so
//    close_quietly() breaks the connection first.
//  - It sends pings only while zookeeper_interest() is called.
//  - If sending fails inside a call, the requests stay queued and would be sent to the next server.
//    flush_unsent() makes the C client discard them.
//  - The log callback gets no pointer to its handle. So a thread_local variable holds the link
//    whose call is in progress.
#pragma once

#include <sys/time.h>
#include <zookeeper/zookeeper.h>

#include <boost/asio/any_io_executor.hpp>
#include <boost/asio/posix/stream_descriptor.hpp>
#include <boost/asio/steady_timer.hpp>
#include <deque>
#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "spilo/core/log.hpp"
#include "spilo/ports/clock.hpp"
#include "zk_plan.hpp"
#include "zookeeper_store.hpp"

namespace spilo::zookeeper {

// Lets coroutines wait for an event that carries no value. A waiter that wakes up looks at the
// state again.
class News {
 public:
  News(boost::asio::any_io_executor executor, Clock& clock);
  void tell();  // wakes all present waiters; resumes none of them inline
  // Returns success if tell() is called during this wait. Errors: timed_out, cancelled.
  Async<void> wait(TimePoint deadline);

 private:
  struct State;
  std::shared_ptr<State> state_;
  Clock& clock_;
};

struct Reply {
  int rc = ZINVALIDSTATE;
  bool sent = false;
  TimePoint at{};  // when the answer arrived
  Node node;       // filled by exists, get, children, and the last set of a multi
  std::string value;
  bool is_null = false;
  std::vector<std::string> names;
  std::vector<int> codes;   // result codes of a multi, one for each operation
  std::vector<Node> nodes;  // the znodes that the sets of a multi wrote
};

// Calls whose answers are awaited together. The replies are in the order of the calls.
class Batch {
 public:
  Batch(boost::asio::any_io_executor executor, Clock& clock) : news(std::move(executor), clock) {}
  std::deque<Reply> replies;
  std::size_t open = 0;
  News news;
  // Waits until every call has its answer. If the wait fails, answers that come later still go to
  // the batch.
  Async<void> wait(TimePoint deadline);
};

class Link : public std::enable_shared_from_this<Link> {
 public:
  struct Events {
    std::function<void(std::string_view path)> changed;  // a watch fired
    // The link has connected, for the first time or again, or the session has expired. In all these
    // cases changes may have been missed.
    std::function<void()> unsure;
  };
  Link(boost::asio::any_io_executor executor, Clock& clock, const Options& options, Events events);
  ~Link();
  Link(const Link&) = delete;
  Link& operator=(const Link&) = delete;

  // Starts connecting to `addresses`, which must be numeric. `resume`: the session to continue;
  // null: a new session.
  Result<void> open(const std::string& addresses, int timeout_ms, const clientid_t* resume);
  void set_addresses(const std::string& addresses);
  void use_credentials(const std::vector<Auth>& auths, const std::vector<Acl>& acls);

  // If set, an attempt to connect gets this time, and twice as long after each one that has hung.
  std::optional<Duration> connect_patience;

  bool is_connected() const noexcept;
  bool is_expired() const noexcept { return expired_ || told_expired_; }
  bool is_refused() const noexcept { return refused_; }
  bool is_closed() const noexcept { return handle_ == nullptr; }
  int asked_timeout_ms() const noexcept { return asked_ms_; }
  Duration timeout() const;     // as the server granted it; only while connected
  clientid_t identity() const;  // number and password of the session
  std::size_t outstanding() const noexcept { return outstanding_; }
  std::string server() const;  // the present server, or the one being tried
  // The most recent error message of the C client.
  const std::string& trouble() const noexcept { return trouble_; }
  // Tells when the link has connected, disconnected, expired or been refused, and when all its
  // requests have been answered.
  News& news() noexcept { return news_; }

  std::shared_ptr<Batch> batch() { return std::make_shared<Batch>(executor_, clock_); }
  // Each of these functions sends a request and adds its reply to the batch. `sent` in the reply is
  // false if the request could not be sent. A watch that fires calls Events::changed.
  void sync(const std::shared_ptr<Batch>& batch, const std::string& path);
  void exists(const std::shared_ptr<Batch>& batch, const std::string& path, bool watch);
  void get(const std::shared_ptr<Batch>& batch, const std::string& path, bool watch);
  void children(const std::shared_ptr<Batch>& batch, const std::string& path, bool watch);
  void create_folder(const std::shared_ptr<Batch>& batch, const std::string& path);
  void multi(const std::shared_ptr<Batch>& batch, std::vector<Step> steps);

  // The leader certainly knows that our session was alive at this time; see zookeeper_store.hpp.
  TimePoint proven() const noexcept { return proven_; }
  // Call this when a renewal that was sent at `sent` on this connection has been answered. The
  // server had certainly received it at `received`.
  void prove(TimePoint sent, TimePoint received);
  // When to send the next renewal. This is later than `now` if the server received the last renewal
  // late or a short time ago, so that the next one would not prove it yet.
  TimePoint next_proof(TimePoint now) const;
  std::uint64_t connection() const noexcept { return connections_; }
  TimePoint heard() const noexcept { return heard_; }  // when a server last sent something

  // Disconnects from a server that does not answer, and tries the next server. Does nothing if the
  // server has answered since `since`.
  void leave_silent_server(TimePoint since);
  // Ends the session. Nothing else may use the link during this call. Errors:
  //  - unavailable: the session has certainly not ended, and the link stays usable
  //  - ambiguous: the link is closed, but the server's answer was lost
  Async<void> end_session(TimePoint deadline);
  // Closes the connection and the handle. The session lives until it expires.
  void close_quietly() noexcept;

 private:
  struct Ticket;
  class Entered;
  template <class Call>
  void issue(const std::shared_ptr<Batch>& batch, Call call, std::vector<Step> steps = {});
  void turn();
  void turn_soon();
  void wait_for(int fd, int interest, timeval limit);
  void on_ready(std::uint64_t round, int events);
  void process(int events);
  void look_at_state();
  bool is_hanging(bool connecting, TimePoint now, timeval& limit);
  void drop_connection();
  void flush_unsent();
  void stop_waiting();
  void log_line(const char* line);
  void add_auth(const Auth& auth);
  ACL_vector acl();

  static void on_watch(zhandle_t*, int type, int state, const char* path, void* self);
  static void on_log(const char* line);
  static void on_void(int rc, const void* ticket);
  static void on_string(int rc, const char* value, const void* ticket);
  static void on_stat(int rc, const Stat* stat, const void* ticket);
  static void on_data(int rc, const char* value, int size, const Stat* stat, const void* ticket);
  static void on_strings(int rc,
                         const String_vector* strings,
                         const Stat* stat,
                         const void* ticket);

  boost::asio::any_io_executor executor_;
  Clock& clock_;
  Logger logger_;
  std::vector<Auth> auths_;
  std::vector<Acl> acls_;
  std::vector<::ACL> acl_records_;
  Events events_;
  News news_;
  zhandle_t* handle_ = nullptr;
  boost::asio::steady_timer timer_;
  std::optional<boost::asio::posix::stream_descriptor> descriptor_;
  std::uint64_t round_ = 0;  // number of the present wait; handlers of older waits are ignored
  std::size_t outstanding_ = 0;
  int asked_ms_ = 0;
  bool was_connected_ = false;
  bool expired_ = false;
  // An answer said that the session has expired. The C client itself learns of this only when it
  // connects again.
  bool told_expired_ = false;
  bool refused_ = false;
  bool said_trouble_ = false;
  std::size_t servers_ = 1;
  int attempts_ = 0;  // attempts to connect since the last connection
  int hung_ = 0;      // those of them that were given up
  bool connecting_ = false;
  TimePoint attempt_{};   // when the present attempt began
  bool turning_ = false;  // turn() is scheduled
  bool ending_ = false;   // answers are left in the socket for end_session()
  std::string trouble_;
  std::uint64_t connections_ = 0;
  TimePoint handshake_{};  // taken before the connect request of this connection was sent
  TimePoint heard_{};      // when something was last received
  TimePoint proven_{};
  struct Sign {
    TimePoint sent;
    TimePoint received;  // the server had certainly received it by then
  };
  std::deque<Sign> signs_;  // answered renewals of this connection that are not proven yet
};

// Exists during each call of the C client, so that the log callback finds the link.
class Link::Entered {
 public:
  explicit Entered(Link& link) : before_(std::exchange(now_, &link)) {}
  ~Entered() { now_ = before_; }
  Entered(const Entered&) = delete;
  Entered& operator=(const Entered&) = delete;
  static Link* now() noexcept { return now_; }

 private:
  static thread_local Link* now_;
  Link* before_;
};

}  // namespace spilo::zookeeper
