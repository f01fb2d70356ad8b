// Reads PostgreSQL's control file and its history files.
#include <doctest/doctest.h>

#include <cstring>

#include "pg/datadir/control_file.hpp"
#include "pg/wal/history_file.hpp"

using namespace spilo;
using namespace spilo::pg;

TEST_CASE("timeline history files") {
  const auto history =
      parse_timeline_history("# comment\n1\t0/1078\tno recovery target specified\n\n2\t1/A0\tx\n");
  CHECK(history ==
        std::vector<TimelineEnd>{{TimelineId{1}, Lsn{0x1078}}, {TimelineId{2}, Lsn{0x1000000A0}}});
  CHECK(parse_timeline_history("").empty());
  // A history with an invalid line is refused as a whole. Without this line it would look like the
  // history of another server.
  for (const char* broken : {"1\t0/1078\tx\nodd\n",
                             "1\t0/1078\tx\n2\n",
                             "1\t0/1078\tx\n2\tnowhere\tx\n",
                             "2\t0/1078\tx\n1\t0/2000\tx\n",
                             "0\t0/1078\tx\n"}) {
    CAPTURE(broken);
    CHECK(parse_timeline_history(broken).empty());
  }
  const auto lines = parse_history_lines("1\t0/1078\tno recovery target specified \n2\t0/2000\n");
  REQUIRE(lines.size() == 2);
  CHECK(lines[0].reason == "no recovery target specified");
  CHECK(lines[0].switch_lsn == Lsn{0x1078});
  CHECK(lines[1].timeline == TimelineId{2});
  CHECK(lines[1].reason.empty());
}

TEST_CASE("control file: checksum, and the end of a checkpoint record across pages") {
  CHECK(crc32c("123456789") == 0xE3069283U);
  CHECK(parse_control_file("short").error().is(errc::protocol));
  std::string other(8192, '\0');
  CHECK(parse_control_file(other).error().is(errc::unsupported));
  other[8] = 0x14;
  other[9] = 0x05;  // version 1300
  CHECK(parse_control_file(other).error().is(errc::protocol));
  // The control files of PostgreSQL 13 to 18. In version 18 the checksum is at another place.
  for (const auto& layout :
       {std::pair{1300U, 288U}, std::pair{1700U, 288U}, std::pair{1800U, 292U}}) {
    const auto version = layout.first;
    const auto offset = layout.second;
    CAPTURE(version);
    std::memcpy(other.data() + 8, &version, sizeof version);
    const auto sum = crc32c(std::string_view(other).substr(0, offset));
    std::memcpy(other.data() + offset, &sum, sizeof sum);
    CHECK(parse_control_file(other).has_value());
  }
  ControlData data;
  data.checkpoint = Lsn{0x1000028};
  CHECK(checkpoint_record_end(data) == Lsn{0x10000A0});
  data.checkpoint =
      Lsn{0x1001FF0};  // 16 bytes before the next page, which begins with a header of 24 bytes
  CHECK(checkpoint_record_end(data) == Lsn{0x1001FF0 + 120 + 24});
  data.checkpoint =
      Lsn{0x1FFFFF0};  // 16 bytes before the next segment, which begins with a header of 40 bytes
  CHECK(checkpoint_record_end(data) == Lsn{0x1FFFFF0 + 120 + 40});
  data.checkpoint = Lsn{};
  CHECK(checkpoint_record_end(data) == Lsn{});
}

TEST_CASE("control file: PostgreSQL 19") {
  // Written by initdb of 19rc1. The expected values are those of pg_controldata and pg_waldump.
  const std::uint32_t words[] = {
      248664922,  1798949855, 1905,      202610061,  1,          0,          1798949856, 0,
      24444632,   0,          24444632,  0,          1,          1,          1,          1,
      0,          0,          662,       0,          13738,      1,          1,          0,
      654,        1,          1,         1,          1798949856, 0,          0,          0,
      0,          0,          1000,      0,          0,          0,          0,          0,
      0,          0,          0,         0,          0,          1,          0,          100,
      8,          10,         0,         128,        0,          8,          0,          1093850759,
      8192,       131072,     32,        8192,       16777216,   64,         32,         1996,
      2048,       1,          1,         1,          802088449,  2579207196, 877841699,  1235946775,
      3470962255, 1932149318, 670028579, 4047530692, 30,         3894592676};
  const std::string_view bytes(reinterpret_cast<const char*>(words), sizeof words);
  const auto data = parse_control_file(bytes).value();
  CHECK(data.shut_down());
  CHECK(data.checkpoint == parse_lsn("0/0174FED8").value());
  CHECK(checkpoint_record_end(data) == Lsn{0x174FF58});
  CHECK(data.min_recovery_point == Lsn{});
  CHECK_FALSE(data.minimal_wal);
  CHECK(data.max_connections == 100);
  CHECK(data.max_locks_per_xact == 128);
  CHECK(data.wal_block_size == 8192);
  CHECK(data.wal_segment_size == 16 << 20);
  CHECK(data.checksums);
  CHECK(parse_control_file(bytes.substr(0, 300)).error().is(errc::protocol));
}

TEST_CASE("control file: a server that was stopped during crash recovery is no standby") {
  const auto stopped_in_recovery = [](std::uint64_t min_recovery_point) {
    std::string bytes(8192, '\0');
    const std::uint32_t version = 1300;
    const std::uint32_t state = 2;  // DB_SHUTDOWNED_IN_RECOVERY
    std::memcpy(bytes.data() + 8, &version, sizeof version);
    std::memcpy(bytes.data() + 16, &state, sizeof state);
    std::memcpy(bytes.data() + 136, &min_recovery_point, sizeof min_recovery_point);
    const auto sum = crc32c(std::string_view(bytes).substr(0, 288));
    std::memcpy(bytes.data() + 288, &sum, sizeof sum);
    return parse_control_file(bytes);
  };
  const auto standby = stopped_in_recovery(0x1078);
  REQUIRE(standby.has_value());
  CHECK(standby->shut_down_in_recovery());
  const auto crashed = stopped_in_recovery(0);
  REQUIRE(crashed.has_value());
  CHECK(crashed->state == "in crash recovery");
  CHECK_FALSE(crashed->was_in_recovery());
  CHECK_FALSE(crashed->clean());
}
