// Tests watch_leader on a store file. The test itself changes the leader key.
#include <doctest/doctest.h>

#include <boost/asio/io_context.hpp>
#include <fstream>

#include "example.hpp"
#include "model/keys.hpp"
#include "spilo/runtime/system_clock.hpp"
#include "sqlite/src/sqlite_store.hpp"
#include "support/run.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;

namespace {

// Writes the leader key of the cluster "demo", as a node does.
class Leader {
 public:
  explicit Leader(const std::string& file) : clock_(io_.get_executor()) {
    sqlite::Options options;
    options.file = file;
    options.scope = Scope("demo");
    store_ = std::make_unique<sqlite::SqliteStore>(io_.get_executor(), clock_, std::move(options));
  }
  // Makes the node `name` the leader.
  void lead(const std::string& name) {
    REQUIRE(run(io_, store_->renew(60s, clock_.now() + 30s)).has_value());
    dcs::Transaction take;
    take.put(keys::initialize, "1");
    take.put(keys::leader, name, dcs::Binding::session);
    const auto done = run(io_, store_->commit(std::move(take), clock_.now() + 30s));
    REQUIRE(done.has_value());
  }
  void leave() { REQUIRE(run(io_, store_->end_session(clock_.now() + 30s)).has_value()); }
  void disturb() {
    dcs::Transaction change;
    change.put(keys::status, "{}");
    REQUIRE(run(io_, store_->commit(std::move(change), clock_.now() + 30s)).has_value());
  }

 private:
  boost::asio::io_context io_{1};
  SystemClock clock_;
  std::unique_ptr<sqlite::SqliteStore> store_;
};

// Lines such as "2026-01-31 12:00:00  n1 leads", without their times.
std::vector<std::string> events_of(const Process& process) {
  std::vector<std::string> events;
  for (const auto& line : lines_of(process.log()))
    if (line.size() > 21 && line[4] == '-') events.push_back(line.substr(21));
  return events;
}

void follow_changes(const TempDir& folder, std::vector<std::string> command) {
  Leader leader(folder / "store.db");
  leader.lead("n1");
  Process watcher(std::move(command), folder / "watcher.log");
  wait_for_text(watcher, "n1 leads");
  leader.disturb();
  leader.leave();
  wait_for_text(watcher, "no node leads");
  leader.lead("n2");
  wait_for_text(watcher, "n2 leads");
  CHECK(watcher.running());
  // The program must print each change once, and nothing else.
  CHECK(events_of(watcher) == std::vector<std::string>{"n1 leads", "no node leads", "n2 leads"});
}

}  // namespace

TEST_CASE("watch_leader: prints each change of the leader, by the store's URL") {
  TempDir folder;
  follow_changes(folder, {WATCH_LEADER_PROGRAM, "sqlite://" + folder / "store.db", "demo"});
}

TEST_CASE("watch_leader: prints each change of the leader, by the node's configuration") {
  TempDir folder;
  std::ofstream(folder / "node.yml")
      << "scope: demo\nname: n1\nsqlite: {path: " << folder / "store.db" << "}\n";
  follow_changes(folder, {WATCH_LEADER_PROGRAM, folder / "node.yml"});
}

TEST_CASE("watch_leader: says what is wrong with its arguments") {
  TempDir folder;
  Process missing({WATCH_LEADER_PROGRAM, "sqlite://" + folder / "none.db", "demo"},
                  folder / "missing.log");
  REQUIRE(missing.wait(120s));
  CHECK(WEXITSTATUS(missing.status()) == 1);
  CHECK_MESSAGE(missing.log().find("there is no file " + folder / "none.db") != std::string::npos,
                missing.log());
  Process scheme({WATCH_LEADER_PROGRAM, "mysql://h", "demo"}, folder / "scheme.log");
  REQUIRE(scheme.wait(120s));
  CHECK(WEXITSTATUS(scheme.status()) == 1);
  CHECK_MESSAGE(scheme.log().find("the scheme must be") != std::string::npos, scheme.log());
}
