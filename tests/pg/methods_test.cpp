// Tests programs of the user that create a data directory.
#include <signal.h>
#include <sys/stat.h>

#include <boost/asio/steady_timer.hpp>
#include <functional>
#include <optional>

#include "guard/end_server.hpp"
#include "pg/base/command.hpp"
#include "pg/datadir/writers.hpp"
#include "pg/pair.hpp"
#include "pg/user_programs.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;
using Role = NodeView::Role;

namespace {

DirectoryMethod in_place(const std::string& name, const std::string& command) {
  auto out = method(name, command);
  out.no_params = true;
  return out;
}

// Shell commands that start a process and leave it behind. This process keeps writing to
// `directory`, like a program whose agent was killed.
std::string leaves_writer(const Bench& bench, const std::string& directory) {
  // The process ends when the test removes this file.
  const auto writer = bench.directory / "writer";
  const auto stray = directory + "/stray";
  return "setsid -f sh -c 'echo $$ > " + writer + "; while [ -e " + writer + " ]; do mkdir -p " +
         directory + "; date > " + stray + "; sleep 0.01; done' > /dev/null 2>&1\n" +
         "while [ ! -e " + stray + " ]; do sleep 0.01; done\n";
}
bool writer_lives(const Bench& bench) {
  const auto pid = std::atoi(slurp(bench.directory / "writer").c_str());
  REQUIRE(pid > 1);
  return runs(pid);
}

}  // namespace

TEST_CASE(
    "replicas are made by the configured methods in their order, beside the old data directory") {
  Bench bench;
  Source source(bench);
  Node b(bench, "n2");
  auto copy = method("copy",
                     script(bench,
                            "copy.sh",
                            "[ $role = replica ] && [ $scope = test ] && [ $speed = 9 ]\n"
                            // The copy connects under a name that no member has, so no synchronous
                            // commit waits for it.
                            "expr \"$connstring\" : '.*application_name=agent/n2'\n"
                            "pg_basebackup -D \"$datadir\" -d \"$connstring\" -c fast"));
  copy.arguments = {{"speed", "9"}};
  b.options.replica_methods = {method("broken", script(bench, "broken.sh", "echo no luck; exit 3")),
                               copy};
  b.agent();
  REQUIRE_OK(b.perform(ha::TaskKind::clone, source.a));
  CHECK(b.logged.find("broken ended with exit status 3: no luck") != std::string::npos);
  REQUIRE(b.observe_until([](const NodeView& view) { return view.streaming; }));
  CHECK(b.value("SELECT row FROM t") == "1");

  // If all methods fail, the agent puts the old data directory back.
  b.options.replica_methods.pop_back();
  b.agent();
  ha::Task again;
  again.kind = ha::TaskKind::clone;
  again.upstream = source.a.as_upstream();
  const auto failed = b.perform(again);
  REQUIRE(failed.has_error());
  CHECK(failed.error().text().find("broken ended with exit status 3") != std::string::npos);
  CHECK(failed.error().text().find("no luck") == std::string::npos);
  CHECK(b.observe().data_dir == NodeView::DataDir::initialized);

  // With `from_leader` the agent uses pg_basebackup, whatever methods are configured.
  again.from_leader = true;
  REQUIRE_OK(b.perform(again));
  CHECK(b.observe_until([](const NodeView& view) { return view.streaming; }));

  // A method that writes over the old files is not used if they may be the last other copy.
  const auto used = bench.directory / "used";
  auto delta = method("delta", script(bench, "delta.sh", "touch " + used));
  delta.keep_data = true;
  b.options.replica_methods = {delta};
  b.agent();
  again.kind = ha::TaskKind::rejoin;
  again.from_leader = false;
  again.force = again.only_copy = true;
  REQUIRE_OK(b.perform(again));
  CHECK_FALSE(std::filesystem::exists(used));
  // Without room for a second copy, no copy begins. pg_basebackup does not copy this directory.
  const auto temporary = source.a.options.data_dir + "/base/pgsql_tmp";
  std::filesystem::create_directory(temporary);
  std::ofstream(temporary + "/large").close();
  std::filesystem::resize_file(temporary + "/large", std::uintmax_t{1} << 43);  // without content
  const auto refused = b.perform(again);
  REQUIRE(refused.has_error());
  CHECK(refused.error().text().find("no room for a second copy") != std::string::npos);
  CHECK(b.observe().data_dir == NodeView::DataDir::initialized);
  // If other members have the data, the copy is tried. But it does not fill the disk a second time.
  b.options.replica_methods = {method("large", script(bench, "large.sh", "cat $0 >/dev/full"))};
  b.agent();
  again.kind = ha::TaskKind::clone;
  again.force = again.only_copy = false;
  for (const char* reason : {"No space left on device", "no room for a second copy"}) {
    const auto copied = b.perform(again);
    REQUIRE(copied.has_error());
    CHECK(copied.error().text().find(reason) != std::string::npos);
  }

  // After a change of the major version, the message names the place of the old data.
  const auto aside = b.options.data_dir + ".upgrade/aside";
  std::filesystem::create_directories(aside);
  std::filesystem::rename(b.options.data_dir + "/base", aside + "/base");
  const auto copied = b.perform(again);
  REQUIRE(copied.has_error());
  CHECK(copied.error().text().find(".upgrade/aside, and start") != std::string::npos);
}

TEST_CASE("the old data are not started after a failed method has changed their tablespace") {
  bool no_params = false;
  SUBCASE("the method writes beside the data directory") {}
  SUBCASE("the method writes into the data directory") {
    no_params = true;
  }
  Bench bench;
  Source source(bench);
  Node b(bench, "n2");
  const std::string space = bench.directory / "space";
  std::filesystem::create_directory(space);
  REQUIRE_OK(source.a.sql("CREATE TABLESPACE s LOCATION '" + space + "'"));
  REQUIRE_OK(source.a.sql("CREATE TABLE u TABLESPACE s AS SELECT 1 AS i"));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, source.a));
  REQUIRE(b.observe_until(Node::streams));
  const auto place =
      b.value("SELECT pg_tablespace_location(oid) FROM pg_tablespace WHERE spcname = 's'");
  REQUIRE(place.starts_with(space));
  const auto is_marked_after = [&](const std::string& commands) {
    b.options.replica_methods = {method("restore", script(bench, "restore.sh", commands))};
    b.options.replica_methods[0].no_params = no_params;
    b.agent();
    REQUIRE(b.perform(ha::TaskKind::clone, source.a).has_error());
    return std::filesystem::exists(b.options.data_dir + ".rewinding");
  };
  CHECK_FALSE(is_marked_after("exit 1"));
  CHECK_FALSE(is_marked_after("exit 0"));
  CHECK_FALSE(is_marked_after("rm -rf " + place + "/*; exit 1"));
  CHECK(is_marked_after("truncate -s 0 " + b.options.data_dir +
                        ".old-spilo-*/pg_tblspc/*/*/*/*; exit 1"));
  CHECK(is_marked_after("exit 1"));
}

TEST_CASE("the old data are not started after a failed method has changed their tables or WAL") {
  std::string files;
  SUBCASE("the method finds the old tables") {
    files = ".old-spilo-*/base/1/1259";
  }
  SUBCASE("the method finds the old WAL") {
    files = ".old-spilo-*/pg_wal/0*";
  }
  Bench bench;
  Source source(bench);
  Node b(bench, "n2");
  REQUIRE_OK(b.perform(ha::TaskKind::clone, source.a));
  REQUIRE(b.observe_until(Node::streams));
  REQUIRE_OK(b.stop());
  const auto data = b.options.data_dir;
  std::filesystem::rename(data + "/pg_wal", data + ".wal");
  std::filesystem::create_directory_symlink(data + ".wal", data + "/pg_wal");
  const auto is_marked_after = [&](const std::string& commands) {
    b.options.replica_methods = {method("restore", script(bench, "restore.sh", commands))};
    b.agent();
    REQUIRE(b.perform(ha::TaskKind::clone, source.a).has_error());
    return std::filesystem::exists(data + ".rewinding");
  };
  CHECK_FALSE(is_marked_after("exit 1"));
  CHECK_FALSE(is_marked_after("chmod u+w " + data + files + "; exit 1"));
  CHECK(is_marked_after("truncate -s 0 " + data + files + "; exit 1"));
}

TEST_CASE(
    "a method without arguments knows the data directory, and the old data come back after a "
    "failure") {
  Bench bench;
  Source source(bench);
  Node b(bench, "n2");
  const auto command = script(bench,
                              "restore.sh",
                              "[ \"$*\" = --threads=4 ]\n[ ! -e " + b.options.data_dir +
                                  " ]\n"
                                  "pg_basebackup -D " +
                                  b.options.data_dir + " -c fast -d 'host=127.0.0.1 port=" +
                                  std::to_string(source.a.options.port) + " user=replicator'\n" +
                                  "[ ! -e " + (bench.directory / "fail") + " ]");
  auto restore = method("restore", command);
  restore.no_params = true;
  restore.no_leader = true;
  restore.arguments = {{"threads", "4"}};
  b.options.replica_methods = {restore};
  b.agent();
  ha::Task alone;
  alone.kind = ha::TaskKind::clone;
  alone.follow = false;
  REQUIRE_OK(b.perform(alone));
  REQUIRE(b.observe_until([](const NodeView& view) { return view.running(); }));
  CHECK(b.last.role == Role::replica);
  CHECK(b.last.upstream.empty());
  const auto before = b.last.system_id;

  std::ofstream(bench.directory / "fail") << "now";
  CHECK(b.perform(alone).has_error());
  const auto view = b.observe();
  CHECK(view.data_dir == NodeView::DataDir::initialized);
  CHECK(view.system_id == before);
  CHECK(view.problem.empty());
}

TEST_CASE("a method that ignores --datadir gets an empty data directory") {
  Bench bench;
  Source source(bench);
  Node b(bench, "n2");
  REQUIRE_OK(b.perform(ha::TaskKind::clone, source.a));
  const auto restore = [&](const std::string& commands) {
    b.options.replica_methods = {method(
        "restore", script(bench, "restore.sh", "cd " + b.options.data_dir + "\n" + commands))};
    b.agent();
    return b.perform(ha::TaskKind::clone, source.a);
  };
  REQUIRE(restore("rm -rf ./*; touch part; exit 1").has_error());
  CHECK(std::filesystem::exists(b.options.data_dir + "/base/1/1259"));
  CHECK_FALSE(std::filesystem::exists(b.options.data_dir + ".rewinding"));
  REQUIRE_OK(restore("pg_basebackup -D . -d \"$connstring\" -c fast"));
  CHECK(b.observe_until(Node::streams));
}

TEST_CASE("a copy that was not started yet is a replica, also with recovery.signal") {
  Bench bench;
  Source source(bench);
  Node b(bench, "n2");
  // The method deletes the `postgres` program after the copy, so the server can't be started.
  const std::filesystem::path programs = bench.directory / "bin";
  const std::filesystem::path installed = programs_directory();
  std::filesystem::create_directory(programs);
  for (const auto& program : std::filesystem::directory_iterator(installed))
    std::filesystem::create_symlink(program.path(), programs / program.path().filename());
  auto restore =
      method("restore",
             script(bench,
                    "restore.sh",
                    "pg_basebackup -D \"$datadir\" -d \"$connstring\" -c fast\n"
                    "touch \"$datadir/recovery.signal\" \"$datadir/spilo.cluster.json\"\n"
                    "rm " +
                        (programs / "postgres").string()));
  SUBCASE("beside the data directory") {}
  SUBCASE("in its place") {
    restore.keep_data = true;
  }
  b.options.replica_methods = {restore};
  b.options.bin_dir = programs;
  b.agent();
  CHECK(b.perform(ha::TaskKind::clone, source.a).has_error());
  // A backup contains what the node knew of its cluster at that time.
  CHECK_FALSE(std::filesystem::exists(b.options.data_dir + "/spilo.cluster.json"));
  std::filesystem::create_symlink(installed / "postgres", programs / "postgres");
  REQUIRE_OK(b.perform(ha::TaskKind::start));
  const auto view = b.observe();
  CHECK(view.role == Role::replica);
  CHECK(to_int(view.timeline) == 1);
}

TEST_CASE("the configuration may lie outside of the data directory, as on Debian") {
  Bench bench;
  Node a(bench, "n1");
  a.options.config_dir = bench.directory / "etc";
  std::filesystem::create_directory(a.options.config_dir);
  a.options.bootstrap_pg_hba.emplace_back("host replication all 192.0.2.1/32 scram-sha-256");
  SUBCASE("initdb") {}
  SUBCASE("a program that names the directory where it made the cluster") {
    const auto conf = a.options.config_dir + "/postgresql.conf";
    a.options.bootstrap_method = method(
        "create",
        script(bench,
               "create.sh",
               "initdb -D $datadir -U super -A scram-sha-256 --pwfile=<(echo x)\n"
               "mv $datadir/*.conf " +
                   a.options.config_dir + "\nmv " + a.options.config_dir +
                   "/postgresql.auto.conf $datadir\necho \"data_directory = '$datadir'\" >> " +
                   conf));
  }
  a.agent();
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  CHECK(a.observe().accepts_writes());
  CHECK(a.value("SHOW data_directory") == a.options.data_dir);
  CHECK(a.value("SELECT count(*) FROM pg_hba_file_rules WHERE address = '192.0.2.1'") == "1");
}

TEST_CASE("a promotion applies the settings for the new role") {
  Bench bench;
  Source source(bench);
  Node b(bench, "n2");
  b.options.local_document =
      *json::parse(R"({"parameters_primary":{"work_mem":"7MB"},"parameters_replica":)"
                   R"({"work_mem":"3MB","synchronous_commit":"local"}})");
  b.agent();
  REQUIRE_OK(b.perform(ha::TaskKind::clone, source.a));
  // The first commit after the promotion must already wait for a standby.
  CHECK(b.value("SHOW synchronous_commit") == "on");
  CHECK(b.value("SHOW work_mem") == "3MB");
  REQUIRE_OK(b.perform(ha::TaskKind::promote));
  CHECK(b.observe_until([&](const NodeView&) { return b.value("SHOW work_mem") == "7MB"; }));
}

TEST_CASE(
    "files that an interrupted pg_rewind has left stay marked, whichever program fails later") {
  Bench bench;
  Source source(bench);
  Node b(bench, "n2");
  const auto& dir = b.options.data_dir;
  const auto marker = dir + ".rewinding";
  REQUIRE_OK(b.perform(ha::TaskKind::clone, source.a));
  REQUIRE_OK(b.stop());
  const std::string rewinding = "pg_rewind is changing the data directory\n";
  std::ofstream(marker) << rewinding;
  // A directory without PG_VERSION or pg_control must not count as empty, because the agent may
  // replace an empty directory.
  std::filesystem::create_directory(dir + "/kept");
  std::filesystem::rename(dir + "/PG_VERSION", dir + "/kept/PG_VERSION");
  CHECK(b.observe().data_dir == NodeView::DataDir::unusable);
  std::filesystem::rename(dir + "/kept/PG_VERSION", dir + "/PG_VERSION");
  std::filesystem::rename(dir + "/global/pg_control", dir + "/kept/pg_control");
  CHECK(b.observe().data_dir == NodeView::DataDir::unusable);
  std::filesystem::rename(dir + "/kept/pg_control", dir + "/global/pg_control");

  b.options.replica_methods = {in_place(
      "restore", script(bench, "fail.sh", "mkdir " + dir + "; touch " + dir + "/x; exit 1"))};
  b.agent();
  CHECK(b.perform(ha::TaskKind::clone, source.a).has_error());
  CHECK(slurp(marker) == rewinding);
  CHECK(std::filesystem::exists(dir + "/global/pg_control"));
  CHECK(b.perform(ha::TaskKind::start).has_error());

  // A program that changes the files in place fails, and so does the next method. The data
  // directory must stay marked as incomplete.
  auto keeps = method("delta", script(bench, "delta.sh", "touch $datadir/x; exit 1"));
  keeps.keep_data = true;
  b.options.replica_methods.insert(b.options.replica_methods.begin(), keeps);
  b.agent();
  CHECK(b.perform(ha::TaskKind::clone, source.a).has_error());
  CHECK(slurp(marker).find("delta") == 0);
  CHECK(b.observe().data_dir == NodeView::DataDir::initialized);
  CHECK(b.perform(ha::TaskKind::start).has_error());
}

TEST_CASE("an unfinished restore in place is not used, and is repeated") {
  Bench bench;
  Source source(bench);
  Node b(bench, "n2");
  REQUIRE_OK(b.perform(ha::TaskKind::clone, source.a));
  // This program removes the control file first, and writes it last. So an unfinished restore has
  // no control file.
  const auto allowed = bench.directory / "allowed";
  auto keeps = method("delta",
                      script(bench,
                             "delta.sh",
                             "rm -f $datadir/global/pg_control\n[ -e " + allowed +
                                 " ]\nrm -rf $datadir\n"
                                 "pg_basebackup -D $datadir -d \"$connstring\" -c fast"));
  keeps.keep_data = true;
  b.options.replica_methods = {keeps};
  b.agent();
  CHECK(b.perform(ha::TaskKind::clone, source.a).has_error());
  CHECK(std::filesystem::exists(b.options.data_dir + "/PG_VERSION"));
  CHECK(b.observe().data_dir == NodeView::DataDir::empty);
  std::ofstream(allowed) << "now";
  REQUIRE_OK(b.perform(ha::TaskKind::clone, source.a));
  CHECK(b.observe_until([](const NodeView& view) { return view.streaming; }));
}

TEST_CASE("data that come into the data directory during a copy are kept") {
  Bench bench;
  Source source(bench);
  Node b(bench, "n2");
  REQUIRE_OK(b.perform(ha::TaskKind::clone, source.a));
  REQUIRE_OK(b.stop());
  const auto& dir = b.options.data_dir;
  const auto away = bench.directory / "away";
  std::ofstream(dir + "/precious") << "data";
  std::filesystem::rename(dir, away);
  const auto moves_back = "mv -T " + away + " " + dir + "\n";
  SUBCASE("the copy succeeds beside the data directory") {
    const auto copies = "pg_basebackup -D $datadir -d \"$connstring\" -c fast\n";
    b.options.replica_methods = {method("copy", script(bench, "copy.sh", copies + moves_back))};
  }
  SUBCASE("a volume hides the agent's files, and the program fails") {
    const auto hides = "rm " + dir + ".rewinding\n" + moves_back + "false";
    b.options.replica_methods = {in_place("restore", script(bench, "restore.sh", hides))};
  }
  b.agent();
  const auto copied = b.perform(ha::TaskKind::clone, source.a);
  REQUIRE(copied.has_error());
  CHECK(copied.error().is(errc::conflict));
  CHECK(slurp(dir + "/precious") == "data");
}

TEST_CASE("data that come back while post_bootstrap runs are not taken for a failed creation") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(node.stop());
  const auto& dir = node.options.data_dir;
  const auto away = bench.directory / "away";
  std::ofstream(dir + "/precious") << "data";
  std::filesystem::rename(dir, away);
  const auto exchanges = "mv " + dir + " " + dir + "-hidden\nmv " + away + " " + dir + "\nfalse\n";
  const auto program = bench.directory / "after.sh";
  std::ofstream(program) << "#!/bin/sh\n" << exchanges;
  ::chmod(program.c_str(), 0700);
  node.options.post_bootstrap = program;
  node.agent();
  CHECK(node.perform(ha::TaskKind::bootstrap).has_error());
  CHECK(slurp(dir + "/precious") == "data");
  CHECK(run_until(
      bench.io, [&] { return !guard::server_processes_exist((dir + "-hidden").c_str()); }, 60s));
}

TEST_CASE("a creation fails if the lease has expired during post_bootstrap") {
  Bench bench;
  Node node(bench, "n1");
  const auto runs_now = bench.directory / "runs";
  node.options.post_bootstrap =
      "sh -c 'touch " + runs_now + "; while [ -e " + runs_now + " ]; do sleep 0.01; done'";
  node.agent();
  boost::asio::steady_timer timer(bench.io);
  std::function<void(boost::system::error_code)> expire = [&](boost::system::error_code ec) {
    if (ec) return;
    if (std::filesystem::remove(runs_now)) return node.controller->may_write_until(TimePoint{});
    timer.expires_after(10ms);
    timer.async_wait(expire);
  };
  expire({});
  const auto created = node.perform(ha::TaskKind::bootstrap);
  REQUIRE(created.has_error());
  CHECK(created.error().is(errc::session_lost));
  CHECK(node.observe().data_dir == NodeView::DataDir::empty);
}

TEST_CASE("a program that outlives its agent does not write into the next data directory") {
  Bench bench;
  Source source(bench);
  Node b(bench, "n2");
  const auto& dir = b.options.data_dir;
  SUBCASE("beside the data directory") {
    b.options.replica_methods = {method(
        "first",
        script(
            bench, "first.sh", "export datadir\n" + leaves_writer(bench, "$datadir") + "exit 1"))};
    b.agent();
    CHECK(b.perform(ha::TaskKind::clone, source.a).has_error());
    CHECK(wait_until([&] { return !writer_lives(bench); }, std::chrono::seconds(60)));
    CHECK_FALSE(std::filesystem::exists(dir + ".new"));
  }
  SUBCASE("in its place") {
    b.options.replica_methods = {
        in_place("first", script(bench, "first.sh", leaves_writer(bench, dir) + "exit 1"))};
    b.agent();
    CHECK(b.perform(ha::TaskKind::clone, source.a).has_error());
    CHECK(wait_until([&] { return !writer_lives(bench); }, std::chrono::seconds(60)));
    CHECK_FALSE(std::filesystem::exists(dir));
  }
  SUBCASE("when a cluster was created there") {
    // The program was successful, but the agent was killed before it could finish the new cluster.
    pg::Command command(script(bench, "first.sh", leaves_writer(bench, dir)));
    command.env("SPILO_WRITES_TO", dir);
    const auto begun =
        run(bench.io,
            pg::run_program(bench.clock, command, bench.clock.now() + std::chrono::minutes(1)));
    REQUIRE(begun.has_value());
    REQUIRE(writer_lives(bench));
    std::ofstream(dir + ".creating") << "a new cluster is being created in data_dir\n";
    CHECK(b.observe().data_dir == NodeView::DataDir::empty);
    CHECK(wait_until([&] { return !writer_lives(bench); }, std::chrono::seconds(60)));
    CHECK_FALSE(std::filesystem::exists(dir));
  }
}

TEST_CASE("a program that writes to the same path in a container is not ended") {
  Bench bench;
  const auto dir = bench.directory / "data";
  const auto image = bench.directory / "image";
  std::filesystem::create_directories(dir);
  std::filesystem::create_directories(image + dir);
  const auto with_root = [&](const std::string& root) -> std::vector<std::string> {
    return {"env",
            "SPILO_WRITES_TO=" + dir,
            "unshare",
            "--map-root-user",
            "python3",
            "-uc",
            "import os, signal, sys; os.chroot(sys.argv[1]); print('ready'); signal.pause()",
            root};
  };
  Process theirs(with_root(image), bench.directory / "theirs.log");
  Process ours(with_root("/"), bench.directory / "ours.log");
  for (auto* process : {&theirs, &ours})
    REQUIRE(wait_until([&] { return !process->log().empty(); }, 2min));
  if (theirs.log().starts_with("unshare")) {
    MESSAGE("skipped: no namespaces here: " << theirs.log());
    return;
  }
  REQUIRE(ours.running());

  pg::end_writers_of(dir);

  CHECK(ours.wait(1min));
  CHECK(theirs.running());
}

TEST_CASE("the configuration in an incomplete restore is not the cluster's") {
  Bench bench;
  Node a(bench, "n1");
  const auto& dir = a.options.data_dir;
  std::filesystem::create_directories(dir);
  std::ofstream(dir + "/patroni.dynamic.json") << R"({"pause":true})";
  a.controller->set_aside_interrupted_creation();
  REQUIRE(a.controller->last_config().has_value());
  SUBCASE("of a new cluster") {
    std::ofstream(dir + ".creating") << "a new cluster is being created in data_dir\n";
    a.controller->set_aside_interrupted_creation();
  }
  SUBCASE("of a new standby cluster") {
    CHECK_FALSE(a.controller->forget_copied_config());
    std::ofstream(dir + ".rewinding") << "restore is writing the data directory\n";
    CHECK(a.controller->forget_copied_config());
  }
  CHECK_FALSE(a.controller->last_config().has_value());
}

TEST_CASE("a copy does not replace data that have come since the decision") {
  Bench bench;
  Pair pair(bench);
  REQUIRE_OK(pair.b.stop());
  const ha::Task task{
      .kind = ha::TaskKind::clone, .upstream = pair.a.as_upstream(), .expects_empty = true};
  const auto done = pair.b.perform(task);
  REQUIRE(done.has_error());
  CHECK(done.error().is(errc::conflict));
}

TEST_CASE("the end of a pause is saved once its file is accessible again") {
  Bench bench;
  Node a(bench, "n1");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  const auto saved = a.options.data_dir + "/patroni.dynamic.json";
  std::ofstream(saved) << R"({"pause":true})";
  std::filesystem::permissions(saved, std::filesystem::perms::none);
  CHECK(run(bench.io, a.controller->save_end_of_pause(TimePoint::max())).has_error());
  CHECK(a.logged.find("may still show a pause") != std::string::npos);
  std::filesystem::permissions(saved, std::filesystem::perms::owner_all);
  CHECK(a.observe_until([&](const NodeView&) { return !a.controller->last_config()->pause; }, 20s));
}

TEST_CASE("the end of a pause is saved even if no new file can be written") {
  Bench bench;
  Node a(bench, "n1");
  const auto saved = a.options.data_dir + "/patroni.dynamic.json";
  std::filesystem::create_directories(saved + ".tmp");
  std::ofstream(saved) << R"({"pause":true,"ttl":20})";
  auto config = *a.controller->last_config();
  SUBCASE("this agent has seen the pause") {
    a.controller->configure(config);
  }
  SUBCASE("the pause has ended before this agent started") {}
  SUBCASE("Patroni has saved the pause") {
    std::ofstream(saved)
        << R"({"slots": {"pause": {"type": "physical"}}, "ttl": 20, "pause": true})";
  }
  SUBCASE("the value is a number") {
    std::ofstream(saved) << R"({"pause":1,"ttl":20})";
  }
  config.pause = false;
  a.controller->configure(config);
  CHECK(a.observe_until([&](const NodeView&) { return !a.controller->last_config()->pause; }, 20s));
  CHECK(a.controller->last_config()->timing.ttl == 20s);
}

TEST_CASE("a copy has this cluster's configuration before its first start") {
  Bench bench;
  Source source(bench);
  Node b(bench, "n2");
  std::ofstream(source.a.options.data_dir + "/patroni.dynamic.json") << R"({"pause":true})";
  // The start fails before it writes the configuration, because it can't replace this file.
  const auto copies = script(bench,
                             "copy.sh",
                             "pg_basebackup -D $datadir -d \"$connstring\" -c fast\n"
                             "rm $datadir/postgresql.conf\nmkdir $datadir/postgresql.conf");
  b.options.replica_methods = {method("copy", copies)};
  SUBCASE("beside the data directory") {}
  SUBCASE("in the data directory") {
    b.options.replica_methods[0].keep_data = true;
  }
  b.agent();
  CHECK(b.perform(ha::TaskKind::clone, source.a).has_error());
  REQUIRE(b.controller->last_config().has_value());
  CHECK_FALSE(b.controller->last_config()->pause);
}

TEST_CASE("a copy program that hangs is ended, and the next method is used") {
  Bench bench;
  Source source(bench);
  Node b(bench, "n2");
  // The program repeats the same line without end, which does not count as progress.
  b.options.replica_methods = {
      method("hangs", script(bench, "hangs.sh", "while :; do echo waiting; sleep 0.3; done")),
      DirectoryMethod{.name = "basebackup"}};
  b.controller.reset();
  LateClock clock(bench.clock);
  std::string logged;
  const Logger logger(LogLevel::debug,
                      [&](LogLevel, std::string_view text) { logged += std::string(text) + "\n"; });
  pg::PgController controller(bench.io.get_executor(), clock, b.options, logger);
  ha::Task task;
  task.kind = ha::TaskKind::clone;
  task.upstream = source.a.as_upstream();
  std::optional<Result<void>> outcome;
  boost::asio::co_spawn(
      bench.io, controller.perform(task), [&](std::exception_ptr failure, Result<void> result) {
        if (failure) std::rethrow_exception(failure);
        outcome = std::move(result);
      });
  // The agent waits for a long time before it ends a program without progress. So put the clock
  // forward by half an hour each second, up to half a day.
  int steps = 0;
  auto last = steady();
  CHECK(run_until(
      bench.io,
      [&] {
        if (steps < 24 && controller.progress() == "running hangs" && ms_since(last) > 1000) {
          last = steady();
          clock.ahead += std::chrono::minutes(30);
          ++steps;
        }
        return outcome.has_value();
      },
      std::chrono::seconds(120)));
  REQUIRE(outcome.has_value());
  REQUIRE_OK(*outcome);
  CHECK(logged.find("hangs.sh was ended") != std::string::npos);
}
