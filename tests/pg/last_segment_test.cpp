// Tests the last WAL segments of a primary that archives and hands over.
#include <filesystem>

#include "node.hpp"
#include "pg/wal/log_end.hpp"
#include "pg/wal/shutdown_segment.hpp"
#include "pg/wal/wal_files.hpp"

using namespace std::chrono_literals;

namespace spilo::test {
namespace {

constexpr std::uint64_t segment_bytes = 16 << 20;

// The primary is at the beginning of a segment, and the standby has all WAL.
struct ArchivingPair {
  explicit ArchivingPair(const char* archive_mode = "on") {
    DynamicConfig dynamic;
    dynamic.document = *json::parse(R"({"postgresql": {"parameters": {"wal_level": "logical"}}})");
    for (auto* node : {&primary, &standby}) {
      dynamic.synchronous_mode = node == &standby;
      node->options.parameters.set("archive_mode", archive_mode)
          .set("archive_command", "true")
          .set("restore_command", "false")
          .set("autovacuum", false);
      node->agent();
      node->controller->configure(dynamic);
    }
    REQUIRE_OK(primary.perform(ha::TaskKind::bootstrap));
    REQUIRE_OK(standby.perform(ha::TaskKind::clone, primary));
    REQUIRE_OK(primary.sql("SELECT pg_switch_wal()"));
    REQUIRE_OK(primary.sql("SELECT pg_create_logical_replication_slot('reader', 'test_decoding')"));
    REQUIRE(primary.observe_until([&](const NodeView& view) {
      start = view.flushed;
      return primary.value(
                 "SELECT state = 'streaming' AND replay_lsn = pg_current_wal_flush_lsn() "
                 "FROM pg_stat_replication") == "t";
    }));
  }
  // Returns the end of the WAL.
  Lsn hand_over(ha::HoldMode hold = ha::HoldMode::usual) {
    REQUIRE_OK(primary.perform(
        ha::Task{.kind = ha::TaskKind::stop, .checkpoint_first = true, .hold = hold}));
    return primary.observe().checkpoint_end;
  }
  // The WAL from `start` to the switch of the segment.
  std::uint64_t bytes_before_switch() const {
    const auto control = pg::read_control_file(primary.options.data_dir);
    REQUIRE(control.has_value());
    const Lsn segment{to_int(start) / segment_bytes * segment_bytes};
    const auto end =
        pg::padding_begin(primary.options.data_dir, *control, {TimelineId{1}, segment});
    REQUIRE(end > start);
    return to_int(end) - to_int(start);
  }

  Bench bench;
  Node primary{bench, "primary"};
  Node standby{bench, "standby"};
  Lsn start{};
};

// On a busy machine the filler ends after its first step.
constexpr std::uint64_t first_step = std::uint64_t{512} * 1024;

}  // namespace

TEST_CASE("a handover fills the last segment, and no logical consumer gets the filler") {
  ArchivingPair pair;
  const auto end = pair.hand_over();
  CHECK(pair.bytes_before_switch() >= first_step);
  CHECK(to_int(end) / segment_bytes == to_int(pair.start) / segment_bytes + 1);

  REQUIRE_OK(pair.primary.start_as_primary());
  CHECK(pair.primary.value("SELECT count(*) FROM pg_logical_slot_get_changes('reader', NULL, NULL) "
                           "WHERE data !~ '^(BEGIN|COMMIT)'") == "0");
}

TEST_CASE("a stop fills no segment without an archive, or if it is not planned") {
  ArchivingPair without_archive("off");
  CHECK(to_int(without_archive.hand_over()) - to_int(without_archive.start) < first_step);

  ArchivingPair unplanned;
  unplanned.hand_over(ha::HoldMode::none);
  CHECK(unplanned.bytes_before_switch() < first_step);
}

TEST_CASE("a standby does not ask the archive for the segment of a recent shutdown checkpoint") {
  ArchivingPair pair;
  const auto& data_dir = pair.standby.options.data_dir;
  const auto set_age = [&](Lsn position, Duration age) {
    const auto name = pg::segment_name(TimelineId{1}, position, segment_bytes);
    std::filesystem::last_write_time(data_dir + "/pg_wal/" + name,
                                     std::chrono::file_clock::now() - age);
    return name;
  };
  const auto segment_at = [&](Lsn position, Duration age) {
    set_age(position, age);
    return pg::shutdown_segment(data_dir, {TimelineId{1}, position});
  };
  CHECK(segment_at(pair.start, 0s).empty());

  const auto end = pair.hand_over();
  REQUIRE(pair.standby.observe_until([&](const NodeView& view) { return view.received == end; }));
  CHECK(pair.standby.observe_until([&](const NodeView&) {
    const auto name = set_age(end, 0s);
    return slurp(data_dir + "/pg_wal/spilo.misses").contains(name);
  }));
  CHECK(segment_at(end, 1min).empty());
  CHECK(segment_at(Lsn{to_int(end) + 8}, 0s).empty());  // the primary has started again
}

}  // namespace spilo::test
