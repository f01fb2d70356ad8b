#include "zk_session.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <boost/asio/co_spawn.hpp>
#include <boost/asio/this_coro.hpp>
#include <utility>

#include "runtime/with_deadline.hpp"
#include "zk_servers.hpp"

namespace spilo::zookeeper {
namespace asio = boost::asio;
namespace {

using namespace std::chrono_literals;

// Timeout of a session that only serves the connection, without any keys bound to it.
constexpr int guest_timeout_ms = 10'000;
// Pause between two lookups of the servers' names while no server can be reached.
constexpr Duration lookup_pause = 5s;
// If the connection broke during a request, wait this long before sending the request again.
constexpr Duration retry_pause = 50ms;

// How long a server may take to tell whether it runs standalone.
constexpr Duration question_time = 1s;

// A result code of ZooKeeper 3.7 and later, for which the C client has no name.
constexpr int quota_exceeded = -125;

std::chrono::milliseconds ms(Duration time) {
  return std::chrono::ceil<std::chrono::milliseconds>(time);
}

}  // namespace

Error error_of(int rc, bool sent, bool is_write, std::string what) {
  const auto text = [&](std::string_view more) {
    return fmt::format("zookeeper: {}: {} ({}){}", what, zerror(rc), rc, more);
  };
  switch (rc) {
    case ZNOAUTH:
      return Error(errc::denied, text(": the znodes' ACL does not allow it; see auth_data"));
    case ZAUTHFAILED:
      return Error(errc::denied, text(": the credentials in auth_data were refused"));
    case ZINVALIDACL:
      return Error(errc::denied, text(": the servers refuse the ACL in set_acls"));
    case ZSESSIONEXPIRED:
      return Error(errc::session_lost, text(""));
    case ZEPHEMERALONLOCALSESSION:
      return Error(errc::unsupported,
                   text(": the servers give local sessions; set localSessionsUpgradingEnabled=true "
                        "there, or localSessionsEnabled=false"));
    case quota_exceeded:
      return Error(errc::denied, text(": the quota of these znodes is used up; see setquota"));
    case ZTHROTTLEDOP:  // not executed at all
    case ZSESSIONMOVED:
    case ZNOTREADONLY:
      return Error(errc::unavailable, text(""));
    case ZUNIMPLEMENTED:
      return Error(errc::unsupported, text(": the server is too old"));
    case ZBADARGUMENTS:
    case ZMARSHALLINGERROR:
    case ZNOTEMPTY:
    case ZNOCHILDRENFOREPHEMERALS:
      return Error(errc::invalid_argument, text(""));
    case ZCONNECTIONLOSS:
    case ZOPERATIONTIMEOUT:
    case ZCLOSING:
    case ZINVALIDSTATE:
      if (!sent) return Error(errc::unavailable, text(": not sent"));
      return Error(is_write ? errc::ambiguous : errc::unavailable,
                   text(": the connection broke before the answer"));
    default:
      break;
  }
  return Error(is_write && sent ? errc::ambiguous : errc::unavailable, text(""));
}

Session::Session(asio::any_io_executor executor, Clock& clock, Options options, Events events)
    : executor_(executor),
      clock_(clock),
      options_(std::move(options)),
      events_(std::move(events)),
      news_(executor, clock),
      names_(std::make_shared<Names>(executor, clock)),
      ensemble_(executor, clock),
      timer_(executor) {}

void Session::close_quietly() noexcept {
  shut_ = true;
  events_ = {};
  timer_.cancel();
  if (link_) link_->close_quietly();
  news_.tell();
}

// ---- the link ----------------------------------------------------------------------------------

void Session::notice_end() {
  if (!link_ || !(link_->is_expired() || link_->is_closed())) return;
  if (link_->is_expired() && id_.client_id != 0) lost_ = true;
  drop_link();
}

// Closes the connection. The session lives until it expires.
void Session::drop_link() {
  link_->close_quietly();
  link_.reset();
  if (events_.reset) events_.reset();
}

// When to give up a handle that can't connect again. The C client tells each server the newest
// change that it has ever seen, and a server that knows only older changes refuses the connection.
// This keeps a client from going back in time. But if ZooKeeper's data was lost and created again,
// all servers refuse this handle for ever. The C client reports this like any other connection
// problem.
//
// So a handle that once had a connection is given up when its lease and its session must have
// expired. The next handle resumes the session if the servers still know it, but it no longer knows
// the newest change. So it may connect to a server that is behind. This does no harm, because reads
// that must be current begin with a `sync`.
//
// A handle that resumes the session is given up after the same time, even if it never had a
// connection: each of its attempts may extend the session (see hear_a_server()).
TimePoint Session::hopeless_at() const {
  if (!link_ || (link_->connection() == 0 && !exists())) return TimePoint::max();
  return std::max(
      valid_until_,
      std::max(opened_, link_->heard()) + std::chrono::milliseconds(link_->asked_timeout_ms()));
}

void Session::give_handle_up() {
  options_.logger.log(
      link_->connection() == 0 ? LogLevel::debug : LogLevel::warning,
      "zookeeper: no server accepts the last known transaction id ({}): opening a new connection "
      "without it",
      link_->trouble());
  drop_link();
}

// Fails unless a server answers soon. Renewals, the pings of the C client and attempts to resume
// the session can extend it although no answer arrives in time. If this lasts, this client can't
// use its lock, but would keep the lock from all others. So once the lease has expired, the session
// is used only if a server answers another question first.
Async<void> Session::hear_a_server(TimePoint deadline) {
  // An attempt to renew the session gets a third of the ttl. Half of that time must be enough.
  const auto limit = std::min<TimePoint>(
      deadline, clock_.now() + Duration(std::chrono::milliseconds(ttl_ms_)) / 6);
  const auto addresses = co_await names_->addresses_of(options_.servers, limit);
  if (addresses.has_error()) co_return addresses.error();
  const auto heard = co_await hear_any(executor_, clock_, *addresses, limit);
  if (heard.has_value() || heard.error().is(errc::cancelled)) co_return heard;
  co_return Error(errc::unavailable,
                  fmt::format("the lease has expired, and the session is not extended before a "
                              "server answers: {}",
                              heard.error().detail()));
}

Async<std::vector<Server>> Session::usable_addresses(TimePoint deadline) {
  const auto self = shared_from_this();
  const auto all = co_await names_->addresses_of(options_.servers, deadline);
  if (all.has_error()) co_return all.error();
  const auto limit = std::min(clock_.now() + question_time, share_of(clock_, deadline, 4));
  co_return co_await ensemble_.usable(*all, limit);
}

Async<void> Session::start(int timeout_ms, TimePoint deadline) {
  const auto self = shared_from_this();
  if (exists() && clock_.now() >= valid_until_) {
    const auto heard = co_await hear_a_server(deadline);
    if (heard.has_error()) co_return heard.error();
  }
  const auto addresses = co_await usable_addresses(deadline);
  looked_up_ = clock_.now();
  if (addresses.has_error()) co_return addresses.error();
  Link::Events events;
  events.changed = [this](std::string_view path) {
    if (events_.changed) events_.changed(path);
  };
  events.unsure = [this] {
    if (events_.reset) events_.reset();
  };
  auto link = std::make_shared<Link>(executor_, clock_, options_, std::move(events));
  link->connect_patience = connect_patience;
  const auto opened = link->open(to_text(*addresses), timeout_ms, exists() ? &id_ : nullptr);
  if (opened.has_error()) co_return opened.error();
  link_ = std::move(link);
  addresses_ = *addresses;
  checked_ = 0;
  opened_ = clock_.now();
  co_return boost::system::in_place_value;
}

Async<void> Session::open(TimePoint deadline) {
  const auto self = shared_from_this();
  busy_ = true;
  const int timeout_ms = ttl_ms_ > 0 ? ttl_ms_ : guest_timeout_ms;
  const auto started = co_await start(timeout_ms, deadline);
  busy_ = false;
  news_.tell();
  co_return started;
}

// Looks up the names of the servers again, because their addresses may have changed since the link
// was opened. A refused server may have joined the ensemble again, too.
Async<void> Session::look_names_up_again(TimePoint deadline) {
  const auto self = shared_from_this();
  const auto link = link_;
  looked_up_ = clock_.now();
  const auto addresses = co_await usable_addresses(deadline);
  if (addresses.has_value() && link == link_ && !link->is_connected()) {
    link->set_addresses(to_text(*addresses));
    addresses_ = *addresses;
  }
  co_return boost::system::in_place_value;
}

// Drops the link if its present server has left the ensemble. The C client changes the server by
// itself, so each new connection is checked before its first use.
Async<void> Session::check_server(TimePoint deadline) {
  const auto self = shared_from_this();
  const auto link = link_;
  const auto connection = link->connection();
  const auto server = link->server();
  const auto patience = clock_.now() + question_time;
  busy_ = true;
  // The name of a server may have had no address when the link was opened. In Docker and Kubernetes
  // a name has an address only while its server runs.
  if (ensemble_.is_unsure()) {
    const auto limit = share_of(clock_, std::min(patience, deadline), 4);
    const auto found = co_await names_->addresses_of(options_.servers, limit);
    if (found.has_value())
      for (const auto& each : *found) {
        const auto is_it = [&](const Server& s) { return to_text({s}) == to_text({each}); };
        if (std::ranges::none_of(addresses_, is_it)) addresses_.push_back(each);
      }
  }
  const auto accepted =
      co_await ensemble_.accepts(server, addresses_, std::min(patience, deadline));
  busy_ = false;
  news_.tell();
  if (accepted.has_error() || link != link_) co_return boost::system::in_place_value;
  if (*accepted) {
    // If the caller's deadline has ended the question, the next caller asks again.
    if (clock_.now() < deadline || patience <= deadline) checked_ = connection;
    // The other servers may still elect their leader, for example after all machines have booted.
    // A check holds up other operations while a server is silent, so the pauses grow.
    check_again_at_ = ensemble_.is_unsure() ? clock_.now() + check_pause_ : TimePoint::max();
    if (ensemble_.is_unsure()) check_pause_ = std::min<Duration>(check_pause_ * 2, 2min);
  } else {
    options_.logger.warning(
        "zookeeper: not using {}, because it has left the ensemble and runs standalone. Add the "
        "lines `server.N` to its zoo.cfg again",
        server);
    drop_link();
  }
  co_return boost::system::in_place_value;
}

// Checks that the server still serves the session. While a server closes a session, it may accept a
// client that resumes this session. It then drops each request without an answer, and the C client
// gives up only after two thirds of the timeout. Another connection shows immediately that the
// session is gone.
Async<void> Session::confirm(TimePoint deadline) {
  const auto self = shared_from_this();
  const auto link = link_;
  const auto request = link->batch();
  const TimePoint sent = clock_.now();
  busy_ = true;
  link->exists(request, "/", false);
  const auto answered = co_await request->wait(std::min(deadline, sent + 1s));
  busy_ = false;
  if (answered.has_value() && link->is_connected()) doubtful_ = false;
  if (answered.has_error() && answered.error().is(errc::timed_out)) link->leave_silent_server(sent);
  news_.tell();
  co_return boost::system::in_place_value;
}

void Session::use_credentials(const std::vector<Auth>& auths, const std::vector<Acl>& acls) {
  options_.auths = auths;
  options_.acls = acls;
  if (link_) link_->use_credentials(auths, acls);
}

Async<std::shared_ptr<Link>> Session::link(TimePoint deadline) {
  const auto self = shared_from_this();
  co_await asio::this_coro::throw_if_cancelled(false);
  const auto late = [this](const Error& error, std::string why) {
    if (error.is(errc::cancelled)) return Error(errc::cancelled, "zookeeper: while connecting");
    if (why.empty()) why = "no server has answered yet";
    return Error(errc::unavailable,
                 fmt::format("zookeeper {}: not connected: {}", to_text(options_.servers), why));
  };
  Error last;
  for (;;) {
    notice_end();
    const auto state = co_await asio::this_coro::cancellation_state;
    if (shut_ || state.cancelled() != asio::cancellation_type::none)
      co_return Error(errc::cancelled, "zookeeper: while connecting");
    if (clock_.now() >= deadline) co_return late(last, link_ ? link_->trouble() : last.detail());
    if (busy_) {
      const auto told = co_await news_.wait(deadline);
      if (told.has_error()) last = told.error();
      continue;
    }
    if (link_ && link_->is_connected()) {
      const bool due = link_->connection() != checked_ || clock_.now() >= check_again_at_;
      const bool single = ensemble_.is_single_server() && options_.servers.size() == 1;
      if (due && !single) {
        co_await check_server(deadline);
        continue;
      }
      if (!doubtful_ || !exists()) co_return link_;
      co_await confirm(deadline);
      continue;
    }
    if (link_ && link_->is_refused()) {
      const auto trouble = link_->trouble();
      link_->close_quietly();
      link_.reset();
      co_return Error(errc::denied,
                      fmt::format("zookeeper {}: the credentials in auth_data were refused: {}",
                                  to_text(options_.servers),
                                  trouble));
    }
    if (!link_) {
      const auto opened = co_await open(deadline);
      if (!opened.has_error()) continue;
      last = opened.error();
      if (last.is(errc::cancelled)) continue;
      if (last.is(errc::invalid_argument)) co_return last;
      co_await sleep_until(clock_, std::min(deadline, clock_.now() + 500ms));
      continue;
    }
    if (clock_.now() >= hopeless_at()) {
      give_handle_up();
      continue;
    }
    const auto link = link_;
    const auto patience = std::min({deadline, clock_.now() + lookup_pause, hopeless_at()});
    const auto told = co_await link->news().wait(patience);
    if (told.has_error()) last = told.error();
    if (link == link_ && !link->is_connected() &&
        (!is_numeric(options_.servers) || ensemble_.has_refused()) &&
        clock_.now() >= looked_up_ + lookup_pause)
      co_await look_names_up_again(deadline);
  }
}

// ---- the store's session -----------------------------------------------------------------------

void Session::forget() {
  id_ = {};
  lost_ = false;
  ending_ = false;
  doubtful_ = false;
  shortened_ = false;
  ttl_ms_ = 0;
  valid_until_ = {};
  timer_.cancel();
}

// The first renewal makes the connection's session the session of the store. If the connection's
// session was opened with another ttl, a new session with this ttl replaces it first.
Async<dcs::Lease> Session::begin(Duration ttl, TimePoint deadline) {
  const auto self = shared_from_this();
  const auto wanted = static_cast<int>(ms(ttl).count());
  while (busy_) {
    const auto told = co_await news_.wait(deadline);
    if (told.has_error() && busy_)
      co_return Error(errc::unavailable,
                      "zookeeper: renew: the previous session is still being closed");
  }
  if (id_.client_id == 0 && link_ && link_->asked_timeout_ms() != wanted) {
    busy_ = true;
    const auto before = link_;
    while (before->outstanding() > 0) {
      const auto idle = co_await before->news().wait(deadline);
      if (idle.has_error()) break;
    }
    before->close_quietly();
    notice_end();
    busy_ = false;
    news_.tell();
  }
  if (id_.client_id == 0) ttl_ms_ = wanted;
  const auto connected = co_await link(deadline);
  if (connected.has_error()) co_return connected.error().in("renew");
  if (id_.client_id == 0) {
    id_ = (*connected)->identity();
    granted_ = (*connected)->timeout();
    if (granted_ != std::chrono::milliseconds(wanted))
      options_.logger.warning(
          "zookeeper: asked for a session timeout of {} ms, but got {} ms: tickTime, "
          "minSessionTimeout and maxSessionTimeout of the servers limit it",
          wanted,
          ms(granted_).count());
  }
  co_return co_await keep(deadline);
}

// Sends a renewal. It is a transaction, because a quorum must confirm it. A `sync` would not be
// enough: a leader that has lost its quorum still answers a `sync` for syncLimit ticks. Meanwhile
// the other servers may have elected another leader, which does not learn of this session's
// renewals.
//
// Our server answers the `exists` by itself. This shows when the server has received the renewal,
// also while the quorum is slow.
void Session::ask_leader(Link& link, const std::shared_ptr<Batch>& request) {
  link.exists(request, "/", false);
  Step check;
  check.kind = Step::Kind::check;
  check.path = "/";
  check.version = -1;  // any version
  link.multi(request, {std::move(check)});
}

Async<dcs::Lease> Session::keep(TimePoint deadline) {
  const auto self = shared_from_this();
  const auto lost = [this] {
    const auto id = session_name(id_.client_id).str();
    forget();
    return Error(errc::session_lost,
                 fmt::format("zookeeper: session {} is gone: it has expired or was closed", id));
  };
  const auto number = id_.client_id;
  const Error replaced(errc::ambiguous,
                       "zookeeper: the session was renewed while this program was ending it");
  std::shared_ptr<Link> link;
  // Usually a server gets half of the time until the deadline, and then the next server is tried.
  // If half was too short for the previous renewal, the servers are slow. Then a server gets the
  // whole time.
  const bool patient = slow_ || options_.servers.size() < 2;
  bool waited = false;
  for (bool asked = false;;) {
    const auto connected = co_await this->link(deadline);
    // Another caller has replaced the session in the meantime. If the new session is lost, only the
    // caller that renews it must learn of that.
    if (id_.client_id != number) co_return replaced;
    if (lost_) co_return lost();
    if (connected.has_error() && asked && connected.error().is(errc::unavailable))
      co_return Error(errc::ambiguous, connected.error().detail()).in("renew");
    if (connected.has_error()) co_return connected.error().in("renew");
    if (ending_) {
      const auto closed = co_await close(true, deadline);
      if (closed.has_error()) co_return closed.error().in("renew: ending the session before");
      co_return lost();
    }
    link = *connected;
    if (valid_until_ != TimePoint{} && clock_.now() >= valid_until_) {
      const auto heard = co_await hear_a_server(deadline);
      if (id_.client_id != number) co_return replaced;
      // The C client would go on with its pings.
      if (heard.has_error() && link == link_ && !busy_) drop_link();
      if (heard.has_error()) co_return heard.error().in("zookeeper: renew");
      if (!link->is_connected()) continue;
    }
    // If the server received the last renewal late, wait a moment, so that this renewal proves it.
    const TimePoint now = clock_.now();
    const TimePoint due = link->next_proof(now);
    if (due > now && !std::exchange(waited, true)) {
      const bool slept = co_await sleep_until(clock_, std::min(due, now + (deadline - now) / 2));
      if (!slept) co_return Error(errc::cancelled, "zookeeper: renew");
      continue;
    }
    const auto connection = link->connection();
    const auto request = link->batch();
    const TimePoint sent = clock_.now();
    ask_leader(*link, request);
    // Don't wait for a silent server until the deadline. Otherwise the lease would expire before
    // another server is tried.
    const bool hurry = !asked && !patient;
    asked = true;
    const auto half = sent + (deadline - sent) / 2;
    const auto until = hurry ? half : deadline;
    const auto answered = co_await request->wait(until);
    if (answered.has_error()) {
      if (answered.error().is(errc::cancelled)) co_return answered.error().in("zookeeper: renew");
      link->leave_silent_server(sent);
      if (hurry) {
        slow_ = true;
        continue;
      }
      co_return Error(
          errc::ambiguous,
          fmt::format("zookeeper {}: renew: no answer before the deadline", link->server()));
    }
    const auto& reply = request->replies.back();
    notice_end();
    if (id_.client_id != number) co_return replaced;
    if (lost_) co_return lost();
    // A refused transaction has gone through a quorum, too, so it also renews the session.
    if (reply.rc == ZOK || reply.rc == ZNOAUTH) {
      slow_ = clock_.now() > half;
      if (link->connection() == connection) link->prove(sent, request->replies.front().at);
      break;
    }
    // If the connection broke, send the renewal again. A second renewal does no harm.
    const auto failed = error_of(reply.rc, reply.sent, true, "renew");
    const bool may_pass = failed.is(errc::unavailable) || failed.is(errc::ambiguous);
    if (!may_pass || clock_.now() + retry_pause >= deadline) co_return failed;
    const bool slept = co_await sleep_until(clock_, clock_.now() + retry_pause);
    if (!slept) co_return Error(errc::cancelled, "zookeeper: renew");
  }
  if (ending_) co_return replaced;
  // The present server may grant less than the server before it. Then the lease ends earlier than
  // the previous renewal said.
  valid_until_ = link->proven() + link->timeout();
  granted_ = std::max<Duration>(granted_, link->timeout());
  shortened_ = link->timeout() < granted_;
  cared_until_ = std::max(cared_until_, valid_until_);
  warned_ = false;
  watch_over(cared_until_ - clock_.now());
  co_return dcs::Lease(session_name(number), valid_until_);
}

Async<dcs::Lease> Session::renew(Duration ttl, TimePoint deadline) {
  const auto self = shared_from_this();
  if (ttl < session_ttl_min || ttl > session_ttl_max)
    co_return Error(errc::invalid_argument,
                    "zookeeper: a ttl must be at least a second, and at most a day");
  notice_end();
  // Even a renewal that fails shows that the caller still needs the session. So give the caller
  // more time before look_after() ends the session.
  const auto granted = ttl_ms_ > 0 ? Duration(std::chrono::milliseconds(ttl_ms_)) : ttl;
  cared_until_ = std::max(cared_until_, clock_.now() + granted * 11 / 10);
  if (id_.client_id == 0) co_return co_await begin(ttl, deadline);
  const auto number = id_.client_id;
  // The caller expects each lease of a session to be about as long as the longest one. So replace a
  // shortened session, but only after an earlier renewal has told the caller its shorter lease.
  const bool shortened = shortened_;
  const auto kept = co_await keep(deadline);
  const bool same = !shortened && ttl_ms_ == static_cast<int>(ms(ttl).count());
  if (kept.has_error() || same || id_.client_id != number || busy_ || ending_ || !link_ ||
      link_->outstanding() > 0)
    co_return kept;
  // The ttl of a session can't be changed, so another ttl needs another session. Only the
  // connection of the old session is closed. The old session and its keys live until it expires.
  drop_link();
  forget();
  co_return co_await begin(ttl, deadline);
}

// The C client keeps a session alive by itself. If the caller stops renewing the session, this
// timer ends it.
void Session::watch_over(Duration pause) {
  if (watched_ || shut_) return;
  watched_ = true;
  timer_.expires_after(std::chrono::ceil<asio::steady_timer::duration>(pause));
  timer_.async_wait([weak = weak_from_this()](boost::system::error_code) {
    const auto self = weak.lock();
    if (!self) return;
    self->watched_ = false;
    self->look_after();
  });
}

void Session::look_after() {
  if (shut_ || id_.client_id == 0 || lost_) return;
  const Duration granted = std::chrono::milliseconds(ttl_ms_);
  const Duration over = clock_.now() - cared_until_;
  if (over < Duration::zero()) return watch_over(-over);
  // If this process was frozen, the caller could not renew either. Wait a moment for a renewal
  // before ending the session.
  if (!std::exchange(warned_, true)) return watch_over(granted / 10);
  warned_ = false;
  options_.logger.warning("zookeeper: ending session {}, because it is no longer renewed",
                          session_name(id_.client_id).str());
  asio::co_spawn(executor_,
                 close(true, clock_.now() + granted),
                 [self = shared_from_this()](std::exception_ptr failure, Result<void> ended) {
                   if (failure) std::rethrow_exception(failure);
                   if (ended.has_error()) self->let_expire();
                 });
}

// Stops using a session that could not be closed, so that the session expires. Further attempts could all fail behind
// reads that get no answer, while each new connection of these reads extends the session.
void Session::let_expire() {
  if (shut_ || !exists()) return;
  const Duration left = cared_until_ - clock_.now();
  if (left > Duration::zero()) return watch_over(left);  // the caller renews again
  lost_ = true;
  if (link_) drop_link();
}

// Ends the session. If the answer to the first attempt was lost, the server may still be carrying
// it out during the second attempt. Such a server drops requests without an answer (see confirm())
// or closes the connection. The next connection then shows whether the session is gone. Each
// attempt gets twice as long as the one before, because a server may be slow.
Async<void> Session::close(bool given_up, TimePoint deadline) {
  const auto self = shared_from_this();
  const auto number = id_.client_id;
  for (Duration patience = 1s;; patience *= 2) {
    const auto connected = co_await link(deadline);
    // Another operation may have ended this session in the meantime and opened another one.
    if (lost_ || id_.client_id != number || number == 0) co_return boost::system::in_place_value;
    if (connected.has_error()) co_return connected.error().in("end of the session");
    const bool again = ending_;
    const TimePoint asked = clock_.now();
    const TimePoint answer_by = again ? std::min(deadline, asked + patience) : deadline;
    busy_ = true;
    const auto ended = co_await (*connected)->end_session(answer_by);
    busy_ = false;
    if (ended.has_value() && given_up) lost_ = true;
    if (ended.has_error() && (*connected)->is_closed()) ending_ = doubtful_ = true;
    notice_end();
    news_.tell();
    if (ended.has_value() || !again || clock_.now() + retry_pause >= deadline) co_return ended;
    (*connected)->leave_silent_server(asked);
    const bool slept = co_await sleep_until(clock_, clock_.now() + retry_pause);
    if (!slept) co_return ended;
  }
}

Async<void> Session::end(TimePoint deadline) {
  const auto self = shared_from_this();
  notice_end();
  const auto number = id_.client_id;
  if (number == 0) co_return boost::system::in_place_value;
  if (!lost_) {
    const auto closed = co_await close(false, deadline);
    if (closed.has_error()) co_return closed.error();
  }
  if (id_.client_id == number) forget();
  co_return boost::system::in_place_value;
}

}  // namespace spilo::zookeeper
