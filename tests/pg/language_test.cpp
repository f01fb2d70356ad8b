// Tests servers whose messages are not in English. In Russian even the severities are translated.
#include <clocale>

#include "pg/base/command.hpp"
#include "pg/pair.hpp"

namespace spilo::test {
namespace {

using namespace std::chrono_literals;

// Gives this process and its servers a Russian locale.
class RussianLocale {
 public:
  static constexpr const char* name = "ru_RU.UTF-8";
  explicit RussianLocale(Bench& bench) {
    pg::Command make("localedef");
    make.arg("-i").arg("ru_RU").arg("-f").arg("UTF-8").arg(bench.directory / name);
    const auto made = run(bench.io, pg::run_program(bench.clock, make, bench.clock.now() + 5min));
    REQUIRE_OK(made);
    REQUIRE_MESSAGE(made->ok(), "install the package locales: ", made->last_words());
    ::setenv("LOCPATH", bench.directory.path().c_str(), 1);
    REQUIRE(std::setlocale(LC_MESSAGES, name) != nullptr);
  }
  ~RussianLocale() {
    std::setlocale(LC_MESSAGES, "C");
    ::unsetenv("LOCPATH");
  }
  RussianLocale(const RussianLocale&) = delete;
  RussianLocale& operator=(const RussianLocale&) = delete;
};

bool has_words(const std::string& text, std::string_view part) {
  return text.find(part) != std::string::npos;
}

void check_login_advice(Bench& bench, const Node& server) {
  const auto refusal = [&](const char* user, const char* password) {
    pg::ConnectParams params;
    params.set("host", "127.0.0.1").set("port", std::to_string(server.options.port));
    params.set("dbname", "postgres").set("user", user).set("password", password);
    const auto opened =
        run(bench.io, pg::Connection::open(bench.clock, params, bench.clock.now() + 50s));
    REQUIRE(opened.has_error());
    CHECK(opened.error().is(errc::denied));
    return opened.error().text();
  };
  CHECK(has_words(refusal("super", "wrong"), "is not the one that this server has"));
  CHECK(has_words(refusal("super", ""), "this account has no password"));
  CHECK(has_words(refusal("rewinder", "rewind-secret"), "a line in its postgresql.pg_hba"));
}

void check_removed_wal(Node& a, Node& b) {
  REQUIRE_OK(b.stop());
  REQUIRE(a.observe_until([](const NodeView& view) { return view.wal_senders.empty(); }));
  REQUIRE_OK(a.sql("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots"));
  forget_wal(a);
  REQUIRE_OK(b.perform(ha::TaskKind::start, a));
  REQUIRE(b.observe_until(
      [&](const NodeView&) { return b.perform(ha::TaskKind::rejoin, a).has_value(); }));
  CHECK(has_words(b.logged, "the upstream has removed the WAL"));
  REQUIRE(b.observe_until(Node::streams));
}

void check_invalid_wal(Bench& bench, Node& a, Node& b) {
  REQUIRE_OK(b.stop());
  const auto place = a.sql(
      "SELECT file_name, file_offset FROM "
      "pg_walfile_name_offset(pg_logical_emit_message(false, '', repeat('x', 100)) - 20)");
  REQUIRE_OK(place);
  // The primary writes a page again until it is full.
  REQUIRE_OK(a.sql("SELECT pg_logical_emit_message(true, '', repeat('x', 20000))"));
  std::fstream(a.options.data_dir + "/pg_wal/" + std::string(place->text(0, 0)))
          .seekp(std::stoi(std::string(place->text(0, 1))))
      << "damage";
  REQUIRE_OK(b.perform(ha::TaskKind::start, a));
  // The replica gets a minute.
  CHECK(b.observe_until([&](const NodeView& view) {
    if (view.received <= view.replayed) return false;
    bench.clock.ahead += 10s;
    std::ignore = b.perform(ha::TaskKind::rejoin, a);
    return has_words(b.logged, "can't replay the WAL that it receives");
  }));
  CHECK(b.observe_until(Node::streams));
}

}  // namespace

TEST_CASE("advice and repairs do not depend on the language of the messages") {
  Bench bench;
  const RussianLocale locale(bench);
  Node a(bench, "n1");
  Node b(bench, "n2");
  for (auto* node : {&a, &b}) {
    node->options.parameters.set("lc_messages", RussianLocale::name);
    // No rule admits the account for pg_rewind.
    node->options.pg_hba = {"local all all trust",
                            "host all super 127.0.0.1/32 scram-sha-256",
                            "host replication replicator 127.0.0.1/32 scram-sha-256"};
    node->agent();
  }
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  if (has_words(a.value("SELECT 1 / 0"), "division by zero"))
    MESSAGE("this PostgreSQL has no translations");
  check_login_advice(bench, a);
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  REQUIRE(b.observe_until(Node::streams));
  REQUIRE_OK(b.perform(ha::TaskKind::rejoin, a));  // a standby that streams needs no repair
  // The standby can't stream without its slot, but lacks no WAL.
  const auto server = b.last.postmaster_pid;
  REQUIRE_OK(a.sql("CREATE TABLE t (i int)"));
  REQUIRE_OK(b.sql("ALTER SYSTEM SET primary_slot_name = 'no_such_slot'"));
  REQUIRE_OK(b.sql("SELECT pg_reload_conf()"));
  CHECK(b.observe_until([&](const NodeView& view) {
    if (view.streaming) return false;
    const auto done = b.perform(ha::TaskKind::rejoin, a);
    if (done.has_error()) CHECK_FALSE(has_words(done.error().text(), "reinit"));
    return done.has_error() && has_words(done.error().text(), "no_such_slot");
  }));
  CHECK(b.observe().postmaster_pid == server);
  REQUIRE_OK(b.sql("ALTER SYSTEM RESET primary_slot_name"));
  check_removed_wal(a, b);
  check_invalid_wal(bench, a, b);
}

}  // namespace spilo::test
