// Tests the parts of the PostgreSQL controller that look after a data directory. The directory is
// real, but has no server.
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <boost/asio/io_context.hpp>
#include <cstdlib>
#include <fstream>
#include <thread>

#include "config_texts.hpp"
#include "pg/base/disk_writer.hpp"
#include "pg/base/files.hpp"
#include "pg/base/long_disk_work.hpp"
#include "pg/base/probe.hpp"
#include "pg/base/warn_of.hpp"
#include "pg/copy/new_copy.hpp"
#include "pg/datadir/disk_check.hpp"
#include "pg/rejoin/rewind_undo.hpp"
#include "pg/server/server_log.hpp"
#include "pg/wal/timeline_marks.hpp"
#include "pg/wal/wal_files.hpp"
#include "spilo/runtime/system_clock.hpp"
#include "support/run.hpp"

namespace spilo::test {
namespace {

using namespace std::chrono_literals;
using pg::exists;
using pg::read_file;

struct DirectoryParts {
  DirectoryParts() {
    fs::create_directories(path + "/pg_wal");
    fs::create_directories(path + "/base");
    background.belongs_to(owner);
    background.on_change([this] { ++changes; });
  }
  void write(const std::string& name, std::string_view text) const {
    std::ofstream(path + "/" + name) << text;
  }

  Directory directory;
  std::string path = directory.path() + "/data";
  std::vector<std::string> lines;
  int changes = 0;
  Logger log{LogLevel::info, [this](LogLevel, std::string_view line) { lines.emplace_back(line); }};
  boost::asio::io_context io{1};
  SystemClock clock{io.get_executor()};
  pg::PgOptions options;
  std::shared_ptr<int> owner = std::make_shared<int>();
  pg::Background background{io.get_executor(), log};
  pg::Places places{path + "/", options};
  pg::DataDirectory data{places, clock, log};
  pg::NewCopy copy{places, data, clock, background, log};
};

Async<void> wait_for_ever(Clock& clock) {
  co_await sleep_until(clock, clock.now() + 1000h);
  co_return Result<void>{};
}

}  // namespace

TEST_CASE("background work keeps its owner alive until it is cancelled") {
  boost::asio::io_context io{1};
  SystemClock clock(io.get_executor());
  auto background = std::make_shared<pg::Background>(io.get_executor(), Logger());
  background->belongs_to(background);
  int changes = 0;
  background->on_change([&] { ++changes; });
  background->changed();
  background->spawn(wait_for_ever(clock), "wait");
  const std::weak_ptr<pg::Background> left = background;
  background.reset();
  io.poll();
  REQUIRE(!left.expired());
  left.lock()->close();
  left.lock()->changed();
  CHECK(changes == 1);
  left.lock()->cancel();
  CHECK(run_until(io, [&] { return left.expired(); }, 60s));
}

TEST_CASE("places: beside the data directory, or inside where an agent has begun there") {
  DirectoryParts parts;
  CHECK(parts.places.data_dir() == parts.path);
  parts.places.choose();
  CHECK(parts.places.inside().empty());
  CHECK(parts.places.new_dir() == parts.path + ".new");
  CHECK(parts.places.creating_marker() == parts.path + ".creating");
  CHECK(parts.places.log_file() == parts.path + ".log");
  const auto inside = parts.path + "/spilo/pgsql_tmp";
  fs::create_directories(inside);
  parts.write("spilo/pgsql_tmp/data.copying", "building\n");
  parts.places.choose();
  CHECK(parts.places.inside() == inside);
  CHECK(parts.places.new_dir() == inside + "/data.new");
  // The marker of a rewind is always beside the data directory. Inside, pg_rewind would remove it.
  CHECK(parts.places.rewinding_marker() == parts.path + ".rewinding");
  parts.options.pgpass = "/elsewhere/pass";
  parts.places.refresh();
  CHECK(parts.places.passfile() == "/elsewhere/pass");
}

TEST_CASE("a data directory is moved aside: as a whole, or its contents") {
  DirectoryParts parts;
  parts.write("PG_VERSION", "15\n");
  bool whole = true;
  SUBCASE("as a whole") {}
  SUBCASE("its contents") {
    whole = false;
    fs::create_directories(parts.path + "/spilo/pgsql_tmp");
    parts.write("spilo/pgsql_tmp/data.creating", "");
    parts.places.choose();
  }
  const auto moved = parts.data.move_aside(parts.path, "failed");
  REQUIRE(moved.has_value());
  CHECK(moved->starts_with(parts.places.beside() + ".failed-"));
  CHECK(read_file(*moved + "/PG_VERSION").value() == "15\n");
  CHECK(exists(parts.path) == !whole);
  CHECK(!exists(parts.path + "/PG_VERSION"));
  CHECK(!parts.data.exchanging());
  CHECK(parts.data.replaced() == (whole ? 0U : 1U));
}

TEST_CASE("an interrupted exchange of contents is completed") {
  DirectoryParts parts;
  fs::create_directories(parts.path + "/spilo/pgsql_tmp/data.new/base");
  parts.write("old", "");
  parts.write("spilo/pgsql_tmp/data.new/PG_VERSION", "15\n");
  parts.write("spilo/pgsql_tmp/data.copying",
              "emptying into " + parts.path + "/spilo/pgsql_tmp/data.old-1764035161\nfilling\n");
  parts.places.choose();
  REQUIRE(parts.data.exchanging());
  parts.copy.finish_swap();
  CHECK(!parts.data.exchanging());
  CHECK(read_file(parts.path + "/PG_VERSION").value() == "15\n");
  CHECK(exists(parts.path + "/spilo/pgsql_tmp/data.old-1764035161/old"));
  CHECK(!exists(parts.places.copying_marker()));
}

TEST_CASE("leftovers: a copy of ours is removed with its places, any other directory is kept") {
  DirectoryParts parts;
  const auto& copied = parts.places.new_dir();
  const auto ours = parts.directory.path() + "/space.spilo-1764035161";
  const auto foreign = parts.directory.path() + "/space";
  for (const auto& path : {copied, ours, foreign}) fs::create_directories(path);
  fs::create_directory(foreign + "/PG_15_202209061");
  REQUIRE(parts.copy.mark_building({ours, foreign}).has_value());
  REQUIRE(run(parts.io, parts.copy.clean_leftovers()).has_value());
  CHECK(parts.lines.back().starts_with("an interrupted copy has left files in " + foreign + ","));
  CHECK(!exists(copied));
  CHECK(!exists(ours));
  CHECK(exists(foreign));
  fs::create_directories(copied);
  REQUIRE(run(parts.io, parts.copy.clean_leftovers()).has_value());
  CHECK(!exists(copied));
  CHECK(parts.lines.back().starts_with(copied + " is kept as " + parts.path + ".found-"));
}

TEST_CASE("young data that may be a person's are kept once after a program has failed") {
  DirectoryParts parts;
  const auto began = parts.clock.wall_now() - 1h;
  CHECK_FALSE(parts.copy.finds_cluster_to_keep(began, false));
  fs::create_directories(parts.path + "/global");
  parts.write("global/pg_control", "first");
  CHECK_FALSE(parts.copy.finds_cluster_to_keep(began, true));
  CHECK(parts.copy.finds_cluster_to_keep(began, false));
  CHECK_FALSE(parts.copy.finds_cluster_to_keep(began, false));

  fs::create_directories(parts.path + "/moved/global");
  parts.write("moved/global/pg_control", "second");
  parts.write("moved/backup_label", "");
  CHECK_FALSE(parts.copy.finds_cluster_to_keep(began, true));
  fs::remove(parts.path + "/moved/backup_label");
  CHECK(parts.copy.finds_cluster_to_keep(began, true));
}

TEST_CASE("a data directory with older data below it does not count as half written") {
  DirectoryParts parts;
  fs::create_directories(parts.path + "/moved/global");
  parts.write("moved/global/pg_control", "control");
  REQUIRE(parts.copy.mark_writing("restore").has_value());
  CHECK_FALSE(parts.copy.half_written());  // new files, as after `mv` from another file system
  parts.write("moved/backup_label", "");
  CHECK(parts.copy.half_written());
  const auto marker = parts.places.rewinding_marker();
  fs::last_write_time(marker, fs::last_write_time(marker) + 1h);
  // Only a file system that tells creation times shows the age of the data.
  CHECK(parts.copy.half_written() != parts.copy.has_cluster_below(parts.clock.wall_now() + 1h));
}

TEST_CASE("a configured program that has failed gives the data directory back") {
  DirectoryParts parts;
  const auto before = parts.path + ".old-1764035161";
  fs::create_directories(before);
  REQUIRE(parts.copy.mark_writing("restore").has_value());
  CHECK(parts.copy.half_written());
  CHECK(parts.data.mixed_files());
  parts.write("half", "");
  parts.copy.put_back(before, "");
  CHECK(!parts.data.mixed_files());
  CHECK(!exists(parts.path + "/half"));
  CHECK(exists(parts.places.new_dir() + "/half"));
  CHECK(!exists(before));
}

TEST_CASE("files that pg_rewind changes are kept, and put back") {
  DirectoryParts parts;
  std::vector<std::string> said;
  pg::RewindUndo kept(parts.places, parts.data, parts.clock, parts.log, [&](std::string text) {
    said.push_back(std::move(text));
  });
  fs::create_directory(parts.path + "/global");
  parts.write("global/pg_control", "control");
  parts.write("base/1", "one");
  parts.write("base/2", "two");
  parts.write("base/3", "three");
  // A tablespace that pg_rewind's source lacks.
  const auto volume = parts.directory.path() + "/volume";
  fs::create_directories(volume + "/PG_15/empty");
  fs::create_directory(parts.path + "/pg_tblspc");
  fs::create_directory_symlink(volume, parts.path + "/pg_tblspc/7");
  const std::string table(300'000, 't');
  parts.write("pg_tblspc/7/PG_15/it's a table", table);
  // The agent needs no other program to keep the files or to put them back.
  const auto bin = parts.directory.path() + "/bin";
  fs::create_directories(bin);
  fs::create_symlink("/bin/rm", bin + "/rm");
  const std::string search_path = std::getenv("PATH");
  ::setenv("PATH", bin.c_str(), 1);
  CHECK(!kept.can_undo());
  // The files are also kept if pg_rewind will fill the disk: only they can undo it then.
  const auto done =
      run(parts.io,
          kept.keep("pg_rewind: base/1 (NONE)\npg_rewind: base/2 (REMOVE)\n"
                    "pg_rewind: pg_tblspc/7/PG_15/it's a table (REMOVE)\n"
                    "pg_rewind: pg_tblspc/7/PG_15/empty (REMOVE)\n"
                    "pg_rewind: pg_tblspc/7/PG_15 (REMOVE)\npg_rewind: pg_tblspc/7 (REMOVE)\n"
                    "pg_rewind: need to copy 999999999999 MB (total source directory size is …"));
  REQUIRE(done.has_value());
  CHECK(*done);
  CHECK(!kept.can_undo());
  REQUIRE(parts.data.mark_rewinding(true).has_value());
  REQUIRE(kept.can_undo());
  parts.write("base/1", "changed");
  fs::remove(parts.path + "/base/2");
  parts.write("base/3", "three, and more");
  parts.write("base/4", "new");
  parts.write("global/pg_control", "CONTROL");
  const auto control = parts.directory.path() + "/same control file";
  fs::create_hard_link(parts.path + "/global/pg_control", control);
  fs::remove_all(volume + "/PG_15");
  fs::remove(parts.path + "/pg_tblspc/7");
  struct stat copy{};
  REQUIRE(::stat((parts.places.kept_dir() + "/files/base/1").c_str(), &copy) == 0);
  REQUIRE(run(parts.io, kept.put_back()).has_value());
  struct stat file{};
  REQUIRE(::stat((parts.path + "/base/1").c_str(), &file) == 0);
  CHECK(file.st_ino == copy.st_ino);  // a copy might not fit on the disk
  CHECK(read_file(parts.path + "/base/1").value() == "one");
  CHECK(read_file(parts.path + "/base/2").value() == "two");
  CHECK(read_file(parts.path + "/base/3").value() == "three");
  CHECK(!exists(parts.path + "/base/4"));
  CHECK(!kept.can_undo());
  CHECK(said.size() == 2);
  ::setenv("PATH", search_path.c_str(), 1);
  CHECK(read_file(control).value() == "control");
  CHECK(fs::read_symlink(parts.path + "/pg_tblspc/7") == volume);
  CHECK(read_file(volume + "/PG_15/it's a table").value() == table);
  CHECK(fs::is_directory(volume + "/PG_15/empty"));
}

TEST_CASE("long work on a disk is called off at its deadline") {
  DirectoryParts parts;
  const auto ended = std::make_shared<std::atomic<bool>>();
  const pg::LongDiskWork work = [ended](const std::atomic<bool>& called_off) {
    while (!called_off) std::this_thread::yield();
    *ended = true;
    return Result<void>{};
  };
  const auto late = run(parts.io, pg::run_disk_work(parts.clock, work, parts.clock.now() + 1ms));
  REQUIRE(late.has_error());
  CHECK(late.error().is(errc::timed_out));
  CHECK(run_until(parts.io, [&] { return ended->load(); }, 60s));
}

TEST_CASE("cancelled work gives no warning") {
  DirectoryParts parts;
  pg::warn_of(parts.log, Result<void>(Error(errc::cancelled)));
  CHECK(parts.lines.empty());
  pg::warn_of(parts.log, Result<void>(Error(errc::command_failed, "write a file")));
  CHECK(parts.lines.size() == 1);
}

TEST_CASE("a disk that does not answer is reported when it answers again") {
  DirectoryParts parts;
  pg::DiskCheck disk(parts.places, parts.clock, parts.background);
  REQUIRE(run(parts.io, disk.answers(parts.clock.now() + 1h)).has_value());
  // Reading a FIFO without a writer blocks, like reading from a failing disk.
  const auto fifo = parts.path + "/PG_VERSION";
  REQUIRE(::mkfifo(fifo.c_str(), 0600) == 0);
  const auto late = run(parts.io, disk.answers(parts.clock.now() + 1ms));
  REQUIRE(late.has_error());
  CHECK(late.error().is(errc::timed_out));
  CHECK(parts.changes == 0);
  const int writer = ::open(fifo.c_str(), O_WRONLY | O_CLOEXEC);
  REQUIRE(writer >= 0);
  fs::remove(fifo);
  ::close(writer);
  CHECK(run_until(parts.io, [&] { return parts.changes == 1; }, 60s));
  CHECK(run(parts.io, disk.answers(parts.clock.now() + 1h)).has_value());
}

TEST_CASE("a disk that does not answer delays only the files, and their order stays") {
  DirectoryParts parts;
  pg::DiskWriter writer(parts.clock, parts.background);
  const auto path = parts.path + "/file";
  const auto write = [&](const char* text, Duration limit) {
    const auto files = [&path, text] { return std::vector<pg::NewFile>{{path, text, 0600}}; };
    return run(parts.io, writer.write(files, parts.clock.now() + limit));
  };
  REQUIRE(::mkfifo(path.c_str(), 0600) == 0);  // reading it blocks, as above
  const auto late = write("old", 1ms);
  REQUIRE(late.has_error());
  CHECK(late.error().is(errc::timed_out));
  CHECK(write("new", 1ms).has_error());
  const int end = ::open(path.c_str(), O_WRONLY | O_CLOEXEC);
  REQUIRE(end >= 0);
  fs::remove(path);
  ::close(end);
  REQUIRE(write("new", 1h).has_value());
  CHECK(read_file(path).value() == "new");
}

TEST_CASE("the server's log: the errors of the last start, wherever they are") {
  DirectoryParts parts;
  pg::ServerLog log(parts.places, parts.clock, parts.background, parts.log);
  const auto say = [&](std::string_view text) {
    const int fd = log.open();
    REQUIRE(fd >= 0);
    CHECK(::write(fd, text.data(), text.size()) == static_cast<ssize_t>(text.size()));
    ::close(fd);
  };
  say("FATAL:  of the first start\n");
  say("LOG:  starting PostgreSQL\nFATAL:  no room\n");
  CHECK(log.words() == "FATAL:  no room");
  say("LOG:  starting PostgreSQL\nFATAL:  recovery_end_command \"KEY=1 x\": command not found\n");
  CHECK(log.words() == "FATAL:  recovery_end_command");
  say("LOG:  starting PostgreSQL\nERROR: could not fetch s3://me:seKret@x\nFATAL:  no WAL\n");
  CHECK(log.words() == "FATAL:  no WAL");
  // In another language, the refusals of clients must not hide the reason either.
  std::string german;
  for (int i = 0; i < 100; ++i) german += std::to_string(i) + " FATAL:  das System startet\n";
  say(german + "LOG:  kein Platz\n" + german);
  CHECK(log.words() == "0 FATAL:  das System startet | LOG:  kein Platz");
  fs::remove(parts.places.log_file());
  fs::create_directories(parts.places.log_file());
  say("FATAL:  elsewhere\n");
  CHECK(log.words() == "FATAL:  elsewhere");
  CHECK(read_file(parts.path + "/postgresql.log").value() == "FATAL:  elsewhere\n");
}

TEST_CASE("the server's log: the last error of the WAL receiver") {
  DirectoryParts parts;
  pg::ServerLog log(parts.places, parts.clock, parts.background, parts.log);
  const std::string ended = "FATAL:  terminating walreceiver process due to administrator command";
  std::string text = "LOG:  started streaming WAL from primary at 0/3000000 on timeline 1\n";
  text += "1 " + ended + "\n";
  // The messages of a standby that can't replay its WAL, and of its clients.
  for (int i = 0; i < 1000; ++i)
    text += "LOG:  waiting for WAL\nFATAL:  password authentication failed for user \"u\"\n";
  std::ofstream(parts.places.log_file()) << text;
  CHECK(log.last_words_of_receiver() == ended);
  log.forget_words_of_receiver();
  CHECK(log.last_words_of_receiver().empty());
  std::ofstream(parts.places.log_file(), std::ios::app) << "2 " << ended << "\n";
  CHECK(log.last_words_of_receiver() == ended);
  // The logging collector writes to another file.
  std::ofstream(parts.places.data_dir() + "/current_logfiles") << "stderr collected.log\n";
  const auto collected = parts.places.data_dir() + "/collected.log";
  std::ofstream(collected) << "LOG:  starting\n";
  CHECK(log.last_words_of_receiver().empty());
  std::ofstream(collected) << text;
  CHECK(log.last_words_of_receiver() == ended);
  std::ofstream(collected, std::ios::app) << "LOG:  started streaming WAL from primary\n";
  CHECK(log.last_words_of_receiver().empty());
  // The server was copied anew and started since.
  std::ofstream(collected) << text << "LOG:  starting PostgreSQL 17.2, compiled by gcc\n";
  CHECK(log.last_words_of_receiver().empty());
  std::ofstream(collected) << "FATALE:  streaming fallito: ERRORE:  lo slot non esiste\n";
  CHECK(log.last_words_of_receiver() == "streaming fallito: ERRORE:  lo slot non esiste");
}

TEST_CASE("the server's log: a start while the log is shortened") {
  DirectoryParts parts;
  pg::ServerLog log(parts.places, parts.clock, parts.background, parts.log);
  const auto& file = parts.places.log_file();
  std::ofstream(file) << "LOG:  old\n";
  fs::resize_file(file, (64 << 20) + 1);
  log.keep_small();
  const int fd = log.open();
  REQUIRE(fd >= 0);
  CHECK(run_until(parts.io, [&] { return fs::file_size(file) == 0; }, 60s));
  const std::string_view text = "FATAL:  no room\n";
  CHECK(::write(fd, text.data(), text.size()) == static_cast<ssize_t>(text.size()));
  ::close(fd);
  CHECK(log.words() == "FATAL:  no room");
}

TEST_CASE("a slow name service does not hide a server that accepts connections") {
  using boost::asio::ip::tcp;
  DirectoryParts parts;
  const tcp::acceptor server(parts.io, {boost::asio::ip::address_v4::loopback(), 0});
  static Clock* clock = nullptr;
  static TimePoint deadline;
  static tcp::endpoint address;
  clock = &parts.clock;
  deadline = parts.clock.now() + 500ms;
  address = server.local_endpoint();
  const auto find_late = [](std::string, std::string) -> Async<pg::Addresses> {
    co_await sleep_until(*clock, deadline + 1ms);
    const pg::Addresses found(1, address);
    co_return found;
  };
  pg::ConnectParams where;
  where.set("host", "db1.example");
  const auto there =
      run(parts.io, pg::accepts_connections(parts.clock, where, deadline, find_late));
  REQUIRE(there.has_value());
  CHECK(*there);
}

TEST_CASE("a freeze of the agent does not hide a server that accepts connections") {
  using boost::asio::ip::tcp;
  struct JumpingClock : Clock {
    explicit JumpingClock(boost::asio::any_io_executor executor) : real(std::move(executor)) {}
    WallTime wall_now() const noexcept override { return real.wall_now(); }
    TimePoint now() const noexcept override { return real.now() + frozen; }
    void async_wait(
        TimePoint at,
        boost::asio::any_completion_handler<void(boost::system::error_code)> done) override {
      real.async_wait(at - frozen, std::move(done));
    }
    SystemClock real;
    Duration frozen{};
  };
  boost::asio::io_context io;
  JumpingClock jumping(io.get_executor());
  const tcp::acceptor server(io, {boost::asio::ip::address_v4::loopback(), 0});
  static JumpingClock* clock = nullptr;
  static tcp::endpoint address;
  clock = &jumping;
  address = server.local_endpoint();
  const auto find_frozen = [](std::string, std::string) -> Async<pg::Addresses> {
    if (std::exchange(clock->frozen, 1min) == Duration{}) {
      co_await sleep_until(*clock, clock->now() + 1min);
      co_return Error(errc::cancelled);
    }
    const pg::Addresses found(1, address);
    co_return found;
  };
  pg::ConnectParams where;
  where.set("host", "db1.example");
  const auto there =
      run(io, pg::accepts_connections(jumping, where, jumping.now() + 5s, find_frozen));
  REQUIRE(there.has_value());
  CHECK(*there);
}

TEST_CASE("the agent reaches a running server at the address with which it was started") {
  DirectoryParts parts;
  pg::Postmaster postmaster(parts.places, parts.background, parts.log, [] {});
  pg::LocalSession session(parts.options, postmaster, parts.clock, parts.background, parts.log);
  const auto host = [&] { return *session.params({}, false).find("host"); };
  parts.options.data_dir = parts.path;
  parts.options.listen = "10.0.0.2";
  CHECK(host() == "10.0.0.2");
  parts.write("postmaster.opts", "/bin/postgres \"-D\" \"/pg\" \"--port=5432\"\n");
  CHECK(host() == "10.0.0.2");
  parts.write("postmaster.opts",
              "/bin/postgres \"-D\" \"/pg\" \"--listen_addresses=10.0.0.1\" \"--port=5432\"\n");
  CHECK(host() == "10.0.0.1");
}

TEST_CASE("after pg_rewind the segments must be of the timelines in the history") {
  DirectoryParts parts;
  pg::ControlData control;
  control.wal_segment_size = 16 << 20;
  control.min_recovery_timeline = TimelineId{3};
  control.min_recovery_point = Lsn{0x6000100};
  parts.write("pg_wal/00000003.history", "1\t0/5000000\tno recovery target specified\n");
  for (const char* name :
       {"000000010000000000000004", "000000010000000000000005", "000000030000000000000006"})
    parts.write(std::string("pg_wal/") + name, "");
  const auto gap = [&] { return pg::gap_in_wal(parts.path, Lsn{0x4000028}, control); };
  CHECK(gap() == Lsn{0x5000000});  // here is only the end of the timeline that was left
  parts.write("pg_wal/000000030000000000000005", "");
  CHECK_FALSE(gap());
}

TEST_CASE("timelines: the newest one with WAL, and marks that must not be a standby's target") {
  DirectoryParts parts;
  pg::Postmaster postmaster(parts.places, parts.background, parts.log, [] {});
  pg::LocalSession session(parts.options, postmaster, parts.clock, parts.background, parts.log);
  pg::Programs programs(parts.options, parts.clock);
  const DynamicConfig dynamic;
  const std::function<void(std::string)> say;
  const pg::Context context{parts.options,
                            parts.options,
                            dynamic,
                            parts.places,
                            parts.data,
                            programs,
                            postmaster,
                            session,
                            parts.clock,
                            parts.background,
                            parts.log,
                            say};
  pg::Timelines timelines(context);
  pg::DiskWriter writer(parts.clock, parts.background);
  pg::TimelineMarks marks(context, timelines, writer);
  timelines.use_segment_size(16 << 20);
  parts.write("pg_wal/000000050000000000000001", "");
  // Without a history file this segment is what an interrupted promotion has left.
  CHECK(timelines.of_wal(TimelineId{2}, Lsn{(16 << 20) + 1}) == TimelineId{2});
  parts.write("pg_wal/00000005.history", "");
  CHECK(timelines.of_wal(TimelineId{2}, Lsn{(16 << 20) + 1}) == TimelineId{5});
  CHECK(timelines.of_wal(TimelineId{2}, Lsn{1}) == TimelineId{2});

  constexpr std::string_view mark = "1\t0/1\ttaken: spilo\n";
  constexpr std::string_view promotion = "1\t0/3000000\tno recovery target specified\n";
  parts.write("pg_wal/00000002.history", mark);
  parts.write("pg_wal/00000003.history", promotion);
  parts.write("pg_wal/00000004.history", mark);
  marks.remove_topmost();
  CHECK(exists(parts.path + "/pg_wal/00000002.history"));
  CHECK(exists(parts.path + "/pg_wal/00000003.history"));
  CHECK(!exists(parts.path + "/pg_wal/00000004.history"));
  CHECK(!exists(parts.path + "/pg_wal/00000005.history"));
  REQUIRE(timelines.history(TimelineId{3}).size() == 1);
  CHECK(!timelines.history(TimelineId{3}).back().timestamp.empty());

  // A deleted history file is written again, but not for another timeline.
  const auto history = parts.path + "/pg_wal/00000003.history";
  marks.keep_history(TimelineId{3});
  fs::remove(history);
  marks.keep_history(TimelineId{4});
  marks.keep_history(TimelineId{3});
  parts.io.restart();
  while (!exists(history)) REQUIRE(parts.io.run_one_for(std::chrono::seconds(30)) > 0);
  CHECK(read_file(history).value() == std::string(promotion));
  CHECK(!exists(parts.path + "/pg_wal/00000004.history"));

  marks.note_promotion(TimelineId{7});
  CHECK(read_file(parts.places.promoting_marker()).value() == "7\n");
  REQUIRE(run(parts.io, marks.end_unseen_promotion()).has_value());  // no server runs
  CHECK(!exists(parts.places.promoting_marker()));
}

}  // namespace spilo::test
