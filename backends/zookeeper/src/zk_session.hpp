// Opens, renews and ends the one session of a store. Private.
#pragma once

#include <boost/asio/steady_timer.hpp>
#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "zk_ensemble.hpp"
#include "zk_link.hpp"
#include "zk_servers.hpp"

namespace spilo::zookeeper {

constexpr Duration session_ttl_min = std::chrono::seconds(1);
constexpr Duration session_ttl_max = std::chrono::hours(24);

// Every connection needs a ZooKeeper session. The first renew() makes it the store's session, which
// keys can be bound to. Before the first renew(), the session only serves the connection.
class Session : public std::enable_shared_from_this<Session> {
 public:
  struct Events {
    std::function<void(std::string_view path)> changed;
    std::function<void()> reset;  // watches may be lost: read again
  };
  Session(boost::asio::any_io_executor executor, Clock& clock, Options options, Events events);

  // Returns a connected link. Errors: unavailable at the deadline, denied if the credentials were
  // refused.
  Async<std::shared_ptr<Link>> link(TimePoint deadline);
  Async<dcs::Lease> renew(Duration ttl, TimePoint deadline);
  Async<void> end(TimePoint deadline);
  void use_credentials(const std::vector<Auth>& auths, const std::vector<Acl>& acls);
  // True if keys can be bound to the session.
  bool is_open() const noexcept { return exists() && !ending_; }
  std::int64_t number() const noexcept { return id_.client_id; }
  void close_quietly() noexcept;  // for good: waiting operations end as cancelled
  bool is_shut() const noexcept { return shut_; }

  std::optional<Duration> connect_patience;  // see Link

 private:
  bool exists() const noexcept { return id_.client_id != 0 && !lost_; }
  Async<void> open(TimePoint deadline);
  Async<void> start(int timeout_ms, TimePoint deadline);
  Async<void> hear_a_server(TimePoint deadline);
  Async<void> look_names_up_again(TimePoint deadline);
  Async<std::vector<Server>> usable_addresses(TimePoint deadline);
  Async<void> check_server(TimePoint deadline);
  Async<void> confirm(TimePoint deadline);
  Async<dcs::Lease> begin(Duration ttl, TimePoint deadline);
  Async<dcs::Lease> keep(TimePoint deadline);
  static void ask_leader(Link& link, const std::shared_ptr<Batch>& request);
  // `given_up`: make the next renew() return session_lost.
  Async<void> close(bool given_up, TimePoint deadline);
  void notice_end();
  void drop_link();
  TimePoint hopeless_at() const;
  void give_handle_up();
  void forget();
  void watch_over(Duration pause);
  void look_after();
  void let_expire();

  boost::asio::any_io_executor executor_;
  Clock& clock_;
  Options options_;
  Events events_;
  News news_;
  std::shared_ptr<Names> names_;
  Ensemble ensemble_;
  std::shared_ptr<Link> link_;
  std::vector<Server> addresses_;  // those of link_, and those found by check_server()
  std::uint64_t checked_ = 0;      // the last connection of link_ whose server has been checked
  TimePoint check_again_at_ = TimePoint::max();
  Duration check_pause_ = std::chrono::seconds(2);
  // When link_ was opened.
  TimePoint opened_{};
  bool busy_ = false;  // an operation opens, replaces or ends the link
  clientid_t id_{};    // the store's session; zero: none
  bool lost_ = false;  // the session is gone or left to expire, and no caller has been told yet
  // The answer to the request to end the session was lost. That request may still take effect, so
  // the session is not renewed any more.
  bool ending_ = false;
  bool doubtful_ = false;  // ending_ is set, and no server has answered in this session since
  int ttl_ms_ = 0;         // the ttl of the store's session
  Duration granted_{};     // the longest timeout that this session has had
  // True if the server of the last renewal has granted less than `granted_`.
  bool shortened_ = false;
  TimePoint valid_until_{};
  TimePoint cared_until_{};  // without a renewal until then, the store ends the session
  boost::asio::steady_timer timer_;
  bool watched_ = false;
  bool warned_ = false;  // no renewal came in time; the caller gets one more moment
  bool slow_ = false;    // the last renewal needed more than half of its time
  bool shut_ = false;    // the store is being destroyed
  TimePoint looked_up_{};
};

// Translates a result code of the C client into an error. `sent`: the request may have reached a
// server.
Error error_of(int rc, bool sent, bool is_write, std::string what);

}  // namespace spilo::zookeeper
