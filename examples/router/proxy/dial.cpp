#include "proxy/dial.hpp"

#include "proxy/room.hpp"

namespace router::proxy {
namespace {

constexpr Duration between_attempts{100};
constexpr Duration longest_attempt = std::chrono::seconds(15);
// The worker notices a lost server within this time, and changes the route.
constexpr Duration longest_failure = std::chrono::seconds(5);

// Other routers fill the same room, so one count admits only a part of it, and only for a moment.
constexpr long shares_of_room = 8;
constexpr Duration room_lifetime = std::chrono::seconds(1);
// Another router notices a shortage within two seconds. A session that exists waits longer.
constexpr Duration new_session_awaits_room = std::chrono::seconds(3);
constexpr Duration session_awaits_room = std::chrono::seconds(120);
constexpr int most_dials = 64, most_dials_in_shortage = 8;
constexpr Duration between_looks_for_turn{5};

// The server starts or stops.
bool is_passing(const Refusal& refusal) {
  return refusal.code == "57P01" || refusal.code == "57P02" || refusal.code == "57P03";
}

}  // namespace

bool Dial::advance(bool may_connect) {
  if (!may_connect || (backend.stream && !servers().contains(backend.endpoint))) {
    disconnect();
    failing_since_.reset();
  }
  if (!may_connect || servers().empty()) return false;
  if (ready_) return true;
  if (!backend.stream && !hub_.reached(next_attempt_)) return false;

  try {
    if (!backend.stream && !connect()) return false;
    if (!login) negotiate();
    if (login) log_in();
    ready_ = login && login->complete() && has_room();
    if (ready_) turn_.reset();
    if (ready_) return true;
    backend.stream->flush();
    if (backend.stream->ended) fail("{}", backend.stream->failure);
    if (hub_.reached(attempt_ends_)) fail("the server does not answer");
  } catch (const Refusal& refusal) {
    if (attempt_ && is_wrong_password(refusal))
      hub_.password_attempts.note_refusal(identity_, refusal, clock_now(), purpose_ == For::spare);
    if (is_passing(refusal))
      retry(refusal.what());
    else if (!awaits_room(refusal))
      throw;
  } catch (const std::runtime_error& error) {
    retry(error.what());
  }
  return false;
}

bool Dial::awaits_room(const Refusal& refusal) {
  if (refusal.code != "53300" || purpose_ == For::trial || purpose_ == For::spare) return false;
  // These two functions of PostgreSQL check the limits of a role and of a database.
  const auto routine = routine_of(refusal);
  const auto limit = routine == "InitializeSessionUserId" ? Limit::role
                     : routine == "CheckMyDatabase"       ? Limit::database
                                                          : Limit::server;
  has_met_own_limit = limit != Limit::server;
  if (has_met_own_limit && purpose_ != For::waking) return false;

  const auto server = backend.endpoint;
  const bool has_made_room = make_room(hub_, server, limit, identity_);
  const auto full_since = hub_.rooms[server].full_since;
  const auto now = clock_now();
  if (purpose_ == For::new_session ? full_since && now >= *full_since + new_session_awaits_room
                                   : now >= began_ + session_awaits_room)
    return false;
  disconnect();
  hub_.review_by(next_attempt_ = now + (has_made_room ? between_looks_for_turn : between_attempts));
  return true;
}

void Dial::retry(const std::string& cause) {
  const auto now = clock_now();
  const auto server = describe({backend.endpoint});
  disconnect();
  if (!failing_since_) failing_since_ = now;
  if (now - *failing_since_ >= longest_failure || purpose_ == For::spare)
    throw Refusal("08006", fmt::format("the router can't connect to {}: {}", server, cause));
  hub_.review_by(next_attempt_ = now + between_attempts);
}

void Dial::take_over(Dial& spare) {
  backend = std::move(spare.backend);
  backend.stream->owner = &owner_;
  login.emplace(std::move(*spare.login));
}

void Dial::disconnect() {
  backend = {};
  login.reset();
  count_.reset();
  deriving_.reset();
  derivation_.reset();
  turn_.reset();
  attempt_.reset();
  ready_ = false;
}

// Returns false if too many other clients log in.
bool Dial::connect() {
  const auto turn = reads(service_) ? hub_.read_turn++ % servers().size() : 0;
  backend.endpoint = *std::next(servers().begin(), static_cast<long>(turn));
  if (purpose_ == For::move && hub_.spares.hand_to(*this, identity_, backend.endpoint)) return true;
  if (purpose_ == For::waking && !has_met_own_limit) take_connection(hub_, backend.endpoint);
  if (purpose_ == For::new_session) {
    auto& room = hub_.rooms[backend.endpoint];
    if (room.dials.taken() >=
        (clock_now() < room.short_until ? most_dials_in_shortage : most_dials)) {
      hub_.review_by(clock_now() + between_looks_for_turn);
      return false;
    }
    turn_.emplace(room.dials.take());
  }

  backend.address = hub_.plan.server(backend.endpoint).address;
  backend.stream = std::make_unique<Stream>(hub_.poller, connect_to(backend.address), owner_);
  attempt_ends_ = clock_now() + longest_attempt;

  tls_ = hub_.plan.tls;
  if (tls_->offered_to_servers()) backend.stream->out = packet(int32(tls_request));
  return true;
}

void Dial::negotiate() {
  auto& stream = *backend.stream;
  if (tls_->offered_to_servers() && stream.tls() == nullptr) {
    if (stream.in.empty()) return;
    const auto answer = std::exchange(stream.in, {});
    if (answer == "S")
      stream.start_tls(tls_->with_server(backend.endpoint.host));
    else if (answer != "N" || tls_->required_of_servers())
      fail("the server does not accept TLS");
  }
  if (stream.in_handshake()) return;

  const bool secure = stream.tls() != nullptr;
  login.emplace(identity_, secure ? tls_->check_server(stream.tls(), backend.endpoint.host) : "");
  stream.out = ask_for_reports(identity_.startup, reads(service_));
}

void Dial::log_in() {
  login->router_key = hub_.plan.server(backend.endpoint).router_key;
  consume(backend.framer, backend.stream->in, buffer_size, [&](const Piece& piece) {
    if (login->complete() || !has_keys_for(piece) || !may_answer(piece)) return false;
    if (!backend.state.take(piece)) backend.stream->out += login->answer(piece);
    return true;
  });
  backend.cancel_key = login->cancel_key;
  if (login->complete() && attempt_) {
    hub_.password_attempts.note_acceptance(identity_, clock_now());
    attempt_.reset();
  }
  if (!login->complete() || !derivation_ || !login->derived) return;
  hub_.keys.keep(*derivation_, *login->derived);
  derivation_.reset();
}

// A new session's attempt is the client's own.
bool Dial::may_answer(const Piece& piece) {
  if (purpose_ == For::new_session || !login->would_send_password(piece)) return true;
  if (auto attempt = hub_.password_attempts.begin(identity_, clock_now(), purpose_ == For::spare))
    attempt_.emplace(std::move(*attempt));
  else
    hub_.review_by(clock_now() + between_looks_for_turn);
  return attempt_.has_value();
}

// Returns false while the crew derives them. If the crew has failed, the login meets the same error.
bool Dial::has_keys_for(const Piece& piece) {
  if (derivation_) return !deriving_;
  const auto wanted = login->derivation_for(piece);
  if (!wanted || (login->derived = hub_.keys.find(*wanted))) return true;

  derivation_ = wanted;
  const auto keys = std::make_shared<std::optional<ScramKeys>>();
  deriving_ = hub_.poller.crew.send(
      [keys, input = *wanted] {
        try {
          *keys = scram_keys(input.password, input.salt, input.iterations);
        } catch (const std::runtime_error&) {
          keys->reset();
        }
      },
      [keys, this] {
        deriving_.reset();
        login->derived = *keys;
        owner_.advance();
      });
  return false;
}

// Counts after the login, so that two routers can't both take the last connection. Returns false while
// the answer is missing.
bool Dial::has_room() {
  if (purpose_ != For::new_session) return true;
  auto& room = hub_.rooms[backend.endpoint];
  if (!count_) {
    const auto superuser = login->reported.find("is_superuser");
    if (superuser != login->reported.end() && superuser->second == "on") return true;
    if (clock_now() < room.until && room.logins-- > 0) return true;
    count_ = Count();
    backend.stream->out +=
        message('Q',
                zero_ended(fmt::format(
                    "{} OPERATOR(pg_catalog.-) ({})", connection_limit_sql, connections_sql)));
  }

  consume(backend.framer, backend.stream->in, buffer_size, [&](const Piece& piece) {
    if (count_->complete) return false;
    backend.state.take(piece);
    if (piece.type == 'S') login->answer(piece);
    if (piece.type == 'D' && piece.first)
      count_->left =
          std::atol(std::string(Reader(piece.body.substr(2)).value().value_or("")).c_str());
    count_->complete = piece.type == 'Z';
    return true;
  });
  if (!count_->complete) return false;
  // The role's own settings can make the count fail.
  if (!count_->left) return true;

  const long left = note_free_connections(hub_, backend.endpoint, *count_->left);
  room.logins = left / shares_of_room;
  room.until = clock_now() + room_lifetime;
  if (left >= 0) return true;
  throw Refusal("53300",
                "remaining connection slots are reserved for routers; raise max_connections");
}

}  // namespace router::proxy
