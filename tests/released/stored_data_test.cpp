// Opens the data that the binaries of each release have stored: see record.sh.
#include <doctest/doctest.h>

#include <bit>
#include <filesystem>
#include <fstream>

#include "datadir/cluster_memory.hpp"
#include "guard/end_server.hpp"
#include "guard/guard_page.hpp"
#include "model/codec.hpp"
#include "model/upgrade.hpp"
#include "pg/controller.hpp"
#include "runtime/cluster_store.hpp"
#include "runtime/event_store.hpp"
#include "settings/accepted_files.hpp"
#include "spilo/runtime/system_clock.hpp"
#include "sqlite/src/sqlite_store.hpp"
#include "support/process.hpp"
#include "support/run.hpp"

using namespace spilo;
using namespace std::chrono_literals;

namespace {

// A copy of one release's folder. Each test case runs once for each release.
struct StoredData {
  StoredData() {
    namespace fs = std::filesystem;
    for (const auto& release : fs::directory_iterator(SPILO_RELEASES)) {
      if (!fs::exists(release.path() / "keys.txt")) continue;
      SUBCASE(release.path().filename().c_str()) {
        fs::copy(release, dir / ".", fs::copy_options::recursive);
      }
    }

    std::ifstream lines(dir / "keys.txt");
    dcs::Entry entry("", "", {});
    bool bound = false;
    while (lines >> entry.key >> entry.version.era >> entry.version.count >> bound >> std::ws) {
      std::getline(lines, entry.value);
      entry.owner = SessionId(bound ? "session" : "");
      entries.push_back(entry);
    }
    REQUIRE_FALSE(entries.empty());
  }

  std::string text_of(const std::string& file) const { return pg::read_file(dir / file).value(); }

  test::TempDir dir;
  std::vector<dcs::Entry> entries;
  boost::asio::io_context io;
  SystemClock clock{io.get_executor()};
};

// A later version may add fields to an object, and omit an empty list.
bool has_all_of(const json::Value& now, const json::Value& released) {
  if (!released.is_object()) return now == released;
  return std::ranges::all_of(*released.as_object(), [&](const auto& field) {
    const auto& [name, value] = field;
    if (now.find(name) == nullptr) return json::dump(value) == "[]";
    return has_all_of(*now.find(name), value);
  });
}

void check_written_again(const std::string& now, const std::string& released) {
  INFO(released, " became ", now);
  auto old = json::parse(released).value();
  // This flag described a running agent before 0.5.0, which may not run beside this release.
  if (old.is_object() && !old.get_bool("sets_defaults")) old.erase("can_upgrade");
  CHECK(has_all_of(json::parse(now).value(), old));
}

}  // namespace

TEST_CASE_FIXTURE(StoredData, "released: each field of the store's keys is read") {
  const dcs::Snapshot snapshot(entries, {}, true);
  const auto view = parse_cluster(snapshot, {});
  const auto record = upgrade::parse_record(view.upgrade);
  CHECK(view.leader.value().holder == NodeName("n2"));
  CHECK(view.initialize.value() == view.term.system_id.str());
  CHECK(view.config.value().synchronous_mode);
  CHECK(view.members.size() == 3);
  CHECK(record.major == 18);

  std::map<std::string, std::string> written = {
      {"config", json::dump(view.config->document)},
      {"events", events::list_in(snapshot).dump()},
      {"failover", codec::dump_failover(view.failover)},
      {"failsafe", codec::dump_failsafe(view.failsafe.value())},
      {"history", codec::dump_history(view.history.value())},
      {"status", codec::dump_status(view.status)},
      {"sync", codec::dump_sync(view.sync)},
      {"term", codec::dump_term(view.term)},
      {"upgrade", upgrade::dump_record(record)}};
  for (const auto& one : view.members)
    written["members/" + one.name.str()] = codec::dump_member(one);
  for (const auto& one : entries)
    if (one.key != "leader" && one.key != "initialize")
      check_written_again(written.at(one.key), one.value);
}

TEST_CASE_FIXTURE(StoredData, "released: the SQLite file has its keys and versions") {
  sqlite::Options options;
  options.file = dir / "store.db";
  options.scope = Scope("demo");
  options.survive_power_failure = false;
  sqlite::SqliteStore store(io.get_executor(), clock, options);

  dcs::Transaction write;
  write.put("new", "value");
  REQUIRE(test::run(io, store.commit(write, clock.now() + 1min)).has_value());
  const auto read =
      test::run(io, store.read(dcs::Freshness::linearizable, clock.now() + 1min)).value();

  for (const auto& one : entries) {
    CAPTURE(one.key);
    CHECK(read.find("new")->version.era > one.version.era);  // so fencing tokens keep growing
    if (!one.owner.empty()) continue;                        // its session has expired

    const auto* found = read.find(one.key);
    REQUIRE(found != nullptr);
    CHECK(found->value == one.value);
    CHECK(found->version == one.version);
  }
}

TEST_CASE_FIXTURE(StoredData, "released: the agent reads its files in the data directory") {
  pg::PgOptions options;
  options.scope = Scope("demo");
  options.name = NodeName("n1");
  options.data_dir = dir / "data";

  // The notes apply only in the directory for which they were written, and this one is a copy.
  guard::DirectoryId id;
  REQUIRE(guard::directory_id(options.data_dir.c_str(), id) == 0);
  const auto copy = std::to_string(id.inode) + '.' + std::to_string(id.born_ns);
  const auto original = json::parse(text_of("data/spilo.cluster.json"))->get_string("directory");
  for (const char* file : {"data/spilo.cluster.json", "data/spilo.fence"}) {
    auto text = text_of(file);
    std::ofstream(dir / file) << text.replace(text.find(original), original.size(), copy);
  }

  const auto notes = pg::read_cluster_memory(options);
  check_written_again(pg::cluster_memory_file(options, notes).content,
                      text_of("data/spilo.cluster.json"));
  CHECK(pg::read_fence_note(options.data_dir) == notes.newest_grant);
  CHECK(pg::AcceptedFiles(options.data_dir).parameter("work_mem") == "7MB");
  CHECK(pg::PgController(io.get_executor(), clock, options).last_config().value().synchronous_mode);
}

TEST_CASE_FIXTURE(StoredData, "released: the page of a running guard has the same layout") {
  if constexpr (std::endian::native != std::endian::little) return;
  const auto bytes = text_of("guard.page");
  REQUIRE(bytes.size() == guard::page_bytes);
  guard::GuardPage page{};
  bytes.copy(reinterpret_cast<char*>(&page), sizeof page);

  CHECK(page.magic == guard::page_magic);
  CHECK(page.layout == guard::page_layout);
  CHECK(page.wakes_at_ns.load() > 0);
  CHECK(page.wakes_at_ns.load() <= page.deadline_ns.load());
  CHECK(guard::owner_pid(page.owner.load()) > 0);
  CHECK(page.guard_pid.load() > 0);
  CHECK(page.fired_count.load() == 0);
  CHECK(page.server_inode.load() != 0);
  CHECK(page.revision.load() >= 2);
  CHECK(page.revision.load() <= guard::program_revision);
}
