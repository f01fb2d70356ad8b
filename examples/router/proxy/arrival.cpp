#include "proxy/arrival.hpp"

#include <sys/socket.h>

#include "proxy/admission.hpp"
#include "proxy/balancer.hpp"
#include "proxy/cancel.hpp"
#include "proxy/relay.hpp"

namespace router::proxy {
namespace {

constexpr char tls_handshake = 0x16;
constexpr Duration to_authenticate = std::chrono::seconds(60);
constexpr Duration to_read_roles = std::chrono::seconds(3);
constexpr Duration to_get_server = std::chrono::seconds(120);
constexpr std::size_t most_proven = 10'000;

}  // namespace

Arrival::Arrival(Hub& hub, Service service, FileDescriptor socket, Peer peer)
    : hub_(hub),
      client_{service, {}, std::make_unique<Stream>(hub.poller, std::move(socket), *this)},
      deadline_(clock_now() + to_authenticate) {
  client_.peer = std::move(peer);
  if (client_.peer.is_in(hub.plan.load_balancers)) header_.emplace();
  client_.stream->peeks = true;
}

void Arrival::advance() try {
  if (finished) return;
  if (refusal_) return send_refusal();
  while (!startup_ && !finished && read_header() && read_packet()) continue;
  if (startup_ && !login_) begin_login();
  if (login_ && !login_->complete()) authenticate();
  if (admitted() && !client_.stream->ended) connect();
  if (finished) return;

  // The limit of a hold or a failover applies instead.
  if (admitted() && hub_.plan.route(service()).paused()) deadline_ = clock_now() + to_get_server;
  if (hub_.reached(deadline_))
    throw Refusal("57P03", "the login has timed out; see the router's log and session_pool_size");
  client_.stream->flush(client_.stream->in.size() < buffer_size);
  if (!client_.stream->ended) return;
  finished = true;
  dial_.reset();
  client_.stream.reset();
  hub_.review_soon();
} catch (const Refusal& refusal) {
  refuse(refusal);
} catch (const std::exception& error) {
  refuse(Refusal("XX000", error.what()));
}

// Takes only the header from the socket, because OpenSSL may have to read the next byte itself.
bool Arrival::read_header() {
  if (!header_) return true;
  client_.stream->in.clear();
  while (const auto missing = missing_in_header(*header_)) {
    char bytes[longest_balancer_header];
    const auto count = ::recv(client_.stream->socket(), bytes, missing, 0);
    if (count <= 0) return false;
    header_->append(bytes, static_cast<std::size_t>(count));
  }
  take_client_of_header(*header_, client_.peer);
  header_.reset();
  return true;
}

bool Arrival::read_packet() {
  auto& stream = *client_.stream;
  if (stream.peeks && !stream.in.empty()) {
    stream.peeks = false;
    direct_tls_ = std::exchange(stream.in, {}).front() == tls_handshake;
    if (direct_tls_ && !hub_.plan.tls->offered_to_clients()) violation("the router has no TLS");
    if (direct_tls_) stream.start_tls(hub_.plan.tls->with_client());
  }

  if (stream.in.size() < 4) return false;
  const std::size_t size = Reader(stream.in).int32();
  if (stream.in.starts_with("\r\n\r\n")) {
    header_.emplace();  // for the log
    violation("a PROXY header must come from an address in router.load_balancers, and only once");
  }
  if (size < 8 || size > longest_startup) violation("invalid length of startup packet");
  if (stream.in.size() < size) return false;
  if (direct_tls_ && !has_agreed_on_protocol(stream.tls())) violation("direct TLS requires ALPN");
  const auto body = stream.in.substr(4, size - 4);
  stream.in.erase(0, size);

  const auto code = Reader(body).int32();
  if (code == tls_request || code == gss_request) {
    answer_encryption(code == tls_request);
  } else if (code == cancel_request) {
    finished = true;
    cancel(hub_, body.substr(4), std::move(client_.stream), true);
    hub_.review_soon();
  } else {
    startup_.emplace(body);
    client_.identity = std::move(startup_->identity);
    stream.out += startup_->negotiation;
    note_client();
  }
  return true;
}

void Arrival::answer_encryption(bool tls) {
  auto& stream = *client_.stream;
  if (stream.tls() != nullptr || std::exchange(tls ? asked_tls_ : asked_gss_, true))
    violation("unexpected request for encryption");
  const bool agreed = tls && !client_.peer.address.empty() && hub_.plan.tls->offered_to_clients();
  // A third party could have put these bytes there.
  if (agreed && !stream.in.empty()) violation("received unencrypted data after SSL request");

  stream.out += agreed ? 'S' : 'N';
  stream.flush();
  if (!stream.out.empty()) violation("the client does not read");
  if (agreed) stream.start_tls(hub_.plan.tls->with_client());
}

void Arrival::note_client() {
  auto& peer = client_.peer;
  peer.tls = client_.stream->tls() != nullptr;
  const auto certificate = peer.tls ? certificate_of_client(client_.stream->tls()) : std::nullopt;
  peer.has_certificate = certificate.has_value();
  if (certificate) peer.common_name = certificate->common_name;
  client_.identity.set_client(peer, certificate ? certificate->root : "");
}

void Arrival::begin_login() {
  const auto& plan = hub_.plan;
  const auto& identity = client_.identity;
  // A rule with a group must see the present members.
  if (plan.access->has_groups() && (!plan.logins || awaits_role())) return;
  const auto method = required_method(plan, client_.peer, identity);
  if (!plan.logins || awaits_role()) return;

  const bool binds = client_.peer.tls && method != Method::password;
  role_problem_ = why_role_is_refused(plan, method, identity.user);
  login_.emplace(client_.identity,
                 method,
                 plan.secret_of(identity.user),
                 binds ? binding_for_client(client_.stream->tls()) : "");
  client_.stream->out += login_->challenge();
}

// The role may be newer than the list. A listed role waits, too, until it has logged in from this
// address: otherwise the delay would tell any client which roles exist.
bool Arrival::awaits_role() {
  const auto& plan = hub_.plan;
  const auto& role = client_.identity.user;
  // Without a primary, the list can't be read.
  if (plan.routes.write.phase != Phase::serving) return false;
  if (plan.logins_are_refused && !plan.access->has_groups()) return false;
  if (plan.secret_of(role) && hub_.proven.contains({client_.peer.address, role})) return false;
  if (role_question_ == 0) {
    role_question_ = ++hub_.role_question;
    role_deadline_ = clock_now() + to_read_roles;
    hub_.review_soon();
  }
  return plan.role_question < role_question_ && !hub_.reached(role_deadline_);
}

void Arrival::authenticate() {
  consume(client_.framer, client_.stream->in, buffer_size, [&](const Piece& piece) {
    if (login_->complete()) return false;
    client_.stream->out += login_->answer(piece);
    return true;
  });
  if (!login_->complete()) return;

  auto& seats = hub_.clients[service()];
  // libpq tries its next host only after this SQLSTATE.
  if (seats.taken() >= hub_.plan.max_clients)
    throw Refusal("57P03", "the router has too many clients; see router.max_clients");
  client_.seats.push_back(seats.take());
  deadline_ = clock_now() + to_get_server;
}

// The sessions that move get their connections first, because the server may have no room for all.
bool Arrival::may_connect() const {
  const auto& plan = hub_.plan;
  const auto& route = plan.route(service());
  if (route.paused())
    return !route.servers.empty() && admits_logins(hub_, plan.server(*route.servers.begin()));
  return !plan.leads_to_primary(service()) || !(hub_.progress.restores || plan.others_restore);
}

void Arrival::connect() {
  if (hub_.plan.closing) throw Refusal("57P03", text_of(Reason::router_stop).sentence);
  if (!dial_) {
    auto& pool = hub_.pools[{service(), client_.identity.user, client_.identity.database}];
    if (pool.taken() >= hub_.plan.pool_size) return;
    client_.seats.push_back(pool.take());
    dial_.emplace(hub_, *this, service(), client_.identity, Dial::For::new_session);
  }
  if (dial_->advance(may_connect())) become_session();
}

void Arrival::become_session() {
  if (hub_.proven.size() >= most_proven) hub_.proven.clear();
  hub_.proven.emplace(client_.peer.address, client_.identity.user);
  hub_.password_attempts.forgive(client_.identity);
  if (hub_.plan.logs_logins)
    log_line("LOG",
             fmt::format("login from {} port {}: role \"{}\", database \"{}\", method {}, {}",
                         client_.peer.describe(),
                         client_.peer.port,
                         client_.identity.user,
                         client_.identity.database,
                         login_->method(),
                         client_.peer.tls ? "TLS" : "no TLS"));

  // The key outlives the first backend, so its secret is the router's own.
  std::string key;
  do key = dial_->backend.cancel_key.substr(0, 4) + random_bytes(startup_->cancel_key_size);
  while (hub_.relays.contains(key));

  auto& out = client_.stream->out;
  out += message('R', int32(0)) + dial_->login->notices;
  for (const auto& [name, value] : dial_->login->reported)
    out += message('S', zero_ended(name) + zero_ended(value));
  out += message('K', key) + message('Z', "I");

  finished = true;
  auto relay = std::make_unique<Relay>(
      hub_, key, std::move(client_), std::move(dial_->backend), std::move(dial_->login->reported));
  hub_.relays.emplace(key, std::move(relay)).first->second->advance();
  hub_.review_by(clock_now() + Duration(100));
}

void Arrival::refuse(const Refusal& refusal) {
  dial_.reset();
  login_.reset();
  client_.seats.clear();
  hub_.review_soon();
  finished = !client_.stream;
  if (finished) return;

  const auto now = clock_now();
  const auto delay =
      is_wrong_password(refusal)
          ? hub_.slow_refusals.count(client_.peer.address, client_.identity.user, now)
          : Duration(0);
  if (startup_ || header_)
    log_line(
        "LOG",
        fmt::format("refused a login from {}: {}{}",
                    client_.peer.describe(),
                    role_problem_.value_or(refusal.what()),
                    delay.count() > 0 ? fmt::format(" (delayed by {} ms)", delay.count()) : ""));
  refusal_ = refusal.original.empty() ? error_message("FATAL", refusal.code, refusal.what())
                                      : refusal.original;
  deadline_ = now + delay;
  send_refusal();
}

void Arrival::send_refusal() {
  auto& stream = client_.stream;
  if (!stream->ended && !hub_.reached(deadline_)) return stream->flush(false);
  finished = true;
  hub_.review_soon();
  stream->out += *refusal_;
  say_farewell(hub_, std::move(stream));
}

}  // namespace router::proxy
