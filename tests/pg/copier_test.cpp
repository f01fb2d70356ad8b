// Tests copies of another server's data. A copy that fails must change nothing, and the next copy
// must be complete.
#include "pg/copy/copier.hpp"

#include <boost/asio/co_spawn.hpp>
#include <fstream>
#include <optional>

#include "guard/end_server.hpp"
#include "pg/parts.hpp"

namespace spilo::test {
namespace {

using namespace std::chrono_literals;
namespace fs = std::filesystem;

struct Target : Parts {
  using Parts::Parts;
  pg::Copier copier{context, copy, others, configuration};
};

DirectoryMethod copy_method(const std::string& name, const std::string& command = {}) {
  DirectoryMethod out;
  out.name = name;
  out.command = command;
  return out;
}

// Waits until `backup` counts as older than a task that begins now. Returns false if the file system
// does not record creation times.
bool grows_older(Bench& bench, const std::string& backup) {
  guard::DirectoryId id;
  REQUIRE(guard::directory_id((backup + "/global").c_str(), id) == 0);
  if (id.born_ns == 0) return false;
  const auto is_older = [&] {
    return std::chrono::nanoseconds(id.born_ns) + 3s < bench.clock.wall_now().time_since_epoch();
  };
  REQUIRE(run_until(bench.io, is_older, 50s));
  return true;
}

}  // namespace

TEST_CASE("copier: a source that is lost during the copy, and the next method") {
  Bench bench;
  Node source(bench, "n1");
  Node unused(bench, "n2");
  REQUIRE_OK(source.perform(ha::TaskKind::bootstrap));
  const auto& directory = unused.options.data_dir;
  fs::create_directory(directory);
  write_text(directory + "/PG_VERSION", "old data");
  Target target(bench, unused.options);
  target.use_programs("replica");
  const auto leaves_nothing = [&] {
    CHECK(slurp(directory + "/PG_VERSION") == "old data");
    for (const char* left : {".new", ".copying", ".rewinding"}) {
      CAPTURE(left);
      CHECK_FALSE(fs::exists(directory + left));
    }
  };

  target.options.basebackup = {{"max-rate", "1M"}};
  std::optional<Result<bool>> copied;
  boost::asio::co_spawn(
      bench.io,
      target.copier.copy(source.as_upstream(), {copy_method("basebackup")}),
      [&](const std::exception_ptr&, const Result<bool>& result) { copied = result; });
  REQUIRE(
      run_until(bench.io, [&] { return target.progress.find(" of ") != std::string::npos; }, 50s));
  CHECK(fs::exists(directory + ".new"));
  REQUIRE(source.controller->kill_now().has_value());
  REQUIRE(run_until(bench.io, [&] { return copied.has_value(); }, 50s));
  REQUIRE(copied->has_error());
  CHECK(copied->error().text().find("pg_basebackup from n1 ended with") != std::string::npos);
  leaves_nothing();

  // There is no server to copy from. So only methods with `no_leader` may run, and this one has not
  // set it.
  const auto ran = bench.directory / "ran";
  const ha::Upstream nobody;
  CHECK(run(bench.io, target.copier.copy(nobody, {copy_method("archive", "touch " + ran)}))
            .has_error());
  CHECK_FALSE(fs::exists(ran));
  leaves_nothing();

  REQUIRE_OK(source.start_as_primary());
  target.options.basebackup.clear();
  // This method writes some files to the directory that it is given, and then fails.
  const auto part = stand_in(bench,
                             "half",
                             "for a in \"$@\"; do case $a in --datadir=*) d=${a#*=};; esac; done\n"
                             "mkdir $d && echo part > $d/part && echo no more tapes && exit 1\n");
  const auto next = run(bench.io,
                        target.copier.copy(source.as_upstream(),
                                           {copy_method("half", part), copy_method("basebackup")}));
  REQUIRE_OK(next);
  CHECK_FALSE(*next);  // the copy is beside the data directory
  CHECK(target.has_logged("half ended with exit status 1: no more tapes"));
  CHECK(slurp(directory + "/PG_VERSION") == "old data");
  CHECK_FALSE(fs::exists(directory + ".new/part"));
  CHECK(run_command({programs_directory() + "/pg_verifybackup", "-n", directory + ".new"},
                    bench.directory / "verify.log")
            .find("successfully verified") != std::string::npos);
}

TEST_CASE("copier: a program's copy counts only when all its volumes were synced") {
  Bench bench;
  Node unused(bench, "n1");
  Target target(bench, unused.options);
  target.use_programs("replica");
  const auto synced = bench.directory / "synced";
  const auto tablespace = bench.directory / "tablespace";
  fs::create_directory(tablespace);
  auto unpack =
      copy_method("unpack",
                  stand_in(bench,
                           "unpack",
                           "for a in \"$@\"; do case $a in --datadir=*) d=${a#*=};; esac; done\n"
                           "mkdir -p $d/pg_wal && echo 16384 " +
                               tablespace + " > $d/tablespace_map\n"));
  unpack.no_leader = true;
  const auto sync = stand_in(bench,
                             "sync",
                             "echo \"$3\" >> " + synced + "\ntest \"$3\" != " + tablespace +
                                 " || { echo the volume is lost >&2; exit 1; }\n");
  const std::string path = std::getenv("PATH");
  ::setenv("PATH", (fs::path(sync).parent_path().string() + ":" + path).c_str(), 1);
  const auto copied = run(bench.io, target.copier.copy({}, {unpack}));
  unpack.command = stand_in(bench, "fixed", "mkdir " + unused.options.data_dir + "\n");
  CHECK(run(bench.io, target.copier.copy({}, {unpack})).has_error());
  ::setenv("PATH", path.c_str(), 1);
  REQUIRE(copied.has_error());
  CHECK(copied.error().text().find("the volume is lost") != std::string::npos);
  const auto copy = unused.options.data_dir + ".new";
  CHECK(slurp(synced) ==
        copy + "\n" + copy + "/pg_wal\n" + tablespace + "\n" + unused.options.data_dir + "\n");
}

TEST_CASE("copier: the next agent finds out whether a program has changed the old data") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(node.stop());
  const auto& data = node.options.data_dir;
  // The program saves what a killed agent would leave.
  const auto saved = bench.directory / "saved";
  auto restore = copy_method(
      "restore", stand_in(bench, "restore", "cp " + data + ".at-risk " + saved + "; exit 1\n"));
  restore.no_leader = true;
  node.options.replica_methods = {restore};
  node.agent();
  REQUIRE(node.perform(ha::TaskKind::clone).has_error());
  fs::copy_file(saved, data + ".at-risk");
  node.agent();
  CHECK(node.observe().problem.empty());
  fs::copy_file(saved, data + ".at-risk");
  // A program with no_params gets the place of the old data.
  fs::rename(data, data + ".old-spilo-1700000000");
  fs::create_directory(data);
  write_text(data + ".rewinding", "restore is writing the data directory\n");
  // A person restores a backup there.
  fs::create_directory(data + "/global");
  for (const char* file : {"/PG_VERSION", "/global/pg_control"})
    fs::copy_file(data + ".old-spilo-1700000000" + file, data + file);
  write_text(data + "/backup_label", "");
  node.agent();
  node.observe();
  REQUIRE(fs::exists(data + "/backup_label"));
  fs::remove(data + "/global/pg_control");
  fs::copy_file(saved, data + ".at-risk");
  node.agent();
  REQUIRE(node.observe().data_dir == NodeView::DataDir::initialized);
  CHECK(node.last.problem.empty());
  fs::copy_file(saved, data + ".at-risk");
  fs::resize_file(data + "/base/1/1259", 0);
  node.agent();
  CHECK(node.perform(ha::TaskKind::start).has_error());
  CHECK(fs::exists(data + ".rewinding"));
}

TEST_CASE("copier: the next agent names the directory of old data that may be incomplete") {
  Bench bench;
  Node node(bench, "n1");
  const auto& data = node.options.data_dir;
  fs::create_directories(data + "/global");
  write_text(data + ".rewinding", "restore is writing the data directory\n");
  const auto saved = bench.directory / "saved";
  auto restore = copy_method(
      "restore", stand_in(bench, "restore", "cp " + data + ".at-risk " + saved + "; exit 1\n"));
  restore.no_leader = true;
  Target target(bench, node.options);
  REQUIRE(run(bench.io, target.copier.copy({}, {restore})).has_error());
  fs::copy_file(saved, data + ".at-risk");
  fs::rename(data, data + ".old-spilo-1700000000");
  REQUIRE_OK(run(bench.io, target.copier.check_old_data(target.soon())));
  CHECK(target.has_logged("the old data stay in"));
  CHECK_FALSE(fs::exists(data));
}

TEST_CASE("copier: every build computes the same hash for DATA_DIR.at-risk") {
  Bench bench;
  const auto data = bench.directory / "data";
  fs::create_directories(data + "/base");
  write_text(data + "/base/table", "rows");
  const std::chrono::sys_time<std::chrono::nanoseconds> written(1'700'000'000s + 5ns);
  fs::last_write_time(data + "/base/table", std::chrono::file_clock::from_sys(written));
  CHECK(pg::fingerprint_of(data) == pg::Fingerprint{.own = 0x39ad40aa6fc563e1U});
}

TEST_CASE("copier: a program no longer counts as hanging once the old data have changed") {
  Bench bench;
  Node node(bench, "n1");
  const auto& data = node.options.data_dir;
  fs::create_directories(data + "/pg_wal");
  write_text(data + "/PG_VERSION", "old data");
  Target target(bench, node.options);
  const auto pipe = bench.directory / "pipe";
  auto restore = copy_method(
      "restore", stand_in(bench, "restore", "mkfifo " + pipe + "; cat " + pipe + "; exit 1\n"));
  restore.no_leader = true;
  bool ended = false;
  boost::asio::co_spawn(bench.io,
                        target.copier.copy({}, {restore}),
                        [&](const std::exception_ptr&, const Result<bool>&) { ended = true; });
  const auto hangs = [&] { return target.copier.hangs_beside_intact_data(); };
  CHECK(run_until(bench.io, hangs, 50s));
  write_text(data + "/pg_wal/segment", "restored");
  CHECK(run_until(bench.io, [&] { return !hangs(); }, 20s));
  std::ofstream(pipe) << "end";
  REQUIRE(run_until(bench.io, [&] { return ended; }, 50s));
}

TEST_CASE("copier: the next method runs after PG_VERSION was removed from a fixed data_dir") {
  Bench bench;
  Node node(bench, "n1");
  const auto& data = node.options.data_dir;
  fs::create_directories(data + "/global");
  fs::create_directories(data + "/spilo/pgsql_tmp");
  // With this marker, the agent keeps its files inside the data directory.
  write_text(data + "/spilo/pgsql_tmp/data.copying", "building\n");
  write_text(data + "/PG_VERSION", "old data");
  Target target(bench, node.options);
  target.places.choose();
  auto first = copy_method(
      "first",
      stand_in(bench, "first", "mv " + data + "/PG_VERSION " + data + "/global; exit 1\n"));
  auto second = copy_method("second", "false");
  first.no_leader = second.no_leader = true;
  CHECK(run(bench.io, target.copier.copy({}, {first, second})).has_error());
  CHECK(target.has_logged("trying the next method"));
}

TEST_CASE("copier: an interrupted copy is removed even if no file can be written") {
  Bench bench;
  Node node(bench, "n1");
  const auto& data = node.options.data_dir;
  Target target(bench, node.options);
  REQUIRE_OK(target.copy.mark_building());
  fs::create_directory(data + ".new");
  fs::create_directory(data + ".at-risk");
  auto restore = copy_method("restore", "false");
  restore.no_leader = true;
  CHECK(run(bench.io, target.copier.copy({}, {restore})).has_error());
  CHECK_FALSE(fs::exists(data + ".new"));
}

TEST_CASE("a backup that a failed bootstrap.method has left in data_dir is marked as incomplete") {
  Bench bench;
  Node node(bench, "n1");
  const auto& data = node.options.data_dir;
  node.options.bootstrap_method =
      copy_method("restore",
                  stand_in(bench,
                           "restore",
                           "mkdir -p " + data + " && cd " + data +
                               " && touch PG_VERSION backup_label; exit 1\n"));
  node.agent();
  REQUIRE(node.perform(ha::TaskKind::bootstrap).has_error());
  CHECK(fs::exists(data + "/backup_label"));
  CHECK(fs::exists(data + ".rewinding"));
  SUBCASE("a later success removes the marker") {
    fs::remove_all(data);
    node.options.bootstrap_method.command =
        stand_in(bench,
                 "succeed",
                 "mkdir " + data + " && cd " + data + " && touch PG_VERSION backup_label\n");
    node.agent();
    REQUIRE(node.perform(ha::TaskKind::bootstrap).has_error());  // nothing is in --datadir
    CHECK_FALSE(fs::exists(data + ".rewinding"));
  }
  SUBCASE("an interrupted copy still counts as empty after a failure") {
    write_text(data + ".rewinding", "restore is writing the data directory\n");
    REQUIRE(node.perform(ha::TaskKind::bootstrap).has_error());
    CHECK(node.observe().data_dir == NodeView::DataDir::empty);
  }
}

TEST_CASE("an older backup that a failed bootstrap.method has moved to data_dir is not used") {
  Bench bench;
  Node node(bench, "n1");
  const auto& data = node.options.data_dir;
  const auto backup = bench.directory / "backup";
  fs::create_directories(backup + "/global");
  for (const char* file : {"/PG_VERSION", "/backup_label", "/global/pg_control"})
    write_text(backup + file, "");
  if (!grows_older(bench, backup)) return;
  const auto commands = "mv -T " + backup + " " + data + "; exit 1\n";
  node.options.bootstrap_method = copy_method("restore", stand_in(bench, "restore", commands));
  const auto fails = [&] {
    node.agent();
    REQUIRE(node.perform(ha::TaskKind::bootstrap).has_error());
    REQUIRE_FALSE(fs::exists(backup));
  };
  SUBCASE("the program ignores --datadir") {
    fails();
    CHECK(fs::exists(data + ".rewinding"));
  }
  SUBCASE("no_params") {
    node.options.bootstrap_method.no_params = true;
    fails();
    CHECK(node.observe().data_dir == NodeView::DataDir::empty);
    CHECK(node.logged.find(data + ".found-") != std::string::npos);
  }
}

TEST_CASE("a reload does not change the bootstrap.method of a running attempt") {
  Bench bench;
  Node node(bench, "n1");
  const auto& data = node.options.data_dir;
  const auto commands =
      "mkdir -p " + data + "/base; while test -e " + data + "/base; do sleep 0.02; done; exit 1\n";
  node.options.bootstrap_method = copy_method("restore", stand_in(bench, "restore", commands));
  node.options.bootstrap_method.no_params = true;
  node.agent();
  ha::Task task;
  task.kind = ha::TaskKind::bootstrap;
  bool ended = false;
  boost::asio::co_spawn(bench.io,
                        node.controller->perform(task),
                        [&](const std::exception_ptr&, const Result<void>&) { ended = true; });
  REQUIRE(run_until(bench.io, [&] { return fs::exists(data + "/base"); }, 50s));
  node.options.bootstrap_method = {};
  node.controller->reconfigure(node.options);
  fs::rename(data + "/base", data + "/incomplete");
  REQUIRE(run_until(bench.io, [&] { return ended; }, 50s));
  CHECK_FALSE(fs::exists(data + "/incomplete"));
}

TEST_CASE("the next agent marks the backup of an interrupted bootstrap.method") {
  Bench bench;
  Node node(bench, "n1");
  const auto& data = node.options.data_dir;
  SUBCASE("the method is no longer configured") {
    write_text(data + ".creating", "a new cluster is being created by a program\n");
  }
  SUBCASE("an older version has written the marker") {
    node.options.bootstrap_method = copy_method("restore", "false");
    node.agent();
    write_text(data + ".creating", "a new cluster is being created\n");
  }
  Node source(bench, "n2");
  REQUIRE_OK(source.perform(ha::TaskKind::bootstrap));
  fs::create_directories(data + "/global");
  for (const char* file : {"/PG_VERSION", "/global/pg_control"})
    fs::copy(source.options.data_dir + file, data + file);
  write_text(data + "/backup_label", "");
  node.observe();
  CHECK(fs::exists(data + ".rewinding"));
}

TEST_CASE("reinit --force replaces the data of a standby leader that has no external server") {
  Bench bench;
  Node node(bench, "n1");
  const auto ran = bench.directory / "ran";
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  DynamicConfig dynamic;
  dynamic.document =
      *json::parse(R"({"standby_cluster": {"create_replica_methods": ["restore"]},)"
                   R"("postgresql": {"restore": {"no_leader": true, "command": ")" +
                   stand_in(bench, "restore", "touch " + ran + "; exit 1\n") + R"("}}})");
  node.controller->configure(dynamic);
  ha::Task repair{.kind = ha::TaskKind::rejoin, .upstream = {.remote = true}};
  CHECK(node.perform(repair).has_error());
  CHECK_FALSE(fs::exists(ran));
  repair.force = true;
  CHECK(node.perform(repair).has_error());
  CHECK(fs::exists(ran));
  CHECK(node.observe().data_dir == NodeView::DataDir::initialized);
}

TEST_CASE("copier: a postponed removal deletes the incomplete copy, and keeps replaced data") {
  Bench bench;
  Node node(bench, "n1");
  const auto& data = node.options.data_dir;
  Target target(bench, node.options);
  REQUIRE_OK(target.copy.mark_building());
  fs::create_directory(data);
  fs::create_directories(data + ".new/incomplete");
  fs::create_directory(data + ".old-spilo-1700000000");
  target.copy.postpone_removal();
  target.copy.finish_removal();
  const auto removed = [&] {
    for (const auto& entry : fs::directory_iterator(fs::path(data).parent_path()))
      if (fs::exists(entry.path() / "incomplete")) return false;
    return true;
  };
  CHECK(run_until(bench.io, removed, 20s));
  CHECK(fs::exists(data + ".old-spilo-1700000000"));
}

TEST_CASE("a cluster that bootstrap.method has moved is kept after the next failed attempt") {
  Bench bench;
  Node source(bench, "n2");
  REQUIRE_OK(source.perform(ha::TaskKind::bootstrap));
  const auto backup = bench.directory / "backup";
  fs::create_directories(backup + "/global");
  for (const char* file : {"/PG_VERSION", "/global/pg_control"})
    fs::copy(source.options.data_dir + file, backup + file);
  if (!grows_older(bench, backup)) return;
  Node node(bench, "n1");
  const auto& data = node.options.data_dir;
  const auto commands = "mkdir -p " + data + "; mv -T " + backup + " " + data + "\n";
  node.options.bootstrap_method = copy_method("restore", stand_in(bench, "restore", commands));
  node.options.bootstrap_method.no_params = true;
  node.agent();
  REQUIRE(node.perform(ha::TaskKind::bootstrap).has_error());  // PostgreSQL can't start these files
  REQUIRE(node.perform(ha::TaskKind::bootstrap).has_error());  // the backup is gone
  CHECK(node.logged.find("the files of the attempt before") == std::string::npos);
}

TEST_CASE("the original of a snapshot stays in data_dir if it returns during the creation") {
  Bench bench;
  Node node(bench, "n1");
  const auto& data = node.options.data_dir;
  // In a clone and its original, `global` has the same inode and creation time.
  const auto commands = "D=" + data +
                        "; cd $D; mv $D $D.clone; mkdir $D; mv global PG_VERSION $D; kill -QUIT "
                        "$(head -1 postmaster.pid); exit 1\n";
  node.options.post_bootstrap = stand_in(bench, "swap", commands);
  node.agent();
  REQUIRE(node.perform(ha::TaskKind::bootstrap).has_error());
  CHECK(fs::exists(data + "/global/pg_control"));
}

}  // namespace spilo::test
