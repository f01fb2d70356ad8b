// Tests copies and rewinds under difficult conditions: parts of the data directory are elsewhere,
// disks are full, or programs fail halfway.
#include <fmt/format.h>
#include <sys/stat.h>

#include <boost/asio/bind_cancellation_slot.hpp>
#include <boost/asio/cancellation_signal.hpp>
#include <optional>

#include "pg/node.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;

namespace fs = std::filesystem;

namespace {

bool has_sibling(const std::string& path, const std::string& suffix) {
  for (const auto& entry : fs::directory_iterator(fs::path(path).parent_path()))
    if (entry.path().string().starts_with(path + suffix)) return true;
  return false;
}

}  // namespace

TEST_CASE(
    "copies with a tablespace and pg_wal elsewhere leave nothing behind and change no foreign "
    "files") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  const auto space = bench.directory / "space=1";
  const auto wal = bench.directory / "wal";
  fs::create_directory(space);
  b.options.basebackup = {{"waldir", wal}};
  b.agent();
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(a.sql("CREATE TABLESPACE s LOCATION '" + space + "'"));
  REQUIRE_OK(a.sql("CREATE TABLE t TABLESPACE s AS SELECT 1 AS i"));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  REQUIRE(b.observe_until(Node::streams));
  CHECK(fs::read_symlink(b.options.data_dir + "/pg_wal") == wal);
  std::string place;  // the directory of the tablespace in this copy
  const auto look = [&] {
    place = b.value("SELECT pg_tablespace_location(oid) FROM pg_tablespace WHERE spcname = 's'");
    CHECK(place.starts_with(space + ".spilo-"));
    // `.spilo-` is in the name only once, even after several copies.
    CHECK(place.rfind(".spilo-") == space.size());
    CHECK(b.observe_until([&](const NodeView& v) {
      return v.streaming && b.value("SELECT i FROM t") == "1" &&
             !has_sibling(b.options.data_dir, ".old-");
    }));
  };
  look();
  // Copy twice more. Each time, the server still uses the directories of the previous copy.
  for (const char* which : {"second", "third"}) {
    CAPTURE(which);
    const auto before = place;
    const auto wal_before = fs::read_symlink(b.options.data_dir + "/pg_wal").string();
    // The names of these directories contain the time in seconds. Wait for the next second, so that
    // the new names differ.
    const auto second = std::time(nullptr);
    run_until(bench.io, [&] { return std::time(nullptr) > second; }, 5s);
    REQUIRE_OK(b.perform(reinit_from(a)));
    REQUIRE(b.observe_until(Node::streams));
    look();
    CHECK(place != before);
    CHECK(fs::read_symlink(b.options.data_dir + "/pg_wal") != wal_before);
    CHECK_FALSE(fs::exists(before));
    // Each copy removes the WAL of the previous copy. The configured directory itself stays.
    CHECK((wal_before == wal ? fs::is_empty(wal) : !fs::exists(wal_before)));
  }
  CHECK(a.value("SELECT i FROM t") == "1");
}

TEST_CASE("the password of a client's key is not passed as an argument") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  b.options.replication.sslpassword = "of the key";
  b.options.bin_name["pg_basebackup"] =
      stand_in(bench,
               "pg_basebackup",
               "case \"$*\" in *'of the key'*) exit 1;; esac\n"
               "grep -qx 'sslpassword=of the key' $PGSERVICEFILE &&\n"
               "exec $real \"$@\"\n");
  b.agent();
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  CHECK(b.observe_until(Node::streams));
}

TEST_CASE("a rewind keeps the tablespace and the pg_wal that are elsewhere") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  const auto space = bench.directory / "space";
  fs::create_directory(space);
  b.options.basebackup = {{"waldir", bench.directory / "wal"}};
  b.options.rewind_options = {{"dry-run", ""}, {"no-sync", ""}};  // these are ignored
  // pg_rewind reads restore_command from the settings of the server that it rewinds. So these must
  // contain `recovery_conf`, although the server was a primary.
  b.options.recovery_conf = json::Value::object();
  b.options.recovery_conf.set("restore_command", "false");
  b.agent();
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(a.sql("CREATE TABLESPACE s LOCATION '" + space + "'"));
  REQUIRE_OK(a.sql("CREATE TABLE t TABLESPACE s AS SELECT 1 AS i"));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  REQUIRE(b.observe_until(Node::streams));
  REQUIRE_OK(a.stop());
  REQUIRE_OK(b.perform(ha::TaskKind::promote));
  REQUIRE_OK(a.perform(ha::TaskKind::rejoin, b));
  // Wait until `a` has reached b's timeline 2. Otherwise the next promotion of `a` would create
  // another timeline 2.
  REQUIRE(a.observe_until(
      [](const NodeView& v) { return v.streaming && v.timeline == TimelineId{2}; }));
  // Node b writes rows while `a` is stopped. These rows are lost, because `a` is promoted next.
  REQUIRE_OK(a.stop());
  REQUIRE_OK(b.sql("INSERT INTO t SELECT generate_series(2, 500)"));
  REQUIRE(b.controller->kill_now().has_value());
  REQUIRE_OK(a.perform(ha::TaskKind::start));
  REQUIRE_OK(a.perform(ha::TaskKind::promote));
  REQUIRE_OK(a.sql("INSERT INTO t SELECT generate_series(2, 1000)"));
  const auto link = fs::read_symlink(b.options.data_dir + "/pg_wal");
  SUBCASE("it ends well") {
    REQUIRE_OK(b.perform(ha::TaskKind::rejoin, a));
    CHECK(b.logged.find("rejoin n1: rewind") != std::string::npos);
    CHECK(fs::read_symlink(b.options.data_dir + "/pg_wal") == link);
  }
  SUBCASE("it fails in its middle") {
    b.options.bin_name["pg_rewind"] =
        stand_in(bench,
                 "pg_rewind",
                 "case \"$*\" in *--dry-run*|*--version*) exec $real \"$@\";; esac\n"
                 "rm -rf \"$2/base/1\"; echo 'no space left' >&2; exit 1\n");
    b.agent();
    const auto failed = b.perform(ha::TaskKind::rejoin, a);
    // pg_rewind has failed halfway: some files are old, others are new. No server may start on
    // them, so the agent copies everything, either immediately or at the next attempt.
    if (failed.has_error()) {
      CHECK(failed.error().text().find("no space left") != std::string::npos);
      CHECK(fs::exists(b.options.data_dir + ".rewinding"));
      REQUIRE_OK(b.perform(ha::TaskKind::rejoin, a));
    }
    CHECK(b.logged.find("copying everything") != std::string::npos);
    CHECK_FALSE(fs::exists(b.options.data_dir + ".rewinding"));
  }
  SUBCASE("its source is lost before it has finished, and no third member has the data") {
    // pg_rewind removes this tablespace, which its source does not have.
    const auto own = bench.directory / "own";
    fs::create_directory(own);
    REQUIRE_OK(b.start_as_primary());
    REQUIRE_OK(b.sql("CREATE TABLESPACE own LOCATION '" + own + "'"));
    REQUIRE_OK(b.sql("CREATE TABLE u TABLESPACE own AS SELECT generate_series(1, 100)"));
    REQUIRE_OK(b.stop());
    b.options.bin_name["pg_rewind"] =
        stand_in(bench,
                 "pg_rewind",
                 "case \"$*\" in *--dry-run*|*--version*) exec $real \"$@\";; esac\n"
                 "$real \"$@\"; exit 1\n");
    b.options.remove_data_directory_on_rewind_failure = false;
    b.agent();
    ha::Task task;
    task.kind = ha::TaskKind::rejoin;
    task.upstream = a.as_upstream();
    task.only_copy = true;
    const auto home = b.controller->home();
    CHECK(b.perform(task).has_error());
    REQUIRE_OK(a.stop());
    REQUIRE_OK(b.start_as_primary());
    CHECK(b.controller->home() == home);  // the cluster still knows these data
    CHECK(b.value("SELECT count(*) FROM t") == "500");
    CHECK(b.value("SELECT count(*) FROM u") == "100");
    CHECK(fs::read_symlink(b.options.data_dir + "/pg_wal") == link);
    CHECK_FALSE(has_sibling(b.options.data_dir, ".before-rewind"));
    return;
  }
  CHECK(b.observe_until([&](const NodeView& v) {
    return v.streaming && b.value("SELECT count(*) FROM t") == "1000";
  }));
}

TEST_CASE("files that an earlier pg_rewind has changed are put back only where they belong") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  const auto& dir = b.options.data_dir;
  const auto kept = dir + ".before-rewind";
  b.options.remove_data_directory_on_rewind_failure = false;
  // During a rewind, the agent saves some files in `.before-rewind`, and removes them afterwards.
  // This stand-in keeps a copy of them, so that the test can simulate an agent that ended too
  // early. "$2" is the data directory.
  b.options.bin_name["pg_rewind"] =
      stand_in(bench,
               "pg_rewind",
               "case \"$*\" in *--dry-run*|*--version*) exec $real \"$@\";; esac\n"
               "cp -a \"$2.before-rewind\" \"$2.left\"; exec $real \"$@\"\n");
  b.agent();
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  REQUIRE(b.observe_until(Node::streams));
  REQUIRE_OK(b.perform(ha::TaskKind::promote));
  REQUIRE_OK(b.sql("CREATE TABLE t AS SELECT 1 AS i"));
  REQUIRE_OK(b.stop());
  ha::Task task;
  task.kind = ha::TaskKind::rejoin;
  task.upstream = a.as_upstream();
  task.only_copy = true;
  REQUIRE_OK(b.perform(task));
  REQUIRE(b.observe_until(Node::streams));
  fs::rename(dir + ".left", kept);
  SUBCASE("not after a pg_rewind that has changed nothing") {
    REQUIRE_OK(b.perform(ha::TaskKind::promote));
    REQUIRE_OK(b.sql("CREATE TABLE u AS SELECT 2 AS i"));
    REQUIRE_OK(b.stop());
    b.options.bin_name["pg_rewind"] = stand_in(
        bench, "pg_rewind", "case \"$*\" in *--version*) exec $real \"$@\";; esac\nexit 1\n");
    b.agent();
    const auto failed = b.perform(ha::TaskKind::rejoin, a);
    REQUIRE(failed.has_error());
    CHECK(failed.error().text().find("pg_rewind would fail") != std::string::npos);
    REQUIRE_OK(b.start_as_primary());
    CHECK(b.value("SELECT i FROM u") == "2");
  }
  SUBCASE("not after a restore program has written over the data") {
    REQUIRE_OK(b.stop());
    std::ofstream(dir + ".rewinding") << "delta is writing the data directory\n";
    CHECK(b.perform(ha::TaskKind::start).has_error());
    CHECK(fs::exists(dir + ".rewinding"));
    CHECK(b.logged.find("undo pg_rewind") == std::string::npos);
  }
  SUBCASE("not in a directory that has replaced the old one") {
    REQUIRE_OK(b.stop());
    fs::rename(dir, dir + ".bad");
    fs::copy(dir + ".bad", dir, fs::copy_options::recursive);
    std::ofstream(dir + ".rewinding") << "pg_rewind is changing the data directory\n";
    std::ofstream(dir + "/new") << "new";
    CHECK(b.perform(ha::TaskKind::start).has_error());
    CHECK(fs::exists(dir + "/new"));
    CHECK(b.observe().problem.find("remove " + dir + ".rewinding") != std::string::npos);
  }
}

TEST_CASE("a replica that was opened for writes is copied, even if it is on the same timeline") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  REQUIRE(b.observe_until(Node::streams));
  REQUIRE_OK(b.stop());
  // Node b was only stopped, and its data have not changed. So it can follow `a` without a copy.
  REQUIRE_OK(b.perform(ha::TaskKind::rejoin, a));
  CHECK(b.logged.find("rejoin n1: follow") != std::string::npos);
  REQUIRE_OK(b.stop());
  REQUIRE_OK(b.start_as_primary());
  REQUIRE_OK(b.sql("CREATE TABLE by_hand AS SELECT generate_series(1, 100)"));
  REQUIRE_OK(b.stop());
  REQUIRE_OK(a.sql("CREATE TABLE t AS SELECT generate_series(1, 10000)"));
  REQUIRE_OK(b.perform(ha::TaskKind::rejoin, a));
  CHECK(b.logged.find("rejoin n1: full copy") != std::string::npos);
  CHECK(b.observe_until([&](const NodeView& v) {
    return v.streaming && b.value("SELECT count(*) FROM t") == "10000";
  }));
}

TEST_CASE("a timeline that two servers have begun under one number is no common history") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  Node c(bench, "n3");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  for (auto* node : {&b, &c}) {
    REQUIRE_OK(node->perform(ha::TaskKind::clone, a));
    REQUIRE(node->observe_until(Node::streams));
  }
  REQUIRE_OK(a.stop());
  REQUIRE_OK(b.perform(ha::TaskKind::promote));
  REQUIRE_OK(c.perform(ha::TaskKind::promote));
  REQUIRE_OK(b.sql("CREATE TABLE t AS SELECT 1 AS i FROM generate_series(1, 100)"));
  REQUIRE_OK(c.sql("CREATE TABLE t AS SELECT 2 AS i FROM generate_series(1, 100)"));
  REQUIRE_OK(c.stop());
  REQUIRE_OK(c.perform(ha::TaskKind::start));
  REQUIRE_OK(c.perform(ha::TaskKind::promote));
  REQUIRE_OK(b.sql("INSERT INTO t SELECT 1 FROM generate_series(1, 10000)"));
  REQUIRE_OK(b.stop());
  REQUIRE_OK(b.perform(ha::TaskKind::rejoin, c));
  CHECK(b.logged.find(
            "rejoin n3: full copy: the upstream and this node have different WAL on timelines "
            "with the same number 2") != std::string::npos);
  CHECK(b.observe_until(
      [&](const NodeView& v) { return v.streaming && b.value("SELECT sum(i) FROM t") == "200"; }));
}

TEST_CASE("a copy without enough disk space leaves nothing behind, and the old data stay") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  const auto space = bench.directory / "space";
  fs::create_directory(space);
  // pg_basebackup copies tablespaces first, and leaves their files behind if it fails.
  b.options.basebackup = {{"tablespace-mapping", space + "=" + space + ".of-n2"}};
  b.agent();
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(a.sql("CREATE TABLESPACE s LOCATION '" + space + "'"));
  REQUIRE_OK(a.sql("CREATE TABLE t TABLESPACE s AS SELECT generate_series(1, 100000) AS i"));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  REQUIRE(b.observe_until(Node::streams));
  const auto& dir = b.options.data_dir;
  struct stat before{};
  REQUIRE(::stat(dir.c_str(), &before) == 0);
  // Limit the size of each file to 1 MB. To pg_basebackup this looks like a full disk.
  b.options.bin_name["pg_basebackup"] =
      stand_in(bench, "pg_basebackup", "trap '' XFSZ\nulimit -f 2048\nexec $real \"$@\"\n");
  b.agent();
  const auto failed = b.perform(reinit_from(a));
  REQUIRE(failed.has_error());
  INFO(failed.error().text());
  CHECK(failed.error().text().find("copy from n1") != std::string::npos);
  CHECK(failed.error().text().find("File too large") != std::string::npos);
  struct stat after{};
  REQUIRE(::stat(dir.c_str(), &after) == 0);
  CHECK(after.st_ino == before.st_ino);
  for (const char* left : {".new", ".copying", ".old-", ".rewinding"}) {
    CAPTURE(left);
    CHECK_FALSE(has_sibling(dir, left));
  }
  CHECK(fs::exists(space + ".of-n2"));
  CHECK_FALSE(has_sibling(space, ".of-n2.spilo-"));
  REQUIRE_OK(b.perform(ha::TaskKind::start, a));
  CHECK(b.observe_until(Node::streams));
}

TEST_CASE("a data_dir that is a link stays one, and the data stay on the disk that it names") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  const auto disk = bench.directory / "disk";
  fs::create_directory(disk);
  for (const auto* node : {&a, &b})
    fs::create_symlink("disk/" + node->options.name.str(), node->options.data_dir);
  a.agent();
  b.agent();
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  REQUIRE(b.observe_until(Node::streams));
  struct stat before{};
  REQUIRE(::stat(b.options.data_dir.c_str(), &before) == 0);
  REQUIRE_OK(b.perform(reinit_from(a)));
  REQUIRE(b.observe_until(Node::streams));
  struct stat after{};
  REQUIRE(::stat(b.options.data_dir.c_str(), &after) == 0);
  CHECK(after.st_ino != before.st_ino);
  for (const auto* node : {&a, &b}) {
    CHECK(fs::is_symlink(node->options.data_dir));
    CHECK(fs::exists(disk + "/" + node->options.name.str() + "/PG_VERSION"));
  }
  // The data directory is a symbolic link. The directory behind the old link is removed, too.
  CHECK(b.observe_until([&](const NodeView&) { return !has_sibling(disk + "/n2", ".old-"); }));
  CHECK_FALSE(has_sibling(b.options.data_dir, ".old-"));
}

TEST_CASE("a tablespace is copied although its parent directory is not writable") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  const std::string disk = bench.directory / "disk";
  const auto space = disk + "/space";
  fs::create_directories(space);
  REQUIRE_OK(a.sql("CREATE TABLESPACE s LOCATION '" + space + "'"));
  REQUIRE_OK(a.sql("CREATE TABLE t TABLESPACE s AS SELECT 1 AS i"));
  fs::permissions(disk, fs::perms::owner_read | fs::perms::owner_exec);
  const auto copied = b.perform(ha::TaskKind::clone, a);
  fs::permissions(disk, fs::perms::owner_all);
  REQUIRE_OK(copied);
  const auto place =
      b.value("SELECT pg_tablespace_location(oid) FROM pg_tablespace WHERE spcname = 's'");
  CHECK(place.starts_with(space + "/copy.spilo-"));
  CHECK(b.value("SELECT i FROM t") == "1");
}

TEST_CASE("an old tablespace is removed from a directory that contains the new one") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  const std::string disk = bench.directory / "disk";
  const auto space = disk + "/space";
  fs::create_directories(space);
  REQUIRE_OK(a.sql("CREATE TABLESPACE s LOCATION '" + space + "'"));
  REQUIRE_OK(a.sql("CREATE TABLE t TABLESPACE s AS SELECT 1 AS i"));
  fs::permissions(disk, fs::perms::owner_read | fs::perms::owner_exec);
  CHECK(b.perform(ha::TaskKind::clone, a).has_value());
  CHECK(b.observe_until(Node::streams));
  CHECK(a.stop().has_value());
  CHECK(b.perform(ha::TaskKind::promote).has_value());
  // This program needs the tablespace's directory empty, so pg_basebackup must follow.
  a.options.replica_methods = {DirectoryMethod{.name = "restore", .command = "rmdir " + space}};
  a.options.replica_methods[0].no_params = true;
  a.agent();
  CHECK(a.perform(reinit_from(b)).has_value());
  fs::permissions(disk, fs::perms::owner_all);
  CHECK(
      a.observe_until([&](const NodeView&) { return !has_sibling(a.options.data_dir, ".old-"); }));
  CHECK_FALSE(has_sibling(space + "/PG", "_"));
  CHECK(a.value("SELECT i FROM t") == "1");
  CHECK(b.value("SELECT i FROM t") == "1");
}

TEST_CASE("a tablespace inside of the data directory is copied to a place of its own") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  const auto space = a.options.data_dir + "/space";
  fs::create_directory(space);
  REQUIRE_OK(a.sql("CREATE TABLESPACE s LOCATION '" + space + "'"));
  REQUIRE_OK(a.sql("CREATE TABLE t TABLESPACE s AS SELECT 1 AS i"));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  REQUIRE(b.observe_until(Node::streams));
  const auto place =
      b.value("SELECT pg_tablespace_location(oid) FROM pg_tablespace WHERE spcname = 's'");
  CHECK(place.starts_with(b.options.data_dir + ".space.spilo-"));
  CHECK(b.value("SELECT i FROM t") == "1");
  // Copy back to the first node. Its own tablespace lies in the directory that this copy replaces.
  REQUIRE_OK(a.stop());
  REQUIRE_OK(b.perform(ha::TaskKind::promote));
  REQUIRE_OK(a.perform(reinit_from(b)));
  CHECK(a.observe_until([&](const NodeView& v) {
    return v.streaming && !has_sibling(a.options.data_dir, ".old-") &&
           a.value("SELECT i FROM t") == "1";
  }));
}

TEST_CASE(
    "the progress of a pg_basebackup behind a wrapper is seen, and cancelling ends all its "
    "processes") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  b.options.bin_name["pg_basebackup"] =
      stand_in(bench, "pg_basebackup", "setsid -w $real \"$@\"\nstatus=$?\nexit $status\n");
  b.options.basebackup = {{"max-rate", "1M"}};
  b.agent();
  ha::Task clone;
  clone.kind = ha::TaskKind::clone;
  clone.upstream = a.as_upstream();
  boost::asio::cancellation_signal signal;
  std::optional<Result<void>> outcome;
  boost::asio::co_spawn(bench.io,
                        b.controller->perform(clone),
                        boost::asio::bind_cancellation_slot(
                            signal.slot(), [&](std::exception_ptr failure, Result<void> result) {
                              if (failure) std::rethrow_exception(failure);
                              outcome = std::move(result);
                            }));
  CHECK(run_until(
      bench.io, [&] { return b.controller->progress().find(" of ") != std::string::npos; }, 120s));
  const auto copies = [&] {
    int found = 0;
    for (const auto& entry : fs::directory_iterator("/proc"))
      if (slurp(entry.path() / "cmdline").find("--pgdata=" + b.options.data_dir) !=
          std::string::npos)
        ++found;
    return found;
  };
  CHECK(copies() >= 2);
  signal.emit(boost::asio::cancellation_type::terminal);
  REQUIRE(run_until(bench.io, [&] { return outcome.has_value(); }, 60s));
  REQUIRE(outcome->has_error());
  CHECK(outcome->error().is(errc::cancelled));
  CHECK(wait_until([&] { return copies() == 0; }, 60s));
  CHECK_FALSE(has_sibling(b.options.data_dir, ".new"));
}

TEST_CASE("initdb with pg_wal elsewhere can be repeated after an attempt that was killed") {
  Bench bench;
  Node node(bench, "n1");
  const auto wal = bench.directory / "wal";
  node.options.initdb = {{"waldir", wal}};
  node.options.bin_name["initdb"] = stand_in(bench, "initdb", "$real \"$@\"\nkill -9 $$\n");
  node.agent();
  CHECK(node.perform(ha::TaskKind::bootstrap).has_error());
  REQUIRE(!fs::is_empty(wal));
  node.options.bin_name.clear();
  node.agent();
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  CHECK(node.observe().accepts_writes());
  CHECK(fs::read_symlink(node.options.data_dir + "/pg_wal").string().starts_with(wal + ".spilo-"));
  // If the configured WAL directory is a separate disk, the new directory is made on this disk and
  // not beside its mount point.
  struct stat shared{};
  struct stat above{};
  if (::stat("/dev/shm", &shared) == 0 && ::stat("/dev", &above) == 0 &&
      shared.st_dev != above.st_dev) {
    const auto in_use = "/dev/shm/spilo-test-" + std::to_string(::getpid());
    std::ofstream(in_use) << "x";
    Node on_disk(bench, "n3");
    on_disk.options.initdb = {{"waldir", "/dev/shm"}};
    on_disk.agent();
    const auto created = on_disk.perform(ha::TaskKind::bootstrap);
    const auto place = fs::read_symlink(on_disk.options.data_dir + "/pg_wal").string();
    CHECK(on_disk.controller->kill_now().has_value());
    fs::remove(in_use);
    if (place.starts_with("/dev/shm/copy.spilo-")) fs::remove_all(place);
    REQUIRE_OK(created);
    CHECK(place.starts_with("/dev/shm/copy.spilo-"));
  }
  // Three creations fail. The agent keeps the data and the WAL directory of only one of them.
  Node other(bench, "n2");
  const auto other_wal = bench.directory / "other";
  fs::create_directory(other_wal);
  std::ofstream(other_wal + "/in-use") << "x";
  other.options.initdb = {{"waldir", other_wal}};
  other.options.post_bootstrap = "/bin/false";
  other.agent();
  for (int attempt = 0; attempt < 3; ++attempt) {
    const auto second = std::time(nullptr);
    run_until(bench.io, [&] { return std::time(nullptr) > second; }, 5s);
    CHECK(other.perform(ha::TaskKind::bootstrap).has_error());
  }
  int places = 0;
  for (const auto& entry : fs::directory_iterator(bench.directory.path()))
    if (entry.path().string().starts_with(other_wal + ".spilo-")) ++places;
  CHECK(places == 1);
}

TEST_CASE("an unreadable control file does not cause a copy, but allows one") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  REQUIRE(b.observe_until(Node::streams));
  REQUIRE_OK(b.stop());
  const auto& dir = b.options.data_dir;
  struct stat before{};
  REQUIRE(::stat(dir.c_str(), &before) == 0);
  fs::permissions(dir + "/global", fs::perms(0));
  const auto refused = b.perform(ha::TaskKind::rejoin, a);
  fs::permissions(dir + "/global", fs::perms(0700));
  REQUIRE(refused.has_error());
  CHECK(refused.error().text().find("pg_control") != std::string::npos);
  struct stat after{};
  REQUIRE(::stat(dir.c_str(), &after) == 0);
  CHECK(after.st_ino == before.st_ino);
  // A damaged control file makes a rejoin fail, but a full copy repairs the node.
  fs::resize_file(dir + "/global/pg_control", 100);
  CHECK(b.perform(ha::TaskKind::rejoin, a).has_error());
  REQUIRE_OK(b.perform(reinit_from(a)));
  CHECK(b.observe_until(Node::streams));
}

TEST_CASE(
    "with a wrong superuser password a server can be promoted, observed as a primary, and "
    "stopped") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  REQUIRE(b.observe_until(Node::streams));
  REQUIRE_OK(a.stop());
  const auto good = b.options.superuser.password;
  b.options.superuser.password = "wrong";
  b.agent();
  auto view = b.observe();
  CHECK(view.running());
  CHECK(view.role == NodeView::Role::replica);
  CHECK(view.problem.find("the password under postgresql.authentication is not the one") !=
        std::string::npos);
  ha::Task promote;
  promote.kind = ha::TaskKind::promote;
  promote.timeline_min = TimelineId{4};
  REQUIRE_OK(b.perform(promote));
  // The wrong password must not cause an outage: the promoted server still accepts writes.
  CHECK(b.observe_until(
      [](const NodeView& v) { return v.accepts_writes() && to_int(v.timeline) == 4; }));
  CHECK(b.last.problem.find("password") != std::string::npos);
  b.options.superuser.password = good;
  CHECK(b.value("SELECT pg_is_in_recovery()") == "f");
  REQUIRE_OK(b.stop());
  CHECK_FALSE(b.server_exists());
}
