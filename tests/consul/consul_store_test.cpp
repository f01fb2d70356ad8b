// Tests with one real Consul server: the minimum of the ttl, lock-delay, sessions that an operator
// ends, keys of foreign sessions, lost answers, and a store that was wiped.
#include <doctest/doctest.h>

#include <filesystem>

#include "consul/consul_world.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;

namespace {

dcs::Index index_of(const Result<dcs::Snapshot>& snapshot) {
  REQUIRE_MESSAGE(snapshot.has_value(), snapshot.error().text());
  return snapshot->index();
}
}  // namespace

TEST_CASE("a ttl below the server's minimum becomes the minimum, with one warning" * no_consul) {
  ConsulCluster consul(1, "10s");
  ConsulWorld w;
  auto& store = w.store(consul.urls());
  const auto before = w.clock.now();
  const auto lease = w.renew(store, 3s);
  REQUIRE_MESSAGE(lease.has_value(), lease.error().text());
  CHECK(lease->valid_until >= before + 10s);
  CHECK(lease->valid_until <= w.clock.now() + 10s);
  CHECK(store.limits().session_ttl_min == 10s);
  CHECK(w.log.find("sessions have a ttl of 10s instead of 3s, because the servers refuse less "
                   "(session_ttl_min). The keys of a dead node are free after 10s to 20s") !=
        std::string::npos);
  // The client now knows the minimum ttl of the server, and uses this ttl for the next session
  // without another warning.
  w.log.clear();
  REQUIRE(run(w.io, store.end_session(w.in(30s))).has_value());
  REQUIRE(w.renew(store, 3s).has_value());
  CHECK(w.log.empty());
  CHECK(w.renew(store, 25h).error().is(errc::invalid_argument));
}

TEST_CASE(
    "if a session is ended by hand, the waiter wakes up, renew() reports it once, and then opens a "
    "new session" *
    no_consul) {
  ConsulCluster consul;
  ConsulWorld w;
  auto& store = w.store(consul.urls());
  const auto lease = w.renew(store, 60s);
  REQUIRE(lease.has_value());
  REQUIRE(w.take(store, "n1").has_value());
  const auto seen = index_of(w.read(store));
  const auto waiter = w.wait(store, seen, 20s);
  consul_call(consul[0], "PUT", "/v1/session/destroy/" + lease->session.str());
  REQUIRE(w.ends(waiter, 30s));
  CHECK(waiter->result.has_value());
  CHECK(w.read(store)->find("leader") == nullptr);
  CHECK(w.put(store, "leader", "n1", 30s, dcs::Binding::session).error().is(errc::session_lost));
  CHECK(w.renew(store, 60s).error().is(errc::session_lost));
  const auto next = w.renew(store, 60s);
  REQUIRE(next.has_value());
  CHECK(next->session != lease->session);
  CHECK(w.take(store, "n1").has_value());
}

TEST_CASE("a late renewal can still keep the session; an early one costs one call" * no_consul) {
  ConsulCluster consul;
  ConsulWorld w;
  FlakyProxy proxy(w.io, consul[0].port());
  auto& store = w.store(std::vector<net::Url>(1, net::Url("127.0.0.1", proxy.port())));
  const auto first = w.renew(store, 4s);
  REQUIRE(first.has_value());
  REQUIRE(w.take(store, "n1").has_value());
  const auto before = proxy.requests();
  const auto second = w.renew(store, 4s);
  REQUIRE(second.has_value());
  CHECK(proxy.requests() == before + 1);
  // Consul keeps a session for up to two ttls, but our lease ends after one. So a renewal still
  // finds the session, although the lease has ended.
  run_until(w.io, [&] { return w.clock.now() > second->valid_until + 400ms; }, 30s);
  const auto late = w.renew(store, 4s);
  REQUIRE_MESSAGE(late.has_value(), late.error().text());
  CHECK(late->session == first->session);
  CHECK(late->valid_until > w.clock.now());
  CHECK(proxy.requests() == before + 5);  // the leader, the renewal, the session, the leader again
  CHECK(w.read(store)->find("leader")->owner == first->session);
}

// Otherwise a client that hears too little in time would keep its lock from all others for ever.
TEST_CASE("a late renewal is sent only if its checks can be answered in time" * no_consul) {
  ConsulCluster consul;
  ConsulWorld w;
  FlakyProxy proxy(w.io, consul[0].port());
  auto& store = w.store(std::vector<net::Url>(1, net::Url("127.0.0.1", proxy.port())));
  auto& other = w.store(consul.urls());
  const auto lease = w.renew(store, 2s);
  REQUIRE(lease.has_value());
  REQUIRE(w.take(store, "n1").has_value());
  run_until(w.io, [&] { return w.clock.now() > lease->valid_until; }, 30s);
  proxy.delay_answers(300ms);
  const auto limit = w.in(30s);
  while (w.read(other)->find("leader") != nullptr) {
    REQUIRE(w.clock.now() < limit);
    CHECK(w.renew(store, 2s, 1s).has_error());
  }
}

TEST_CASE("a write waits for a foreign lock-delay within its deadline; our own sessions have none" *
          no_consul) {
  ConsulCluster consul;
  ConsulWorld w;
  auto& store = w.store(consul.urls());
  REQUIRE(w.renew(store, 60s).has_value());
  const auto foreign = foreign_session(consul[0], "5s");
  consul_call(consul[0], "PUT", "/v1/kv/service/batman/leader?acquire=" + foreign, "other");
  consul_call(consul[0], "PUT", "/v1/session/destroy/" + foreign);
  const auto began = w.clock.now();
  const auto early = w.take(store, "n1", 2s);
  REQUIRE(early.has_error());
  // The store tries several times, and the last attempt can still be without an answer at the
  // deadline. Then the outcome is unknown.
  CHECK_MESSAGE((early.error().is(errc::unavailable) || early.error().is(errc::ambiguous)),
                early.error().text());
  CHECK((early.error().detail() + w.log).find("lock delay") != std::string::npos);
  const auto taken = w.take(store, "n1");
  REQUIRE_MESSAGE(taken.has_value(), taken.error().text());
  CHECK(w.clock.now() - began >= 4500ms);

  auto& rival = w.store(consul.urls());
  REQUIRE(w.renew(rival, 60s).has_value());
  CHECK(w.take(rival, "n2").error().is(errc::conflict));
  REQUIRE(run(w.io, store.end_session(w.in(30s))).has_value());
  CHECK(w.take(rival, "n2", 5s).has_value());
}

TEST_CASE(
    "keys that another session holds can be bound and unbound, whether they were seen or not" *
    no_consul) {
  ConsulCluster consul;
  ConsulWorld w;
  auto& store = w.store(consul.urls());
  const auto lease = w.renew(store, 60s);
  REQUIRE(lease.has_value());
  const auto foreign = foreign_session(consul[0], "0s");
  const auto hold = [&](const std::string& key) {
    consul_call(consul[0], "PUT", "/v1/kv/service/batman/" + key + "?acquire=" + foreign, "theirs");
  };
  const auto entry = [&](const std::string& key) {
    const auto snapshot = w.read(store);
    REQUIRE(snapshot.has_value());
    REQUIRE(snapshot->find(key) != nullptr);
    return *snapshot->find(key);
  };
  for (const bool seen : {true, false}) {
    CAPTURE(seen);
    for (const auto* key : {"members/n1", "status"}) {
      consul_call(consul[0], "DELETE", std::string("/v1/kv/service/batman/") + key);
      // The store has read that the key is absent, but then a foreign session takes the key.
      if (!seen) REQUIRE(w.read(store).has_value());
      hold(key);
      if (seen) CHECK(entry(key).owner == SessionId(foreign));
    }
    const auto member = w.put(store, "members/n1", "ours", 30s, dcs::Binding::session);
    REQUIRE_MESSAGE(member.has_value(), member.error().text());
    CHECK(entry("members/n1").owner == lease->session);
    CHECK(entry("members/n1").version == member->version_of("members/n1"));
    if (!seen) {
      consul_call(consul[0], "DELETE", "/v1/kv/service/batman/status");
      REQUIRE(w.put(store, "status", "free").has_value());
      hold("status");
    }
    const auto status = w.put(store, "status", "ours");
    REQUIRE_MESSAGE(status.has_value(), status.error().text());
    CHECK(entry("status").owner.empty());
    CHECK(entry("status").value == "ours");
    CHECK(entry("status").version == status->version_of("status"));
  }
  // If the commit requires a version of the key, only this version counts. It does not matter that
  // a foreign session owns the key.
  hold("sync");
  const auto at = entry("sync").version;
  dcs::Transaction wrong;
  wrong.require("sync", dcs::Condition::at(dcs::Version{at.era, at.count + 1})).put("sync", "x");
  CHECK(run(w.io, store.commit(std::move(wrong), w.in(30s))).error().is(errc::conflict));
  dcs::Transaction right;
  right.require("sync", dcs::Condition::at(at)).put("sync", "x");
  CHECK(run(w.io, store.commit(std::move(right), w.in(30s))).has_value());
  CHECK(entry("sync").owner.empty());
  consul_call(consul[0], "PUT", "/v1/session/destroy/" + foreign);
  CHECK(entry("sync").value == "x");
  CHECK(entry("members/n1").value == "ours");
}

TEST_CASE(
    "a transaction beyond Consul's limits is refused with the numbers, and nothing is written" *
    no_consul) {
  ConsulCluster consul;
  ConsulWorld w;
  auto& store = w.store(consul.urls());
  REQUIRE(w.put(store, "whole", std::string(store.limits().value_bytes_max, 'x')).has_value());
  dcs::Transaction two;
  two.put("a", std::string(300'000, 'x')).put("b", std::string(300'000, 'x'));
  const auto large = run(w.io, store.commit(std::move(two), w.in(30s)));
  CHECK(large.error().is(errc::invalid_argument));
  CHECK(large.error().detail().find("524288") != std::string::npos);
  dcs::Transaction many;
  for (int i = 0; i < 65; ++i) many.erase(std::to_string(i));
  const auto wide = run(w.io, store.commit(std::move(many), w.in(30s)));
  CHECK(wide.error().is(errc::invalid_argument));
  CHECK(wide.error().detail().find("64") != std::string::npos);
  CHECK(w.read(store)->all().size() == 1);
}

TEST_CASE(
    "without an answer, reads time out, writes are ambiguous, and the lease counts from before "
    "sending" *
    no_consul) {
  ConsulCluster consul;
  ConsulWorld w;
  FlakyProxy proxy(w.io, consul[0].port());
  auto& store = w.store(std::vector<net::Url>(1, net::Url("127.0.0.1", proxy.port())));
  REQUIRE(w.renew(store, 60s).has_value());
  REQUIRE(w.read(store).has_value());
  proxy.freeze_answers();
  CHECK(w.read(store, 1s).error().is(errc::timed_out));
  const auto lost = w.put(store, "config", "1", 1s);
  CHECK(lost.error().is(errc::ambiguous));
  CHECK(lost.error().detail().find("/v1/txn") != std::string::npos);
  const auto unrenewed = w.renew(store, 60s, 1s);
  REQUIRE(unrenewed.has_error());
  CHECK_FALSE(is_certain(unrenewed.error()));
  proxy.thaw_answers();
  proxy.pass();
  CHECK(w.read(store)->find("config")->value == "1");  // the write was done

  proxy.delay_answers(700ms);
  const auto lease = w.renew(store, 60s);
  REQUIRE_MESSAGE(lease.has_value(), lease.error().text());
  CHECK(lease->valid_until <= w.clock.now() + 60s - 700ms);
}

TEST_CASE("without a server, calls are unavailable at the deadline, and there are few attempts" *
          no_consul) {
  ConsulWorld w;
  FlakyProxy proxy(w.io, free_port());  // accepts, then closes, because no server is behind it
  auto& store = w.store(std::vector<net::Url>(1, net::Url("127.0.0.1", proxy.port())));
  const auto began = w.clock.now();
  const auto waited = w.changed(store, dcs::Index{5}, 2s);
  CHECK(waited.error().is(errc::timed_out));
  CHECK(w.clock.now() - began >= 2s);
  CHECK(w.put(store, "config", "1", 1s).error().is(errc::unavailable));  // never sent
  CHECK(w.read(store, 1s).error().is(errc::unavailable));
  const auto renewed = w.renew(store, 5s, 1s);  // the connection was closed after the request
  CHECK((renewed.error().is(errc::unavailable) || renewed.error().is(errc::ambiguous)));
  CHECK(proxy.connections() <= 60);
}

TEST_CASE("an answer that is not from Consul has no authority" * no_consul) {
  // This server answers 404 without Consul's index, as a proxy does, or a Consul agent that does
  // not know the path. Such an answer does not show that a key is absent.
  ConsulCluster consul;
  ConsulWorld w;
  consul::Options options;
  auto& store = w.store(consul.urls());
  const auto lease = w.renew(store, 60s);
  REQUIRE(lease.has_value());
  boost::asio::ip::tcp::acceptor acceptor(w.io, {boost::asio::ip::address_v4::loopback(), 0});
  auto& other =
      w.store(std::vector<net::Url>(1, net::Url("127.0.0.1", acceptor.local_endpoint().port())));
  std::string body = "HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";
  std::vector<std::shared_ptr<boost::asio::ip::tcp::socket>> sockets;
  std::array<char, 4096> ignored;
  std::function<void()> accept = [&] {
    acceptor.async_accept([&](boost::system::error_code ec, boost::asio::ip::tcp::socket socket) {
      if (ec) return;
      auto kept = std::make_shared<boost::asio::ip::tcp::socket>(std::move(socket));
      sockets.push_back(kept);
      kept->async_read_some(boost::asio::buffer(ignored),
                            [&, kept](boost::system::error_code, std::size_t) {
                              boost::asio::write(*kept, boost::asio::buffer(body));
                              kept->close();
                            });
      accept();
    });
  };
  accept();
  CHECK(w.read(other, 1s).error().is(errc::unavailable));
  CHECK(w.renew(other, 10s, 1s).error().is(errc::unavailable));
  CHECK(w.put(other, "leader", "x", 1s).error().is(errc::unavailable));
  CHECK(w.changed(other, dcs::Index{1}, 1s).error().is(errc::timed_out));
  body = "HTTP/1.1 409 Conflict\r\nContent-Length: 8\r\nConnection: close\r\n\r\nconflict";
  dcs::Transaction erase;
  erase.erase("leader");
  CHECK(run(w.io, other.commit(std::move(erase), w.in(1s))).error().is(errc::ambiguous));
  acceptor.close();
}

TEST_CASE("a restart shorter than the deadline causes no error, and no change is missed" *
          no_consul) {
  ConsulCluster consul;
  ConsulWorld w;
  auto& store = w.store(consul.urls());
  auto& writer = w.store(consul.urls());
  const auto first = w.renew(store, 60s);
  REQUIRE(first.has_value());
  REQUIRE(w.take(store, "n1").has_value());
  const auto seen = index_of(w.read(store));
  CHECK(w.changed(store, seen, 20ms).error().is(errc::timed_out));
  consul[0].process().end(SIGKILL);
  consul[0].process().start();
  const auto renewed = w.renew(store, 60s, 60s);
  REQUIRE_MESSAGE(renewed.has_value(), renewed.error().text());
  CHECK(renewed->session == first->session);
  REQUIRE(w.read(writer, 60s).has_value());
  REQUIRE(w.put(writer, "failover", "{}").has_value());
  const auto changed = w.changed(store, seen, 60s);
  REQUIRE_MESSAGE(changed.has_value(), changed.error().text());
  CHECK(w.read(store)->find("leader")->owner == first->session);
}

TEST_CASE(
    "if the store was wiped, its index starts again: the waiter notices, and the session is lost" *
    no_consul) {
  ConsulCluster consul;
  ConsulWorld w;
  auto& store = w.store(consul.urls());
  REQUIRE(w.renew(store, 60s).has_value());
  for (int i = 0; i < 30; ++i) REQUIRE(w.put(store, "config", std::to_string(i)).has_value());
  const auto seen = index_of(w.read(store));
  const auto waiter = w.wait(store, seen, 30s);
  CHECK_FALSE(w.ends(waiter, 100ms));
  consul[0].process().end(SIGKILL);
  std::filesystem::remove_all(consul[0].data());
  consul[0].process().start();
  REQUIRE(w.ends(waiter, 60s));
  REQUIRE_MESSAGE(waiter->result.has_value(), waiter->result.error().text());
  CHECK(waiter->result->value < seen.value);
  const auto empty = w.read(store, 60s);
  REQUIRE(empty.has_value());
  CHECK(empty->all().empty());
  CHECK(empty->index() < seen);
  CHECK(w.renew(store, 60s).error().is(errc::session_lost));
  CHECK(w.renew(store, 60s).has_value());
  CHECK(w.take(store, "n1").has_value());
}
