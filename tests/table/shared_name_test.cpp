// Table tests of a leader's decisions while another server streams under the name of a member.
#include <doctest/doctest.h>

#include <string>

#include "sync_cases.hpp"

using namespace spilo;
using namespace spilo::tables;

TEST_CASE("decide: a name stays shared while another server uses the member's slot") {
  auto c = healthy();
  leads(c, "on", "", 0, "");
  streams(c, "n2");
  c.cluster().members[1].home = "its@boot";
  c.cluster().members[1].replication_state.clear();
  c.memory.shared_names[NodeName("n2")] = t0;
  const auto shared = [&c] {
    return ha::decide(c.id, c.facts, c.memory).memory.shared_names.contains(NodeName("n2"));
  };
  c.answered("n2", 999);
  CHECK(shared());
  c.answered("n2", 1000);
  CHECK_FALSE(shared());
}

TEST_CASE("decide: a member may stream without its slot for a ttl after use_slots was enabled") {
  auto c = healthy();
  leads(c, "on", "2", 0, "n2");
  streams(c, "n3");
  auto& sender = streams(c, "n2");
  sender.slot.clear();
  c.config().use_slots = false;
  c.memory = ha::decide(c.id, c.facts, c.memory).memory;
  c.config().use_slots = true;
  const auto shared = [&c] {
    return ha::decide(c.id, c.facts, c.memory).memory.shared_names.contains(NodeName("n2"));
  };
  CHECK_FALSE(shared());
  SUBCASE("the connection uses another slot") {
    sender.slot = "site_b";
  }
  SUBCASE("the ttl has passed") {
    c.memory.slots_optional_until = t0;
  }
  CHECK(shared());
}

TEST_CASE("decide: the server of a replaced machine is noticed once it confirms new WAL") {
  auto c = healthy();
  leads(c, "quorum", "23", 1, "ANY 1 (n2,n3)");
  streams(c, "n2");
  streams(c, "n3");
  c.cluster().members[1].home = "new@boot";
  c.cluster().members[1].replication_state.clear();
  c.memory.sync_homes[NodeName("n2")] = "old@boot";
  c.memory.sync_floor_due = false;
  c.answered("n2", 500);
  const auto shared = [&c] {
    return ha::decide(c.id, c.facts, c.memory).memory.shared_names.contains(NodeName("n2"));
  };
  c.memory.sync_floor = Lsn{1000};
  CHECK_FALSE(shared());
  c.memory.sync_floor = Lsn{900};
  CHECK(shared());
}

TEST_CASE("decide: a member that reports no stream does not become a synchronous standby") {
  const auto disconnected = [](Case& c) {
    streams(c, "n2");
    auto& member = c.cluster().members[1];
    member.home = c.memory.sync_homes[member.name] = "its@boot";
    member.xlog_location = Lsn{900};
    member.replication_state.clear();
    c.unreachable("n2");
  };
  check({
      {"commits do not begin to wait for its name",
       [&](Case& c) {
         leads(c, "on", "", 0, "");
         disconnected(c);
       },
       "keep-lock",
       {}},
      {"it does not join a quorum",
       [&](Case& c) {
         leads(c, "quorum", "3", 0, "ANY 1 (n3)");
         disconnected(c);
         streams(c, "n3");
       },
       "keep-lock",
       {}},
      {"in strict mode commits wait for its name but it does not enter `sync`",
       [&](Case& c) {
         leads(c, "on", "", 0, "n2");
         c.config().synchronous_mode_strict = true;
         disconnected(c);
       },
       "keep-lock",
       {}},
  });
}

TEST_CASE("decide: another server may use the name of a member") {
  const std::string warning =
      "warn Another server streams from here under the name of member n2, and can confirm commits "
      "that n2 lacks. n2 is no synchronous standby until that server is gone or has another "
      "application_name";
  const std::string no_voters =
      R"(write sync={"leader":"n1","quorum":0,"sync_standby":null} fenced)";
  const auto stranger = [](Case& c) -> WalSender& {
    auto& sender = streams(c, "n2");
    sender.slot = "site_b";
    return sender;
  };
  const auto warned = [](Case& c) { c.memory.shared_names[NodeName("n2")] = t0 + 1s; };
  check({
      {"`sync` is emptied if another server streams under the name of a voter",
       [&](Case& c) {
         leads(c, "quorum", "23", 1, "ANY 1 (n2,n3)");
         streams(c, "n2");
         streams(c, "n3");
         stranger(c);
       },
       "keep-lock",
       {warning, no_voters}},
      {"`sync` is emptied if a voter confirms WAL that the primary has not written",
       [&](Case& c) {
         leads(c, "on", "2", 0, "n2");
         streams(c, "n2").ahead = true;
       },
       "keep-lock",
       {"warn n2 is no synchronous standby, because it has WAL that this primary has not written. "
        "Check which server streams under its name",
        no_voters}},
      {"`sync` is emptied if a voter had WAL that the primary has overtaken since",
       [&](Case& c) {
         leads(c, "on", "2", 0, "n2");
         streams(c, "n2");
         c.cluster().members[1].home = "its@boot";
         c.memory.other_wal[NodeName("n2")] = "its@boot";
       },
       "keep-lock",
       {"warn n2 is no synchronous standby, because it has WAL that this primary has not written. "
        "`spiloctl reinit` copies it anew",
        no_voters}},
      {"`sync` is emptied if another server under the name of a voter still catches up",
       [&](Case& c) {
         leads(c, "on", "2", 0, "n2");
         streams(c, "n2");
         stranger(c).state = "catchup";
       },
       "keep-lock",
       {warning, no_voters}},
      {"commits do not wait for a name that another server uses too",
       [&](Case& c) {
         leads(c, "quorum", "", 0, "ANY 1 (n2,n3)");
         warned(c);
         streams(c, "n2");
         streams(c, "n3");
         stranger(c);
       },
       "keep-lock",
       {"set-sync-names 'ANY 1 (n3)'"}},
      {"commits do not wait for a name that another server has used a moment ago",
       [&](Case& c) {
         leads(c, "on", "3", 0, "n3");
         warned(c);
         streams(c, "n2");
         streams(c, "n3", 10);
       },
       "keep-lock",
       {}},
      {"in strict mode a standby that is ahead of the primary confirms no commits",
       [&](Case& c) {
         leads(c, "on", "", 0, "n2");
         c.config().synchronous_mode_strict = true;
         c.memory.sync_alone = true;
         warned(c);
         streams(c, "n2").ahead = true;
       },
       "keep-lock",
       {"set-sync-names '__patroni_strict_sync_replica_placeholder__'"}},
      {"in strict mode commits wait for a shared name but no standby enters `sync`",
       [&](Case& c) {
         leads(c, "on", "", 0, "n2");
         c.config().synchronous_mode_strict = true;
         warned(c);
         streams(c, "n2");
         stranger(c);
       },
       "keep-lock",
       {}},
      {"a standby does not enter `sync` without the commits that another server has confirmed",
       [&](Case& c) {
         leads(c, "on", "", 0, "n2");
         c.config().synchronous_mode_strict = true;
         warned(c);
         streams(c, "n2", 950);
         c.memory.sync_floor_due = ha::decide(c.id, c.facts, c.memory).memory.sync_floor_due;
         c.memory.shared_names.clear();
       },
       "keep-lock",
       {}},
      {"`sync` is emptied if another server streams in place of a voter",
       [&](Case& c) {
         leads(c, "on", "2", 0, "n2");
         stranger(c);
       },
       "keep-lock",
       {warning, no_voters}},
      {"`sync` is emptied if a copy of a voter uses its slot and the voter lacks confirmed WAL",
       [&](Case& c) {
         leads(c, "on", "2", 0, "n2");
         streams(c, "n2");
         c.cluster().members[1].home = "its@boot";
         c.cluster().members[1].replication_state.clear();
         c.answered("n2", 999);
       },
       "keep-lock",
       {warning, no_voters}},
      {"a voter stays in `sync` when it has lost its connection",
       [&](Case& c) {
         leads(c, "on", "2", 0, "n2");
         streams(c, "n2");
         c.cluster().sync.homes[NodeName("n2")] = "its";
         c.cluster().members[1].home = "its@boot";
         c.cluster().members[1].replication_state.clear();
         c.answered("n2", 1000);
       },
       "keep-lock",
       {}},
      {"voters that connected before use_slots was switched on stay in `sync`",
       [&](Case& c) {
         leads(c, "on", "2", 0, "n2");
         streams(c, "n2").slot.clear();
         streams(c, "n3").slot.clear();
         c.cluster().members[1].replication_state = "streaming";
       },
       "keep-lock",
       {}},
      {"`sync` is emptied if another server without a slot replaces a voter that has used its slot "
       "[70324]",
       [&](Case& c) {
         leads(c, "on", "2", 0, "n2");
         auto& sender = streams(c, "n2");
         c.memory = ha::decide(c.id, c.facts, c.memory).memory;
         sender.slot.clear();
       },
       "keep-lock",
       {warning, no_voters}},
      {"without slots another server under the name of a voter is found by its address",
       [&](Case& c) {
         leads(c, "on", "2", 0, "n2");
         c.config().use_slots = false;
         streams(c, "n2").slot.clear();
         stranger(c).slot.clear();
         c.node().wal_senders.back().client_addr = "10.0.0.9";
       },
       "keep-lock",
       {warning, R"(write status={"optime":1000} fenced)", no_voters}},
  });
}

TEST_CASE("decide: the leader notices another server under the name of a voter that has no key") {
  auto c = healthy();
  leads(c, "on", "3", 0, "n3");
  auto& sender = streams(c, "n3");
  c.cluster().members.pop_back();
  CHECK(ha::decide(c.id, c.facts, c.memory).memory.shared_names.empty());
  sender.slot.clear();
  CHECK(ha::decide(c.id, c.facts, c.memory).memory.shared_names.contains(NodeName("n3")));
}
