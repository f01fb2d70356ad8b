// Tests the choices of a restore and of the scheduled verification.
#include "backup/engine/restore.hpp"

#include <doctest/doctest.h>
#include <fmt/format.h>
#include <sys/syscall.h>

#include <filesystem>

#include "backup/tool/scratch.hpp"
#include "backup/tool/system_calls.hpp"
#include "backup/tool/verify_schedule.hpp"
#include "model/verification.hpp"
#include "unit/config_texts.hpp"

namespace {

std::string segment_name(backup::Timeline timeline, int number) {
  return fmt::format("{:08X}{:016X}", timeline, number);
}

backup::Backup backup_in(backup::Timeline timeline, int segment) {
  backup::Backup out;
  out.label = fmt::format("{}/{}", timeline, segment);
  out.first_wal = segment_name(timeline, segment);
  out.stop_lsn = fmt::format("0/{:X}000100", segment);
  return out;
}

// A failover at time 100 began timeline 2. At time 200, a rollback abandoned its end for timeline 3.
// Number 4 is only reserved.
backup::Archive rolled_back_archive() {
  const std::string failover = "1\t0/3000100\tno recovery target specified\n";
  backup::Archive out;
  out.histories[2] = {100, backup::parse_forks(failover)};
  out.histories[3] = {200, backup::parse_forks(failover + "\n2\t0/5000100\tbefore 1970\n")};
  out.histories[4] = {300, {}};
  for (const int number : {1, 2}) out.segments.insert(segment_name(1, number));
  for (const int number : {3, 4, 5, 6, 7}) out.segments.insert(segment_name(2, number));
  for (const int number : {5, 6}) out.segments.insert(segment_name(3, number));
  return out;
}

}  // namespace

TEST_CASE("restore: the timeline is that of the target, and the backup leads to it") {
  auto archive = rolled_back_archive();
  std::vector backups{backup_in(1, 1)};
  const auto route = [&](int seconds, backup::Timeline wanted = 0) {
    const auto time = spilo::WallTime(std::chrono::seconds(seconds));
    const auto out = backup::choose_route(
        backups, archive, seconds == 0 ? std::nullopt : std::optional(time), wanted);
    return out ? fmt::format("{} to {}", out->backup.label, out->timeline) : out.error().detail();
  };
  CHECK(route(50) == "1/1 to 3");  // timeline 1 lacks its last segment
  CHECK(route(150) == "1/1 to 2");
  CHECK(route(250) == "1/1 to 3");

  archive.contested = {3};
  CHECK(route(50) == "1/1 to 2");
  CHECK(route(250).starts_with("two clusters"));
  CHECK(route(250, 3) == "1/1 to 3");
  archive.contested = {};

  backups.push_back(backup_in(2, 6));
  CHECK(route(0) == "1/1 to 3");
  CHECK(route(150) == "2/6 to 2");
  CHECK(route(0, 2) == "2/6 to 2");
  CHECK(route(0, 9).find("timelines 1, 2, 3") != std::string::npos);
  archive.histories.erase(3);
  CHECK(route(0).find("lacks 00000003.history") != std::string::npos);
}

TEST_CASE("restore: only later WAL of the followed timelines makes a gap") {
  auto archive = rolled_back_archive();
  const auto after = [&](const std::set<backup::Timeline>& route, int timeline, int number) {
    const auto name = segment_name(static_cast<backup::Timeline>(timeline), number);
    archive.segments.erase(name);
    return backup::segment_after(archive, route, name);
  };
  CHECK(after({1, 2, 3}, 3, 7).empty());
  CHECK(after({1}, 1, 3).empty());
  CHECK(after({1, 2, 3}, 1, 2) == segment_name(2, 3));
  CHECK(after({1, 2, 3}, 3, 5) == segment_name(3, 6));
  CHECK(backup::last_segment(archive, 2) == segment_name(2, 7));
  CHECK(backup::last_segment(archive, 4).empty());
}

TEST_CASE("restore: the arguments have types, and an unknown one is an error") {
  const auto parse = [](const char* more) {
    return backup::parse_restore_options(
        {"--config=c", "--datadir=d", "--scope=demo", "--connstring=", "--wording=X", more});
  };
  CHECK(parse("--percent=7").percent == 7);
  CHECK(parse("--exclusive=yes").exclusive);
  CHECK(parse("--role=replica").role == backup::RestoreOptions::Role::replica);
  for (const char* wrong : {"--tiem=1", "--percent=7%", "--role=x", "--unclear=x", "--time"})
    CHECK_THROWS_AS(parse(wrong), std::runtime_error);

  const auto target = [&](const std::string& time) {
    const auto words =
        backup::restore_arguments(parse(("--time=" + time).c_str()), {backup_in(1, 1), 1});
    return words.at(words.size() - 2);
  };
  CHECK(target("2027-01-04 09:00:00 UTC") == "--target=2027-01-04 09:00:00+00");
  CHECK(target("2027-01-04 09:00:00.999999 GMT") == "--target=2027-01-04 09:00:00.999999+00");
  CHECK(target("2027-01-04T09:00:00.25+02:00") == "--target=2027-01-04 07:00:00.25+00");
  CHECK_THROWS_WITH(target("2027-01-04 09:00:00 CET"), doctest::Contains("numeric offset"));
}

TEST_CASE("verify: a scratch directory is never one with other files") {
  const spilo::test::Directory directory;
  const std::filesystem::path file = directory.write("precious", "x");
  CHECK_THROWS_AS(backup::Scratch(file.parent_path()), std::runtime_error);
  backup::Scratch(file.parent_path() / "own").remove();
  CHECK(std::filesystem::exists(file));
  CHECK_FALSE(std::filesystem::exists(file.parent_path() / "own"));
}

TEST_CASE("verify: it is due once for each scheduled time, and soon for the first time") {
  constexpr std::int64_t day = 86400;
  const auto daily = common::Schedule::parse("0 0 * * *").value();
  spilo::Verification record;
  record.scheduled = day + 10;
  CHECK_FALSE(backup::verification_due(daily, record, day + 3000));
  CHECK(backup::verification_due(daily, record, day + 4000) == day + 3610);
  record.last = day + 5000;
  CHECK_FALSE(backup::verification_due(daily, record, 2 * day - 1));
  CHECK(backup::verification_due(daily, record, 2 * day + 9) == 2 * day);
}

TEST_CASE("verify: the streaming replicas take turns, and only one runs") {
  spilo::ClusterView view;
  view.leader.emplace().holder = spilo::NodeName("n1");
  spilo::Verification record;
  record.scheduled = 1;
  for (const char* name : {"n3", "n2", "n1"}) {
    auto& member = view.members.emplace_back();
    member.name = spilo::NodeName(name);
    member.replication_state = "streaming";
    member.backup.set(spilo::verification_key, record.document());
  }
  constexpr std::int64_t due = 100000;
  const auto next = [&](std::int64_t now) { return backup::next_verifier(view, due, now); };
  CHECK(next(due) == "n2");

  record.failed = due + 5;
  view.members[1].backup.set(spilo::verification_key, record.document());
  CHECK(next(due + 10) == "n3");
  view.members[0].replication_state.clear();
  CHECK(next(due + 10).empty());
  CHECK(next(due + 30000) == "n2");

  record.running = true;
  view.members[2].backup.set(spilo::verification_key, record.document());
  CHECK(next(due + 30000).empty());
}

TEST_CASE("restore: a command that skips fsync gets a success without the call") {
  // The kernel refuses fsync() for this device.
  const auto status_of_sync = [](const common::Launch& how) {
    return common::wait_for(common::start_process({"sync", "/dev/null"}, how),
                            std::chrono::minutes(1));
  };
  CHECK(status_of_sync({.prepare = [] {
          if (!backup::replace_system_call(SYS_fsync, 0)) ::_exit(0);  // an emulator has no seccomp
        }}) == 0);
  CHECK(status_of_sync({}) != 0);
}
