// Tests LeaderElection on a SQLite file, and with it the threads of the front door.
#include <atomic>
#include <csignal>
#include <fstream>
#include <future>
#include <latch>
#include <optional>

#include "journal.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;
using Event = LeaderElection::Event;

namespace {

struct Participants {
  LeaderElection open(const std::string& name, TimeLimit ttl = 600s) const {
    return must(LeaderElection::open("sqlite://" + dir / "store.db", "jobs", name, ttl));
  }
  TempDir dir;
};

LeaderElection::OnEvent into(Journal& journal) {
  return [&journal](Event event, std::uint64_t) {
    if (event != Event::at_risk) journal.add(event == Event::acquired ? "acquired" : "lost");
  };
}

}  // namespace

// The lease is longer than the generous, so each handover must have released the lock.
TEST_CASE_FIXTURE(Participants, "election: resign, stop and destruction hand the lock over") {
  Journal of_a;
  Journal of_b;
  auto a = open("a");
  auto b = open("b");
  CHECK(must(a.leader(generous)).empty());
  must(a.start(into(of_a)));
  const auto first = must(a.wait_for_lock(TimeLimit::max()));
  CHECK(a.token() == first);
  CHECK(a.time_left() > 0ms);
  must(b.start(into(of_b)));
  CHECK(must(b.leader(generous)) == "a");
  CHECK(wait_until([&] { return b.wait_for_lock(-1ms).error().message == "a holds the lock"; },
                   generous));
  CHECK(b.token() == 0);
  CHECK(b.time_left() == 0ms);

  must(a.resign(generous));
  CHECK(a.token() == 0);
  const auto second = must(b.wait_for_lock(generous));
  CHECK(second > first);
  CHECK(of_a.await("acquired lost") == "acquired lost");

  std::optional c = open("c");
  must(c->start());
  must(b.stop(generous));
  CHECK(of_b.text() == "acquired lost");
  CHECK(fails(b.wait_for_lock(generous), Code::cancelled));
  CHECK(must(c->wait_for_lock(generous)) > second);
  c.reset();
  CHECK(wait_until([&] { return must(a.leader(generous)).empty(); }, generous));
}

TEST_CASE_FIXTURE(Participants, "election: a hold ends before the lock is given up") {
  auto other = open("b");
  for (const std::string how : {"resign", "stop", "destruction"}) {
    CAPTURE(how);
    std::optional a = open("a");
    must(a->start());
    const auto hold = must(a->hold(generous));
    CHECK(hold.token == a->token());
    CHECK(must(a->hold(generous)).ended == hold.ended);
    CHECK_FALSE(hold.ended.stop_requested());

    std::string holder;
    const std::stop_callback note(hold.ended, [&] { holder = *other.leader(generous); });
    if (how == "resign") must(a->resign(generous));
    if (how == "stop") must(a->stop(generous));
    a.reset();
    CHECK(holder == "a");
  }
}

TEST_CASE_FIXTURE(Participants, "election: no hold begins during a resignation") {
  auto a = open("a", 4s);
  must(a.start());
  const auto hold = must(a.hold(generous));
  bool refused = false;
  const std::stop_callback again(hold.ended, [&] { refused = !a.hold(0ms); });
  must(a.resign(generous));
  CHECK(refused);
  CHECK(must(a.hold(generous)).token > hold.token);
}

TEST_CASE_FIXTURE(Participants, "election: each change of the holder is reported") {
  Journal of_b;
  auto a = open("a");
  must(a.start());
  must(a.wait_for_lock(generous));
  CHECK(fails(a.on_leader({}), Code::conflict, "before"));

  auto b = open("b");
  must(b.on_leader([&](const std::string& leader) { of_b.add("<" + leader + ">"); }));
  must(b.start(into(of_b)));
  CHECK(of_b.await("<a>") == "<a>");

  must(a.stop(generous));
  must(b.wait_for_lock(generous));
  must(b.stop(generous));
  CHECK(of_b.text() == "<a> <> acquired <b> lost <>");
}

TEST_CASE_FIXTURE(Participants, "election: a cancellation ends only the calls of one handle") {
  auto a = open("a");
  must(a.start());
  must(a.wait_for_lock(generous));
  auto b = open("b");
  must(b.start());

  auto caller = b.clone();
  auto waiting = std::async(std::launch::async, [&] { return caller.wait_for_lock(2 * generous); });
  CHECK(must(b.leader(generous)) == "a");
  caller.cancel();
  CHECK(waiting.wait_for(generous) == std::future_status::ready);
  CHECK(fails(waiting.get(), Code::cancelled));
  CHECK(fails(caller.leader(generous), Code::cancelled));
  CHECK(fails(caller.stop(generous), Code::cancelled));

  a.cancel();
  CHECK(fails(a.resign(generous), Code::cancelled));
  CHECK(a.token() != 0);
  caller = a.clone();
  must(caller.resign(generous));
  must(b.wait_for_lock(generous));
}

TEST_CASE_FIXTURE(Participants, "election: a namesake does not release the holder's lock") {
  auto holder = open("a");
  must(holder.start());
  const auto token = must(holder.wait_for_lock(generous));
  auto namesake = open("a");
  must(namesake.start());
  must(namesake.resign(generous));
  must(namesake.stop(generous));
  CHECK(must(holder.leader(generous)) == "a");
  CHECK(holder.token() == token);
}

TEST_CASE_FIXTURE(Participants, "election: a callback that blocks delays no renewal") {
  std::latch release(1);
  auto a = open("a", 4s);
  must(a.start([&](Event, std::uint64_t) { release.wait(); }));
  const auto [token, ended] = must(a.hold(generous));
  const auto two_leases_later = std::chrono::steady_clock::now() + 8s;
  wait_until(
      [&] { return a.token() != token || std::chrono::steady_clock::now() > two_leases_later; },
      generous);
  CHECK(a.token() == token);
  CHECK_FALSE(ended.stop_requested());
  release.count_down();
}

TEST_CASE_FIXTURE(Participants, "election: a callback can call the election, and destroy it") {
  Journal journal;
  std::latch started(1);
  std::optional a = open("a");
  must(a->start([&](Event, std::uint64_t token) {
    started.wait();
    journal.add(*a->leader(generous));
    journal.add(*a->wait_for_lock(generous) == token ? "held" : "not held");
    journal.add(a->stop(generous) ? "stopped" : "not stopped");
    a.reset();
    journal.add("destroyed");
  }));
  started.count_down();
  CHECK(journal.await("a held stopped destroyed") == "a held stopped destroyed");
}

TEST_CASE_FIXTURE(Participants, "election: the destructor waits for the callback that runs") {
  Journal journal;
  auto other = open("b");
  {
    auto a = open("a");
    must(a.start([&](Event, std::uint64_t) {
      journal.add("begun");
      // The destructor releases the lock first.
      wait_until([&] { return other.leader(generous)->empty(); }, generous);
      journal.add(a.wait_for_lock(generous).error().code == Code::cancelled ? "cancelled" : "?");
    }));
    REQUIRE(journal.await("begun") == "begun");
  }
  CHECK(journal.text() == "begun cancelled");
}

TEST_CASE_FIXTURE(Participants, "election: two callbacks can destroy each other's election") {
  Journal journal;
  std::latch all(3);
  std::optional a = open("a");
  std::optional b = must(LeaderElection::open("sqlite://" + dir / "other.db", "jobs", "b"));
  const auto destroy = [&](std::optional<LeaderElection>& other) {
    return [&, other = &other](Event, std::uint64_t) {
      all.arrive_and_wait();
      other->reset();
      journal.add("done");
    };
  };
  must(a->start(destroy(b)));
  must(b->start(destroy(a)));
  all.count_down();
  CHECK(journal.await("done done") == "done done");
}

TEST_CASE_FIXTURE(Participants, "election: several threads call at once") {
  auto a = open("a");
  std::atomic<int> starts = 0;
  std::vector<std::future<bool>> callers;
  for (int i = 0; i < 4; ++i)
    callers.push_back(std::async(std::launch::async, [&] {
      if (a.start()) ++starts;
      bool right = *a.wait_for_lock(generous) == a.token();
      for (int round = 0; round < 20; ++round) right = right && *a.leader(generous) == "a";
      return right;
    }));
  for (auto& caller : callers) CHECK(caller.get());
  CHECK(starts == 1);
}

TEST_CASE_FIXTURE(Participants, "election: only a callback has the program's signal mask") {
  const auto block = [](int number) {
    sigset_t one;
    ::sigemptyset(&one);
    ::sigaddset(&one, number);
    ::pthread_sigmask(SIG_BLOCK, &one, nullptr);
    return one;
  };
  Journal journal;
  auto a = open("a");
  const auto early = block(SIGUSR1);
  must(a.start([&](Event, std::uint64_t) {
    sigset_t mask;
    ::pthread_sigmask(SIG_BLOCK, nullptr, &mask);
    const bool usual = ::sigismember(&mask, SIGUSR1) == 1 && ::sigismember(&mask, SIGTERM) == 0;
    journal.add(usual ? "usual" : "other");
  }));
  must(a.wait_for_lock(generous));
  must(a.stop(generous));
  CHECK(journal.text() == "usual usual");

  // A thread of the election that accepted this signal would end the process.
  const auto late = block(SIGUSR2);
  ::kill(::getpid(), SIGUSR2);
  CHECK(::sigwaitinfo(&late, nullptr) == SIGUSR2);
  for (const auto& one : {early, late}) ::pthread_sigmask(SIG_UNBLOCK, &one, nullptr);
}

TEST_CASE_FIXTURE(Participants, "election: a file can name the store") {
  std::ofstream(dir / "store.yml") << "sqlite: {path: " << dir / "store.db" << "}\n";
  auto a = must(LeaderElection::open(dir / "store.yml", "jobs", "a"));
  must(a.start());
  must(a.wait_for_lock(generous));
  CHECK(must(open("b").leader(generous)) == "a");
}

TEST_CASE_FIXTURE(Participants, "election: mistakes get an error") {
  const auto url = "sqlite://" + dir / "store.db";
  const auto wrong = Code::invalid_argument;
  CHECK(fails(LeaderElection::open("etcd3://127.0.0.1:" + std::to_string(free_port()), "jobs", "a"),
              Code::unsupported,
              "add spilo::etcd"));
  CHECK(fails(LeaderElection::open("redis://x", "jobs", "a"), wrong, "the scheme must be"));
  CHECK(fails(LeaderElection::open("", "jobs", "a"), Code::not_found, "nor a URL"));
  CHECK(fails(LeaderElection::open(url, "a/b", "a"), wrong, "slash"));
  CHECK(fails(LeaderElection::open(url, "jobs", ""), wrong, "needs a name"));
  CHECK(fails(LeaderElection::open(url, "jobs", "a", -1s), wrong, "ttl"));

  auto a = open("a");
  CHECK(fails(a.wait_for_lock(generous), wrong, "start()"));
  auto moved = std::move(a);
  CHECK(fails(a.start(), Code::cancelled));  // NOLINT(bugprone-use-after-move)
  CHECK(a.token() == 0);
  must(moved.stop(generous));
  CHECK(fails(moved.start(), Code::conflict));

  std::ofstream(dir / "text") << std::string(4096, 'x');
  auto away = must(LeaderElection::open("sqlite://" + dir / "text", "jobs", "a"));
  must(away.start());
  CHECK_FALSE(away.leader(1s));
  CHECK(fails(away.wait_for_lock(0ms), Code::timed_out, "no lock: "));
}
