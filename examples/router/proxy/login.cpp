#include "proxy/login.hpp"

#include <fmt/format.h>

#include "core/base64.hpp"

namespace router::proxy {
namespace {

constexpr std::uint32_t newest_minor_version = 2;
// A role can choose its own secret, and each iteration delays other logins.
constexpr int most_iterations = 100'000;
constexpr const char* bound_header = "p=tls-server-end-point,,";

enum Request : std::uint32_t {
  request_ok = 0,
  request_password = 3,
  request_md5 = 5,
  request_sasl = 10,
  request_sasl_continue = 11,
  request_sasl_final = 12,
  request_client = 0x7370696c,  // of the server module
};

std::string authentication(Request request, std::string_view data = {}) {
  return message('R', int32(request).append(data));
}

std::string decoded(const std::string& text) {
  const auto bytes = spilo::from_base64(text);
  if (!bytes) violation("malformed SCRAM message");
  return *bytes;
}

std::string new_nonce() {
  return spilo::base64(random_bytes(18));
}

Verifier invented_verifier(const std::string& user) {
  static const auto key = random_bytes(32);
  return {"4096", spilo::base64(hmac(key, user).substr(0, 16)), random_bytes(32), random_bytes(32)};
}

// asyncpg, pgx and lib/pq send the options of a URI that they don't know as parameters.
bool is_option_of_libpq(std::string_view name) {
  return name == "connect_timeout" || name == "tcp_user_timeout" || name == "keepalives" ||
         name == "keepalives_idle" || name == "keepalives_interval" || name == "keepalives_count";
}

[[noreturn]] void cannot_answer() {
  throw Refusal("28000",
                "the router can't answer the server's authentication method; use scram-sha-256 in "
                "the server's pg_hba");
}

}  // namespace

void Identity::set_client(const Peer& peer, std::string_view root) {
  client_port = std::to_string(peer.port);
  client = zero_ended(peer.is_local() ? "" : peer.describe()) +
           static_cast<char>(peer.is_private()) + static_cast<char>(peer.common_name == user) +
           zero_ended(root);
}

std::string routine_of(const Refusal& refusal) {
  return ServerError(refusal.original.substr(refusal.original.empty() ? 0 : 5)).routine;
}

// For LDAP, PostgreSQL has the same SQLSTATE as for a rule that rejects.
bool is_wrong_password(const Refusal& refusal) {
  return refusal.code == "28P01" || routine_of(refusal) == "auth_failed";
}

Startup::Startup(std::string_view body) {
  Reader fields(body);
  const auto major = fields.int16(), minor = fields.int16();
  if (major != 3)
    throw Refusal("0A000", fmt::format("unsupported frontend protocol {}.{}", major, minor));
  if (minor >= 2) cancel_key_size = 32;

  std::string passed, unknown;
  std::size_t unknown_count = 0;
  for (auto name = fields.text(); !name.empty(); name = fields.text()) {
    const auto value = fields.text();
    if (name == "user") {
      identity.user = value;
    } else if (name == "database") {
      identity.database = value;
    } else if (name == "replication") {
      if (value != "false" && value != "off" && value != "no" && value != "0")
        throw Refusal("0A000", "the router takes no replication connections; connect to a node");
    } else if (name.starts_with("_pq_.")) {
      unknown += zero_ended(name);
      ++unknown_count;
    } else if (!is_option_of_libpq(name)) {
      passed += zero_ended(name) + zero_ended(value);
    }
  }
  if (!fields.rest().empty()) violation("invalid startup packet layout");
  if (identity.user.empty()) throw Refusal("28000", "no user name specified in startup packet");
  if (identity.database.empty()) identity.database = identity.user;

  // The access rules must see the names that the server will use.
  for (auto* name : {&identity.user, &identity.database}) *name = name->substr(0, longest_name);
  passed += zero_ended("spilo.routed") + zero_ended("1");
  identity.startup = packet(int32(protocol_3_0) + zero_ended("user") + zero_ended(identity.user) +
                            zero_ended("database") + zero_ended(identity.database) + passed + '\0');
  if (minor > newest_minor_version || unknown_count > 0)
    negotiation = message('v',
                          int32(protocol_3_0 + std::min(minor, newest_minor_version)) +
                              int32(unknown_count) + unknown);
}

ClientLogin::ClientLogin(Identity& identity,
                         Method method,
                         std::optional<std::string> secret,
                         std::string binding)
    : identity_(identity), secret_(std::move(secret)), binding_(std::move(binding)) {
  if (method == Method::password) {
    step_ = Step::password;
  } else if (method == Method::md5 && secret_ && secret_->starts_with("md5")) {
    step_ = Step::md5;
  } else {
    const auto verifier = verifier_of(secret_.value_or(""));
    if (!verifier) secret_.reset();
    verifier_ = verifier.value_or(invented_verifier(identity.user));
  }
}

std::string ClientLogin::challenge() {
  if (step_ == Step::password) return authentication(request_password);
  if (step_ == Step::md5) return authentication(request_md5, nonce_ = random_bytes(4));
  const auto bound = binding_.empty() ? "" : zero_ended("SCRAM-SHA-256-PLUS");
  return authentication(request_sasl, bound + zero_ended("SCRAM-SHA-256") + '\0');
}

const char* ClientLogin::method() const {
  if (!identity_.keys) return identity_.password ? "password" : "md5";
  return binding_.empty() ? "scram-sha-256" : "scram-sha-256 with channel binding";
}

std::string ClientLogin::answer(const Piece& piece) {
  if (piece.type != 'p' || !piece.last) violation("expected a password response");
  if (step_ == Step::scram_first) return begin_scram(piece.body);
  if (step_ == Step::scram_final) return finish_scram(piece.body);

  const auto text = Reader(piece.body).text();
  if (step_ == Step::md5) {
    admit_if(same_secret(text, md5_response(*secret_, nonce_)));
    identity_.md5 = *secret_;
  } else {
    admit_if(!text.empty());
    identity_.password = text;
  }
  return "";
}

std::string ClientLogin::begin_scram(std::string_view body) {
  Reader fields(body);
  const auto mechanism = fields.text();
  const bool binds = mechanism == "SCRAM-SHA-256-PLUS" && !binding_.empty();
  if (!binds && mechanism != "SCRAM-SHA-256")
    violation("client selected an invalid SASL mechanism");
  auto text = fields.value().value_or("");
  header_ = binds ? bound_header : text.starts_with('y') ? "y,," : "n,,";
  if (!text.starts_with(header_)) violation("malformed SCRAM message");
  // The client could bind, so a third party has removed the offer.
  if (header_ == "y,," && !binding_.empty())
    throw Refusal("28000", "SCRAM channel binding negotiation error");
  if (!binds) binding_.clear();
  text.remove_prefix(header_.size());

  nonce_ = scram_attribute(text, 'r') + new_nonce();
  const auto reply = fmt::format("r={},s={},i={}", nonce_, verifier_.salt, verifier_.iterations);
  transcript_ = fmt::format("{},{},", text, reply);
  step_ = Step::scram_final;
  return authentication(request_sasl_continue, reply);
}

std::string ClientLogin::finish_scram(std::string_view text) {
  if (scram_attribute(text, 'c') != spilo::base64(header_ + binding_))
    throw Refusal("28000", "SCRAM channel binding check failed");
  if (scram_attribute(text, 'r') != nonce_) violation("malformed SCRAM message");
  transcript_ += text.substr(0, text.rfind(",p="));
  auto key =
      exclusive_or(decoded(scram_attribute(text, 'p')), hmac(verifier_.stored_key, transcript_));
  admit_if(same_secret(sha256(key), verifier_.stored_key));

  identity_.keys = ScramKeys{std::move(key), verifier_.server_key};
  return authentication(request_sasl_final,
                        "v=" + spilo::base64(hmac(verifier_.server_key, transcript_)));
}

void ClientLogin::admit_if(bool proven) {
  if (!proven || !secret_)
    throw Refusal("28P01",
                  fmt::format("password authentication failed for user \"{}\"", identity_.user));
  step_ = Step::complete;
}

std::string ServerLogin::answer(const Piece& piece) {
  Reader fields(piece.body);
  if (piece.type == 'E') {
    const ServerError error(piece.body);
    Refusal refusal(error.code, error.text);
    if (piece.last) refusal.original = piece.raw;
    throw Refusal(refusal);
  }
  if (!piece.last) violation("the server has sent too long a message during the login");
  if (piece.type == 'R' && step_ != Step::admitted) return authenticate(fields);

  if (piece.type == 'N') {
    if (notices.size() < buffer_size) notices += piece.raw;
  } else if (step_ == Step::admitted && piece.type == 'S') {
    const std::string name(fields.text());
    reported[name] = fields.text();
  } else if (step_ == Step::admitted && piece.type == 'K') {
    cancel_key = fields.bytes(8);
  } else if (step_ == Step::admitted && piece.type == 'Z' && !cancel_key.empty()) {
    complete_ = true;
  } else {
    violation("the server has sent an unexpected message during the login");
  }
  return "";
}

std::string ServerLogin::authenticate(Reader fields) {
  const auto request = fields.int32();
  const auto& password = identity_.password;
  if (request == request_client) return name_client(fields.rest());
  if (request == request_ok && (step_ == Step::unasked || step_ == Step::answered)) {
    if (step_ == Step::unasked && password)
      throw Refusal("28000",
                    "the server has not checked the password, so the router refuses the login; use "
                    "scram-sha-256 in the server's pg_hba");
    step_ = Step::admitted;
    return "";
  }
  if (request == request_sasl_continue && step_ == Step::scram_first) return prove(fields.rest());
  if (request == request_sasl_final && step_ == Step::scram_final) {
    if (!same_secret(decoded(scram_attribute(fields.rest(), 'v')), signature_))
      throw Refusal("28000", "the server does not know the role's secret");
    step_ = Step::answered;
    return "";
  }
  if (step_ != Step::unasked) violation("the server has sent an unexpected authentication request");

  if (request == request_sasl && (password || identity_.keys)) return begin_scram(fields);
  step_ = Step::answered;
  if (request == request_password && password) return message('p', zero_ended(*password));
  if (request != request_md5 || identity_.keys) cannot_answer();
  const auto secret = password ? md5_secret(*password, identity_.user) : identity_.md5;
  return message('p', zero_ended(md5_response(secret, fields.bytes(4))));
}

// Without a key the answer is invalid, so the server refuses the login until the link has read one.
std::string ServerLogin::name_client(std::string_view challenge) const {
  const auto space = std::min(router_key.find(' '), router_key.size());
  const auto name = zero_ended(router_key.substr(0, space)) + zero_ended(identity_.client_port) +
                    identity_.client;
  const auto key = router_key.substr(std::min(space + 1, router_key.size()));
  return message('p', hmac(key, std::string(challenge) + name) + name);
}

bool ServerLogin::would_send_password(const Piece& piece) const {
  return step_ == Step::unasked && identity_.password && piece.type == 'R' &&
         piece.body == int32(request_password);
}

std::string ServerLogin::begin_scram(Reader mechanisms) {
  bool binds = false;
  for (auto name = mechanisms.text(); !name.empty(); name = mechanisms.text())
    binds |= name == "SCRAM-SHA-256-PLUS" && !binding_.empty();
  header_ = binds ? bound_header : binding_.empty() ? "n,," : "y,,";
  if (!binds) binding_.clear();

  nonce_ = new_nonce();
  step_ = Step::scram_first;
  const auto first = header_ + "n=,r=" + nonce_;
  return message(
      'p',
      zero_ended(binds ? "SCRAM-SHA-256-PLUS" : "SCRAM-SHA-256") + int32(first.size()) + first);
}

std::optional<Derivation> ServerLogin::derivation_for(const Piece& piece) const {
  if (step_ != Step::scram_first || identity_.keys || derived || piece.type != 'R' || !piece.last)
    return std::nullopt;
  Reader fields(piece.body);
  if (fields.int32() != request_sasl_continue) return std::nullopt;
  return derivation_in(fields.rest());
}

Derivation ServerLogin::derivation_in(std::string_view challenge) const {
  const auto iterations = std::strtol(scram_attribute(challenge, 'i').c_str(), nullptr, 10);
  if (iterations < 1 || iterations > most_iterations)
    throw Refusal("28000",
                  fmt::format("the router computes at most {} SCRAM iterations; set the password "
                              "again with a lower scram_iterations",
                              most_iterations));
  return {
      *identity_.password, decoded(scram_attribute(challenge, 's')), static_cast<int>(iterations)};
}

std::string ServerLogin::prove(std::string_view challenge) {
  const auto nonce = scram_attribute(challenge, 'r');
  if (!nonce.starts_with(nonce_)) violation("malformed SCRAM message");

  auto keys = identity_.keys ? identity_.keys : derived;
  if (!keys) {
    const auto [password, salt, iterations] = derivation_in(challenge);
    keys = scram_keys(password, salt, iterations);
  }

  const auto reply = fmt::format("c={},r={}", spilo::base64(header_ + binding_), nonce);
  const auto transcript = fmt::format("n=,r={},{},{}", nonce_, challenge, reply);
  signature_ = hmac(keys->server, transcript);
  step_ = Step::scram_final;
  const auto proof = exclusive_or(keys->client, hmac(sha256(keys->client), transcript));
  return message('p', reply + ",p=" + spilo::base64(proof));
}

}  // namespace router::proxy
