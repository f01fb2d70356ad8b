// Tests of the restore_command and the archive_command. Instead of pgBackRest they run a program
// whose answers the test defines.
#include "backup/engine/wal.hpp"

#include <doctest/doctest.h>
#include <fmt/format.h>
#include <fmt/ranges.h>
#include <stdlib.h>
#include <sys/stat.h>

#include <filesystem>
#include <fstream>
#include <set>
#include <sstream>
#include <string>

#include "backup/engine/archive.hpp"
#include "backup/tool/wal_prefetch.hpp"
#include "common/system/files.hpp"

using namespace backup;
using namespace common;
using namespace std::chrono_literals;

namespace {

const std::string segment = "000000010000000000000003";

class FakeRepository {
 public:
  FakeRepository() : path_(::getenv("PATH")) {
    char name[] = "/tmp/spilo-wal-XXXXXX";
    REQUIRE(::mkdtemp(name) != nullptr);
    directory = name;
    std::filesystem::create_directory(directory + "/pg_wal");
    ::setenv("PATH", (directory + ":" + path_).c_str(), 1);
  }
  ~FakeRepository() {
    ::setenv("PATH", path_.c_str(), 1);
    std::filesystem::remove_all(directory);
  }
  FakeRepository(const FakeRepository&) = delete;
  FakeRepository& operator=(const FakeRepository&) = delete;

  void answers(const std::string& commands, const std::string& tool = "pgbackrest") const {
    const auto program = directory + "/" + tool;
    REQUIRE(write_private(program, "#!/bin/sh\necho >>" + directory + "/asked\n" + commands));
    ::chmod(program.c_str(), 0700);
  }
  std::size_t questions() const { return read_text(directory + "/asked").size(); }
  void touch(const std::string& name) const { std::ofstream(directory + "/" + name) << "\n"; }

  // Requests a WAL file, either as a replica does or as the recovery of a new cluster does.
  int get(const std::string& name, bool replica = true) const {
    WalLimits limits;
    limits.dispensable = patience;
    limits.needed = needed;
    limits.retry = 1ms;
    limits.memory = 1h;
    limits.pause = 1ms;
    limits.prefetch = patience;
    limits.attempts = replica ? 1h : attempts;
    return get_wal({directory + "/conf",
                    name,
                    directory + "/pg_wal/RECOVERYXLOG",
                    replica ? directory + "/promoting" : ""},
                   limits);
  }

  int get_with_walg() const {
    WalLimits limits;
    limits.pause = 1ms;
    limits.attempts = attempts;
    return get_walg_wal({directory + "/variables", segment, "target", ""}, limits);
  }

  int put(const std::string& name = segment) const {
    WalLimits limits;
    limits.retry = limits.former_leader = 1ms;
    limits.preparation = attempts;
    return put_wal(directory + "/conf", directory + "/pg_wal/" + name, limits);
  }

  std::string directory;
  std::chrono::milliseconds patience = 1h, needed = 1h, attempts = 1h;

 private:
  std::string path_;
};

}  // namespace

TEST_CASE("appliance: a replica asks the repository for WAL") {
  const FakeRepository repository;
  repository.answers("exit 0");
  CHECK(repository.get(segment) == 0);
  for (const char* problem : {"exit 1", "exit 103", "kill -9 $$"}) {
    repository.answers(problem);
    const auto before = repository.questions();
    CHECK(repository.get(segment) == 1);
    CHECK(repository.get(segment) == 1);
    CHECK(repository.questions() == before + 2);
  }
}

TEST_CASE("appliance: a promotion asks the repository once for each file") {
  const FakeRepository repository;
  repository.touch("promoting");
  repository.touch("pg_wal/" + segment);
  repository.touch("pg_wal/00000001.history");
  repository.answers("exit 1");
  for (int round = 0; round < 3; ++round)
    for (const auto& name :
         {segment, std::string("00000001.history"), std::string("00000002.history")})
      CHECK(repository.get(name) == 1);
  CHECK(repository.questions() == 2);  // not about 00000001.history, which the server has
  repository.answers("exit 0");
  CHECK(repository.get("000000010000000000000004") == 0);
}

TEST_CASE("appliance: a repository that does not answer does not hold up a promotion") {
  FakeRepository repository;
  repository.patience = 50ms;
  repository.touch("pg_wal/" + segment);
  // The promotion of the replica begins while the replica waits for an answer of the repository.
  repository.answers("touch " + repository.directory + "/promoting; exec sleep 100000");
  CHECK(repository.get(segment) == 1);
  CHECK(repository.get(segment) == 1);
  CHECK(repository.get("00000002.history") == 1);
  CHECK(repository.questions() == 1);
  // This segment is not in pg_wal, and the repository might have the only copy of the changes in
  // it. So the repository is asked for it even during a promotion.
  repository.answers("exit 0");
  CHECK(repository.get("000000010000000000000004") == 0);
}

TEST_CASE("appliance: a promotion asks again for a file that the repository fails to read") {
  FakeRepository repository;
  repository.touch("promoting");
  repository.touch("pg_wal/" + segment);
  const auto needed = "000000010000000000000004";
  repository.answers("[ $(wc -l <" + repository.directory + "/asked) -ge 3 ] || exit 103; exit 0");
  CHECK(repository.get(needed) == 0);
  CHECK(repository.questions() == 3);
  // The wait has a limit, also for several questions about the same file.
  repository.needed = 20ms;
  repository.answers("exit 103");
  CHECK(repository.get(needed) == 1);
  const auto before = repository.questions();
  CHECK(repository.get(needed) == 1);
  CHECK(repository.get(segment) == 1);
  CHECK(repository.questions() == before);
}

TEST_CASE("appliance: the recovery of a new cluster does not end early") {
  FakeRepository repository;
  const auto third = "[ $(wc -l <" + repository.directory + "/asked) -ge 3 ] || exit 103; exit ";
  repository.answers(third + "0");
  CHECK(repository.get(segment, false) == 0);
  CHECK(repository.questions() == 3);
  repository.answers("exit 1");  // the end of the archive
  CHECK(repository.get(segment, false) == 1);
  repository.attempts = 20ms;
  for (const char* problem : {"exit 103", "exec sleep 100000"}) {
    repository.answers(problem);
    CHECK(repository.get(segment, false) > 125);  // PostgreSQL ends
  }
}

TEST_CASE("appliance: an error of wal-g is not the end of the archive") {
  FakeRepository repository;
  repository.touch("variables");
  repository.answers("[ $(wc -l <" + repository.directory +
                         "/asked) -ge 3 ] && [ \"$*\" = 'wal-fetch " + segment + " target' ]",
                     "wal-g");
  CHECK(repository.get_with_walg() == 0);
  CHECK(repository.questions() == 3);
  repository.answers("exit 74", "wal-g");  // the end of the archive
  CHECK(repository.get_with_walg() == 1);
  repository.attempts = 20ms;
  for (const char* problem : {"exit 1", "exit 2", "exec sleep 100000"}) {
    repository.answers(problem, "wal-g");
    CHECK(repository.get_with_walg() > 125);  // PostgreSQL ends
  }
}

TEST_CASE("appliance: the receipt for other WAL of the same name does not count") {
  namespace fs = std::filesystem;
  FakeRepository repository;
  const auto receipt = "archive/main/out/" + segment + ".ok";
  const auto path = repository.directory + "/" + receipt;
  fs::create_directories(fs::path(path).parent_path());
  repository.answers("[ -e " + path + " ]");
  repository.touch("pg_wal/" + segment);
  repository.touch(receipt);
  CHECK(repository.put() == 0);
  fs::last_write_time(path, fs::last_write_time(path) - 1h);
  CHECK(repository.put() == 1);
}

TEST_CASE("appliance: a new cluster archives its WAL as soon as the repository is prepared") {
  FakeRepository repository;
  const auto server = [&](const char* status) {
    REQUIRE(
        write_private(repository.directory + "/postmaster.pid", fmt::format("1\n{}\n", status)));
  };
  server("ready   ");
  const std::string unprepared = "echo 'HINT: has a stanza-create been performed?'; exit 103";
  repository.answers("[ $(wc -l <" + repository.directory + "/asked) -ge 3 ] || { " + unprepared +
                     "; }; [ \"${4##*/}\" = " + segment + " ]");
  CHECK(repository.put() == 0);
  CHECK(repository.questions() == 3);
  repository.answers("exit 82");  // another problem is reported immediately
  CHECK(repository.put() == 82);
  CHECK(repository.questions() == 4);
  repository.answers(unprepared);
  server("stopping");  // the server waits for this program to end, so it must not retry
  CHECK(repository.put() == 103);
  CHECK(repository.questions() == 5);
  server("ready   ");
  repository.attempts = 20ms;
  CHECK(repository.put() == 103);
}

TEST_CASE("appliance: an upgraded cluster waits for its stanza, and another cluster does not") {
  const FakeRepository repository;
  REQUIRE(write_private(repository.directory + "/postmaster.pid", "1\nready   \n"));
  repository.answers("[ $(wc -l <" + repository.directory +
                     "/asked) -ge 3 ] || { echo 'do not match repo1 stanza version 15, system-id "
                     "7'; exit 103; }");
  REQUIRE(write_private(repository.directory + "/PG_VERSION", "15\n"));
  CHECK(repository.put() == 103);
  REQUIRE(write_private(repository.directory + "/PG_VERSION", "17\n"));
  CHECK(repository.put() == 0);
  CHECK(repository.questions() == 3);
}

TEST_CASE("appliance: a promoted server archives the inherited WAL that a repository lacks") {
  namespace fs = std::filesystem;
  const FakeRepository repository;
  const auto wal = repository.directory + "/pg_wal/";
  constexpr std::uint64_t size = 1 << 20;
  const auto receive = [&](Timeline timeline, std::uint64_t number, std::uint64_t content) {
    const std::uint64_t header[] = {0, content * size, 0, 0, size};
    const auto name = name_of_segment(timeline, number, size);
    std::ofstream(wal + name).write(reinterpret_cast<const char*>(header), sizeof header);
    repository.touch("pg_wal/archive_status/" + name + ".done");
  };
  const auto waiting = [&] {  // each segment as TIMELINE/NUMBER
    std::set<std::string> names;
    for (const auto& entry : fs::directory_iterator(wal + "archive_status"))
      if (const auto name = entry.path().stem().string(); entry.path().extension() == ".ready")
        names.insert(is_segment(name) ? name.substr(7, 1) + "/" + name.back() : name.substr(7));
    return fmt::format("{}", fmt::join(names, " "));
  };
  fs::create_directory(wal + "archive_status");
  for (const unsigned number : {1U, 2U, 3U, 5U}) receive(1, number, number);
  receive(1, 4, 0);  // a recycled file
  for (const unsigned number : {5U, 6U}) receive(2, number, number);
  const std::string history = "00000003.history";
  std::ofstream(wal + history) << "1\t0/500100\tx\n2\t0/600100\tx\n";
  repository.touch("pg_wal/00000002.history");
  repository.touch("pg_wal/archive_status/" + history + ".ready");
  repository.touch("postmaster.pid");

  repository.answers("exit 49");
  CHECK(repository.put(history) == 49);
  CHECK(waiting() == "1/1 1/2 1/3 2.history 2/5 3.history");

  // The only backup begins in segment 2. The second repository lacks segment 3.
  REQUIRE(write_private(repository.directory + "/conf", "[global]\nrepo2-path=/far\n"));
  repository.answers(R"(case $* in
    *info) echo '[{"status": {"code": 0}, "db": [{"id": 1}], "archive": [{"id": "15-1"}],' \
      '"backup": [{"archive": {"start": "000000010000000000000002"}}]}]' ;;
    *repo=1*repo-ls*0100000000) printf '%s-a.zst\n' 000000010000000000000002 000000010000000000000003 ;;
    *repo-ls*0100000000) printf '%s\n' 000000010000000000000002-a.zst 000000010000000000000003-a.tmp ;;
    *archive-push*.history*) ;;
    *archive-push*) exit 45
    esac)");
  CHECK(repository.put(history) == 0);
  CHECK(waiting() == "1/3 2.history 2/5 3.history");
  // Other content under its name stops the archiving only for the server's own WAL.
  CHECK(repository.put(name_of_segment(1, 3, size)) == 0);
  CHECK(repository.put(name_of_segment(3, 6, size)) == 45);
}

TEST_CASE("spilo-backup: a recovery takes only the complete prefetched segments up to its end") {
  FakeRepository repository;
  const auto& directory = repository.directory;
  // Each download writes the segment's name. The first one of segment 4 then fails.
  repository.answers(R"(for word; do name=$file file=$word; done
printf $name >$file
case $file in *4.unfinished) printf ' in part' >>$file; exit 39;; esac)");
  constexpr std::uint64_t size = 32 << 20;
  const auto name = [](std::uint64_t number) { return name_of_segment(1, number, size); };
  Words segments;
  for (std::uint64_t number = 3; number < 20; ++number) segments.push_back(name(number));
  const auto gets = [&](std::uint64_t number) {
    return repository.get(name(number), false) == 0 &&
           read_text(directory + "/pg_wal/RECOVERYXLOG") == name(number);
  };

  {
    WalPrefetch prefetch(directory + "/conf", segments, size);
    CHECK(read_text(prefetch.peek(name(3))) == name(3));
    CHECK(prefetch.peek(name(4)).empty());
    for (const auto number : {5U, 6U, 7U}) CHECK_FALSE(prefetch.peek(name(number)).empty());
    CHECK(prefetch.peek(name(8)).empty());  // four segments fill the room
    CHECK(repository.questions() == 5);

    CHECK(gets(3));
    CHECK(repository.questions() == 5);
    CHECK(gets(4));
    CHECK(repository.questions() == 6);

    CHECK(gets(5));
    prefetch.end_at(8 * size + 1);
    CHECK_FALSE(prefetch.peek(name(8)).empty());
    CHECK(prefetch.peek(name(9)).empty());

    // A download that hangs delays the recovery only for a limited time.
    repository.touch("conf.prefetched/" + name(9) + RecoveryFiles::unfinished);
    repository.patience = 1ms;
    CHECK(gets(9));

    REQUIRE(write_private(RecoveryFiles(directory + "/conf").last, name(7)));
    CHECK(repository.get(name(8), false) == 1);
  }
  CHECK_FALSE(std::filesystem::exists(directory + "/conf.prefetched"));
}
