#include "model/sync_names.hpp"

#include <doctest/doctest.h>

using namespace spilo;

namespace {

SyncNames names(bool any, int count, std::initializer_list<const char*> list) {
  SyncNames out{.any = any, .count = count, .names = {}};
  for (const char* name : list) out.names.insert(NodeName(name));
  return out;
}

}  // namespace

TEST_CASE("synchronous_standby_names: written as Patroni writes it, and read back") {
  const std::pair<SyncNames, const char*> rows[] = {
      {{}, ""},
      {names(false, 1, {"postgres-1"}), R"("postgres-1")"},
      {names(false, 1, {"n1"}), "n1"},
      {names(false, 1, {"any"}), R"("any")"},
      {names(false, 1, {"a\"b"}), R"("a""b")"},
      {names(false, 2, {"postgres-2", "postgres-1"}), R"(2 ("postgres-1","postgres-2"))"},
      {names(true, 1, {"n1"}), "ANY 1 (n1)"},
      {names(true, 1, {"n2", "n1"}), "ANY 1 (n1,n2)"},
      {names(false, 1, {}), "__patroni_strict_sync_replica_placeholder__"},
      {names(true, 1, {}), "ANY 1 (__patroni_strict_sync_replica_placeholder__)"},
  };
  for (const auto& [value, text] : rows) {
    CHECK(to_text(value) == text);
    CHECK(parse_sync_names(text) == value);
  }
}

TEST_CASE("synchronous_standby_names: PostgreSQL knows only 63 bytes of a name") {
  const std::string known(63, 'n');
  const NodeName node(known + ".example.com");
  const SyncNames waits{.any = false, .count = 1, .names = {node}};
  CHECK(to_text(waits) == known);
  CHECK(parse_sync_names(known).same(waits));
  CHECK(waits.names.contains(NodeName(known)));
  CHECK(!waits.names.contains(NodeName(std::string(62, 'n'))));
}

TEST_CASE("synchronous_standby_names: whatever PostgreSQL accepts is read") {
  const std::pair<const char*, SyncNames> rows[] = {
      {" a , \"B c\" ", names(false, 1, {"a", "B c"})},
      {"First 2(a,b,c)", names(false, 2, {"a", "b", "c"})},
      {"any 1 (a, A)", names(true, 1, {"a"})},
      {"2 (*)", {}},
      {"*", {}},
      {"a, *", {}},
      {"first", names(false, 1, {"first"})},
      {"3 (1, x$y)", names(false, 3, {"1", "x$y"})},
  };
  for (const auto& row : rows) {
    CAPTURE(row.first);
    CHECK(parse_sync_names(row.first) == row.second);
  }
  for (const char* text : {"any 1 a",
                           "any x (a)",
                           "0 (a)",
                           "2 (a",
                           "a b",
                           "(a)",
                           "\"a",
                           "a,",
                           "2 (a) b",
                           "a;b",
                           "last 1 (a)"}) {
    CAPTURE(text);
    CHECK(parse_sync_names(text) == SyncNames{});
  }
}
