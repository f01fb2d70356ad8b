// Tests that the findings of an upgrade's checks reach the record.
#include "model/upgrade.hpp"
#include "pg/upgrade/messages.hpp"
#include "upgrade_files.hpp"

namespace spilo::test {

TEST_CASE("findings: a warning of pg_upgrade has its whole list") {
  const Directory root;
  std::string list = "In database: shop";
  for (int index = 0; index < 500; ++index) list += "\npublic.index_" + std::to_string(index);
  put_file(root.path() + "/list.txt", list);

  const auto warnings = pg::warnings_of_pg_upgrade(
      "Checking one thing    ok\nChecking Unicode    warning\n\nUnicode has changed.\n"
      "A list is in the file:\n    " +
          root.path() + "/list.txt\nChecking more    fatal\nNo.\n",
      root.path());
  REQUIRE(warnings.size() == 1);
  CHECK(warnings[0].ends_with("\nUnicode has changed.\n" + list));
  CHECK(pg::findings_below(root.path()) == "\n" + list);
}

TEST_CASE("findings: a report fits into each store and keeps its gravest notes") {
  upgrade::Record record;
  record.steps.push_back({upgrade::Phase::check});
  record.leader = NodeName("n1");
  auto& report = record.members[record.leader];
  const auto stored = [&] {
    fit_report(record, record.leader);
    const auto text = dump_record(record);
    CHECK(text.size() < 60'000);
    return upgrade::parse_record(json::parse(text).value()).members.at(record.leader);
  };
  report.notes.assign(200, "a slot stays");
  report.warn("an index needs REINDEX");
  const auto whole = report;
  CHECK(stored() == whole);

  SUBCASE("beside one long list") {
    report.problems.emplace_back(1 << 20, '\n');
    CHECK(stored().notes == whole.notes);
    CHECK(report.problems.at(0).ends_with("has the rest)"));
  }
  SUBCASE("among many others") {
    report.notes.resize(5000, "a table has no statistics");
    CHECK(stored().notes.front() == "an index needs REINDEX");
    CHECK(report.notes.back().ends_with("more findings"));
  }
}

}  // namespace spilo::test
