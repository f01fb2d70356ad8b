// Tests data directories that the agent can't rename, because its user can't write the directory
// above them. A mount point can't be renamed either, and is treated the same way.
#include <sys/stat.h>

#include "node.hpp"

namespace spilo::test {
namespace {
namespace fs = std::filesystem;
using DataDir = NodeView::DataDir;

// Makes it impossible to create, remove or rename anything beside the data directory.
class LockedParent {
 public:
  LockedParent(Bench& bench, Node& node)
      : path_(bench.directory / ("above_" + node.options.name.str())) {
    node.options.data_dir = path_ + "/data";
    node.options.log_file.clear();
    node.options.pgpass.clear();
    fs::create_directories(node.options.data_dir);
    REQUIRE(::chmod(path_.c_str(), 0555) == 0);
    node.agent();
  }
  ~LockedParent() { ::chmod(path_.c_str(), 0755); }
  LockedParent(const LockedParent&) = delete;
  LockedParent& operator=(const LockedParent&) = delete;

 private:
  std::string path_;
};

std::string inside(const Node& node) {
  return node.options.data_dir + "/spilo/pgsql_tmp/";
}

bool has_kept(const Node& node, const std::string& kind) {
  for (const auto& entry : fs::directory_iterator(inside(node)))
    if (entry.path().filename().string().starts_with("data." + kind)) return true;
  return false;
}

}  // namespace

TEST_CASE(
    "a data directory with a read-only parent can be created, copied, rewound and copied again") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  const LockedParent above_a(bench, a);
  const LockedParent above_b(bench, b);
  CHECK(a.observe().data_dir == DataDir::empty);
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  CHECK(a.observe().accepts_writes());
  REQUIRE_OK(a.sql("CREATE TABLE t (i int)"));
  std::ofstream(inside(a) + "precious") << "data";
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  REQUIRE(b.observe_until(Node::streams));
  // Files in the agent's own subdirectory are not copied.
  CHECK_FALSE(fs::exists(inside(b) + "precious"));

  // The primary crashes with WAL that the replica has not received, and the replica is promoted.
  REQUIRE_OK(b.stop());
  REQUIRE_OK(a.sql("INSERT INTO t SELECT generate_series(1, 1000)"));
  REQUIRE(a.controller->kill_now().has_value());
  REQUIRE_OK(b.perform(ha::TaskKind::start));
  REQUIRE_OK(b.perform(ha::TaskKind::promote));
  REQUIRE_OK(b.sql("INSERT INTO t VALUES (7)"));
  SUBCASE("pg_rewind, and what it leaves has its mark until it is done") {
    const auto program = bench.directory / "pg_rewind";
    std::ofstream(program) << "#!/bin/sh\n"
                           << programs_directory() << "/pg_rewind \"$@\" || exit\n"
                           << "case \"$*\" in *--dry-run*|*--version*) ;; *) exit 1;; esac\n";
    fs::permissions(program, fs::perms::owner_all);
    a.options.bin_name["pg_rewind"] = program;
    a.options.remove_data_directory_on_rewind_failure = false;
    a.agent();
    a.use_synchronous_mode();
    CHECK(a.perform(ha::TaskKind::rejoin, b).has_error());
    // pg_rewind removes files that its source does not have
    CHECK_FALSE(fs::exists(inside(a) + "precious"));
    a.agent();
    CHECK(a.observe().problem.find("interrupted") != std::string::npos);
    CHECK(a.start_as_primary().has_error());
    a.options.bin_name.clear();
    a.options.remove_data_directory_on_rewind_failure = true;
    a.agent();
    REQUIRE_OK(a.perform(ha::TaskKind::rejoin, b));
  }
  SUBCASE("a copy in an asynchronous cluster, because pg_rewind would remove the diverged WAL") {
    REQUIRE_OK(a.perform(ha::TaskKind::rejoin, b));
    CHECK(a.logged.find("copying everything") != std::string::npos);
    CHECK(has_kept(a, "diverged-"));
  }
  SUBCASE("pg_rewind") {
    a.use_synchronous_mode();
    REQUIRE_OK(a.perform(ha::TaskKind::rejoin, b));
    CHECK(a.logged.find("rejoin n2: rewind") != std::string::npos);
    CHECK(a.logged.find("copying everything") == std::string::npos);
  }
  SUBCASE("a copy, when pg_rewind would remove what was kept") {
    a.use_synchronous_mode();
    fs::create_directory(inside(a) + "data.found-1700000000");
    std::ofstream(inside(a) + "data.found-1700000000/precious") << "data";
    REQUIRE_OK(a.perform(ha::TaskKind::rejoin, b));
    CHECK(a.logged.find("copying everything") != std::string::npos);
    CHECK(slurp(inside(a) + "data.found-1700000000/precious") == "data");
  }
  REQUIRE(a.observe_until(Node::streams));
  CHECK(a.observe_until([&](const NodeView&) { return a.value("SELECT count(*) FROM t") == "1"; }));
  CHECK(a.observe_until([&](const NodeView&) { return !has_kept(a, "old-"); }));
}

TEST_CASE("foreign files in a data directory that cannot be renamed are neither used nor moved") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  const LockedParent above(bench, b);
  const auto& dir = b.options.data_dir;
  SUBCASE("a directory with our name") {
    fs::create_directory(dir + "/spilo");
    std::ofstream(dir + "/spilo/precious") << "data";
    CHECK(b.observe().data_dir == DataDir::unusable);
    CHECK(b.perform(ha::TaskKind::bootstrap).has_error());
    CHECK(slurp(dir + "/spilo/precious") == "data");
  }
  SUBCASE("one that this user can't move, before anything is copied") {
    REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
    REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
    REQUIRE_OK(b.stop());
    fs::create_directory(dir + "/closed");
    REQUIRE(::chmod((dir + "/closed").c_str(), 0500) == 0);
    const auto refused = b.perform(ha::TaskKind::clone, a);
    ::chmod((dir + "/closed").c_str(), 0700);
    REQUIRE(refused.has_error());
    CHECK(refused.error().text().find("closed can't be moved") != std::string::npos);
    CHECK(b.observe().data_dir == DataDir::initialized);
  }
}

TEST_CASE("an interrupted exchange of the files continues, and loses none") {
  Bench bench;
  Node node(bench, "n1");
  const LockedParent above(bench, node);
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(node.stop());
  const auto& dir = node.options.data_dir;
  const auto fresh = inside(node) + "data.new";
  const auto old = inside(node) + "data.old-1700000000";
  fs::create_directory(fresh);
  fs::create_directory(old);
  for (const auto& entry : fs::directory_iterator(dir))
    if (entry.path().filename() != "spilo")
      fs::copy(entry.path(),
               fresh + "/" + entry.path().filename().string(),
               fs::copy_options::recursive);
  std::ofstream(dir + "/of_the_old") << "1";
  std::ofstream(fresh + "/of_the_new") << "1";
  SUBCASE("while the old ones went") {
    std::ofstream(inside(node) + "data.copying") << "emptying into " << old << "\nfilling\n";
    for (const char* name : {"base", "PG_VERSION"}) fs::rename(dir + "/" + name, old + "/" + name);
  }
  SUBCASE("while the new ones came") {
    std::ofstream(inside(node) + "data.copying") << "filling\n";
    for (const auto& entry : fs::directory_iterator(dir))
      if (entry.path().filename() != "spilo")
        fs::rename(entry.path(), old + "/" + entry.path().filename().string());
    for (const char* name : {"global", "PG_VERSION"})
      fs::rename(fresh + "/" + name, dir + "/" + name);
  }
  SUBCASE("by something that is in the way") {
    std::ofstream(inside(node) + "data.copying") << "emptying into " << old << "\nfilling\n";
    fs::create_directory(old + "/base");
    node.agent();
    CHECK(node.observe().data_dir == DataDir::unusable);
    CHECK(node.start_as_primary().has_error());
    fs::remove(old + "/base");
  }
  node.agent();
  CHECK(node.observe().data_dir == DataDir::initialized);
  for (const char* name : {"/base", "/PG_VERSION", "/global/pg_control"}) {
    CHECK(fs::exists(dir + name));
    CHECK(fs::exists(old + name));
  }
  CHECK(fs::exists(old + "/of_the_old"));
  CHECK(fs::exists(dir + "/of_the_new"));
  CHECK_FALSE(fs::exists(fresh));
  REQUIRE_OK(node.start_as_primary());
}

}  // namespace spilo::test
