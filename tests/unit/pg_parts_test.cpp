// Tests the parts of the PostgreSQL controller that need no server.
#include <doctest/doctest.h>
#include <sys/stat.h>
#include <sys/wait.h>

#include <boost/asio/io_context.hpp>
#include <cerrno>
#include <cstring>

#include "config_texts.hpp"
#include "pg/base/callbacks.hpp"
#include "pg/base/files.hpp"
#include "pg/datadir/cluster_memory.hpp"
#include "pg/observe/replay_watch.hpp"
#include "pg/settings/accepted_files.hpp"
#include "pg/settings/pending_restart.hpp"
#include "pg/slots/lost_slots.hpp"
#include "pg/wal/log_end.hpp"
#include "pg/wal/wal_files.hpp"

using namespace spilo;
using namespace spilo::pg;
using namespace std::chrono_literals;

namespace {

struct Log {
  Logger logger() {
    return Logger(LogLevel::debug,
                  [this](LogLevel, std::string_view line) { lines.emplace_back(line); });
  }
  std::vector<std::string> lines;
};

bool has_children() {
  return ::waitpid(-1, nullptr, WNOHANG) != -1 || errno != ECHILD;
}

}  // namespace

TEST_CASE("callbacks: a program gets the action, the role and the scope") {
  const test::Directory directory;
  const auto out = directory.path() + "/out";
  boost::asio::io_context io;
  Log log;
  Callbacks callbacks(io.get_executor(), log.logger());
  callbacks.run(
      "sh -c 'echo \"$@\" >" + out + "; exit 3' sh", "on_start", "replica", Scope("demo"));
  io.run();
  CHECK(read_file(out).value() == "on_start replica demo\n");
  CHECK(log.lines == std::vector<std::string>{"callback on_start ended with exit status 3"});
  callbacks.run("sh 'x", "on_stop", "replica", Scope("demo"));
  CHECK(log.lines.back() == "callback on_stop: a quote is not closed: sh 'x");
}

TEST_CASE("callbacks: a newer one ends an older one, except on_reload") {
  const test::Directory directory;
  const auto out = directory.path() + "/out";
  boost::asio::io_context io;
  Log log;
  Callbacks callbacks(io.get_executor(), log.logger());
  callbacks.run("sh -c 'exec sleep 1000' sh", "on_start", "replica", Scope("demo"));
  callbacks.run("sh -c 'echo reloaded >" + out + "' sh", "on_reload", "replica", Scope("demo"));
  callbacks.run("true", "on_role_change", "primary", Scope("demo"));
  io.run();  // returns only when all callbacks have ended, `sleep` too
  CHECK(read_file(out).value() == "reloaded\n");
  CHECK(log.lines.empty());
  CHECK(!has_children());
}

TEST_CASE("a lost logical slot is reported once, with its last reader") {
  Log log;
  LostSlots slots(log.logger());
  LogicalSlot slot{.name = "reports", .database = "app"};
  slots.look(slot, "", "report (user etl)", false);
  CHECK(log.lines.empty());
  slot.lost = true;
  slots.look(slot, "its WAL was removed", "", false);
  slots.look(slot, "its WAL was removed", "", false);
  REQUIRE(log.lines.size() == 1);
  CHECK(log.lines[0].find("its reader, report (user etl), has lost") != std::string::npos);
  slot.lost = false;
  slots.look(slot, "", "", true);
  slot.lost = true;
  slots.look(slot, "wal_level_insufficient", "", true);
  REQUIRE(log.lines.size() == 2);
  CHECK(log.lines[1].find("it is copied again") != std::string::npos);
}

TEST_CASE("the accepted configuration, and what PostgreSQL has refused since") {
  const test::Directory directory;
  const AcceptedFiles files(directory.path());
  CHECK(files.parameters().is_null());
  CHECK(files.parameter("work_mem").empty());
  directory.write("spilo.accepted.json",
                  R"({"started": "now", "parameters": {"work_mem": "4MB"}})");
  CHECK(files.parameter("work_mem") == "4MB");
  CHECK(files.parameter("port").empty());

  Log log;
  Refusals refusals(log.logger());
  CHECK(!refusals.note("pg_hba", ""));
  CHECK(refusals.note("pg_hba", "line 4 is wrong"));
  CHECK(!refusals.note("pg_hba", "line 4 is wrong"));
  CHECK(refusals.note("parameters", "work_mem is wrong"));
  CHECK(refusals.all() == "work_mem is wrong; line 4 is wrong");
  CHECK(refusals.note("pg_hba", ""));
  CHECK(refusals.all() == "work_mem is wrong");
  CHECK(log.lines == std::vector<std::string>{"line 4 is wrong",
                                              "work_mem is wrong",
                                              "PostgreSQL accepts pg_hba again"});
}

TEST_CASE("facts about the cluster count only in the directory that they were written for") {
  const test::Directory directory;
  const test::Directory copy;
  PgOptions options;
  options.name = NodeName("n1");
  options.scope = Scope("demo");
  options.data_dir = directory.path();
  ClusterMemory memory;
  memory.members = {NodeName("n2"), NodeName("n3")};
  memory.losses = {LogPosition{TimelineId{2}, Lsn{1000}}};
  memory.newest_grant = 3;
  memory.sync = {20, 21};
  memory.status = {30, 31};
  memory.led_itself = true;
  memory.from_outside = true;
  memory.led_server = "2026-01-02 03:04:05.123456+00:00";
  memory.failsafe = {{NodeName("n2"), "http://10.0.0.2:8008/patroni"}};
  memory.servers_of_pause = {{NodeName("n2"), "postgres://10.0.0.2:5432/postgres"}};
  memory.promoted_in_pause = NodeName("n2");
  CHECK(read_cluster_memory(options) == ClusterMemory{});
  REQUIRE(write_files({cluster_memory_file(options, memory)}).has_value());
  CHECK(read_cluster_memory(options) == memory);
  copy.write("spilo.cluster.json", read_file(directory.path() + "/spilo.cluster.json").value());
  auto moved = options;
  moved.data_dir = copy.path();
  CHECK(read_cluster_memory(moved) == ClusterMemory{});
  // The file was written for another scope. The store counts the grants of each scope separately,
  // so the numbers in the file are ignored. The members are still remembered, because they may have
  // newer data.
  options.scope = Scope("dmeo");
  CHECK(read_cluster_memory(options) == ClusterMemory{.members = memory.members});
  options.scope = Scope("demo");
  options.name = NodeName("n2");
  CHECK(read_cluster_memory(options) == ClusterMemory{.members = {NodeName("n3")}});
  // A backup was restored into the same directory. Its members may not even exist any more.
  directory.write("recovery.signal", "");
  CHECK(read_cluster_memory(options) == ClusterMemory{});
}

TEST_CASE("a replay stands still while its reason exists, even if one look misses it") {
  using namespace std::chrono_literals;
  Standstill still;
  const TimePoint t0{1h};
  CHECK(still.lasts(true, Lsn{5}, t0) == 0s);
  CHECK(still.lasts(true, Lsn{5}, t0 + 40s) == 40s);
  CHECK(still.lasts(true, Lsn{6}, t0 + 50s) == 0s);
  CHECK(still.lasts(true, Lsn{6}, t0 + 60s) == 10s);
  CHECK(still.lasts(false, Lsn{6}, t0 + 70s) == 0s);
  CHECK(still.lasts(true, Lsn{6}, t0 + 80s) == 30s);
  CHECK(still.lasts(true, Lsn{6}, t0 + 1h) == 0s);  // not seen for 2 min: starts from zero
}

TEST_CASE("a standby that can't replay what it has received counts only what it has replayed") {
  using namespace std::chrono_literals;
  ReplayWatch replay;
  const TimePoint t0{1h};
  const auto look = [&](Lsn replayed, bool busy, TimePoint now) {
    NodeView view;
    view.received = Lsn{1 << 30};
    view.replayed = replayed;
    replay.look(view, busy, false, now);
    return view;
  };
  CHECK(look(Lsn{5}, true, t0 - 10s).replays);
  CHECK(!replay.idles());
  CHECK(!look(Lsn{5}, false, t0 + 500ms).replays);
  CHECK(replay.idles());  // the agent wakes the startup process before the WAL stops counting
  CHECK(!replay.stalled());
  const auto stalled = look(Lsn{5}, false, t0 + 2s);
  CHECK(replay.stalled());
  CHECK(stalled.received == Lsn{5});
  CHECK(!replay.refuses_log(stalled, t0 + 2s));
  CHECK(replay.refuses_log(stalled, t0 + 62s));
  CHECK(replay.lacks_wal(stalled, true, false, t0));
  CHECK(!replay.lacks_wal(stalled, true, true, t0));  // the archive may have the missing WAL
  look(Lsn{6}, false, t0 + 63s);
  CHECK(!replay.stalled());
}

TEST_CASE("a replay is complete if only restore_command runs and the position stands still") {
  using namespace std::chrono_literals;
  ReplayWatch replay;
  const TimePoint t0{1h};
  const auto replays = [&](bool restores, TimePoint now) {
    NodeView view;
    view.replayed = Lsn{5};
    replay.look(view, true, restores, now);
    return view.replays;
  };
  CHECK(replays(true, t0));
  CHECK(replays(true, t0 + 4s));
  CHECK(!replays(true, t0 + 5s));
  CHECK(replays(false, t0 + 1h));  // a slow record, or a query that delays the replay
}

TEST_CASE("restore_command is no replay after a standby has waited at the end of its WAL") {
  ReplayWatch replay;
  const TimePoint t0{1h};
  const auto replays = [&](Lsn received, bool restores, TimePoint now) {
    NodeView view;
    view.received = received;
    view.replayed = Lsn{5};
    replay.look(view, restores, restores, now);
    return view.replays;
  };
  CHECK(!replays(Lsn{8}, false, t0));
  CHECK(replays(Lsn{8}, true, t0 + 1s));
  CHECK(!replays(Lsn{8}, false, t0 + 2s));
  CHECK(!replays(Lsn{8}, true, t0 + 3s));
  CHECK(replays(Lsn{9}, true, t0 + 4s));
  // A standby that has waited on an idle stream has not asked the archive yet.
  CHECK(!replays(Lsn{5}, false, t0 + 5s));
  CHECK(!replays(Lsn{5}, false, t0 + 7s));
  CHECK(replays(Lsn{5}, true, t0 + 8s));
}

TEST_CASE("a log goes on if the next segment has new content") {
  const test::Directory directory;
  const auto put = [&](const std::string& name, char address) {
    // The beginning of a page: a magic number, and at byte 8 the page's own address.
    std::string header(24, '\0');
    header[0] = 1;
    header[10] = address;
    REQUIRE(write_file(directory.path() + "/pg_wal/" + name, header, 0600).has_value());
  };
  REQUIRE(::mkdir((directory.path() + "/pg_wal").c_str(), 0700) == 0);
  const ControlData control{.timeline = TimelineId{2}, .wal_segment_size = 1 << 20};
  const auto goes_on = [&](std::uint64_t position) {
    return log_goes_on(directory.path(), control, Lsn{position});
  };
  put("000000020000000000000003", 0x30);
  put("000000020000000000000004", 0x10);  // an old file that will be used again
  put("000000010000000000000005", 0x50);  // of an older timeline
  put("000000030000000000000006", 0x60);
  CHECK(goes_on(0x2FFFF0));
  CHECK(goes_on(0x300000));  // the position is the end of segment 2
  CHECK(!goes_on(0x300001));
  CHECK(!goes_on(0x400001));
  CHECK(goes_on(0x500001));
  CHECK(!goes_on(0x600001));
  put("000000040000000000000007", 0x10);  // has no new content
  CHECK(newest_wal_timeline(directory.path(), control) == TimelineId{3});
}

TEST_CASE("the log of a standby ends at the first missing segment") {
  const test::Directory directory;
  const auto put = [&](const std::string& name) {
    REQUIRE(write_file(directory.path() + "/pg_wal/" + name, "x", 0600).has_value());
  };
  REQUIRE(::mkdir((directory.path() + "/pg_wal").c_str(), 0700) == 0);
  const ControlData control{.timeline = TimelineId{2}, .wal_segment_size = 1 << 20};
  const auto end_of = [&](std::uint64_t replayed, std::uint64_t end) {
    return to_int(end_without_gap(directory.path(), control, Lsn{replayed}, Lsn{end}));
  };
  put("000000020000000000000003");
  put("000000030000000000000003");
  put("000000030000000000000004");
  put("000000030000000000000006");
  CHECK(end_of(0x200010, 0x200020) == 0x200020U);  // the replay has this segment open
  CHECK(end_of(0x200010, 0x400020) == 0x400020U);
  CHECK(end_of(0x200010, 0x500000) == 0x500000U);
  CHECK(end_of(0x200010, 0x600020) == 0x500000U);
  CHECK(end_of(0x500000, 0x600020) == 0x500000U);
  CHECK(end_of(0x500010, 0x600020) == 0x600020U);
}

TEST_CASE("settings that wait for a restart: in the files, and on the next command line") {
  using namespace std::chrono_literals;
  PendingRestart pending;
  const TimePoint t0{1h};
  CHECK(pending.is_due(t0));
  const auto next_value = [](const std::string& name) {
    return name == "port" ? std::optional<std::string>("5433") : std::nullopt;
  };
  pending.take(
      *json::parse(
          R"([{"n": "port", "v": "5432", "p": false}, {"n": "work_mem", "v": "4MB", "p": false},
          {"n": "shared_buffers", "v": "16MB", "p": true, "f": "32MB"}])"),
      next_value,
      t0);
  CHECK(json::dump(pending.reasons()) ==
        R"({"port":{"old_value":"5432","new_value":"5433"},)"
        R"("shared_buffers":{"old_value":"16MB","new_value":"32MB"}})");
  pending.note_load("now", true);
  CHECK(!pending.is_due(t0 + 1s));
  pending.note_load("later", false);
  CHECK(pending.is_due(t0 + 1s));
  pending.take(json::Value::array(), next_value, t0 + 1s);
  CHECK(pending.reasons().is_null());
}

TEST_CASE("a standby's WAL is removed from the end of the common timeline on") {
  const test::Directory directory;
  const auto wal = directory.path() + "/pg_wal/";
  REQUIRE(::mkdir(wal.c_str(), 0700) == 0);
  constexpr std::uint64_t segment_size = 1 << 20;
  constexpr std::uint64_t page_size = 8192;
  // Each page has its address in its header, then a record of 1000 bytes, and another one.
  const auto put = [&](const std::string& name, std::uint64_t begin, std::uint64_t pages) {
    std::string all(segment_size, '\0');
    const auto set = [&](std::uint64_t at, auto value) {
      std::memcpy(all.data() + at, &value, sizeof value);
    };
    for (std::uint64_t page = 0; page < pages; ++page) {
      const auto at = page * page_size;
      const auto first = at + (page == 0 ? 40 : 24);
      set(at, std::uint16_t{1});
      set(at + 8, begin + at);
      set(first, std::uint32_t{1000});
      set(first + 17, std::uint8_t{10});  // a resource manager that has no switch to a new segment
      set(first + 1000, static_cast<std::uint32_t>(at + page_size - first - 1000));
      set(first + 1008, begin + first);  // its predecessor
      set(first + 1017, std::uint8_t{10});
    }
    REQUIRE(write_file(wal + name, all, 0600).has_value());
    return all;
  };
  const auto before = put("000000010000000000000003", 0x300000, 128);
  put("000000010000000000000004", 0x400000, 128);
  put("000000010000000000000005", 0x500000, 2);
  put("000000020000000000000004", 0x400000, 1);
  const ControlData control{.timeline = TimelineId{1}, .wal_segment_size = segment_size};
  CHECK(log_end(directory.path(), control) == Lsn{0x504000});
  const auto past = [&](std::uint64_t end, std::uint32_t timeline = 1) {
    return log_goes_past(directory.path(), control, {{TimelineId{timeline}, Lsn{end}}});
  };
  CHECK(past(0x503FF8));
  CHECK_FALSE(past(0x504000));
  CHECK_FALSE(past(0x300000, 0));  // a timeline that ended before the standby's own one began

  constexpr std::uint64_t end = 0x304018 + 1000;  // between two records
  REQUIRE(trim_log(directory.path(), control, {{TimelineId{1}, Lsn{end}}}).has_value());
  CHECK(log_end(directory.path(), control) == Lsn{end});
  CHECK_FALSE(past(end));
  auto expected = before.substr(0, end - 0x300000);
  expected.resize(segment_size);
  CHECK((read_file(wal + "000000010000000000000003").value() == expected));
  CHECK_FALSE(exists(wal + "000000010000000000000004"));
  CHECK_FALSE(exists(wal + "000000010000000000000005"));
  CHECK(exists(wal + "000000020000000000000004"));

  // The second record is left from an earlier use of the file, and is a switch of the segment.
  auto reused = put("000000010000000000000003", 0x300000, 1);
  reused[1040 + 10] = 0x10;
  reused[1040 + 16] = 0x40;
  reused[1040 + 17] = 0;
  REQUIRE(write_file(wal + "000000010000000000000003", reused, 0600).has_value());
  CHECK(log_end(directory.path(), control) == Lsn{0x300000 + 1040});

  // The last page has only the last 16 bytes of a long record. This is no switch of the segment.
  auto tail = put("000000010000000000000003", 0x300000, 2);
  tail.replace(page_size + 24, page_size - 24, page_size - 24, '\0');
  tail[page_size + 2] = 1;
  tail[page_size + 16] = 16;
  REQUIRE(write_file(wal + "000000010000000000000003", tail, 0600).has_value());
  CHECK(log_end(directory.path(), control) == Lsn{0x302028});

  // Only a switch makes the rest of a segment padding.
  const auto padding = [&] {
    return padding_begin(directory.path(), control, {TimelineId{1}, Lsn{0x300000}});
  };
  CHECK(padding() == Lsn{});
  tail[page_size + 40] = 24;    // the length
  tail[page_size + 56] = 0x40;  // the type
  REQUIRE(write_file(wal + "000000010000000000000003", tail, 0600).has_value());
  CHECK(padding() == Lsn{0x302040});
  put("000000010000000000000003", 0x300000, 128);
  CHECK(padding() == Lsn{});

  // Timeline 2 begins on page 5 of this segment, and a standby has received only two of its pages.
  auto shared = put("000000010000000000000003", 0x300000, 8).substr(0, 0xA400);
  shared.resize(segment_size);
  put("000000020000000000000003", 0x300000, 2);
  REQUIRE(write_file(wal + "00000002.history", "1\t0/30A400\tpromoted\n", 0600).has_value());
  REQUIRE(first_segment_repair(directory.path(), control, TimelineId{2}, false)().has_value());
  CHECK((read_file(wal + "000000020000000000000003").value() == shared));
  auto with_gap = shared;
  with_gap.replace(page_size, page_size, page_size, '\0');
  REQUIRE(write_file(wal + "000000020000000000000003", with_gap, 0600).has_value());
  REQUIRE(first_segment_repair(directory.path(), control, TimelineId{2}, true)().has_value());
  CHECK((read_file(wal + "000000020000000000000003").value() == shared));
  put("000000020000000000000003", 0x300000, 7);
  CHECK_FALSE(first_segment_repair(directory.path(), control, TimelineId{2}, false));
}

TEST_CASE("the end of a timeline is sent from the file of the next timeline") {
  constexpr std::uint64_t size = 1 << 20;
  const std::vector<TimelineEnd> once{{TimelineId{1}, Lsn{0x300100}}};
  CHECK(sent_file(Lsn{0x300000}, size, once) == "0000000000000003");
  const std::vector<TimelineEnd> twice{{TimelineId{1}, Lsn{0x300100}},
                                       {TimelineId{2}, Lsn{0x300200}}};
  CHECK(sent_file(Lsn{0x200000}, size, twice) == "0000000000000002");
  CHECK(sent_file(Lsn{0x300000}, size, twice) == "000000020000000000000003");
  CHECK(sent_file(Lsn{0x300100}, size, twice) == "0000000000000003");
  CHECK(sent_file(Lsn{0x300200}, size, twice) == "0000000000000003");
}

TEST_CASE("a standby's next record is complete, invalid, or only begun") {
  const test::Directory directory;
  std::filesystem::create_directory(directory.path() + "/pg_wal");
  constexpr std::uint64_t page = 8192;
  constexpr std::uint64_t size = 1 << 20;
  ControlData control;
  control.timeline = TimelineId{1};
  control.wal_block_size = page;
  control.wal_segment_size = size;
  std::string wal(3 * page, '\0');
  const auto set = [&](std::uint64_t offset, auto value) {
    std::memcpy(wal.data() + offset, &value, sizeof value);
  };
  const auto has_next = [&](std::uint64_t received) {
    directory.write("pg_wal/000000010000000000000001", wal);
    return has_next_record(directory.path(), control, Lsn{size + 8000}, Lsn{size + received});
  };
  // A record of 20,000 bytes begins at 8000.
  for (std::uint64_t begin = 0; begin < wal.size(); begin += page) {
    set(begin, std::uint32_t{0x0001D110});
    set(begin + 8, size + begin);
  }
  set(8000, std::uint32_t{20'000});
  set(8008, size + 7000);
  set(page + 16, std::uint32_t{20'000 - 192});
  set(2 * page + 16, std::uint32_t{20'000 - 192 - (page - 24)});
  for (const auto received : {std::uint64_t{8000}, page, 2 * page, 3 * page})
    CHECK_FALSE(has_next(received));
  CHECK(has_next(4 * page));
  set(2 * page + 16, std::uint32_t{7});  // the page continues another record
  CHECK(has_next(3 * page));
  set(8008, std::uint64_t{0x4141414141414141});  // no record begins here
  CHECK(has_next(page));
  wal.assign(wal.size(), '\0');  // the upstream has switched segments before this position
  CHECK(has_next(page));
  CHECK_FALSE(has_next(8000));
}
