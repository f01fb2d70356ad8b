// Tests the threads that watches share, and the queue for event loops.
#include <poll.h>

#include <atomic>
#include <future>

#include "journal.hpp"
#include "support/fleet.hpp"

using namespace spilo;
using namespace spilo::test;

namespace {

struct SmallFleet {
  TempDir dir;
  Fleet fleet{"sqlite://" + dir / "store.db", 0};

  SmallFleet() {
    for (const int cluster : {0, 1}) fleet.put(cluster, "initialize", "1");
  }
};

bool is_readable(const Client::Changes& changes, TimeLimit limit = {}) {
  pollfd one{changes.descriptor(), POLLIN, 0};
  return ::poll(&one, 1, static_cast<int>(limit.count())) == 1;
}

}  // namespace

TEST_CASE_FIXTURE(SmallFleet,
                  "watch: blocked callbacks stall no other watch, and their threads end") {
  const int threads = own_status("Threads:");
  std::atomic<int> blocked = 0;
  std::vector<Client::Watch> slow;
  std::promise<void> release;
  const auto block = [&, released = release.get_future().share()](const auto&) {
    ++blocked;
    released.wait();
  };
  for (int i = 0; i < 12; ++i) slow.push_back(must(fleet.client(0).watch(block)));
  CHECK(wait_until([&] { return blocked == 12; }, generous));

  const FleetWatch watch(fleet, 0, 1);
  fleet.set_leader(0, "n2");
  CHECK(wait_until([&] { return watch.shows(0, "n2"); }, generous));
  CHECK(blocked == 12);  // the calls of one watch do not overlap

  release.set_value();
  CHECK(
      wait_until([&] { return blocked == 24 && own_status("Threads:") <= threads + 3; }, generous));
}

TEST_CASE_FIXTURE(SmallFleet, "watch: two callbacks can end each other's watch") {
  std::atomic<int> ready = 0;
  std::atomic<int> done = 0;
  Client::Watch watches[2];
  for (const int i : {0, 1})
    watches[i] = must(fleet.client(i).watch([&, i](const auto&) {
      ++ready;
      wait_until([&] { return ready == 3; }, generous);
      watches[1 - i] = {};
      ++done;
    }));
  ++ready;
  CHECK(wait_until([&] { return done == 2; }, generous));
}

TEST_CASE_FIXTURE(SmallFleet, "watch: threads can start and end watches at the same time") {
  const auto churn = [&] {
    for (int i = 0; i < 20; ++i) {
      const FleetWatch watch(fleet, 0, 2);
      if (i % 2 == 0 && !wait_until([&] { return watch.count("") == 2; }, generous)) return false;
    }
    return true;
  };
  auto other = std::async(std::launch::async, churn);
  CHECK(churn());
  CHECK(other.get());
}

TEST_CASE_FIXTURE(SmallFleet, "watch: the descriptor of a queue is readable while a change waits") {
  const auto changes = must(Client::Changes::open());
  CHECK_FALSE(changes.next());
  const auto all = fleet.client(0).for_cluster(Client::any_cluster);
  CHECK(fails(all.watch_into(changes), Code::invalid_argument, "for_cluster()"));

  auto watch = must(fleet.client(0).watch_into(changes, 7));
  REQUIRE(is_readable(changes, generous));
  CHECK(changes.next().value().tag == 7);
  CHECK_FALSE(is_readable(changes));

  const auto absent = must(fleet.client(5).watch_into(changes));
  REQUIRE(is_readable(changes, generous));
  CHECK(fails(changes.next().value().state, Code::not_found));

  fleet.set_leader(0, "n2");
  REQUIRE(is_readable(changes, generous));
  CHECK(changes.next().value().state->leader == "n2");

  fleet.set_leader(0, "n3");
  REQUIRE(is_readable(changes, generous));
  watch = {};
  CHECK_FALSE(is_readable(changes));
  CHECK_FALSE(changes.next());
}
