// Tests how a replica builds its new cluster from the leader's offer in a major upgrade.
#include <algorithm>
#include <array>
#include <random>

#include "net/seal.hpp"
#include "pg/upgrade/offer.hpp"
#include "upgrade_files.hpp"

namespace spilo::test {
namespace {

// A leader after pg_upgrade, and its replica. The new cluster has other numbers for the database,
// the tablespace and each relation.
struct OfferedCluster {
  OfferedCluster() {
    for (const auto* node : {&leader, &replica}) {
      node->add_tablespace(node->data, 15);
      REQUIRE(failure_in(node->space().create("run 1")) == "");
    }
    UpgradeFiles::make_cluster(offered, 18);
    leader.add_tablespace(offered, 18, "16500");
    fs::remove(offered + "/" + new_in_tablespace);
    add_table_file("pg_tblspc/16400" + UpgradeFiles::folder(15) + "/5/700", new_in_tablespace);
    add_table_file("base/5/100", "base/6/200");
  }

  // Both nodes have the old file, and the leader has linked its file to the new name.
  void add_table_file(const std::string& old, const std::string& name) const {
    put_file(leader.data + "/" + old, "the leader's rows");
    put_file(replica.data + "/" + old, "the replica's " + old);
    fs::create_directories(pg::parent_of(offered + "/" + name));
    fs::create_hard_link(leader.data + "/" + old, offered + "/" + name);
  }
  // The file does not fit into one part, and no two of its blocks are equal.
  void add_large_catalog() const {
    std::string content;
    for (int page = 0; page < 300; ++page) content += std::to_string(page) + std::string(8190, 'c');
    put_file(offered + "/base/6/1255", content);
  }
  pg::FileStamps stamps() const { return pg::stamp_relations(leader.space()).value(); }
  std::vector<std::string> offer() const { return offer(stamps()); }
  std::vector<std::string> offer(const pg::FileStamps& before) const {
    const auto count = pg::write_offer(leader.space(), secret, before, false);
    REQUIRE(failure_in(count) == "");
    std::vector<std::string> parts;
    while (parts.size() < count->parts)
      parts.push_back(pg::read_file(leader.space().part(parts.size())).value());
    return parts;
  }
  Result<void> take(const std::vector<std::string>& parts) const {
    const auto space = replica.space();
    for (std::size_t number = 0; number < parts.size(); ++number)
      if (const auto taken = pg::take_part(space, secret, number, parts[number]); !taken)
        return taken;
    return {};
  }
  bool is_linked(const std::string& old, const std::string& name) const {
    std::error_code missing;
    return fs::equivalent(replica.data + "/" + old, built + "/" + name, missing);
  }

  const UpgradeFiles leader;
  const UpgradeFiles replica;
  const std::string offered = leader.space().fresh();
  const std::string built = replica.space().fresh();
  const std::string new_in_tablespace = "pg_tblspc/16500" + UpgradeFiles::folder(18) + "/6/800";
  const std::string secret = net::new_secret().value();
};

bool is_refused_part(const Result<void>& taken) {
  return taken.has_error() && taken.error().is(errc::protocol);
}

}  // namespace

TEST_CASE_FIXTURE(OfferedCluster, "offer: a replica gets the catalogs and links its own tables") {
  const std::array ends{"", ".1", ".2", "_fsm", "_vm", "_vm.1"};
  for (const std::string end : ends) add_table_file("base/5/101" + end, "base/6/201" + end);
  add_large_catalog();
  const std::string zeros(1 << 20, '\0');
  put_file(offered + "/base/6/1259", zeros + "between two holes" + zeros);
  put_file(offered + "/base/6/2600", "");
  put_file(offered + "/pg_replslot/n2/state", "the leader's slot");
  const auto old_data = tree_of(replica.data);

  const auto parts = offer();
  CHECK(parts.size() == 2);  // the holes would fill a third part
  REQUIRE(failure_in(take(parts)) == "");

  auto expected = tree_of(offered);
  std::erase_if(expected, [](const auto& entry) {
    return entry.first.starts_with("pg_replslot/") || entry.first.starts_with("pg_stat/");
  });
  expected["pg_tblspc/16500"] = "-> " + replica.tablespace;
  expected["base/6/200"] = "the replica's base/5/100";
  for (const std::string end : ends) {
    expected["base/6/201" + end] = "the replica's base/5/101" + end;
    CHECK(is_linked("base/5/101" + end, "base/6/201" + end));
  }
  CHECK((tree_of(built) == expected));
  CHECK(is_linked("pg_tblspc/16400" + UpgradeFiles::folder(15) + "/5/700", new_in_tablespace));
  CHECK(tree_of(replica.data) == old_data);
}

TEST_CASE_FIXTURE(OfferedCluster, "offer: it has no rows of tables and no readable catalog") {
  put_file(offered + "/global/1260", "a password");
  const auto parts = offer();
  REQUIRE(parts.size() == 1);
  CHECK(parts[0].find("a password") == std::string::npos);
  const auto plain = net::unseal(secret, 0, parts[0]).value();
  CHECK(plain.find("a password") != std::string::npos);
  CHECK(plain.find("the leader's rows") == std::string::npos);
}

TEST_CASE_FIXTURE(OfferedCluster, "offer: a replica links the forks that it has") {
  add_table_file("base/5/100_fsm", "base/6/200_fsm");
  fs::remove(replica.data + "/base/5/100_fsm");
  put_file(replica.data + "/base/5/100_vm", "only the replica has this map");
  put_file(offered + "/base/6/200_vm", "");
  REQUIRE(failure_in(take(offer())) == "");
  CHECK_FALSE(fs::exists(built + "/base/6/200_fsm"));
  CHECK(is_linked("base/5/100_vm", "base/6/200_vm"));
}

TEST_CASE_FIXTURE(OfferedCluster, "offer: a replica needs no rows of an unlogged table") {
  for (const auto* node : {&leader, &replica}) put_file(node->data + "/base/5/100_init", "old");
  put_file(offered + "/base/6/200_init", "new");
  fs::remove(replica.data + "/base/5/100");
  REQUIRE(failure_in(take(offer())) == "");
  CHECK(tree_of(built + "/base/6") == FileTree{{"200_init", "new"}});
}

TEST_CASE_FIXTURE(OfferedCluster, "offer: a replica keeps its own place and mode of files") {
  UpgradeFiles::move_wal(replica.data, replica.top + "/wal");
  REQUIRE(::chmod(replica.data.c_str(), 0750) == 0);
  const auto new_wal = replica.space().wal_place();
  REQUIRE(failure_in(take(offer())) == "");
  CHECK(fs::read_symlink(built + "/pg_wal") == new_wal);
  CHECK(pg::parent_of(new_wal) == replica.top);
  CHECK(tree_of(new_wal) == tree_of(offered + "/pg_wal"));
  CHECK(pg::read_file(replica.top + "/wal" + first_segment).value() == "15\n");
  CHECK(fs::status(built + "/global").permissions() == fs::perms(0750));
  CHECK(fs::status(built + "/global/pg_control").permissions() == fs::perms(0640));
}

TEST_CASE_FIXTURE(OfferedCluster,
                  "offer: a replica that lacks data fails and keeps its old files") {
  SUBCASE("a table") {
    fs::remove(replica.data + "/base/5/100");
  }
  SUBCASE("a table in a tablespace") {
    fs::remove(replica.tablespace + UpgradeFiles::folder(15) + "/5/700");
  }
  SUBCASE("a tablespace") {
    fs::remove(replica.data + "/pg_tblspc/16400");
  }
  const auto before = std::pair(tree_of(replica.data), tree_of(replica.tablespace));
  const auto taken = take(offer());
  REQUIRE(taken.has_error());
  CHECK(taken.error().is(errc::not_found));
  REQUIRE(failure_in(replica.space().discard()) == "");
  CHECK(std::pair(tree_of(replica.data), tree_of(replica.tablespace)) == before);
}

TEST_CASE_FIXTURE(OfferedCluster, "offer: the leader can call it off") {
  const auto count = pg::write_offer(leader.space(), secret, stamps(), true);
  REQUIRE(count.has_error());
  CHECK(count.error().is(errc::cancelled));
}

TEST_CASE_FIXTURE(OfferedCluster, "offer: a part that is not the leader's changes nothing") {
  add_large_catalog();
  const auto parts = offer();
  REQUIRE(parts.size() == 2);
  const auto& first = parts[0];
  for (const auto at : {std::size_t{0}, first.size() / 2, first.size() - 1}) {
    CAPTURE(at);
    auto changed = first;
    changed[at] ^= 1;
    CHECK(is_refused_part(take({changed})));
    CHECK(is_refused_part(take({first.substr(0, at)})));
  }
  CHECK(is_refused_part(take({first.substr(0, 15)})));
  CHECK(is_refused_part(take({first + "x"})));
  CHECK(is_refused_part(take({parts[1], first})));
  for (const std::string& wrong : {net::new_secret().value(), secret.substr(4), {}, {"?"}})
    CHECK(is_refused_part(pg::take_part(replica.space(), wrong, 0, first)));
  CHECK(pg::take_part(replica.space(), secret, 1, parts[1]).has_error());
  CHECK_FALSE(fs::exists(built));
  CHECK(failure_in(take(parts)) == "");
}

TEST_CASE_FIXTURE(OfferedCluster, "offer: an entry that can't be understood is refused") {
  fs::create_directory(built);
  for (const char* part : {"d",
                           "d4:base",
                           "d4:base0:",
                           "d4:base0:1:",
                           "d-1:x0:0:",
                           "d9223372036854775807:",
                           "?0:0:0:"}) {
    CAPTURE(part);
    const auto sealed = net::seal(secret, 1, part).value();
    CHECK(is_refused_part(pg::take_part(replica.space(), secret, 1, sealed)));
  }
  CHECK(fs::is_empty(built));
}

TEST_CASE("offer: the secret in the store opens no part without the replication password") {
  const auto stored = net::new_secret().value();
  pg::PgOptions node;
  node.replication.password = "right";
  const auto sealed = net::seal(pg::offer_secret(stored, node), 0, "catalogs").value();
  CHECK(net::unseal(pg::offer_secret(stored, node), 0, sealed).value() == "catalogs");
  CHECK(net::unseal(stored, 0, sealed).has_error());
  node.replication.password = "";
  CHECK(net::unseal(pg::offer_secret(stored, node), 0, sealed).has_error());
  CHECK(net::seal(pg::offer_secret(stored, node), 0, "catalogs").has_value());
}

TEST_CASE_FIXTURE(OfferedCluster, "offer: random parts with the right secret cause no crash") {
  const auto space = replica.space();
  auto before = tree_of(replica.data);
  std::mt19937 random(67);
  const std::array<std::string, 8> fields{
      "", "a", "a/b", "pg_wal", "base/5/100", "pg_tblspc/16400", "17", "-1"};
  int accepted = 0;
  constexpr int rounds = 400;
  for (int round = 0; round < rounds; ++round) {
    // Plain noise would fail at its first field. So most parts are entries with one random change.
    std::string part;
    for (auto entries = 1 + random() % 3; entries > 0; --entries) {
      part += "dtfbr"[random() % 5];
      for (int field = 0; field < 3; ++field) {
        const auto& text = fields[random() % fields.size()];
        part += std::to_string(text.size()) + ":" + text;
      }
    }
    const auto noise = [&] { return static_cast<char>(random()); };
    const auto at = random() % part.size();
    if (round % 4 == 0) part[at] = noise();
    if (round % 4 == 1) part.resize(at);
    if (round % 4 == 2) std::ranges::generate(part, noise);
    accepted += pg::take_part(space, secret, 0, net::seal(secret, 0, part).value()).has_value();
    fs::remove_all(built);
  }
  CHECK(accepted > 0);
  CHECK(accepted < rounds);
  // The leader is trusted: its entries can link a table, and then write to the new name.
  before["base/5/100"] = pg::read_file(replica.data + "/base/5/100").value();
  CHECK(tree_of(replica.data) == before);
}

TEST_CASE_FIXTURE(OfferedCluster, "offer: a replica does not adopt another server's tablespace") {
  put_file(replica.tablespace + UpgradeFiles::folder(18) + "/1/2", "another server's rows");
  const auto before = tree_of(replica.tablespace);

  CHECK(take(offer()).has_error());
  REQUIRE(failure_in(replica.space().discard()) == "");
  CHECK(tree_of(replica.tablespace) == before);
}

TEST_CASE_FIXTURE(OfferedCluster, "offer: no replica links if the leader's tables have changed") {
  const auto table = offered + "/" + new_in_tablespace;
  fs::last_write_time(table, fs::last_write_time(table) - std::chrono::seconds(5));
  const auto before = stamps();
  put_file(leader.data + "/base/5/1259", "pg_upgrade's sessions may change a catalog");
  CHECK_FALSE(pg::write_offer(leader.space(), secret, before, false)->relations_changed);

  SUBCASE("in place") {
    put_file(table, "THE LEADER'S ROWS");
  }
  SUBCASE("by a new segment") {
    add_table_file("base/5/100.1", "base/6/200.1");
  }
  CHECK(pg::write_offer(leader.space(), secret, before, false)->relations_changed);
  CHECK(failure_in(take(offer(before))).find("written during") != std::string::npos);
}

TEST_CASE_FIXTURE(OfferedCluster, "offer: without a password only the cluster's data open it") {
  const auto sealed = net::seal(pg::with_secret_of_data(secret, leader.space()), 0, "").value();
  CHECK(net::unseal(secret, 0, sealed).has_error());
  CHECK(failure_in(take({sealed})) == "");

  auto control = pg::read_file(replica.data + "/global/pg_control").value();
  control[270] = 'x';
  put_file(replica.data + "/global/pg_control", control);
  CHECK(is_refused_part(take({sealed})));
}

}  // namespace spilo::test
