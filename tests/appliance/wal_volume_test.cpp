// Tests the move of existing WAL into a second volume.
#include "appliance/container/wal_volume.hpp"

#include <doctest/doctest.h>

#include <filesystem>
#include <fstream>
#include <string>

#include "support/child.hpp"

namespace fs = std::filesystem;

TEST_CASE("an interrupted move of the WAL begins anew, and removes only its own copy") {
  const spilo::test::TempDir dir;
  std::string leftover;
  bool is_own = true;
  SUBCASE("the first place") {
    leftover = dir / "wal";
  }
  SUBCASE("a further place") {
    leftover = dir / "wal.2";
  }
  SUBCASE("a link that a person has made") {
    leftover = dir / "wal.saved";
    is_own = false;
  }
  fs::create_directories(dir / "data/pg_wal");
  std::ofstream(dir / "data/pg_wal/segment") << "WAL";
  fs::create_directory(leftover);
  std::ofstream(leftover + "/half") << "W";
  fs::create_directory_symlink(leftover, dir / "data.moving-wal");

  CHECK(appliance::move_wal(dir / "data", dir / "wal").empty());
  CHECK(fs::read_symlink(dir / "data/pg_wal") == dir / "wal");
  CHECK(fs::exists(dir / "wal/segment"));
  CHECK(fs::exists(leftover + "/half") == !is_own);
  CHECK_FALSE(fs::exists(fs::symlink_status(dir / "data.moving-wal")));
}
