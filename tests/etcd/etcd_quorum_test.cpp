// Measures how long renewals take while the three members of an etcd cluster fail one after
// another. Prints the times.
#include <doctest/doctest.h>

#include "etcd/etcd_world.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;

namespace {

double ms(Duration time) {
  return std::chrono::duration<double, std::milli>(time).count();
}

// Renews a lease twice a second, as a node does. Each renewal has the end of the current lease as
// its deadline. Between two renewals it waits for changes.
class Keeper {
 public:
  Keeper(EtcdWorld& w, dcs::Store& store, Duration ttl) : w_(w), store_(store), ttl_(ttl) {
    const auto lease = w_.renew(store_, ttl_, 30s);
    REQUIRE_MESSAGE(lease.has_value(), lease.error().text());
    lease_ = *lease;
    const auto put = w_.put(store_, "leader", "n1", 30s, dcs::Binding::session);
    REQUIRE_MESSAGE(put.has_value(), put.error().text());
    const auto read = w_.read(store_, 30s);
    REQUIRE_MESSAGE(read.has_value(), read.error().text());
    version_ = read->find("leader")->version;
    seen_ = read->index();
  }
  // Renews until the condition holds, and then once more. Returns how long the slowest renewal
  // took.
  template <class Condition>
  Duration renew_until(const char* what, Condition condition, Duration limit = 60s) {
    Duration longest{};
    const auto began = w_.clock.now();
    for (bool last = false; !last;) {
      last = condition();
      REQUIRE(w_.clock.now() - began < limit);
      const auto sent = w_.clock.now();
      const auto renewed = run(w_.io, store_.renew(ttl_, lease_.valid_until));
      REQUIRE_MESSAGE(renewed.has_value(), what, ": ", renewed.error().text(), "\n", w_.log);
      longest = std::max(longest, w_.clock.now() - sent);
      CHECK(renewed->session == lease_.session);
      lease_ = *renewed;
      const auto changed = w_.changed(store_, seen_, 500ms);
      if (changed.has_value()) {
        const auto read = w_.read(store_, 10s);
        REQUIRE_MESSAGE(read.has_value(), read.error().text());
        CHECK(read->find("leader")->version == version_);
        seen_ = read->index();
        const auto* status = read->find("status");
        shown = status != nullptr ? status->value : "";
      }
    }
    std::printf("%-48s longest renewal %7.1f ms\n", what, ms(longest));
    return longest;
  }
  std::string shown;  // what the waiter has seen of "status"

 private:
  EtcdWorld& w_;
  dcs::Store& store_;
  Duration ttl_;
  dcs::Lease lease_;
  dcs::Version version_;
  dcs::Index seen_;
};

}  // namespace

TEST_CASE("no renewal fails and no change is missed while a quorum lives" * no_etcd) {
  EtcdCluster etcd(3);
  EtcdWorld w;
  // Only the first member is configured as an endpoint. The client must know the other members by
  // the time the first one is killed.
  auto& store = w.store(std::vector<net::Url>(1, etcd[0].url()));
  etcd::Options other;
  other.seed = 7;
  auto& writer = w.store(etcd.urls(), other);
  // This ttl is long enough for an election of several rounds on a busy machine. A renewal that
  // waits for a dead server takes a good part of the ttl, so the limits below depend on the ttl.
  constexpr Duration ttl = 20s;
  Keeper keeper(w, store, ttl);
  // The writer continues to write during the renewals. A write may fail during an election, because
  // the next one writes a greater number anyway.
  int count = 0;
  std::size_t under_way = 0;
  const auto seen_since = [&](int first) {
    return [&, first] {
      dcs::Transaction change;
      change.put("status", std::to_string(++count));
      ++under_way;
      boost::asio::co_spawn(w.io,
                            writer.commit(std::move(change), w.in(3s)),
                            [&](std::exception_ptr failure, Result<dcs::Committed>) {
                              if (failure) std::rethrow_exception(failure);
                              --under_way;
                            });
      return !keeper.shown.empty() && std::stoi(keeper.shown) >= first;
    };
  };
  const auto go_on = [&](const char* what) {
    return keeper.renew_until(what, seen_since(count + 1));
  };
  go_on("healthy");
  auto leader = leader_of(w, etcd);
  const auto follower = leader == 1 ? 2u : 1u;

  etcd[follower].process().end(SIGKILL);
  CHECK(go_on("a follower killed") < ttl / 2);
  etcd[follower].restart();

  etcd[0].process().end(SIGKILL);
  CHECK(go_on("the member that we talk to killed") < ttl);
  etcd[0].restart();

  leader = leader_of(w, etcd);
  etcd[leader].process().end(SIGKILL);
  CHECK(go_on("the leader killed") < ttl);
  etcd[leader].restart();

  leader = leader_of(w, etcd);
  etcd[leader].process().freeze();
  CHECK(go_on("the leader frozen") < ttl);
  etcd[leader].process().signal(SIGCONT);
  go_on("the old leader thawed");

  // Two of three members are frozen, so the remaining one has no quorum. The lease must survive
  // this, and the watch must work again afterwards.
  leader = leader_of(w, etcd);
  for (std::size_t i = 0; i < 3; ++i)
    if (i != leader) etcd[i].process().freeze();
  const auto cut_off = w.read(store, 1500ms);
  REQUIRE(cut_off.has_error());
  CHECK_MESSAGE((cut_off.error().is(errc::unavailable) || cut_off.error().is(errc::timed_out)),
                cut_off.error().text());
  for (std::size_t i = 0; i < 3; ++i) etcd[i].process().signal(SIGCONT);
  go_on("two of three thawed");

  // If a member comes back without its data, it is a new cluster of its own. The client must avoid
  // it.
  const auto wiped = leader_of(w, etcd) == 2 ? 1u : 2u;
  etcd[wiped].process().end(SIGKILL);
  std::filesystem::remove_all(etcd.dir() / fmt::format("m{}.etcd", wiped));
  const EtcdMember impostor(
      etcd.dir(), fmt::format("m{}", wiped), etcd[wiped].port(), free_port(), "");
  REQUIRE(impostor.wait_ready());
  go_on("a member replaced by a stranger");
  CHECK(run_until(w.io, [&] { return under_way == 0; }, 60s));
}
