// Tests the recovery of a backup that becomes a new cluster.
#include <boost/asio/bind_cancellation_slot.hpp>
#include <boost/asio/cancellation_signal.hpp>
#include <optional>

#include "pg/base/command.hpp"
#include "pg/user_programs.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;

TEST_CASE("a new cluster from a backup recovers as configured, and gets the configured accounts") {
  Bench bench;
  std::string backup = bench.directory / "backup";
  {
    Source source(bench);
    REQUIRE_OK(source.a.sql(R"(
      ALTER ROLE rewinder VALID UNTIL '2001-01-01';
      CREATE FUNCTION refuse() RETURNS event_trigger LANGUAGE plpgsql AS $$BEGIN RAISE 'no'; END$$;
      CREATE EVENT TRIGGER refuse ON ddl_command_start WHEN TAG IN ('GRANT')
        EXECUTE FUNCTION refuse())"));
    const auto take =
        script(bench,
               "take.sh",
               "pg_basebackup -D " + backup + " -c fast -X fetch -d 'host=127.0.0.1 port=" +
                   std::to_string(source.a.options.port) + " user=replicator'");
    pg::Command command(take);
    command.env("PGPASSFILE", source.a.options.pgpass);
    const auto taken =
        run(bench.io,
            pg::run_program(bench.clock, command, bench.clock.now() + std::chrono::minutes(1)));
    REQUIRE(taken.has_value());
    REQUIRE_MESSAGE(taken->ok(), taken->last_words());
  }
  std::ofstream(backup + "/postgresql.base.conf", std::ios::app)
      << "archive_cleanup_command = 'true'\n";
  std::ofstream(backup + "/postgresql.auto.conf", std::ios::app)
      << "archive_cleanup_command = ''\n";
  std::ofstream(backup + "/spilo.cluster.json") << "written before the backup";
  for (const bool in_place : {false, true}) {
    CAPTURE(in_place);
    Node b(bench, in_place ? "n3" : "n2");
    const auto target = in_place ? b.options.data_dir : std::string("$datadir");
    // The backup has the target of an earlier restore. The recovery would fail with this target.
    const auto commands = "cp -a " + backup + " " + target +
                          "\necho recovery_target_name = earlier >> " + target +
                          "/postgresql.base.conf";
    auto restore = method("restore", script(bench, "restore.sh", commands));
    restore.no_params = in_place;
    restore.recovery_conf = json::Value::object();
    // All users of the machine can read the arguments of the server process. So the
    // restore_command, which can contain a password, must not be among them.
    const auto arguments = bench.directory / (b.options.name.str() + ".arguments");
    restore.recovery_conf.set("restore_command",
                              "cat /proc/$(head -n 1 postmaster.pid)/cmdline > " + arguments +
                                  "; grep ^recovery_target postgresql.creating.conf >> " +
                                  arguments + "; PASSWORD=hidden; sleep 0.5; false");
    // The agent sets the passwords after the recovery. So the recovery must end, with and without
    // recovery_target_action.
    if (in_place) restore.recovery_conf.set("recovery_target_action", "promote");
    b.options.bootstrap_method = restore;
    b.options.superuser.password = "another one";
    b.agent();
    REQUIRE_OK(b.perform(ha::TaskKind::bootstrap));
    const auto view = b.observe();
    CHECK(view.accepts_writes());
    CHECK(to_int(view.timeline) == 2);
    CHECK(b.value("SELECT row FROM t") == "1");
    CHECK(b.value("SELECT count(*) FROM pg_roles WHERE rolvaliduntil < now()") == "0");
    CHECK(b.value("SHOW archive_cleanup_command") == "");
    CHECK(b.value("SHOW hot_standby") == "on");
    CHECK(b.value("SHOW listen_addresses") == "127.0.0.1");
    CHECK(slurp(b.options.log_file).find("another one") == std::string::npos);
    CHECK(slurp(arguments).find(b.options.data_dir) != std::string::npos);
    CHECK(slurp(arguments).find("hidden") == std::string::npos);
    CHECK(slurp(arguments).find("--archive_cleanup_command=") != std::string::npos);
    CHECK(slurp(arguments).find("--recovery_min_apply_delay=0") != std::string::npos);
    CHECK(slurp(arguments).find("recovery_target_inclusive = 'on'") != std::string::npos);
    CHECK_FALSE(std::filesystem::exists(b.options.data_dir + "/postgresql.creating.conf"));
    CHECK_FALSE(std::filesystem::exists(b.options.data_dir + "/spilo.cluster.json"));
  }
  // Without recovery_conf, too, the new cluster does not continue the timeline of the backup.
  Node e(bench, "n6");
  e.options.bootstrap_method =
      method("restore",
             script(bench,
                    "plain.sh",
                    "cp -a " + backup +
                        " $datadir\ntouch $datadir/recovery.signal\n"
                        "echo \"recovery_target_time = '2001-01-01 00:00:00+00'\" >> "
                        "$datadir/postgresql.auto.conf"));
  // The server of the recovery does not archive the new timeline. The next server does.
  const std::string archiver = bench.directory / "archiver";
  e.options.parameters.set("archive_mode", "always")
      .set("archive_command", "test %f != 00000002.history || cp postmaster.opts " + archiver);
  e.agent();
  REQUIRE_OK(e.perform(ha::TaskKind::bootstrap));
  CHECK(wait_until([&] { return !slurp(archiver).empty(); }, 60s));
  CHECK(slurp(archiver).find("postgresql.creating.conf") == std::string::npos);
  CHECK(to_int(e.observe().timeline) == 2);
  CHECK(e.logged.find("keep_existing_recovery_conf: true") != std::string::npos);
  constexpr std::string_view warning = "the backup's archive_command applies";
  CHECK(e.logged.find(warning) == std::string::npos);
  Node g(bench, "n8");
  const auto archiving = "cp -a " + backup +
                         " $datadir\nprintf \"archive_mode = on\\narchive_command = 'true'\\n\" >> "
                         "$datadir/postgresql.base.conf";
  g.options.bootstrap_method = method("restore", script(bench, "archiving.sh", archiving));
  g.agent();
  REQUIRE_OK(g.perform(ha::TaskKind::bootstrap));
  CHECK(g.logged.find(warning) != std::string::npos);
  // With keep_existing_recovery_conf, both recovery_conf and the program's settings apply.
  Node f(bench, "n7");
  const std::string asked = bench.directory / "asked";
  const std::string ended = bench.directory / "ended";
  const auto keeping = "cp -a " + backup + " $datadir\necho \"recovery_end_command = 'touch " +
                       ended + "'\" >> $datadir/postgresql.auto.conf";
  f.options.bootstrap_method = method("restore", script(bench, "keep.sh", keeping));
  f.options.bootstrap_method.keep_existing_recovery_conf = true;
  f.options.bootstrap_method.recovery_conf = json::Value::object();
  f.options.bootstrap_method.recovery_conf.set("restore_command", "touch " + asked + "; false");
  f.agent();
  REQUIRE_OK(f.perform(ha::TaskKind::bootstrap));
  CHECK(std::filesystem::exists(asked));
  CHECK(std::filesystem::exists(ended));
  // Here the user has restored the directory by hand. The agent first completes the recovery.
  ha::Task recovery;
  recovery.kind = ha::TaskKind::start;
  recovery.recovers_backup = true;
  Node d(bench, "n5");
  std::filesystem::copy(backup, d.options.data_dir, std::filesystem::copy_options::recursive);
  std::filesystem::permissions(d.options.data_dir, std::filesystem::perms::owner_all);
  std::ofstream(d.options.data_dir + "/postgresql.auto.conf", std::ios::app)
      << "restore_command = 'false'\n#recovery_target_action = 'pause'\n";
  std::ofstream(d.options.data_dir + "/recovery.signal").flush();
  CHECK(d.observe().from_backup);
  REQUIRE_OK(d.perform(recovery));
  CHECK(d.logged.find("pg_wal_replay_resume") == std::string::npos);
  CHECK(to_int(d.observe().timeline) == 2);
  CHECK_FALSE(d.observe().from_backup);
  // If the program fails, it must not leave a directory that looks like a cluster.
  Node c(bench, "n4");
  c.options.bootstrap_method = method(
      "restore",
      script(bench,
             "half.sh",
             "mkdir " + c.options.data_dir + "; touch " + c.options.data_dir + "/x; exit 1"));
  c.options.bootstrap_method.no_params = true;
  c.agent();
  CHECK(c.perform(ha::TaskKind::bootstrap).has_error());
  CHECK(c.observe().data_dir == NodeView::DataDir::empty);
}

TEST_CASE("the recovery of a snapshot runs although its postmaster.pid says ready") {
  Bench bench;
  Node a(bench, "n1");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  const auto& dir = a.options.data_dir;
  const auto of_running_server = slurp(dir + "/postmaster.pid");
  REQUIRE_OK(a.stop(ha::StopMode::immediate));
  std::ofstream(dir + "/postmaster.pid") << of_running_server;
  std::ofstream(dir + "/recovery.signal").flush();
  std::ofstream(dir + "/postgresql.auto.conf", std::ios::app) << "restore_command = 'false'\n";
  a.agent();
  ha::Task recovery;
  recovery.kind = ha::TaskKind::start;
  recovery.recovers_backup = true;
  REQUIRE_OK(a.perform(recovery));
  CHECK(to_int(a.observe().timeline) == 2);
}

TEST_CASE("the recovery of a backup ends although archive_command hangs") {
  Bench bench;
  Node a(bench, "n1");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(a.stop());
  const auto& dir = a.options.data_dir;
  std::ofstream(dir + "/recovery.signal").flush();
  std::ofstream(dir + "/postgresql.auto.conf", std::ios::app) << "restore_command = 'false'\n";
  a.options.parameters.set("archive_mode", "on")
      .set("archive_command", "echo $$ >call; while test -d " + dir + "; do sleep 1; done; false");
  a.agent();
  ha::Task recovery;
  recovery.kind = ha::TaskKind::start;
  recovery.recovers_backup = true;
  recovery.timeout = std::chrono::minutes(4);
  REQUIRE_OK(a.perform(recovery));
  CHECK(std::filesystem::exists(dir + "/pg_wal/archive_status/00000002.history.ready"));
  const auto call = slurp(dir + "/call");
  CHECK(wait_until([&] { return !runs(std::stoi(call)); }, 60s));
}

TEST_CASE("the recovery of a restored cluster continues after its agent was killed") {
  Bench bench;
  Node a(bench, "n1");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(a.stop());
  const auto& dir = a.options.data_dir;
  std::ofstream(dir + "/recovery.signal").flush();
  std::ofstream(dir + "/spilo.cluster.json") << "written before the backup";
  std::ofstream(dir + "/postgresql.auto.conf", std::ios::app) << "restore_command = 'false'\n";
  // The server that the killed agent has left. Its recovery never ends.
  const auto conf = dir + "/postgresql.creating.conf";
  std::ofstream(conf) << "unix_socket_directories = '" << bench.directory.path() << "'\n";
  const Process left({programs_directory() + "/postgres",
                      "-D",
                      dir,
                      "--config-file=" + conf,
                      "--restore_command=sleep 60",
                      "--listen_addresses="},
                     bench.directory / "left.log");
  REQUIRE(
      wait_until([&] { return slurp(dir + "/postmaster.opts").find(conf) != std::string::npos; },
                 std::chrono::seconds(60)));
  a.agent();
  CHECK(a.observe().down());
  ha::Task recovery;
  recovery.kind = ha::TaskKind::start;
  recovery.recovers_backup = true;
  REQUIRE_OK(a.perform(recovery));
  const auto view = a.observe();
  CHECK(view.running());
  CHECK(to_int(view.timeline) == 2);
  CHECK_FALSE(std::filesystem::exists(dir + "/spilo.cluster.json"));
  // A server that was started in the usual way is left alone.
  a.agent();
  CHECK(a.observe().postmaster_pid == view.postmaster_pid);
}

TEST_CASE("the recovery of a backup is not taken for a waiting standby, and can be cancelled") {
  Bench bench;
  Node a(bench, "n1");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(a.stop());
  // The data of a stopped standby are consistent before the first call of restore_command.
  REQUIRE_OK(a.perform(ha::TaskKind::start));
  REQUIRE_OK(a.stop());
  const auto& dir = a.options.data_dir;
  std::ofstream(dir + "/recovery.signal").flush();
  std::ofstream(dir + "/postgresql.auto.conf", std::ios::app)
      << "restore_command = 'touch asked; sleep 600'\n";
  ha::Task recovery;
  recovery.kind = ha::TaskKind::start;
  recovery.recovers_backup = true;
  boost::asio::cancellation_signal signal;
  std::optional<Result<void>> outcome;
  const auto note_outcome = [&](std::exception_ptr failure, Result<void> result) {
    if (failure) std::rethrow_exception(failure);
    outcome = std::move(result);
  };
  boost::asio::co_spawn(bench.io,
                        a.controller->perform(recovery),
                        boost::asio::bind_cancellation_slot(signal.slot(), note_outcome));
  const auto asked = [&] { return std::filesystem::exists(dir + "/asked"); };
  CHECK(run_until(bench.io, asked, std::chrono::minutes(2)));
  // A standby would count as waiting after 30 s in one call of restore_command.
  bench.clock.ahead = std::chrono::minutes(1);
  const auto view = a.observe();
  CHECK(view.process == NodeView::Process::starting);
  CHECK(view.role == NodeView::Role::replica);
  CHECK_FALSE(view.waits_for_primary);

  signal.emit(boost::asio::cancellation_type::terminal);
  const auto ended = [&] { return outcome.has_value(); };
  REQUIRE(run_until(bench.io, ended, std::chrono::minutes(2)));
  REQUIRE(outcome->has_error());
  CHECK(outcome->error().is(errc::cancelled));
  // text() appends the message of the error code, so the detail must not have this message.
  CHECK(outcome->error().detail().find(outcome->error().code().message()) == std::string::npos);
}

TEST_CASE("a restore does not begin if its recovery target is misspelt") {
  Bench bench;
  Node a(bench, "n1");
  const std::string ran = bench.directory / "ran";
  a.options.bootstrap_method = method("restore", script(bench, "restore.sh", "touch " + ran));
  const char* name = "recovery_target_nmae";
  SUBCASE("two letters are swapped") {}
  SUBCASE("a word is missing") {
    name = "target_name";
  }
  a.options.bootstrap_method.recovery_conf = json::Value::object().set(name, "x");
  a.agent();
  const auto created = a.perform(ha::TaskKind::bootstrap);
  REQUIRE(created.has_error());
  CHECK(created.error().text().find("did you mean recovery_target_name") != std::string::npos);
  CHECK_FALSE(std::filesystem::exists(ran));
}
