// The agent must find a setting in every file in which PostgreSQL finds it.
#include "pg/settings/conf_lines.hpp"

#include "pg/parts.hpp"

using namespace spilo;
using namespace spilo::test;

TEST_CASE("included configuration files are read in PostgreSQL's order") {
  TempDir dir;
  std::filesystem::create_directory(dir / "a=b");
  write_text(dir / "main.conf", "x = 1\r\nINCLUDE_DIR = 'a=b'\r\ninclude_if_exists 'none'\r\nx=4");
  write_text(dir / "a=b/2.conf", "x 3");
  write_text(dir / "a=b/1.conf", "X = '2' # two\n");
  write_text(dir / "a=b/1.conf.old", "x = 9\n");
  std::string values;
  for (const auto& line : pg::read_conf_lines(dir / "main.conf").lines)
    values += line.name + line.value + (line.included ? "+" : "");
  CHECK(values == "x1x2+x3+x4");
  CHECK(pg::read_conf_lines(dir / "main.conf").complete);
  for (const char* broken : {"include 'none'", "include_dir 'none'", "include_dir '.'"}) {
    write_text(dir / "a=b/2.conf", broken);
    CHECK_MESSAGE(!pg::read_conf_lines(dir / "main.conf").complete, broken);
    CHECK(pg::read_conf_lines(dir / "main.conf", dir / "a=b/2.conf").complete);
  }
}

TEST_CASE("an include line needs no space, and an optional file may be a link without a target") {
  TempDir dir;
  std::filesystem::create_symlink(dir / "none", dir / "link");
  write_text(dir / "main.conf", "include_if_exists 'link'\ninclude'other.conf'\n");
  write_text(dir / "other.conf", "x'1'\n");
  const auto read = pg::read_conf_lines(dir / "main.conf");
  CHECK(read.complete);
  REQUIRE(read.lines.size() == 1);
  CHECK(read.lines[0].name == "x");
  CHECK(read.lines[0].value == "1");
}

TEST_CASE("the name of an included file may have a quote, and include_dir skips directories") {
  TempDir dir;
  std::filesystem::create_directories(dir / "it's/old.conf");
  write_text(dir / "main.conf", "include_dir 'it''s'\n");
  write_text(dir / "it's/new.conf", "x = ''\n");
  const auto read = pg::read_conf_lines(dir / "main.conf");
  CHECK(read.complete);
  REQUIRE(read.lines.size() == 1);
  CHECK(read.lines[0].value.empty());
}
