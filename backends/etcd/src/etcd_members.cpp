#include "etcd_members.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <boost/asio/this_coro.hpp>
#include <optional>

namespace spilo::etcd {
namespace asio = boost::asio;
namespace {

using wire::Kind;
using namespace std::chrono_literals;

// The time until a refused password is tried again. etcd needs about 0.1 s of processor time to check
// a password, so many attempts of all nodes would leave no time for its other clients.
constexpr Duration password_pause = 5s;

net::HttpClientOptions http_options(const Options& options) {
  net::HttpClientOptions out;
  out.tls = options.tls;
  // With `srv`, DNS answers choose the hosts. A forged answer could name another host, with a valid
  // certificate from any authority that the system trusts. So the certificate must be valid for the
  // configured domain.
  if (options.endpoints.empty() && options.tls.ca_file.empty() && options.tls.server_name.empty())
    out.tls.server_name = options.srv;
  // A watch has no heartbeat of its own. Without TCP keepalive a member whose host is gone would
  // look like a member without changes to report.
  out.keepalive_idle = 3s;
  out.user_timeout = 5s;
  return out;
}

// If a server's address has the wrong scheme (http or https), the server stays silent or closes the
// connection. This function adds a hint to errors that can have this cause.
Error with_advice(const net::Url& url, const Error& error) {
  // These errors are typical of a wrong scheme. A server without TLS waits for more data, or ends
  // the connection during the handshake.
  const auto symptom = error.symptom();
  const bool doubtful =
      url.tls() ? symptom == Symptom::no_connection || symptom == Symptom::handshake_ended
                : symptom == Symptom::connection_lost;
  if (!error.is(errc::unavailable) || !doubtful) return error;
  return Error(error.code(),
               fmt::format("{} (if the server {}, its address begins with {}://)",
                           error.detail(),
                           url.tls() ? "does not speak TLS" : "speaks TLS",
                           url.tls() ? "http" : "https"));
}

}  // namespace

Members::Members(asio::any_io_executor executor, Clock& clock, Options options)
    : executor_(executor),
      clock_(clock),
      options_(std::move(options)),
      http_(std::move(executor), clock, http_options(options_)),
      random_(options_.seed) {
  if (options_.in_crowd) times_.wait_at_least(3s);  // until the ttl is known
  for (const auto& url : options_.endpoints) {
    if (options_.username.empty() && !url.user().empty()) {
      options_.username = url.user();
      options_.password = url.password();
    }
    member_at(url)->configured = true;
  }
  // Begin at a random member, so that the nodes of a cluster don't all use the same one.
  if (!members_.empty()) current_ = members_[chance(members_.size())];
}

Result<void> Members::use_credentials(std::string username,
                                      std::string password,
                                      net::TlsOptions tls) {
  options_.username = std::move(username);
  options_.password = std::move(password);
  lacks_rights_until_ = TimePoint{};
  forget_token();
  for (const auto& member : members_) member->refused.reset();

  if (tls == options_.tls) return {};
  options_.tls = std::move(tls);
  return http_.reconfigure(http_options(options_));
}

std::size_t Members::chance(std::size_t below) noexcept {
  return net::next_random(random_) % below;
}

Members::Round Members::in_turn() const {
  Round out(members_);
  const auto present = std::ranges::find(out, current_);
  if (present != out.end()) std::rotate(out.begin(), present, out.end());
  std::stable_partition(out.begin(), out.end(), [](const auto& member) {
    return !member->learner && !member->silent;
  });
  return out;
}

void Members::leave(const MemberPtr& member, const Error& reason) {
  member->id = 0;  // another member may come back at this address
  http_.leave(member->url);
  const auto order = in_turn();
  if (member == current_ && order.size() > 1) {
    current_ = order[order.front() == member ? 1 : 0];
    // During a long outage, warn only once for each member.
    const auto level = std::exchange(member->reported, true) ? LogLevel::debug : LogLevel::warning;
    options_.logger.log(level, "{}; going on with {}", reason.text(), current_->url.origin());
    learn_soon();
  }
  if (on_leave) on_leave(member);
}

// The list of members may have changed. Read it again soon, but not after each of many failures.
void Members::learn_soon() noexcept {
  learn_at_ = std::min(learn_at_, clock_.now() + 2s);
  look_up_due_ = std::min(look_up_due_, learn_at_);
}

net::HttpRequest Members::request(const Member& member,
                                  std::string_view path,
                                  std::string body) const {
  net::HttpRequest out("POST", fmt::format("{}/{}", member.prefix, path), std::move(body));
  out.header("Content-Type", "application/json");
  if (!token_.empty()) out.header("Authorization", token_);
  return out;
}

Async<void> Members::prepare(MemberPtr member, TimePoint deadline) {
  if (member->prefix.empty()) {
    const auto known = co_await ask_version(member, deadline);
    if (known.has_error()) co_return known.error();
  }
  if (needs_login()) {
    const auto done = co_await authenticate(member, deadline);
    if (done.has_error()) co_return done.error();
  }
  if (!member->greeted || member->learner) {
    const auto greeted = co_await greet(member, deadline);
    if (greeted.has_error()) co_return greeted.error();
  }
  if (options_.refuse_v2_cluster && !no_v2_cluster_)
    co_return co_await ask_for_v2_cluster(member, deadline);
  co_return boost::system::in_place_value;
}

Async<void> Members::ask_version(MemberPtr member, TimePoint deadline) {
  const auto& url = member->url;
  const auto response = co_await http_.request(url, net::HttpRequest("GET", "/version"), deadline);
  if (response.has_error() && response.error().is(errc::cancelled)) co_return response.error();
  // The cluster's list can also contain ports that speak only gRPC (option
  // --listen-client-http-urls). Such a port does not answer this request. It is then tried only
  // after all other members.
  member->silent = response.has_error() && !member->configured && !member->published;
  if (response.has_error()) co_return with_advice(url, response.error()).in("etcd");
  const auto version = wire::parse_version(response->body());
  if (version.has_error())
    co_return Error(
        errc::unavailable,
        fmt::format(
            "etcd {}: status {}: {}", url.origin(), response->status(), version.error().detail()));
  if (version->major < 3 || (version->major == 3 && version->minor < 3))
    co_return Error(
        errc::unsupported,
        fmt::format("etcd {}: version {}.{} is too old, 3.3 is the oldest that is supported",
                    url.origin(),
                    version->major,
                    version->minor));
  member->prefix = version->major == 3 && version->minor == 3 ? "/v3beta" : "/v3";
  co_return boost::system::in_place_value;
}

// True if the PostgreSQL cluster already has the key `initialize` in API v3.
Async<bool> Members::is_in_v3(MemberPtr member, TimePoint deadline) {
  auto message = request(*member, "kv/range", wire::count_request(options_.base + "initialize"));
  message.effect(net::Effect::read);
  const auto range = co_await http_.request(member->url, std::move(message), deadline);
  if (range.has_error()) co_return range.error().in("etcd");
  if (range->status() != 200) {
    const auto refusal = wire::parse_refusal(range->status(), range->body());
    if (wire::wants_authentication(refusal)) token_.clear();
    co_return Error(wire::meaning(refusal, Kind::read),
                    fmt::format("etcd {}: looking for the cluster: {} (status {})",
                                member->url.origin(),
                                wire::with_advice(refusal),
                                refusal.http_status));
  }
  const auto found = json::parse(range->body());
  co_return found.has_value() && found->find("count") != nullptr;
}

// Fails if the PostgreSQL cluster still uses API v2. If none of the keys in v2 has a ttl, and the
// cluster already exists in v3, the keys in v2 are old and are ignored.
Async<void> Members::ask_for_v2_cluster(MemberPtr member, TimePoint deadline) {
  const auto moved = co_await is_in_v3(member, deadline);
  if (moved.has_error()) co_return moved.error();
  // API v2 is switched on or off on each member separately. A member without API v2 does not show
  // the keys, so ask the next member.
  const auto path = "/v2/keys" + net::escaped(options_.base.substr(0, options_.base.size() - 1));
  Error silence(errc::unavailable, "etcd: no member is known yet");
  bool answered = false;
  const auto round = in_turn();
  for (std::size_t i = 0; i < round.size() && !no_v2_cluster_; ++i) {
    const auto& url = round[i]->url;
    const auto share = net::ServerChoice::share_of(clock_.now(), deadline, round.size() - i);
    const auto response = co_await http_.request(
        url, net::HttpRequest("GET", path + "?quorum=true&recursive=true"), share);
    if (response.has_error()) {
      silence = response.error().in("etcd");
      if (silence.is(errc::cancelled)) co_return silence;
      continue;
    }
    const auto status = response->status();
    // The keys of Patroni's leader and members have a ttl, so a ttl in the answer shows a running
    // cluster. The search text can't be part of a value, because quotes in a value are escaped.
    const bool is_alive = response->body().contains("\"ttl\":");
    // Status 401: only users of API v2 may see the keys. So assume that there are some.
    if ((status == 200 && (is_alive || !*moved)) || (status == 401 && !*moved))
      co_return Error(
          errc::unsupported,
          fmt::format("etcd {}: {} has the keys of a running cluster in API v2 (status {}), but "
                      "only v3 is supported. Move the whole cluster to v3 first. If these keys are "
                      "left over from an old cluster, rename the section `etcd` to `etcd3`",
                      url.origin(),
                      path,
                      status));
    if (status >= 500) {
      silence = Error(errc::unavailable,
                      fmt::format("etcd {}: {}: status {}", url.origin(), path, status));
      continue;
    }
    answered = true;
    const auto body = json::parse(response->body());
    constexpr std::string_view key_not_found = "100";
    if (body.has_value() && body->find_path("errorCode") != nullptr &&
        body->find_path("errorCode")->scalar_text() == key_not_found)
      no_v2_cluster_ = true;
  }
  if (!answered && !*moved) co_return silence;
  no_v2_cluster_ = true;
  co_return boost::system::in_place_value;
}

// Asks a member whether it is a learner. A learner refuses all our requests, with the same errors
// as a member that has lost its leader. So if a learner refused a commit, its outcome would count
// as unknown. That is why each member is asked before its first call, and a learner before each
// call until it has been promoted.
Async<void> Members::greet(MemberPtr member, TimePoint deadline) {
  auto message = request(*member, "maintenance/status", "{}");
  message.effect(net::Effect::read);
  const auto response = co_await http_.request(member->url, std::move(message), deadline);
  if (response.has_error()) co_return response.error().in("etcd");
  // Some versions of etcd answer maintenance/status only for root, and some proxies block this
  // path. Then try a linearizable read. A learner refuses it, and so does a member that has lost
  // its leader.
  if (response->status() != 200) {
    const auto serves = co_await is_in_v3(member, deadline);
    if (serves.has_error()) co_return serves.error();
  }
  const auto status =
      response->status() == 200 ? wire::parse_status(response->body()) : wire::MemberInfo();
  member->greeted = true;
  member->learner = status.learner;
  member->id = status.id;
  if (member->learner)
    co_return Error(
        errc::unavailable,
        fmt::format(
            "etcd {}: this member is a learner, which serves no client until it is promoted",
            member->url.origin()));
  co_return boost::system::in_place_value;
}

Async<void> Members::authenticate(MemberPtr member, TimePoint deadline) {
  const auto& url = member->url;
  token_.clear();
  auto& refused = member->refused;
  // After a timeout, the holder of a lock waits neither for a pause nor for the login of another
  // call. Its lease could expire meanwhile.
  if (refused && refused->reason.is(errc::timed_out) && holds_lock()) refused.reset();
  if (refused && clock_.now() < refused->ask_again_at) co_return refused->reason;
  // While this call asks again, the others do not.
  const bool repeated = refused.has_value();
  if (repeated) refused->ask_again_at = clock_.now() + password_pause;
  const auto login = wire::authenticate_request(options_.username, options_.password);
  auto message = request(*member, "auth/authenticate", login);
  message.effect(net::Effect::read);  // authenticating twice does no harm
  const auto response = co_await http_.request(url, std::move(message), deadline);
  // After use_credentials(), neither the token nor the refusal of the old account counts.
  if (response.has_value() &&
      login != wire::authenticate_request(options_.username, options_.password))
    co_return co_await authenticate(member, deadline);
  // A timeout does not count if another call has logged in meanwhile.
  if (response.has_error() && response.error().is(errc::timed_out) && token_.empty()) {
    // etcd checks the password although this client has given up. So the nodes must take turns, or they
    // keep a slow etcd overloaded. The second attempt does not wait: a proxy may choose another server.
    const auto pause =
        repeated ? password_pause / 100 * static_cast<int>(20 + chance(80)) : Duration{};
    if (repeated || !refused)
      refused = Member::Refused{response.error().in("etcd"), clock_.now() + pause};
  } else {
    refused.reset();
  }
  if (response.has_error()) co_return response.error().in("etcd");
  if (response->status() == 200) {
    const auto answer = json::parse(response->body());
    if (answer.has_value()) token_ = answer->get_string("token");
    authentication_off_ = false;
    if (!token_.empty()) co_return boost::system::in_place_value;
    co_return Error(
        errc::unavailable,
        fmt::format("etcd {}: auth/authenticate: the answer has no token", url.origin()));
  }
  const auto refusal = wire::parse_refusal(response->status(), response->body());
  if (refusal.grpc_code == 9) {  // authentication is not enabled
    authentication_off_ = true;
    co_return boost::system::in_place_value;
  }
  const bool wrong_password = refusal.grpc_code == 3;
  Error reason(wrong_password ? errc::denied : wire::meaning(refusal, Kind::read),
               fmt::format("etcd {}: auth/authenticate as user {}: {}{}",
                           url.origin(),
                           options_.username,
                           wire::with_advice(refusal),
                           wrong_password ? " (check user and password)" : ""));
  if (wrong_password) refused = Member::Refused{reason, clock_.now() + password_pause};
  co_return reason;
}

Async<Answer> Members::attempt(
    MemberPtr member, Call call, TimePoint share, TimePoint deadline, Verdict& verdict) {
  const auto& url = member->url;
  const auto kind = call.kind;
  const auto prepared = co_await prepare(member, share);
  // Only the preparation has failed. The call itself was not sent, so it certainly had no effect.
  if (prepared.has_error() &&
      (prepared.error().is(errc::timed_out) || prepared.error().is(errc::protocol)))
    co_return Error(errc::unavailable, prepared.error().detail());
  if (prepared.has_error()) {
    verdict.shut_out = prepared.error().is(errc::denied);
    co_return prepared.error();
  }
  for (bool authenticated_again = false;;) {
    const auto sent_token = token_;
    auto message = request(*member, call.path, call.body);
    message.effect(kind).connect_before(share);
    // Compare the answer with the term and revision that were known before the call. If another
    // call learns of a newer term or revision in the meantime, this answer is not stale.
    const auto floor = seen_;
    const auto sent = clock_.now();
    // A commit that was sent can't be repeated on another member, so wait for its answer until the
    // deadline, unless ask_once() gives up.
    const auto until = kind == Kind::write ? deadline : share;
    verdict.sent = true;
    const auto response = co_await http_.request(url, std::move(message), until);
    if (response.has_error()) {
      verdict.shut_out = response.error().is(errc::denied);
      co_return response.error().in("etcd");
    }
    if (response->status() == 200) {
      auto answer = judge(*member, response->body(), kind, call.linearizable, floor, sent, verdict);
      if (verdict.unchecked_term == 0) co_return answer;
      const auto checked = co_await check_peers(member, until, verdict);
      if (checked.has_value())
        co_return judge(*member, response->body(), kind, call.linearizable, floor, sent, verdict);
      if (checked.error().is(errc::cancelled)) co_return checked.error();
      co_return Error(
          kind == Kind::write ? errc::ambiguous : errc::unavailable,
          fmt::format(
              "etcd {}: the answer is not believed: {}", url.origin(), checked.error().detail()));
    }
    const auto refusal = wire::parse_refusal(response->status(), response->body());
    verdict.answered = refusal.grpc_code != -1;
    if (refusal.grpc_code == -1 && refusal.http_status == 404) {
      member->prefix.clear();
      member->greeted = false;
    }
    // If a new token gets "permission denied", too, the user lacks the rights. More logins would only
    // load etcd.
    const bool denied = refusal.grpc_code == 7;
    if (denied && authenticated_again) lacks_rights_until_ = clock_.now() + password_pause;
    const bool login_may_help = !authenticated_again && !(denied && lacks_rights());
    if (!options_.username.empty() && login_may_help && wire::wants_authentication(refusal)) {
      // If another call has logged in meanwhile, use its token.
      if (!token_.empty() && token_ != sent_token) continue;
      authenticated_again = true;
      const auto done = co_await authenticate(member, share);
      if (done.has_error() && done.error().is(errc::timed_out))
        co_return Error(errc::unavailable, done.error().detail());
      if (done.has_error()) co_return done.error();
      continue;
    }
    co_return Error(wire::meaning(refusal, kind),
                    fmt::format("etcd {}: {}: {} (status {}, code {})",
                                url.origin(),
                                call.path,
                                wire::with_advice(refusal),
                                refusal.http_status,
                                refusal.grpc_code));
  }
}

// A simple token contains the Raft index of its login, and etcd answers only when it has reached that
// index. After a restore this can take months. So log in again if the reads have failed for a ttl.
// An earlier login could delay a renewal that would still save the lease.
void Members::forget_unanswered_token() {
  const auto now = clock_.now();
  if (log_in_again_at_ != TimePoint{}) {
    if (now < log_in_again_at_) return;
    token_.clear();
  }
  log_in_again_at_ = now + std::max(ttl_, password_pause);
}

Async<Answer> Members::call(
    std::string path, std::string body, Kind kind, bool linearizable, TimePoint deadline) {
  co_await asio::this_coro::throw_if_cancelled(false);
  if (options_.endpoints.empty() && options_.srv.empty())
    co_return Error(errc::invalid_argument, "etcd: no endpoint is configured");
  const bool reads = linearizable && kind == Kind::read;
  if (reads) forget_unanswered_token();
  Error last(errc::unavailable,
             fmt::format("etcd: {}: not sent, because the deadline had passed", path));
  const Call asked(path, std::move(body), kind, linearizable);
  bool tried = false;
  net::Attempts attempts(kind);
  std::string first;  // the first reason often says more than the last one
  std::string_view advice;
  const auto given_up = [&] {
    const bool one = first.empty() || first == last.detail();
    if (one && advice.empty()) return attempts.outcome(last);
    const auto before = one ? std::string() : "; before that: " + first;
    const auto text = fmt::format("{}{}{}", last.detail(), before, advice);
    return attempts.outcome(last.is(errc::unavailable)
                                ? Error(errc::unavailable, text, last.symptom())
                                : Error(last.code(), text));
  };
  auto pauses = backoff();
  bool replaced = false;
  for (;;) {
    if (seen_.cluster_id == 0 && clock_.now() < deadline) {
      const auto chosen = co_await choose_cluster(deadline);
      if (chosen.has_error()) co_return chosen.error();
    }
    std::size_t strangers = 0;
    std::string strange;  // why the last stranger was refused
    std::optional<Error> shut_out;
    const auto round = in_turn();
    const auto named = static_cast<std::size_t>(
        std::ranges::count_if(round, [this](const auto& member) { return is_witness(*member); }));
    for (std::size_t i = 0; i < round.size(); ++i) {
      const auto state = co_await asio::this_coro::cancellation_state;
      if (state.cancelled() != asio::cancellation_type::none)
        co_return Error(errc::cancelled, "etcd: " + path);
      if (clock_.now() >= deadline) co_return given_up();
      const auto share = net::ServerChoice::share_of(clock_.now(), deadline, round.size() - i);
      Attempt one(round[i]);
      co_await ask(asked, one, share, deadline, attempts);
      const auto& member = one.member;
      const auto& verdict = one.verdict;
      auto answer = std::move(one.result);
      if (answer.has_value()) {
        member->id = answer->header.member_id;
        member->reached = true;
        if (linearizable) member->reported = false;
        if (reads) {
          told_stale_ = false;
          log_in_again_at_ = TimePoint{};
        }
        // From now on all calls go to the member that answered. Move the watch there, too. If it
        // stayed at another member and that member fell silent, no call would notice it.
        const auto before = std::exchange(current_, member);
        if (before != member && before && on_leave) on_leave(before);
        for (const auto& each : members_) http_.keep_address(each->url);
        co_return answer;
      }
      // If this attempt only ran out of time, the previous error tells more about the cause.
      const bool late = clock_.now() >= deadline && answer.error().is(errc::unavailable);
      if (late && tried && !verdict.answered) co_return given_up();
      last = answer.error();
      attempts.failed(last);
      if (!tried) first = last.detail();
      tried = true;
      if (last.is(errc::cancelled)) co_return last;
      const bool failed =
          last.is(errc::unavailable) || last.is(errc::timed_out) || last.is(errc::ambiguous);
      if ((failed && !verdict.swallowed) || verdict.shut_out) leave(member, last);
      // If one member refuses our certificate or account, go on with the others.
      if (verdict.shut_out) {
        shut_out = last;
        continue;
      }
      if (!net::may_ask_another(last, kind)) co_return attempts.outcome(last);
      if (verdict.stranger && is_witness(*member)) ++strangers;
      if (verdict.stranger) strange = last.detail();
    }
    // A restored or emptied etcd keeps its cluster id if its members have the same addresses as
    // before. Its answers then only look stale, so name the cure here, too.
    if (strangers > 0 && strangers < named && linearizable) {
      advice =
          ". If etcd was restored or emptied, start all its members, or restart this agent: it "
          "waits until all endpoints show the new history";
      if (!std::exchange(told_stale_, true)) options_.logger.warning("{}{}", strange, advice);
    }
    if (shut_out && strangers == 0) co_return attempts.outcome(*shut_out);
    const auto now = clock_.now();
    if (named > 0 && strangers == named && linearizable && !replaced) {
      // Accept another cluster only when all leases of the old cluster have expired. This client
      // and others may have renewed their leases until the first doubtful answer, because renewals
      // can succeed while reads are refused. So wait one ttl from that answer, and at least until
      // the present end of our own lease.
      if (doubted_until_ == TimePoint{}) {
        doubted_until_ = std::max(lease_until_, now + ttl_);
        doubted_by_ = kind;
      }
      replaced = now >= doubted_until_;
      if (replaced) {
        replace_cluster(last.detail());
        continue;
      }
    }
    // No known member answers, but the SRV records may name new members. The lookup gets little
    // time, because the known members must be tried again even if the name service is down as well.
    const auto patience =
        round.empty() ? deadline - now : std::min<Duration>(1s, (deadline - now) / 4);
    const auto looked_up = co_await look_up(now + patience);
    if (looked_up.has_error()) {
      if (looked_up.error().is(errc::cancelled)) co_return looked_up.error();
      if (round.empty()) last = looked_up.error();
    }
    const auto wake = clock_.now() + std::min(pauses.next(), longest_pause);
    if (wake >= deadline) co_return given_up();
    if (round.empty() && !members_.empty()) continue;
    options_.logger.debug("etcd: {}: no member answered, next attempt in {} ms ({})",
                          path,
                          std::chrono::duration_cast<std::chrono::milliseconds>(wake - now).count(),
                          last.text());
    co_await sleep_until(clock_, wake);
  }
}

Async<std::unique_ptr<net::LineStream>> Members::open_watch_at(MemberPtr member,
                                                               WatchStarts watches,
                                                               TimePoint deadline) {
  co_await asio::this_coro::throw_if_cancelled(false);
  // Limit the wait for a silent member. `deadline` can be an hour away, and the caller notices no
  // change until the watch is open.
  const auto now = clock_.now();
  const auto share =
      std::min<TimePoint>(net::ServerChoice::share_of(now, deadline, members_.size()),
                          now + std::max<Duration>(ttl_ / 2, 5s));
  const auto prepared = co_await prepare(member, share);
  // To the caller, errc::timed_out means that the request for the watch itself got no answer.
  if (prepared.has_error() && prepared.error().is(errc::timed_out))
    co_return Error(errc::unavailable, prepared.error().detail());
  if (prepared.has_error()) co_return prepared.error();
  // etcd 3.3 refuses fields that it does not know, such as `fragment`.
  const bool fragments = member->prefix == "/v3";
  std::string body;
  for (const auto& [base, start] : watches) body += wire::watch_request(base, start, fragments);
  auto message = request(*member, "watch", std::move(body));
  // On a kept-alive connection, Go's HTTP server discards the rest of a request when its answer begins.
  if (watches.size() > 1) message.header("Connection", "close");
  // Without the header "hasleader" a member that is cut off from the others keeps the watch open
  // and reports nothing (etcd #10819).
  message.header("Grpc-Metadata-hasleader", "true");
  message.effect(net::Effect::read);
  const auto& url = member->url;
  auto stream = co_await http_.open_lines(url, std::move(message), share);
  if (stream.has_error()) co_return stream.error().in("etcd");
  if ((*stream)->status() == 200) co_return stream;
  const auto status = (*stream)->status();
  const auto text = co_await (*stream)->next_line(share);
  const auto refusal = wire::parse_refusal(status, text.has_value() ? *text : std::string());
  if (wire::wants_authentication(refusal)) token_.clear();
  co_return Error(wire::meaning(refusal, Kind::read),
                  fmt::format("etcd {}: watch: {} (status {}, code {})",
                              url.origin(),
                              wire::with_advice(refusal),
                              refusal.http_status,
                              refusal.grpc_code));
}

}  // namespace spilo::etcd
