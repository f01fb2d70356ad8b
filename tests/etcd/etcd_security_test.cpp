// Tests of the access to etcd: users, tokens that expire, and certificates.
#include <doctest/doctest.h>

#include <algorithm>
#include <boost/asio/co_spawn.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <fstream>
#include <functional>
#include <memory>
#include <optional>

#include "core/base64.hpp"
#include "core/reason.hpp"
#include "etcd/etcd_world.hpp"
#include "etcd/fake_etcd.hpp"
#include "support/certificates.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;

namespace {

etcd::Options as_root(const char* password = "secret") {
  etcd::Options options;
  options.username = "root";
  options.password = password;
  return options;
}

auto count_requests(const FakeEtcd& server, std::string_view path) {
  return std::ranges::count_if(server.requests, [&](const std::string& line) {
    return line.find(path) != std::string::npos;
  });
}

// The server refuses the token of the next request. Each later login gets a new token.
void refuse_token_once(FakeEtcd& server) {
  server.status = 401;
  server.more = R"(,"code":16,"error":"etcdserver: invalid auth token")";
  server.on_request = [&server, next = server.requests.size() + 1](const std::string&) {
    if (server.requests.size() == next) return;
    server.status = 200;
    server.more = R"(,"token":")" + std::to_string(server.requests.size()) + '"';
  };
}

// A read that runs beside the other calls of a test. The constructor returns when the server holds
// back its answer to the read's request for `path`. The server answers all later requests.
class HeldRead {
 public:
  HeldRead(EtcdWorld& w,
           FakeEtcd& server,
           dcs::Store& store,
           const char* path,
           std::chrono::milliseconds time)
      : io_(w.io) {
    const auto before = count_requests(server, path);
    server.held.push_back(path);
    boost::asio::co_spawn(io_,
                          store.read(dcs::Freshness::local_replica, w.in(time)),
                          [this](std::exception_ptr, Result<dcs::Snapshot> result) {
                            succeeded_ = result.has_value();
                          });
    CHECK(run_until(io_, [&] { return count_requests(server, path) > before; }, time));
    server.held.clear();
  }
  // Waits for the end of the read. True if it has succeeded.
  bool finish() {
    return run_until(io_, [this] { return succeeded_.has_value(); }, 90s) && *succeeded_;
  }

 private:
  boost::asio::io_context& io_;
  std::optional<bool> succeeded_;
};
}  // namespace

TEST_CASE("authentication: wrong password, right password, a token that the server has forgotten" *
          no_etcd) {
  EtcdCluster etcd;
  EtcdWorld w;
  const auto url = etcd[0].url();
  w.enable_authentication(url);

  etcd::Options options;
  options.username = "root";
  options.password = "wrong";
  auto& intruder = w.store(etcd.urls(), options);
  const auto refused = w.read(intruder);
  CHECK(refused.error().is(errc::denied));
  CHECK(refused.error().detail().find("as user root") != std::string::npos);
  CHECK(refused.error().detail().find("wrong") == std::string::npos);
  auto& nobody = w.store(etcd.urls());
  CHECK(w.read(nobody).has_error());
  CHECK(w.put(nobody, "config", "x").has_error());
  CHECK(w.changed(nobody, dcs::Index{1}, 200ms).has_error());

  // Here the URL contains the user and the password.
  const auto with_user =
      net::Url::parse("http://root:secret@127.0.0.1:" + std::to_string(url.port()));
  REQUIRE(with_user.has_value());
  auto& store = w.store(std::vector<net::Url>(1, *with_user));
  REQUIRE(w.put(store, "config", "1").has_value());
  const auto lease = w.renew(store, 60s);
  REQUIRE(lease.has_value());
  const dcs::Index seen{index_of(w.read(store))};
  CHECK(w.changed(store, seen, 50ms).error().is(errc::timed_out));

  etcd[0].restart();  // the server forgets simple tokens
  const auto renewed = w.renew(store, 60s, 30s);
  REQUIRE_MESSAGE(renewed.has_value(), renewed.error().text());
  CHECK(renewed->session == lease->session);
  REQUIRE(w.put(store, "config", "2").has_value());
  const auto changed = w.changed(store, seen, 30s);
  CHECK_MESSAGE(changed.has_value(), changed.error().text());
  CHECK(w.log.find("secret") == std::string::npos);
}

TEST_CASE("authentication: a refused password is not tried again at once" * no_etcd) {
  EtcdCluster etcd;
  EtcdWorld w;
  const auto url = etcd[0].url();
  w.enable_authentication(url);
  auto& store = w.store(etcd.urls(), as_root("next"));
  REQUIRE(w.read(store).error().is(errc::denied));
  const auto calls = w.calls(url);
  for (int i = 0; i < 10; ++i) {
    CHECK(w.read(store).error().is(errc::denied));
    CHECK(w.renew(store, 60s).error().is(errc::denied));
  }
  CHECK(w.calls(url) <= calls + 1);  // more than 5 s may have passed on a busy machine
  w.call(url,
         "/v3/auth/user/changepw",
         R"({"name":"root","password":"next"})",
         "POST",
         w.log_in(url, "root", "secret"));
  CHECK(wait_until([&] { return w.read(store).has_value(); }, 30s));
}

// A restored etcd does not answer a request whose token is newer than the backup.
TEST_CASE("authentication: the client logs in again if its reads get no answer") {
  EtcdWorld w;
  FakeEtcd restored{w.io};
  restored.more = R"(,"token":"t")";
  auto& store = w.store({restored.url()}, as_root());
  REQUIRE(w.read(store).has_value());
  restored.held.push_back("/kv/");
  restored.on_request = [&](const std::string& line) {
    if (line.find("/auth/authenticate") != std::string::npos) restored.held.clear();
  };
  CHECK(w.read(store, 500ms).has_error());
  CHECK(wait_until([&] { return w.read(store, 1s).has_value(); }, 30s));
}

TEST_CASE("authentication: the client pauses between logins that get no answer") {
  EtcdWorld w;
  FakeEtcd slow{w.io};
  slow.more = R"(,"token":"t")";
  slow.held.push_back("/auth/authenticate");
  int logins = 0;
  slow.on_request = [&](const std::string& line) {
    if (line.find("/auth/authenticate") != std::string::npos) ++logins;
  };
  auto& store = w.store({slow.url()}, as_root());
  const auto began = w.clock.now();
  for (int i = 0; i < 20; ++i) CHECK(w.read(store, 100ms).has_error());
  CHECK(logins <= 2 + (w.clock.now() - began) / 1s);
  slow.let_go();
  CHECK(wait_until([&] { return w.read(store, 1s).has_value(); }, 30s));
}

TEST_CASE("authentication: a user without rights does not log in for each call" * no_etcd) {
  EtcdCluster etcd;
  EtcdWorld w;
  const auto url = etcd[0].url();
  w.call(url, "/v3/auth/user/add", R"({"name":"n1","password":"secret"})");
  w.enable_authentication(url);
  auto options = as_root();
  options.username = "n1";
  auto& store = w.store(etcd.urls(), options);
  REQUIRE(w.read(store, 30s).error().is(errc::denied));
  const auto calls = w.calls(url);
  for (int i = 0; i < 10; ++i) CHECK(w.read(store, 30s).error().is(errc::denied));
  CHECK(w.calls(url) < calls + 20);  // with a login, each read needs three calls
  const auto root = w.log_in(url, "root", "secret");
  w.call(url, "/v3/auth/user/grant", R"({"user":"n1","role":"root"})", "POST", root);
  CHECK(wait_until([&] { return w.read(store).has_value(); }, 30s));
}

TEST_CASE("authentication: the holder of a lock does not pause between logins") {
  EtcdWorld w;
  FakeEtcd slow{w.io};
  slow.more = R"(,"token":"t","ID":"7","TTL":"600","succeeded":true)";
  auto& store = w.store({slow.url()}, as_root());
  REQUIRE(w.renew(store, 600s).has_value());
  dcs::Transaction take;
  take.require("leader", dcs::Condition::absent()).put("leader", "n1", dcs::Binding::session);
  REQUIRE(run(w.io, store.commit(std::move(take), w.in(30s))).has_value());
  slow.status = 401;
  slow.more = R"(,"code":16,"error":"etcdserver: invalid auth token")";
  slow.held.push_back("/auth/authenticate");
  std::vector<TimePoint> logins;
  slow.on_request = [&](const std::string& line) {
    if (line.find("/auth/authenticate") != std::string::npos) logins.push_back(w.clock.now());
  };
  // Other clients pause for at least 1 s after their second login.
  const auto repeats_soon = [&] {
    CHECK(w.renew(store, 600s, 300ms).has_error());
    return logins.size() > 2 && logins.back() < logins[logins.size() - 2] + 1s;
  };
  CHECK(wait_until(repeats_soon, 30s));

  // The login of another call hangs. The renewal does not wait for it.
  slow.status = 200;
  slow.more = R"(,"token":"t","ID":"7","TTL":"600")";
  HeldRead other(w, slow, store, "/auth/authenticate", 60s);
  CHECK(w.renew(store, 600s, 4s).has_value());
  slow.let_go();
  CHECK(other.finish());
}

TEST_CASE("authentication: a timeout does not count after a parallel login has succeeded") {
  EtcdWorld w;
  FakeEtcd server{w.io};
  server.more = R"(,"token":"t")";
  auto& store = w.store({server.url()}, as_root());
  REQUIRE(w.read(store).has_value());
  // If the first timeout counted, the hung login of the second round would block the other read.
  for (const auto time : {4s, 60s}) {
    refuse_token_once(server);
    HeldRead hung(w, server, store, "/auth/authenticate", time);
    CHECK(w.read(store, 4s).has_value());
    if (time == 60s) server.let_go();
    CHECK(hung.finish());
  }
}

TEST_CASE("authentication: a late refusal of the old token does not discard the new token") {
  EtcdWorld w;
  FakeEtcd server{w.io};
  server.more = R"(,"token":"t")";
  auto& store = w.store({server.url()}, as_root());
  REQUIRE(w.read(store).has_value());
  HeldRead late(w, server, store, "/kv/range", 60s);
  refuse_token_once(server);
  CHECK(w.read(store).has_value());
  server.status = 401;
  const auto accepted =
      std::exchange(server.more, R"(,"code":16,"error":"etcdserver: invalid auth token")");
  server.let_go();
  server.status = 200;
  server.more = accepted;
  CHECK(late.finish());
  CHECK(count_requests(server, "/auth/authenticate") == 2);
}

TEST_CASE("authentication: if one member refuses the password, the others are asked") {
  EtcdWorld w;
  FakeEtcd outdated{w.io};  // it has missed the last change of the password
  FakeEtcd current{w.io};
  outdated.status = 400;
  outdated.more = R"(,"code":3,"error":"authentication failed")";
  current.more = R"(,"token":"t")";
  for (const std::uint64_t seed : {1u, 2u, 3u, 4u}) {  // each server is the first for some seed
    auto options = as_root();
    options.seed = seed;
    const auto read = w.read(w.store({outdated.url(), current.url()}, options), 5s);
    CHECK_MESSAGE(read.has_value(), read.error().text());
  }
}

namespace {

// Renews, writes, reads and waits for a change, again and again until `time` has passed. None of
// these operations may fail.
void work_for(EtcdWorld& w, dcs::Store& store, Duration time) {
  const auto end = w.clock.now() + time;
  int round = 0;
  while (w.clock.now() < end) {
    const auto renewed = w.renew(store, 60s);
    REQUIRE_MESSAGE(renewed.has_value(), renewed.error().text());
    const auto put = w.put(store, "status", std::to_string(++round));
    REQUIRE_MESSAGE(put.has_value(), put.error().text());
    const dcs::Index before{index_of(w.read(store)) - 1};
    const auto changed = w.changed(store, before, 30s);
    REQUIRE_MESSAGE(changed.has_value(), changed.error().text());
    const auto nothing = w.changed(store, dcs::Index{before.value + 1}, 100ms);
    CHECK(nothing.error().is(errc::timed_out));
  }
}

}  // namespace

TEST_CASE("expired tokens of both kinds cause no error, and a watch continues" * no_etcd) {
  TempDir dir;
  const Certificates certs(dir);
  certs.openssl({"genrsa", "-out", certs.file("token.key"), "2048"});
  certs.openssl(
      {"rsa", "-in", certs.file("token.key"), "-pubout", "-out", certs.file("token.pub")});
  std::vector<std::string> kind;
  SUBCASE("signed ones, which live a second whatever is done with them") {
    kind = {"--auth-token",
            fmt::format("jwt,pub-key={},priv-key={},sign-method=RS256,ttl=1s",
                        certs.file("token.pub"),
                        certs.file("token.key"))};
  }
  SUBCASE("simple ones, which die of a second without use") {
    kind = {"--auth-token-ttl", "1"};
  }
  EtcdCluster etcd(1, kind);
  EtcdWorld w;
  w.enable_authentication(etcd[0].url());
  auto& store = w.store(etcd.urls(), as_root());
  work_for(w, store, 3500ms);
  // Make no call until the token has expired. Only the watch stays open.
  const dcs::Index seen{index_of(w.read(store))};
  CHECK(w.changed(store, seen, 3s).error().is(errc::timed_out));
  work_for(w, store, 500ms);
  CHECK(w.log.find("secret") == std::string::npos);
}

TEST_CASE("after a change of the password there is one clear refusal" * no_etcd) {
  EtcdCluster etcd;
  EtcdWorld w;
  const auto url = etcd[0].url();
  w.enable_authentication(url);
  auto& store = w.store(etcd.urls(), as_root());
  REQUIRE(w.renew(store, 30s).has_value());
  w.call(url,
         "/v3/auth/user/changepw",
         R"({"name":"root","password":"other"})",
         "POST",
         w.log_in(url, "root", "secret"));
  // Check a read, because etcd before 3.4.42 renews leases without authentication.
  const auto read = w.read(store, 30s);
  REQUIRE(read.has_error());
  CHECK_MESSAGE(read.error().is(errc::denied), read.error().text());
  CHECK_MESSAGE(read.error().detail().find("check user and password") != std::string::npos,
                read.error().text());
  // The store must report the refusal immediately, and not try again until the deadline.
  const auto began = w.clock.now();
  const auto put = w.put(store, "config", "x", 30s);
  CHECK(put.error().is(errc::denied));
  CHECK(w.changed(store, dcs::Index{1}, 30s).error().is(errc::denied));
  CHECK(w.clock.now() - began < 15s);
  auto& right = w.store(etcd.urls(), as_root("other"));
  CHECK(w.renew(right, 30s).has_value());
}

// etcd renews a lease without checking the user's rights. So this client could keep the lock from all
// others, although it can no longer prove its renewals.
TEST_CASE("a client that has lost its right to write does not keep the lock" * no_etcd) {
  EtcdCluster etcd;
  EtcdWorld w;
  const auto url = etcd[0].url();
  const auto allow = [&](const std::string& what, const std::string& token = {}) {
    auto range = json::Value::object();
    range.set("permType", what)
        .set("key", base64("/service/"))
        .set("range_end", base64("/service0"));
    const auto grant = json::Value::object().set("name", "n1").set("perm", range);
    w.call(url, "/v3/auth/role/grant", json::dump(grant), "POST", token);
  };
  w.call(url, "/v3/auth/role/add", R"({"name":"n1"})");
  allow("READWRITE");
  w.call(url, "/v3/auth/user/add", R"({"name":"n1","password":"secret"})");
  w.call(url, "/v3/auth/user/grant", R"({"user":"n1","role":"n1"})");
  w.enable_authentication(url);
  etcd::Options options = as_root();
  options.username = "n1";
  auto& holder = w.store(etcd.urls(), options);
  auto& other = w.store(etcd.urls(), as_root());
  const auto take = [&](dcs::Store& store) {
    dcs::Transaction change;
    change.require("leader", dcs::Condition::absent());
    change.put("leader", "x", dcs::Binding::session);
    return run(w.io, store.commit(std::move(change), w.in(30s)));
  };
  REQUIRE(w.renew(holder, 2s).has_value());
  REQUIRE(take(holder).has_value());
  allow("READ", w.log_in(url, "root", "secret"));
  CHECK(w.renew(holder, 2s).error().is(errc::denied));
  const bool free = wait_until(
      [&] {
        CHECK(w.renew(holder, 2s).has_error());
        REQUIRE(w.renew(other, 60s).has_value());
        return take(other).has_value();
      },
      20s);
  CHECK(free);
}

TEST_CASE("authentication can be switched on and off while a client with a password runs" *
          no_etcd) {
  EtcdCluster etcd;
  EtcdWorld w;
  const auto url = etcd[0].url();
  auto& store = w.store(etcd.urls(), as_root());
  auto& idle = w.store(etcd.urls(), as_root());
  work_for(w, store, 200ms);  // authentication is still off
  REQUIRE(w.read(idle).has_value());
  w.enable_authentication(url);
  // Both clients notice that authentication is on now: `idle` when it opens a watch, and `store`
  // when it makes a call.
  const auto watched = w.changed(idle, dcs::Index{index_of(w.read(store))}, 3s);
  CHECK_MESSAGE(watched.error().is(errc::timed_out), watched.error().text());
  CHECK_MESSAGE(watched.error().detail().find("no watch") == std::string::npos,
                watched.error().text());
  work_for(w, store, 200ms);
  w.call(url, "/v3/auth/disable", "{}", "POST", w.log_in(url, "root", "secret"));
  work_for(w, store, 200ms);
  work_for(w, idle, 200ms);
}

TEST_CASE("TLS with client certificates" * no_etcd) {
  TempDir dir;
  const Certificates certs(dir);
  // This certificate expires in the second in which it is signed. openssl 3.5 refuses an earlier
  // end.
  certs.signed_by_ca(
      "late", "subjectAltName=IP:127.0.0.1\nextendedKeyUsage=serverAuth,clientAuth\n", "0");
  const auto member = [&](const std::string& certificate) {
    return std::make_unique<EtcdMember>(dir,
                                        certificate,
                                        free_port(),
                                        free_port(),
                                        "",
                                        std::vector<std::string>{"--client-cert-auth",
                                                                 "--trusted-ca-file",
                                                                 certs.file("ca.crt"),
                                                                 "--cert-file",
                                                                 certs.file(certificate + ".crt"),
                                                                 "--key-file",
                                                                 certs.file(certificate + ".key")},
                                        "https");
  };
  const auto etcd = member("server");
  const auto elsewhere = member("elsewhere");
  const auto late = member("late");
  REQUIRE(etcd->wait_ready());
  REQUIRE(elsewhere->wait_ready());
  REQUIRE(late->wait_ready());
  EtcdWorld w;
  const auto store =
      [&](const std::string& ca, const std::string& client, const EtcdMember& at) -> dcs::Store& {
    etcd::Options options;
    options.tls.ca_file = certs.file(ca + ".crt");
    if (!client.empty()) {
      options.tls.cert_file = certs.file(client + ".crt");
      options.tls.key_file = certs.file(client + ".key");
    }
    return w.store(std::vector<net::Url>(1, at.url()), options);
  };
  auto& good = store("ca", "client", *etcd);
  const auto written = w.put(good, "config", "1");
  REQUIRE_MESSAGE(written.has_value(), written.error().text());
  const dcs::Index seen{index_of(w.read(good))};
  CHECK(w.changed(good, seen, 50ms).error().is(errc::timed_out));
  REQUIRE(w.put(good, "config", "2").has_value());
  CHECK(w.changed(good, seen, 30s).has_value());

  const auto no_certificate = w.read(store("ca", "", *etcd), 10s);
  CHECK_MESSAGE(no_certificate.error().is(errc::denied), no_certificate.error().text());
  const auto untrusted = w.read(store("other-ca", "client", *etcd), 2500ms);
  CHECK_MESSAGE(untrusted.error().is(errc::unavailable), untrusted.error().text());
  CHECK((reason_of_store(untrusted.error()) == Reason::store_tls));
  CHECK((reason_of_store(no_certificate.error()) == Reason::store_denied));
  CHECK(untrusted.error().detail().find("certificate verify failed") != std::string::npos);
  CHECK_MESSAGE(untrusted.error().detail().find("unable to get local issuer certificate") !=
                    std::string::npos,
                untrusted.error().text());
  const auto wrong_host = w.put(store("ca", "client", *elsewhere), "config", "x", 2500ms);
  CHECK_MESSAGE(wrong_host.error().is(errc::unavailable), wrong_host.error().text());
  CHECK_MESSAGE(wrong_host.error().detail().find("is not for 127.0.0.1") != std::string::npos,
                wrong_host.error().text());
  const auto no_file = w.read(store("missing", "client", *etcd), 2500ms);
  CHECK(no_file.error().detail().find("missing.crt") != std::string::npos);

  // First the server has an expired certificate, then the client.
  const auto says = [](const Error& error, std::string_view text) {
    CHECK_MESSAGE(error.detail().find(text) != std::string::npos, error.text());
  };
  const auto expired = w.read(store("ca", "client", *late), 2500ms);
  REQUIRE(expired.has_error());
  CHECK_MESSAGE(expired.error().is(errc::unavailable), expired.error().text());
  says(expired.error(), "certificate has expired");
  const auto ours = w.read(store("ca", "late", *etcd), 10s);
  REQUIRE(ours.has_error());
  CHECK_MESSAGE(ours.error().is(errc::denied), ours.error().text());

  // Test the two wrong schemes: http for a port with TLS, and https for a port without it.
  const auto plain = w.put(w.store(std::vector<net::Url>(1, net::Url("127.0.0.1", etcd->port()))),
                           "config",
                           "x",
                           2500ms);
  REQUIRE(plain.has_error());
  CHECK_MESSAGE(plain.error().is(errc::unavailable), plain.error().text());
  says(plain.error(), "begins with https");
  EtcdCluster without;
  etcd::Options tls;
  tls.tls.ca_file = certs.file("ca.crt");
  const auto secure =
      w.put(w.store(std::vector<net::Url>(1, net::Url("127.0.0.1", without[0].port(), true)), tls),
            "config",
            "x",
            2500ms);
  REQUIRE(secure.has_error());
  CHECK_MESSAGE(secure.error().is(errc::unavailable), secure.error().text());
  says(secure.error(), "begins with http");
}

// A server without TLS either closes or resets the connection during the handshake. The client must
// give the same advice in both cases.
TEST_CASE("a handshake that the server ends brings advice about the address") {
  for (const bool reset : {false, true}) {
    CAPTURE(reset);
    EtcdWorld w;
    using tcp = boost::asio::ip::tcp;
    tcp::acceptor server(w.io, tcp::endpoint(boost::asio::ip::address_v4::loopback(), 0));
    std::function<void()> accept = [&] {
      server.async_accept([&](auto failed, tcp::socket socket) {
        if (failed) return;
        if (reset) socket.set_option(boost::asio::socket_base::linger(true, 0));
        const auto link = std::make_shared<tcp::socket>(std::move(socket));
        const auto greeting = std::make_shared<std::string>(4096, ' ');
        link->async_read_some(boost::asio::buffer(*greeting),
                              [link, greeting](auto, std::size_t) {});
        accept();
      });
    };
    accept();
    const net::Url url("127.0.0.1", server.local_endpoint().port(), true);
    const auto refused = w.read(w.store(std::vector<net::Url>(1, url)), 500ms);
    REQUIRE(refused.has_error());
    CHECK(refused.error().is(errc::unavailable));
    CHECK_MESSAGE(
        refused.error().detail().find("its address begins with http://") != std::string::npos,
        refused.error().text());
  }
}

// In Patroni's configuration, the section `etcd` means API v2 of etcd. libspilo uses API v3, where
// such a cluster is not visible. If it took the store for an empty one, it would start a second
// leader.
TEST_CASE("a cluster in API v2 is not mistaken for an empty store" * no_etcd) {
  EtcdWorld w;
  etcd::Options options;
  options.refuse_v2_cluster = true;
  {
    EtcdCluster without_v2(1, {"--enable-v2=false"});
    CHECK(w.read(w.store(without_v2.urls(), options)).has_value());
  }
  EtcdCluster etcd(1, {"--enable-v2=true"});
  CHECK(w.read(w.store(etcd.urls(), options)).has_value());
  w.call(etcd[0].url(), "/v2/keys/service/batman/initialize?value=7268616322854375442", "", "PUT");
  auto& second = w.store(etcd.urls(), options);
  const auto refused = w.read(second);
  REQUIRE(refused.has_error());
  CHECK(refused.error().is(errc::unsupported));
  CHECK(refused.error().detail().find("rename the section `etcd` to `etcd3`") != std::string::npos);
  CHECK(w.renew(second, 10s).has_error());
  CHECK(w.put(second, "initialize", "").has_error());
  // If the configuration has the section `etcd3`, keys in API v2 do not matter.
  auto& third = w.store(etcd.urls());
  CHECK(w.read(third).has_value());
  // If the cluster also exists in API v3, old keys in API v2 are harmless. They only matter if a
  // member still keeps its key in API v2 alive.
  REQUIRE(w.put(third, "initialize", "7268616322854375442").has_value());
  w.call(etcd[0].url(), "/v2/keys/service/batman/members/n1?value=x&ttl=600", "", "PUT");
  CHECK(w.read(second).error().is(errc::unsupported));
  w.call(etcd[0].url(), "/v2/keys/service/batman/members/n1", "", "DELETE");
  CHECK(w.read(second).has_value());
}

TEST_CASE("a member without API v2 does not prove that API v2 has no cluster") {
  EtcdWorld w;
  FakeEtcd off{w.io};
  FakeEtcd on{w.io};
  off.on_request = [&](const std::string& line) {
    off.status = line.find("/v2/") != std::string::npos ? 404 : 200;
  };
  for (const std::uint64_t seed : {1u, 2u, 3u, 4u}) {  // each server is the first for some seed
    etcd::Options options;
    options.refuse_v2_cluster = true;
    options.seed = seed;
    const auto refused = w.read(w.store({off.url(), on.url()}, options), 5s);
    REQUIRE(refused.has_error());
    CHECK_MESSAGE(refused.error().is(errc::unsupported), refused.error().text());
  }
}
