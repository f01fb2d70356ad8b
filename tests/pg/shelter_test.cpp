// Tests copy methods that delete the old cluster first, and Debian's layout of the configuration.
#include "pg/copy/shelter.hpp"

#include <fmt/format.h>

#include <boost/asio/co_spawn.hpp>
#include <optional>

#include "pg/parts.hpp"
#include "pg/user_programs.hpp"

namespace spilo::test {
namespace {

namespace fs = std::filesystem;

// A primary with a tablespace, and a node whose configuration is outside of its data directory. The
// node's method works like Debian's: it deletes the cluster that the configuration names, with its
// WAL and tablespaces, and writes a new configuration.
struct DebianPair {
  explicit DebianPair(bool can_rename) {
    for (const auto& path : {bench.directory / "space", home, space}) fs::create_directory(path);
    REQUIRE_OK(a.sql("CREATE TABLESPACE s LOCATION '" + bench.directory / "space" + "'"));
    REQUIRE_OK(a.sql("CREATE TABLE u TABLESPACE s AS SELECT 1 AS i"));
    const auto body = fmt::format(
        R"sh(cd {0}
old=$(cat etc/main/postgresql.conf | sed -n "s/^data_directory = '\(.*\)'/\1/p" | tail -1)
if [ -d "$old" ]; then rm -rf "$old"/pg_wal/* "$old"/pg_tblspc/*/* "$old"; fi
rm -rf etc wal/* own_space/* {1}
mkdir -p etc/main/conf.d; ln -sfn $datadir/PG_VERSION etc/main/version
printf "data_directory = '%s'\ninclude_dir 'conf.d'\n" $datadir > etc/main/postgresql.conf
echo 'host all all 127.0.0.1/32 md5' > etc/main/pg_hba.conf
if [ -e fails ]; then
  rmdir etc/main/conf.d; touch own_space/part waits
  while [ -e fails ]; do sleep 0.02; done; exit 1
fi
pg_basebackup -D $datadir -d "$connstring" -c fast -N -T {0}/space={0}/own_space
ln -sfn $datadir/PG_VERSION $datadir/version; ln -sfn $datadir.wal $datadir/sibling)sh",
        bench.directory.path(),
        can_rename ? data : "");
    b.options.data_dir = data;
    b.options.config_dir = etc;
    b.options.replica_methods = {method("debian", script(bench, "debian.sh", body))};
    if (!can_rename) {
      fs::create_directory(data);
      fs::permissions(home, fs::perms::owner_read | fs::perms::owner_exec);
    }
    b.agent();
    REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
    REQUIRE_OK(b.stop());
    fs::rename(data + "/pg_wal", wal);
    fs::create_directory_symlink(wal, data + "/pg_wal");
  }
  ~DebianPair() { fs::permissions(home, fs::perms::owner_all); }
  DebianPair(const DebianPair&) = delete;
  DebianPair& operator=(const DebianPair&) = delete;

  bool has_name(std::string_view part) const {
    for (const auto& folder : {bench.directory.path(), home, data + "/spilo/pgsql_tmp"})
      for (const auto& name : pg::names_in(folder))
        if (name.find(part) != name.npos) return true;
    return false;
  }
  // The node streams, its files are at their usual places, and no second copy of them is left.
  void check_whole() {
    CHECK(b.observe_until([&](const NodeView& view) {
      return view.streaming && !has_name("spilo-") && !has_name(".sheltered");
    }));
    CHECK(b.value("SELECT i FROM u") == "1");
    CHECK(fs::read_symlink(data + "/pg_wal") == wal);
    CHECK(b.value("SELECT pg_tablespace_location(oid) FROM pg_tablespace WHERE spcname = 's'") ==
          space);
    CHECK(slurp(etc + "/postgresql.base.conf").starts_with("data_directory = '" + data + "'\n"));
    for (const auto& folder : {etc, data})
      CHECK(fs::read_symlink(folder + "/version") == data + "/PG_VERSION");
    CHECK(fs::read_symlink(data + "/sibling").string().ends_with(".new.wal"));
  }

  Bench bench;
  Source source{bench};
  Node& a = source.a;
  Node b{bench, "n2"};
  std::string home = bench.directory / "home";
  std::string data = home + "/main";
  std::string etc = bench.directory / "etc/main";
  std::string wal = bench.directory / "wal";
  std::string space = bench.directory / "own_space";
};

}  // namespace

TEST_CASE("shelter: the old data survive a method that deletes the cluster") {
  bool can_rename = true;
  SUBCASE("data_dir can be renamed") {}
  SUBCASE("data_dir is fixed") {
    can_rename = false;
  }
  DebianPair pair(can_rename);
  auto& b = pair.b;
  const auto before = b.observe();
  write_text(pair.etc + "/pg_hba.conf", "host all super 127.0.0.1/32 md5\n");
  write_text(pair.bench.directory / "fails", "");
  std::optional<Result<void>> copied;
  boost::asio::co_spawn(
      pair.bench.io,
      b.controller->perform(reinit_from(pair.a)),
      [&](const std::exception_ptr&, const Result<void>& result) { copied = result; });
  REQUIRE(b.observe_until([&](const NodeView&) { return pair.has_name("waits"); }));
  // The other members and a next agent still find the node's data.
  CHECK(b.observe().system_id == before.system_id);
  CHECK(pg::PgController(pair.bench.io.get_executor(), pair.bench.clock, b.options, {}).home() ==
        before.home);
  fs::remove(pair.bench.directory / "fails");
  REQUIRE(b.observe_until([&](const NodeView&) { return copied.has_value(); }));
  REQUIRE(copied->has_error());
  CHECK(slurp(pair.etc + "/pg_hba.conf") == "host all super 127.0.0.1/32 md5\n");
  CHECK(fs::status(pair.etc + "/pg_hba.conf").permissions() == fs::perms{0600});
  fs::remove(pair.space + "/part");
  REQUIRE_OK(b.perform(ha::TaskKind::start, pair.a));
  CHECK(b.observe().home == before.home);
  pair.check_whole();

  REQUIRE_OK(b.perform(reinit_from(pair.a)));
  CHECK(b.observe().home != before.home);
  pair.check_whole();
  if (!can_rename) return;

  // An agent is killed while it moves the WAL, or after the program has written a segment.
  for (const std::string_view moment : {"moving", "moved", "no room"}) {
    REQUIRE_OK(b.stop());
    Parts killed(pair.bench, b.options);
    pg::Shelter shelter(killed.context, killed.copy, killed.configuration);
    REQUIRE_OK(shelter.prepare(killed.places.new_dir()));
    // As on a full volume, the directory for the program's files can't be created.
    if (moment == "no room") write_text(pg::link_text(pair.data + "/pg_wal") + "9", "");
    if (moment != "moving") {
      write_text(pair.wal + "/000000090000000000000001", "");
    } else {
      fs::rename(pair.data + "/pg_wal/archive_status", pair.wal + "/archive_status");
      REQUIRE_OK(pg::write_link(pair.data + "/pg_wal", pair.wal));
    }
    b.agent();
    REQUIRE_OK(b.perform(ha::TaskKind::start, pair.a));
    pair.check_whole();
    CHECK_FALSE(fs::exists(pair.wal + "/000000090000000000000001"));
  }

  // pg_basebackup also keeps the WAL on its volume, and the old files go with the old directory.
  auto plain = reinit_from(pair.a);
  plain.from_leader = true;
  REQUIRE_OK(b.perform(plain));
  CHECK(fs::read_symlink(pair.data + "/pg_wal").string().starts_with(pair.wal + ".spilo-"));
  // No file is removed while a further copy can write to the same places.
  Parts next(pair.bench, b.options);
  REQUIRE_OK(next.copy.mark_building());
  for (const auto& name : pg::names_in(pair.home))
    if (name.starts_with("main.old-spilo-"))
      CHECK(run(pair.bench.io, next.data.remove_linked_files(pair.home + "/" + name)).has_error());
  CHECK_FALSE(fs::is_empty(pair.wal));
  CHECK(b.observe_until([&](const NodeView&) { return !pair.has_name("old-spilo"); }));
  CHECK(fs::is_empty(pair.wal));
  CHECK(fs::is_empty(pair.space));
}

TEST_CASE("shelter: a creation with Debian's layout starts over, and its server can be copied") {
  Bench bench;
  Node a(bench, "n1");
  const auto etc = bench.directory / "etc";
  a.options.config_dir = etc;
  const auto creates =
      fmt::format(R"sh([ ! -e {0}/postgresql.conf ] && [ ! -e {0}/pg_hba.conf ] || exit 1
initdb -N -D $datadir -U super -A scram-sha-256 --pwfile=<(echo x)
mkdir -p {0}; mv $datadir/{{postgresql,pg_hba,pg_ident}}.conf {0}
echo "data_directory = '$datadir'" >> {0}/postgresql.conf)sh",
                  etc);
  a.options.bootstrap_method = method("create", script(bench, "create.sh", creates));
  a.options.post_bootstrap = "false";
  a.agent();
  REQUIRE(a.perform(ha::TaskKind::bootstrap).has_error());
  a.options.post_bootstrap.clear();
  a.agent();
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  const auto base = etc + "/postgresql.base.conf";
  const auto line = "data_directory = '" + a.options.data_dir + "'\n";
  CHECK(slurp(base).ends_with(line));
  // An older version has left the name of its temporary directory.
  write_text(base, "data_directory = '" + a.options.data_dir + ".new'\n");
  REQUIRE_OK(a.perform(ha::TaskKind::reload));
  CHECK(slurp(base) == line);

  // An external server has no rules in its data directory.
  for (const char* file : {"/pg_hba.conf", "/spilo.accepted.pg_hba"})
    fs::remove(a.options.data_dir + file);
  Node b(bench, "n2");
  b.options.config_dir = bench.directory / "missing/main";
  b.options.bootstrap_pg_hba.clear();
  b.agent();
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  CHECK(b.observe_until(Node::streams));
  CHECK(b.value("SELECT count(*) FROM pg_hba_file_rules WHERE error IS NOT NULL") == "0");
  CHECK(b.value("SELECT count(*) FROM pg_hba_file_rules WHERE address <> 'samehost'") == "0");
}

TEST_CASE("shelter: old files stay if another server has a link to them") {
  Bench bench;
  Source source(bench);
  auto& a = source.a;
  Node b(bench, "n2");
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  // The replica replays this statement, so both servers use the same directory.
  const auto space = bench.directory / "space";
  fs::create_directory(space);
  REQUIRE_OK(a.sql("CREATE TABLESPACE s LOCATION '" + space + "'"));
  REQUIRE(b.observe_until(
      [&](const NodeView&) { return !fs::is_empty(b.options.data_dir + "/pg_tblspc"); }));
  REQUIRE_OK(b.perform(reinit_from(a)));
  CHECK(b.observe_until([&](const NodeView&) {
    return b.logged.find("but its files in " + space + " are kept") != std::string::npos;
  }));
  CHECK_FALSE(fs::is_empty(space));
  CHECK(pg::running_server_uses(space));
  CHECK_FALSE(pg::running_server_uses(bench.directory.path()));
}

}  // namespace spilo::test
