// Tests the processes of the container, with scripts in place of the programs that they start.
#include <doctest/doctest.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <chrono>
#include <cstdio>
#include <filesystem>
#include <functional>
#include <string>
#include <utility>
#include <vector>

#include "appliance/settings/backup_variables.hpp"
#include "appliance/settings/wording.hpp"
#include "backup/engine/backup_keeper.hpp"
#include "backup/engine/restore.hpp"
#include "backup/engine/tools.hpp"
#include "backup/engine/wal.hpp"
#include "common/postgres/data_directory.hpp"
#include "common/system/files.hpp"

using namespace appliance;
using namespace backup;
using namespace common;

namespace {

class Scripts {
 public:
  Scripts() : path_(::getenv("PATH")) {
    char name[] = "/tmp/spilo-processes-XXXXXX";
    REQUIRE(::mkdtemp(name) != nullptr);
    directory = name;
    ::setenv("PATH", (directory + ":" + path_).c_str(), 1);
  }
  ~Scripts() {
    ::setenv("PATH", path_.c_str(), 1);
    std::filesystem::remove_all(directory);
  }
  Scripts(const Scripts&) = delete;
  Scripts& operator=(const Scripts&) = delete;

  // In the commands, $here is the directory of the scripts.
  void add(const std::string& name, const std::string& commands) const {
    const auto program = directory + "/" + name;
    REQUIRE(write_private(program, "#!/bin/sh\nhere=" + directory + "\n" + commands));
    ::chmod(program.c_str(), 0700);
  }
  std::string text(const std::string& file) const { return read_text(directory + "/" + file); }

  std::string directory;

 private:
  std::string path_;
};

// Does some work in a child process, and writes its output to a file.
class Child {
 public:
  Child(const std::string& output, const std::function<int()>& work) : pid_(::fork()) {
    if (pid_ != 0) return;
    ::dup2(::open(output.c_str(), O_WRONLY | O_CREAT | O_TRUNC, 0600), STDOUT_FILENO);
    const int status = work();
    std::fflush(stdout);
    ::_exit(status);
  }
  ~Child() {
    if (pid_ <= 0) return;
    ::kill(pid_, SIGKILL);
    ::waitpid(pid_, nullptr, 0);
  }
  Child(const Child&) = delete;
  Child& operator=(const Child&) = delete;

  int exit_status() {
    int status = 0;
    ::waitpid(pid_, &status, 0);
    pid_ = 0;
    return WIFEXITED(status) ? WEXITSTATUS(status) : -1;
  }

 private:
  pid_t pid_;
};

bool becomes_true(const std::function<bool()>& condition) {
  const auto end = std::chrono::steady_clock::now() + std::chrono::seconds(30);
  while (!condition()) {
    if (std::chrono::steady_clock::now() > end) return false;
    ::poll(nullptr, 0, 20);
  }
  return true;
}

// One full backup of PostgreSQL 15, made in 1970.
const std::string catalog =
    R"([{"db":[{"id":1,"system-id":7,"version":"15"}],"backup":[{"database":{"id":1},)"
    R"("label":"b","type":"full","timestamp":{"start":1,"stop":2}}],"status":{"code":0}}])";

// The same repository after an upgrade to PostgreSQL 17, without a new backup.
const std::string upgraded_catalog =
    R"([{"db":[{"id":1,"system-id":7,"version":"15"},{"id":2,"system-id":8,"version":"17"}],)"
    R"("backup":[{"database":{"id":1},"label":"b","type":"full",)"
    R"("timestamp":{"start":1,"stop":2}}],"status":{"code":0}}])";

struct Restored {
  int status = 0;
  std::string log;
};

Restored restore_with(const Scripts& scripts, Words options) {
  std::vector<char*> arguments;
  for (auto& option : options) arguments.push_back(option.data());
  Child restorer(scripts.directory + "/log", [&] {
    return restore(static_cast<int>(arguments.size()), arguments.data(), wording_for(""));
  });
  const int status = restorer.exit_status();
  return {status, scripts.text("log")};
}

}  // namespace

TEST_CASE("appliance: a backup of a server that wants a password, and what follows its failure") {
  const Scripts scripts;
  scripts.add("psql",
              R"([ "$PGPASSWORD" = secret ] && echo 'f|7|16777216|000000010000000000000001||0')");
  scripts.add("spiloctl", R"(echo '[{"Member":"n1","Role":"Leader"}]')");
  scripts.add("pgbackrest",
              "case \" $* \" in\n  *' info '*) echo '" + catalog +
                  "' ;;\n"
                  "  *' repo-ls '*) echo backup.manifest ;;\n"
                  "  *' expire '*) echo expire >>$here/done ;;\n"
                  "  *' backup '*) echo backup >>$here/done\n"
                  "    echo 'ERROR: [029]: new backup label b is not later than latest backup "
                  "label c'\n    exit 29 ;;\nesac\n");
  Server server;
  server.scope = "demo";
  server.name = "n1";
  server.run_dir = server.data_dir = server.bin_dir = scripts.directory;
  server.password = "secret";
  const auto plan = make_backups({{"BACKUP_DIRECTORY", "/b"}}, server).backups;
  const Child container(scripts.directory + "/log", [&] {
    keep_backups(plan, false);
    return ::pause();
  });
  // Without an expiry after the failure, a full repository would stay full.
  CHECK(becomes_true([&] { return scripts.text("done") == "expire\nbackup\nexpire\n"; }));
  CHECK(becomes_true([&] {
    return read_text(status_file(server.run_dir)).find("WAL_BUCKET_SCOPE_SUFFIX") !=
           std::string::npos;
  }));
}

TEST_CASE("appliance: a clone is refused before the copy if its result would be useless") {
  const Scripts scripts;
  scripts.add(
      "pgbackrest",
      "case \" $* \" in *' info '*) echo '" + catalog + "' ;; *) echo x >>$here/done ;; esac\n");
  struct Row {
    std::string option;
    std::string variable;  // in the message
  };
  for (const auto& row : {Row{"--majors=16 17", "an image with PostgreSQL 15"},
                          Row{"--unclear=yes", "CLONE_WAL_BUCKET_SCOPE_SUFFIX"},
                          Row{"--majors=15 17", ""}}) {
    CAPTURE(row.option);
    const auto restored = restore_with(scripts, {"--config=c", "--datadir=d", row.option});
    CHECK(restored.status == (row.variable.empty() ? 0 : 1));
    CHECK(restored.log.find(row.variable) != std::string::npos);
    CHECK(scripts.text("done") == (row.variable.empty() ? "x\n" : ""));
  }
}

TEST_CASE("appliance: a repository that the real pgBackRest can't read does not count as empty") {
  const Scripts scripts;
  scripts.add("wal-g", "echo x >>$here/done; echo []");
  const auto& here = scripts.directory;
  const auto conf = [&](const std::string& name, const std::string& lines) {
    REQUIRE(write_private(here + name, "[global]\nlog-level-file=off\nio-timeout=0.1\n" + lines));
    REQUIRE(write_private(variables_file(here + name), ""));
    return here + name;
  };
  const auto encrypted = "repo1-path=" + here + "/r\nrepo1-cipher-type=aes-256-cbc\n";
  const auto right = conf("/right", encrypted + "repo1-cipher-pass=right\n");
  const auto clone = [&](const std::string& source) {
    return restore_with(scripts,
                        {"--config=" + source, "--datadir=d", "--walg=" + variables_file(source)});
  };
  CHECK(restore_with(scripts, {"--role=new", "--own=" + right}).status == 0);
  CHECK(clone(right).log.find("has no backup; are CLONE_SCOPE") != std::string::npos);
  REQUIRE(scripts.text("done") == "x\n");

  const Words put{"pgbackrest", "--config=" + right, "repo-put", "backup/main/backup.info"};
  REQUIRE(run(put, std::chrono::minutes(1), "[db]\n").ok());
  // This port refuses connections, because the socket does not listen.
  const int closed = ::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
  sockaddr_in address{AF_INET, 0, {htonl(INADDR_LOOPBACK)}, {}};
  socklen_t size = sizeof address;
  REQUIRE(::bind(closed, reinterpret_cast<sockaddr*>(&address), size) == 0);
  REQUIRE(::getsockname(closed, reinterpret_cast<sockaddr*>(&address), &size) == 0);
  const std::pair<std::string, const char*> rows[] = {
      {conf("/wrong", encrypted + "repo1-cipher-pass=wrong\n"), "BACKUP_PASSPHRASE"},
      {conf("/none", "repo1-path=" + here + "/r\n"), "BACKUP_PASSPHRASE"},
      {conf("/away",
            "repo1-type=s3\nrepo1-s3-bucket=b\nrepo1-s3-region=r\nrepo1-s3-uri-style=path\n"
            "repo1-s3-key=k\nrepo1-s3-key-secret=s\nrepo1-s3-endpoint=127.0.0.1:" +
                std::to_string(ntohs(address.sin_port)) + "\n"),
       "unable to connect"}};
  for (const auto& [source, reason] : rows)
    for (const auto& restored :
         {clone(source),
          restore_with(scripts, {"--role=new", "--own=" + source}),
          restore_with(scripts, {"--role=replica", "--config=" + source, "--datadir=d"})}) {
      INFO(restored.log);
      CHECK(restored.status == 1);
      CHECK(restored.log.find(reason) != std::string::npos);
    }
  CHECK(scripts.text("done") == "x\n");  // wal-g's older backups are no substitute
  ::close(closed);
}

TEST_CASE("appliance: pgBackRest gets the role of a clone's source only for the source") {
  const Scripts scripts;
  scripts.add(
      "pgbackrest",
      R"(echo "${1##*/} $AWS_ROLE_ARN" >>$here/done; case $1 in *own) echo '[{"status":{"code":1}}]' ;; *) echo ')" +
          catalog + "' ;; esac");
  const auto source = scripts.directory + "/source";
  REQUIRE(write_private(variables_file(source), "export AWS_ROLE_ARN=reader\n"));
  CHECK(restore_with(scripts, {"--config=" + source, "--own=/own", "--datadir=d"}).status == 0);
  CHECK_FALSE(scripts.text("done").starts_with("own reader"));
  CHECK(scripts.text("done").ends_with("\nsource reader\nsource reader\n"));
}

TEST_CASE("appliance: the leader reports a repository that it can't read") {
  const Scripts scripts;
  scripts.add("psql", "echo 'f|7|16777216|000000010000000000000001||0'");
  scripts.add("spiloctl", R"(echo '[{"Member":"n1","Role":"Leader"}]')");
  scripts.add("pgbackrest", R"(echo '[{"repo":[{"status":{"code":99,"message":"outage"}}]}]')");
  Server server;
  server.name = "n1";
  server.run_dir = server.data_dir = server.bin_dir = scripts.directory;
  const auto plan = make_backups({{"BACKUP_DIRECTORY", "/b"}}, server).backups;
  const Child container(scripts.directory + "/log", [&] {
    keep_backups(plan, false);
    return ::pause();
  });
  CHECK(becomes_true(
      [&] { return read_text(status_file(server.run_dir)).find("outage") != std::string::npos; }));
}

TEST_CASE("appliance: the stanza follows an upgrade of the data, and no other cluster") {
  const Scripts scripts;
  // The third list of members is the first one without a way back.
  scripts.add("spiloctl",
              R"([ $3 = --compat ] && echo >>$here/lists
                 [ $(wc -l <$here/lists) -ge 3 ] && s=streaming || s=upgrading
                 echo '[{"Member":"n1","Role":"Leader"},{"Member":"n2","State":"'$s'"}]')");
  scripts.add("psql", "echo 'f|8|16777216|000000020000000000000001||0'");
  scripts.add("pgbackrest",
              "case \" $* \" in\n  *' info '*) echo '" + catalog +
                  "' ;;\n"
                  "  *' stanza-create '*) exit 28 ;;\n"
                  "  *' stanza-upgrade '*) wc -l <$here/lists >$here/done ;;\nesac\n");
  Server server;
  server.name = "n1";
  server.run_dir = server.data_dir = server.bin_dir = scripts.directory;
  const auto plan = make_backups({{"BACKUP_DIRECTORY", "/b"}}, server).backups;
  bool upgraded = true;
  SUBCASE("the directory has held the data of the stanza") {
    note_system_id(server.data_dir, "7");
  }
  SUBCASE("it has held other data") {
    note_system_id(server.data_dir, "77");
    REQUIRE(write_private(scripts.directory + "/lists", "\n\n"));
    upgraded = false;
  }
  const Child container(scripts.directory + "/log", [&] {
    keep_backups(plan, false);
    return ::pause();
  });
  const auto* sentence = upgraded ? "belongs to the upgraded data" : "backups of another cluster";
  CHECK(becomes_true([&] { return scripts.text("log").find(sentence) != std::string::npos; }));
  CHECK(scripts.text("done") == (upgraded ? "3\n" : ""));
  CHECK(had_system_id(server.data_dir, "8"));
}

TEST_CASE("appliance: a clone to a time replays only the WAL in which it has sought its end") {
  const Scripts scripts;
  scripts.add("pgbackrest", R"(case " $* " in
  *' info '*) echo '[{"db":[{"id":1,"system-id":7,"version":"15"}],"status":{"code":0},"backup":[
    {"label":"b","timestamp":{"stop":2},"archive":{"start":"000000010000000000000001"}}]}]' | tr -d '\n' ;;
  *' repo-ls '*) echo '{"archive.info":{},"15-1/000000010000000000000001-a":{}'"$(cat $here/new)}" ;;
  *' restore '*) echo ',"15-1/000000010000000000000002-b":{}' >$here/new ;;
esac)");
  const auto config = scripts.directory + "/source";
  REQUIRE(write_private(scripts.directory + "/new", ""));
  const auto restored =
      restore_with(scripts, {"--config=" + config, "--datadir=d", "--time=1970-01-02 00:00:00+00"});
  INFO(restored.log);
  CHECK(restored.status == 0);
  CHECK(read_text(RecoveryFiles(config).last) == "000000010000000000000002");
}

TEST_CASE("appliance: a backup from before an upgrade serves only for a moment before it") {
  const Scripts scripts;
  scripts.add("pgbackrest",
              "case \" $* \" in *' info '*) echo '" + upgraded_catalog +
                  "' ;; *) echo x >>$here/done ;; esac\n");
  const auto with = [&](const char* option) {
    return restore_with(scripts, {"--config=c", "--datadir=d", option});
  };
  CHECK(with("--role=replica").log.starts_with("there is no backup of the present data"));
  CHECK(with("--walg=w").log.find("no backup since its major upgrade") != std::string::npos);
  CHECK(with("--own=c").log.find("already holds") != std::string::npos);
  CHECK(scripts.text("done") == "");
  CHECK(with("--time=1970-01-02 00:00:00+00").status == 0);
  CHECK(scripts.text("done") == "x\n");
  CHECK(due_backup({}, parse_catalog(catalog).value(), {}) == "");
  CHECK(due_backup({}, parse_catalog(upgraded_catalog).value(), {}) == "full");
}
