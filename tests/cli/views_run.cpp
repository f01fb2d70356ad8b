// Tests the commands of the real spiloctl that only read: their output and their errors. They work
// on a store file without daemons.
#include "cli_world.hpp"

using namespace spilo;
using namespace spilo::test;

TEST_CASE("list shows the cluster that the store holds") {
  CliWorld world;
  world.put_cluster();
  const auto ran = world.ctl({"list"});
  CHECK(ran.code == 0);
  CHECK(ran.err.empty());
  CHECK(
      ran.out ==
      R"(+ Cluster: demo (7301234567890123456) ----------+----+-------------+-----+------------+-----+-------------------+
| Member | Host           | Role    | State     | TL | Receive LSN | Lag | Replay LSN | Lag | Tags              |
+--------+----------------+---------+-----------+----+-------------+-----+------------+-----+-------------------+
| n1     | 127.0.0.1:5432 | Leader  | running   |  2 |             |     |            |     |                   |
| n2     | 127.0.0.1:5432 | Replica | streaming |  2 |   0/5F5E100 |   0 |  0/5F5E100 |   0 | replicatefrom: n3 |
| n3     | 127.0.0.1:5432 | Replica | streaming |  2 |   0/5F5E100 |   0 |  0/5E5E100 |   1 |                   |
+--------+----------------+---------+-----------+----+-------------+-----+------------+-----+-------------------+
)");
  CHECK(
      world.ctl({"list", "demo", "-f", "json"})
          .out.starts_with(
              R"([{"Cluster": "demo", "Member": "n1", "Host": "127.0.0.1:5432", "Role": "Leader", )"));
  CHECK(has(world.ctl({"list", "-o", "yaml"}).out, "- Cluster: demo\n  Host: 127.0.0.1:5432\n"));
}

TEST_CASE("topology shows n2 below n3") {
  CliWorld world;
  world.put_cluster();
  const auto ran = world.ctl({"topology"});
  CHECK(ran.code == 0);
  CHECK(has(ran.out, "| n1     |"));
  CHECK(ran.out.find("| + n3   |") < ran.out.find("|   + n2 |"));
}

TEST_CASE("history, show-config, dsn and version") {
  CliWorld world;
  world.put_cluster();
  CHECK(has(world.ctl({"history"}).out,
            "|  1 | 25623960 | no recovery target specified | "
            "2026-01-02T03:04:05.678901+00:00 | n1         |"));
  CHECK(world.ctl({"show-config"}).out == "loop_wait: 2\nretry_timeout: 4\nttl: 10\n\n");
  CHECK(world.ctl({"dsn"}).out == "host=127.0.0.1 port=5432\n");
  const auto nobody = world.ctl({"dsn", "-m", "n9"});
  CHECK(nobody.code == 1);
  CHECK(has(nobody.err, "Can not find a suitable member"));
  CHECK(world.ctl({"dsn", "-m", "n1", "-r", "leader"}).code == 2);
  CHECK(world.ctl({"version"}).out.starts_with("spiloctl version "));
}

TEST_CASE("a cluster without reports of nodes is unknown, and is not changed") {
  CliWorld world;
  for (const char* verb : {"list", "topology"}) {
    const auto unknown = world.ctl({verb, "other"});
    CHECK(unknown.code == 1);
    CHECK(unknown.out.empty());
    CHECK(has(unknown.err, "has no cluster other"));
  }
  const auto shown = world.ctl({"--compat", "list", "other"});
  CHECK(shown.code == 0);
  CHECK(shown.out.starts_with("+ Cluster: other (uninitialized) "));
  for (const auto& verb : std::vector<std::vector<std::string>>{{"switchover", "--force"},
                                                                {"failover", "--force"},
                                                                {"restart", "--force"},
                                                                {"reinit", "--force"},
                                                                {"reload", "--force"},
                                                                {"why"},
                                                                {"dsn"}}) {
    CAPTURE(verb.front());
    const auto ran = world.ctl(verb);
    CHECK(ran.code == 1);
    CHECK(has(ran.err, "demo cluster doesn't have any members"));
    CHECK(has(ran.err, "start its first node"));
  }
  for (const char* verb : {"pause", "resume", "show-config"}) {
    CAPTURE(verb);
    const auto ran = world.ctl({verb});
    CHECK(ran.code == 1);
    CHECK(has(ran.err, "has no configuration"));
  }
  CHECK_FALSE(world.get("failover").has_value());
  CHECK_FALSE(world.get("config").has_value());

  world.put("initialize", "7");
  const auto stopped = world.ctl({"list"});
  CHECK(stopped.code == 0);
  CHECK(has(stopped.err, "No node of cluster demo has reported"));
}

TEST_CASE("wrong arguments exit with 2 and are named") {
  CliWorld world;
  world.put_cluster();
  const auto unknown = world.ctl({"explode"});
  CHECK(unknown.code == 2);
  CHECK(has(unknown.err, "There is no command explode.\n"));
  CHECK(has(unknown.err, "--help"));
  CHECK(has(world.ctl({"swichover", "demo"}).err,
            "There is no command swichover; did you mean switchover?"));
  CHECK(has(world.ctl({"demote-cluster"}).err, "--host, --port or --restore-command is needed"));
  CHECK(world.ctl({}).code == 2);
  CHECK(world.ctl({"list", "--colour"}).code == 2);
  const auto format = world.ctl({"list", "-f", "xml"});
  CHECK(format.code == 2);
  CHECK(has(format.err, "There is no format 'xml'"));
  const auto role = world.ctl({"reload", "demo", "-r", "boss", "--force"});
  CHECK(role.code == 2);
  CHECK(has(role.err, "There is no role 'boss'"));
  const auto member = world.ctl({"restart", "demo", "n9", "--force"});
  CHECK(member.code == 1);
  CHECK(has(member.err, "n9 is not a member of cluster demo. Its members are: n1, n2, n3"));
  const auto swapped = world.ctl({"restart", "n2", "--force"});
  CHECK(swapped.code == 1);
  CHECK(has(swapped.err, "The first word is the cluster"));
}

TEST_CASE("--help shows commands, examples and exit codes") {
  CliWorld world;
  const auto ran = world.bare({"--help"});
  CHECK(ran.code == 0);
  CHECK(ran.err.empty());
  for (const char* part : {"switchover",
                           "edit-config",
                           "Exit codes:",
                           "Examples:",
                           "--compat",
                           "of query: the statement failed"})
    CHECK(has(ran.out, part));
  const auto verb = world.bare({"switchover", "--help"});
  CHECK(verb.code == 0);
  CHECK(has(verb.out, "spiloctl switchover --candidate node2 --force"));
  CHECK(has(verb.out, "--no-wait"));
  const auto copy = world.bare({"reinit", "--help"});
  CHECK(has(copy.out, "Usage: spiloctl reinit [OPTIONS] [CLUSTER [MEMBER...]]"));
}

TEST_CASE("errors about a missing or broken configuration name the cause and the cure") {
  CliWorld world;
  const auto none = world.bare({"list"});
  CHECK(none.code == 1);
  CHECK(has(none.err, "no store is configured"));
  CHECK(has(none.err, "-c FILE"));
  const auto missing = world.bare({"-c", "/nowhere/x.yml", "list"});
  CHECK(missing.code == 1);
  CHECK(has(missing.err, "/nowhere/x.yml can't be read: No such file or directory"));
  std::ofstream(world.directory / "broken.yml") << "scope: [demo\n";
  const auto broken = world.bare({"-c", world.directory / "broken.yml", "list"});
  CHECK(broken.code == 1);
  CHECK(has(broken.err, "broken.yml"));
}

TEST_CASE("query reports missing arguments, and prints one row if a member cannot be reached") {
  CliWorld world;
  const auto nobody = R"({"conn_url":"postgres://127.0.0.1:)" + std::to_string(free_port()) +
                      R"(/app","role":"primary","state":"running"})";
  world.put_cluster();
  world.put("members/n1", nobody);
  CHECK(has(world.ctl({"query"}).err, "-c SQL or -f FILE"));
  CHECK(has(world.ctl({"query", "-c", "x", "-f", "y"}).err, "mutually exclusive"));
  CHECK(has(world.ctl({"query", "-c", "x", "-m", "n1", "-r", "any"}).err, "mutually exclusive"));
  CHECK(world.ctl({"query", "-f", "/nowhere"}).code == 1);
  const auto ran = world.ctl({"query", "demo", "-c", "SELECT 1", "-U", "u", "-d", "other"});
  CHECK(ran.code == 1);
  CHECK(has(ran.out,
            "\tNo connection to role leader is available: connect to PostgreSQL at 127.0.0.1:"));
  CHECK(has(ran.out, "/other as u: "));
  CHECK(std::count(ran.out.begin(), ran.out.end(), '\n') == 1);
  CHECK(has(world.ctl({"query", "-c", "SELECT 1", "-r", "replica", "--format", "json"}).out,
            R"("message": "No connection to role replica is available)"));
  CHECK(world.ctl({"query", "-c", "SELECT 1"}, "", {"SPILOCTL_COMPAT=1"}).code == 0);
}

TEST_CASE("an unreachable store exits with 1, and the error has its address") {
  CliWorld world;
  const auto typo = world.bare({"-d", "sqlite:///nowhere/store.db", "list", "demo"});
  CHECK(typo.code == 1);
  CHECK(has(typo.err, "there is no file /nowhere/store.db"));
  CHECK_FALSE(std::filesystem::exists("/nowhere/store.db"));
  const auto blank = world.directory / "blank.db";
  std::ofstream(blank).close();
  CHECK(has(world.bare({"-d", "sqlite://" + blank, "list", "demo"}).err, "is empty"));
  CHECK(std::filesystem::file_size(blank) == 0);
  const auto dead =
      world.bare({"-d", "etcd3://127.0.0.1:" + std::to_string(free_port()), "list", "demo"});
  CHECK(dead.code == 1);
  CHECK(has(dead.err, "etcd3 http://127.0.0.1:"));
  CHECK(has(dead.err, "Is the store running"));
  CHECK(world.bare({"-d", "carrier-pigeon://coop", "list", "demo"}).code == 2);
  const auto nameless = world.bare({"-d", "sqlite://" + (world.directory / "store.db"), "list"});
  CHECK(nameless.code == 2);
  CHECK(has(nameless.err, "Which cluster?"));
}

TEST_CASE("-d finds the same cluster without a file, and the environment can name the file") {
  CliWorld world;
  world.put_cluster();
  const auto url = world.bare({"-d", "sqlite://" + (world.directory / "store.db"), "list", "demo"});
  CHECK(url.code == 0);
  CHECK(has(url.out, "| n3 "));
  const auto variable = world.bare({"list"}, {"PATRONICTL_CONFIG_FILE=" + world.config()});
  CHECK(variable.code == 0);
  CHECK(has(variable.out, "| n3 "));
}

TEST_CASE("-d replaces the store only: the name space of the file and the environment stays") {
  CliWorld world;
  std::ofstream(world.config(), std::ios::app) << "namespace: /sales/\n";
  const auto asked = [&](const std::string& path, const std::vector<std::string>& environment) {
    StubApi consul([](const StubApi::Request&) { return std::pair(404, std::string()); });
    std::vector<std::string> all = {"DCS_URL=consul://" + consul.url().substr(7) + path};
    all.insert(all.end(), environment.begin(), environment.end());
    world.ctl({"list"}, "", all);
    const auto requests = consul.requests();
    return requests.empty() ? std::string("nothing") : requests.front().path;
  };
  CHECK(asked("", {}).starts_with("/v1/kv/sales/demo/"));
  CHECK(asked("/", {"PATRONI_NAMESPACE=stock"}).starts_with("/v1/kv/stock/demo/"));
  CHECK(asked("/other", {"PATRONI_NAMESPACE=stock"}).starts_with("/v1/kv/other/demo/"));
}

TEST_CASE("watch mode shows the change as soon as it is in the store") {
  CliWorld world;
  world.put_cluster();
  auto watcher = world.start({"list", "-W"});
  REQUIRE(wait_until([&] { return has(watcher.output(), "| n3 "); }, std::chrono::seconds(120)));
  world.put("leader", "n3");
  // Only the watch on the store can cause the new table: without a change, spiloctl prints the
  // table again after an hour.
  CHECK(wait_until([&] { return has(watcher.output(), "| n3     | 127.0.0.1:5432 | Leader "); },
                   std::chrono::seconds(120)));
  watcher.signal(SIGINT);
  CHECK(watcher.wait().code == 1);
}

TEST_CASE("watch mode with --node outlasts a failure of the node") {
  CliWorld world;
  std::atomic<int> reads = 0;
  StubApi api([&](const StubApi::Request& request) -> std::pair<int, std::string> {
    if (request.path != "/cluster") return {200, "{}"};
    const int read = ++reads;
    if (read == 2) return {503, "away"};
    return {200, R"({"members": [{"name": "n1", "state": "read)" + std::to_string(read) + "\"}]}"};
  });
  auto watcher = world.start({"--node", api.url(), "list", "-W"});
  CHECK(wait_until([&] { return has(watcher.output(), "| read3 "); }, std::chrono::seconds(120)));
  CHECK(has(watcher.errors(), "answered 503"));
  watcher.signal(SIGINT);
  CHECK(watcher.wait().code == 1);
}

TEST_CASE("completion scripts are valid shell code and have the verbs") {
  CliWorld world;
  const auto bash = world.bare({"completion", "bash"});
  CHECK(bash.code == 0);
  std::ofstream(world.directory / "completion") << bash.out;
  CHECK(Running(world.directory, {"bash", "-n", world.directory / "completion"}, "", {})
            .wait()
            .code == 0);
  // `count` words are complete, and the next one begins.
  const auto complete = [&](const std::string& words, int count) {
    const auto script = "cd '" + (world.directory / ".") +
                        "'; touch statement.sql; . ./completion; COMP_WORDS=(spiloctl " + words +
                        "); COMP_CWORD=" + std::to_string(count) +
                        "; _spiloctl_complete; echo ${COMPREPLY[*]}";
    return Running(world.directory, {"bash", "-c", script}, "", {}).wait().out;
  };
  CHECK(complete("sw", 1) == "switchover\n");
  CHECK(complete("list -f js", 3) == "json\n");
  CHECK(complete("list --output ya", 3) == "yaml\n");
  CHECK(complete("query -f state", 3) == "statement.sql\n");
  CHECK(complete("query -c state", 3) == "\n");
  CHECK(complete("-c state", 2) == "statement.sql\n");
  CHECK(has(world.bare({"completion", "zsh"}).out, "bashcompinit"));
  CHECK(world.bare({"completion", "fish"}).code == 2);
}
