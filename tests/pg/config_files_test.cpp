// Tests the configuration files that the agent writes for a server. `postgres -C` reads them, so no
// server has to run.
#include <boost/asio/co_spawn.hpp>
#include <optional>

#include "pg/parts.hpp"

namespace spilo::test {
namespace {

using namespace std::chrono_literals;
namespace fs = std::filesystem;

struct Files {
  Files() {
    fs::create_directory(options.data_dir);
    fs::permissions(options.data_dir, fs::perms(0700));
    write_text(conf, "work_mem = 5MB\n");  // as written by initdb, or by a person
  }
  // Calls `use` with the parts of a new agent. Like an agent after a restart, it knows only what is
  // in the files.
  template <class Use>
  void agent(Use use) {
    Parts parts(bench, options);
    parts.use_programs();
    use(parts);
  }
  Result<void> write(Parts& parts) {
    const std::optional<pg::Following> none;
    return run(bench.io, parts.configuration.write_beside(none, parts.soon()));
  }
  std::string in_files(Parts& parts, const std::string& name) {
    const auto value = run(bench.io, parts.configuration.in_files(name));
    return value.has_value() ? *value : value.error().text();
  }

  Bench bench;
  pg::PgOptions options = without_server(bench);
  std::string conf = options.data_dir + "/postgresql.conf";
  std::string base = options.data_dir + "/postgresql.base.conf";
};

const std::optional<pg::Following> none;

}  // namespace

TEST_CASE("configuration files: a full disk leaves the last ones complete") {
  Files files;
  {
    const FullDisk disk(100);
    files.agent([&](Parts& parts) { CHECK(files.write(parts).has_error()); });
  }
  files.agent([&](Parts& parts) {
    REQUIRE_OK(files.write(parts));
    CHECK(files.in_files(parts, "work_mem") == "5120");  // in kB
  });
  const auto before = slurp(files.conf);
  files.options.port = 5433;
  {
    const FullDisk disk(100);
    files.agent([&](Parts& parts) {
      CHECK(files.write(parts).has_error());
      CHECK(files.in_files(parts, "port") == "5432");
    });
  }
  CHECK(slurp(files.conf) == before);
  CHECK_FALSE(fs::exists(files.conf + ".tmp"));
}

TEST_CASE("configuration files: a server can start after its base file was deleted") {
  Files files;
  files.agent([&](Parts& parts) { REQUIRE_OK(files.write(parts)); });
  fs::remove(files.base);
  files.agent([&](Parts& parts) {
    REQUIRE_OK(files.write(parts));
    CHECK(files.in_files(parts, "work_mem") == "4096");  // PostgreSQL's default
    CHECK(parts.has_logged(files.base + " is missing"));
  });
}

TEST_CASE("configuration files: a command of several lines reaches PostgreSQL as it was written") {
  Files files;
  const std::string command = "set -e\nif true; then\r\n\techo 'a\\b'; fi";
  files.options.parameters = json::Value::object();
  files.options.parameters.set("archive_command", command);
  files.agent([&](Parts& parts) {
    REQUIRE_OK(files.write(parts));
    CHECK(files.in_files(parts, "archive_command") == command);
  });
}

TEST_CASE("configuration files: a name that would be a syntax error is left out") {
  Files files;
  files.options.parameters = json::Value::object();
  for (const char* name : {"app.settings.secret", "1a", "a.", ".a", "a$", "app.secret"})
    files.options.parameters.set(name, "x");
  files.agent([&](Parts& parts) {
    REQUIRE_OK(files.write(parts));
    CHECK(files.in_files(parts, "app.secret") == "x");
  });
}

TEST_CASE("configuration files: a refused value is replaced, and reported until it is corrected") {
  Files files;
  write_text(files.options.data_dir + "/spilo.accepted.json",
             R"({"started": "now", "parameters": {"work_mem": "6MB"}})");
  files.options.parameters = json::Value::object();
  files.options.parameters.set("work_mem", "lots")
      .set("logical_decoding_work_mem", "1kB")
      .set("wrok_mem", "1MB");
  files.agent([&](Parts& parts) {
    REQUIRE_OK(run(files.bench.io, parts.configuration.validate(none)));
    CHECK(files.in_files(parts, "work_mem") == "6144");
    CHECK(files.in_files(parts, "logical_decoding_work_mem") == "64");
    const auto problems = parts.configuration.problems();
    CHECK(problems.find("work_mem: invalid value") != std::string::npos);
    CHECK(problems.find("its last value 6MB stays") != std::string::npos);
    CHECK(problems.find("wrok_mem") != std::string::npos);
    parts.options.parameters = json::Value::object();
    parts.configuration.apply("primary");
    REQUIRE_OK(run(files.bench.io, parts.configuration.validate(none)));
    CHECK(parts.configuration.problems().empty());
  });
}

TEST_CASE("configuration files: a new member keeps its own paths if other parameters are refused") {
  Files files;
  files.options.name = NodeName("n2");
  files.options.parameters = json::Value::object();
  files.options.parameters.set("unix_socket_directories", "/run/n2");
  for (const std::string from : {"n1", "n2"}) {
    write_text(
        files.options.data_dir + "/spilo.accepted.json",
        R"({"node": ")" + from +
            R"(", "parameters": {"unix_socket_directories": "/run/n1", "work_mem": "6MB"}})");
    files.agent([&](Parts& parts) {
      const auto accepted = parts.configuration.accepted_settings();
      REQUIRE(accepted);
      CHECK(*accepted->parameter("work_mem") == "6MB");
      // If this server itself accepted the parameters, a later change in its file may be wrong.
      CHECK(*accepted->parameter("unix_socket_directories") ==
            (from == "n1" ? "/run/n2" : "/run/n1"));
    });
  }
}

TEST_CASE("configuration files: a value that came while the disk was busy is checked, too") {
  Files files;
  files.agent([&](Parts& parts) {
    // Reading a FIFO without a writer blocks, like a failing disk.
    const auto file = parts.places.passfile();
    REQUIRE(::mkfifo(file.c_str(), 0600) == 0);
    std::optional<bool> valid;
    boost::asio::co_spawn(
        files.bench.io,
        parts.configuration.validate(none),
        [&](const std::exception_ptr&, const Result<void>& result) { valid = result.has_value(); });
    files.bench.io.restart();
    files.bench.io.poll();
    parts.options.parameters = json::Value::object();
    parts.options.parameters.set("work_mem", "lots");
    parts.configuration.apply("primary");
    const int writer = ::open(file.c_str(), O_WRONLY | O_CLOEXEC);
    REQUIRE(writer >= 0);
    fs::remove(file);
    ::close(writer);
    REQUIRE(run_until(files.bench.io, [&] { return valid.has_value(); }, 50s));
    CHECK(*valid);
    REQUIRE_OK(run(files.bench.io, parts.configuration.validate(none)));
    CHECK(parts.configuration.problems().find("work_mem: invalid value") != std::string::npos);
  });
}

TEST_CASE("configuration files: a person's files come back after an agent that died meanwhile") {
  Files files;
  const auto hba = files.options.data_dir + "/pg_hba.conf";
  const auto own = files.options.data_dir + "/postgresql.auto.conf";
  write_text(hba, "hots all all all trust\n");
  write_text(own, "shared_preload_libraries = 'missing'\n");
  write_text(files.options.data_dir + "/spilo.accepted.pg_hba", "local all all peer\n");
  files.agent([&](Parts& parts) {
    REQUIRE_OK(run(files.bench.io, parts.configuration.set_files_aside()));
    CHECK(slurp(hba) == "local all all peer\n");
    CHECK_FALSE(fs::exists(own));
  });
  files.agent([&](Parts& parts) {
    parts.configuration.put_back_files();
    parts.configuration.put_back_files();  // a second call changes nothing
  });
  CHECK(slurp(hba) == "hots all all all trust\n");
  CHECK(slurp(own) == "shared_preload_libraries = 'missing'\n");
}

TEST_CASE("configuration files: rules for a new cluster follow those that a backup had") {
  Files files;
  files.options.bootstrap_pg_hba = {"host replication all samenet scram-sha-256",
                                    "host all all samenet scram-sha-256"};
  const auto hba = files.options.data_dir + "/pg_hba.conf";
  const std::string expected =
      "local all all peer\nhost replication all samenet scram-sha-256\n"
      "host all all samenet scram-sha-256\n";
  // An editor can leave out the line break at the end of pg_hba.conf. A line that the agent adds
  // must then still be a line of its own.
  for (const char* last : {"local all all peer\n", "local all all peer"}) {
    write_text(hba, last);
    for (int attempt = 0; attempt < 2; ++attempt)
      files.agent([&](Parts& parts) {
        REQUIRE_OK(parts.configuration.add_bootstrap_hba(files.options.data_dir));
      });
    CHECK(slurp(hba) == expected);
  }
}

}  // namespace spilo::test
