// Tests of the SQLite adapter: the conformance suite, and faults that only a store in a file can
// have.
#include <doctest/doctest.h>
#include <fmt/format.h>
#include <sqlite3.h>
#include <sys/resource.h>
#include <sys/stat.h>

#include <csignal>
#include <fstream>

#include "sqlite_subject.hpp"
#include "support/mounted_file.hpp"
#include "support/run.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;

namespace {

Result<dcs::Snapshot> read(SqliteSubject& subject, dcs::Store& store) {
  return run(subject.context(),
             store.read(dcs::Freshness::linearizable, subject.clock().now() + 30s));
}

Result<dcs::Committed> put(SqliteSubject& subject,
                           dcs::Store& store,
                           std::string key,
                           dcs::Binding binding = dcs::Binding::permanent) {
  dcs::Transaction change;
  change.put(std::move(key), "x", binding);
  return run(subject.context(), store.commit(std::move(change), subject.clock().now() + 30s));
}

Result<dcs::Lease> renew(SqliteSubject& subject, dcs::Store& store, Duration ttl = 60s) {
  return run(subject.context(), store.renew(ttl, subject.clock().now() + 30s));
}

void run_sql(const std::string& file, const std::string& sql) {
  sqlite3* db = nullptr;
  REQUIRE(sqlite3_open(file.c_str(), &db) == SQLITE_OK);
  CHECK(sqlite3_exec(db, sql.c_str(), nullptr, nullptr, nullptr) == SQLITE_OK);
  sqlite3_close(db);
}

sqlite::Options options_for(const std::string& file) {
  sqlite::Options options;
  options.file = file;
  options.scope = Scope("demo");
  return options;
}

// Returns the error of a read from `file`, which can't be used as a store. A write must fail with
// the same code.
Error refusal(const std::string& file) {
  boost::asio::io_context io{1};
  SystemClock clock(io.get_executor());
  sqlite::SqliteStore store(io.get_executor(), clock, options_for(file));
  auto first = run(io, store.read(dcs::Freshness::linearizable, clock.now() + 30s));
  REQUIRE(first.has_error());
  dcs::Transaction change;
  change.put("config", "{}");
  auto second = run(io, store.commit(std::move(change), clock.now() + 30s));
  REQUIRE(second.has_error());
  CHECK(second.error().code() == first.error().code());
  // If the file cannot be opened, the failure is certain: nothing was written.
  CHECK(is_certain(second.error()));
  CHECK_MESSAGE(first.error().detail().find(file) != std::string::npos, first.error().text());
  return first.error();
}

bool mentions(const Error& error, std::string_view text) {
  return error.detail().find(text) != std::string::npos;
}

// Deletes the log of `file` before one SQL statement of the connections that are opened from now on.
class LogDeletion {
 public:
  LogDeletion(std::string file, int statement) : file_(std::move(file)), left_(statement) {
    active_ = this;
    sqlite3_auto_extension(reinterpret_cast<void (*)()>(&watch));
  }
  ~LogDeletion() {
    sqlite3_reset_auto_extension();
    active_ = nullptr;
  }
  LogDeletion(const LogDeletion&) = delete;
  LogDeletion& operator=(const LogDeletion&) = delete;
  bool happened() const { return left_ <= 0; }

 private:
  static int watch(sqlite3* db, char**, const sqlite3_api_routines*) {
    return sqlite3_trace_v2(db, SQLITE_TRACE_STMT, &count, nullptr);
  }
  static int count(unsigned, void*, void*, void*) {
    if (active_ != nullptr && --active_->left_ == 0)
      for (const char* suffix : {"-wal", "-shm"}) std::filesystem::remove(active_->file_ + suffix);
    return 0;
  }
  static inline LogDeletion* active_ = nullptr;
  std::string file_;
  int left_;
};

}  // namespace

TEST_CASE("sqlite: the conformance suite") {
  TempDir folder;
  SqliteSubject subject(folder);
  testing::dcs_conformance::check_conformance(subject);
}

TEST_CASE("sqlite: each file that can't be used has its own error") {
  TempDir folder;
  const auto missing = refusal(folder / "no/such/store.db");
  CHECK_MESSAGE((missing.is(errc::unavailable) && mentions(missing, "create it")), missing.text());

  const auto directory = refusal(folder.path());
  CHECK_MESSAGE(directory.is(errc::invalid_argument), directory.text());

  // Not even root may create a file in /sys.
  const auto unwritable = refusal("/sys/store.db");
  CHECK_MESSAGE(unwritable.is(errc::denied), unwritable.text());

  std::ofstream(folder / "text.db") << std::string(5000, 'x');
  const auto text = refusal(folder / "text.db");
  CHECK_MESSAGE((text.is(errc::invalid_argument) && mentions(text, "not an SQLite database")),
                text.text());

  run_sql(folder / "foreign.db", "CREATE TABLE customers(id); PRAGMA user_version = 7");
  const auto foreign = refusal(folder / "foreign.db");
  CHECK_MESSAGE((foreign.is(errc::invalid_argument) && mentions(foreign, "another program")),
                foreign.text());

  {
    SqliteSubject subject(folder);
    REQUIRE(put(subject, subject.client(Scope("demo")), "config").has_value());
  }
  run_sql(folder / "store.db", "PRAGMA user_version = 2");
  const auto newer = refusal(folder / "store.db");
  CHECK_MESSAGE((newer.is(errc::unsupported) && mentions(newer, "version 2")), newer.text());
}

TEST_CASE("sqlite: a file that is mounted without its directory is refused") {
  TempDir folder;
  const std::string file = folder / "store.db";
  const MountedFile mounted(file);
  if (!mounted) {
    MESSAGE("skipped: this user may not mount a file");
    return;
  }
  const auto alone = refusal(file);
  CHECK_MESSAGE((alone.is(errc::unsupported) && mentions(alone, "mount the directory")),
                alone.text());
}

TEST_CASE("sqlite: a foreign database is not changed") {
  TempDir folder;
  run_sql(folder / "foreign.db", "CREATE TABLE customers(id)");
  const auto content = [&] {
    std::ifstream in(folder / "foreign.db", std::ios::binary);
    return std::string(std::istreambuf_iterator<char>(in), {});
  };
  const std::string before = content();
  refusal(folder / "foreign.db");
  CHECK(content() == before);
  CHECK(!std::filesystem::exists(folder / "foreign.db-wal"));
}

TEST_CASE("sqlite: a new store is private, and a session shuts others out of an old one") {
  using std::filesystem::perms;
  TempDir folder;
  SqliteSubject subject(folder);
  auto& store = subject.client(Scope("demo"));
  const auto files = {subject.file(), subject.file() + "-wal", subject.file() + "-shm"};
  const auto all_have = [&](int mode) {
    return std::ranges::all_of(files, [&](const std::string& file) {
      return std::filesystem::status(file).permissions() == perms(mode);
    });
  };
  REQUIRE(put(subject, store, "config").has_value());
  CHECK(all_have(0600));

  for (const auto& file : files) std::filesystem::permissions(file, perms(0664));
  REQUIRE(read(subject, subject.client(Scope("demo"))).has_value());
  CHECK(all_have(0664));
  REQUIRE(renew(subject, store).has_value());
  CHECK(all_have(0660));
}

TEST_CASE("sqlite: a ttl beyond the limits is refused, and the error has the limits") {
  TempDir folder;
  SqliteSubject subject(folder);
  auto& store = subject.client(Scope("demo"));
  const auto low = renew(subject, store, 999ms);
  REQUIRE(low.has_error());
  CHECK(low.error().is(errc::invalid_argument));
  CHECK_MESSAGE(mentions(low.error(), "1000 ms"), low.error().text());
  CHECK(renew(subject, store, 1s).has_value());
  CHECK(renew(subject, store, 25h).has_error());
}

TEST_CASE("sqlite: sessions of an earlier boot have expired") {
  TempDir folder;
  SqliteSubject subject(folder);
  auto& before = subject.client(Scope("demo"), "boot one");
  auto& after = subject.client(Scope("demo"), "boot two");
  REQUIRE(renew(subject, before, 1h).has_value());
  // Simulate a reboot: the times in the file count from the start of the machine, so now the end of
  // an old session can lie far in the future.
  run_sql(folder / "store.db", "UPDATE sessions SET expires_ns = expires_ns + 3600000000000");
  REQUIRE(put(subject, before, "leader", dcs::Binding::session).has_value());
  REQUIRE(put(subject, before, "config").has_value());
  const auto seen = read(subject, after);
  REQUIRE(seen.has_value());
  CHECK(seen->find("leader") == nullptr);
  CHECK(seen->find("config") != nullptr);
  dcs::Transaction take;
  take.require("leader", dcs::Condition::absent()).put("leader", "after");
  CHECK(run(subject.context(), after.commit(std::move(take), subject.clock().now() + 30s))
            .has_value());
  CHECK(renew(subject, before, 1h).error().is(errc::session_lost));
}

TEST_CASE("sqlite: a key is free if its session was deleted by hand") {
  TempDir folder;
  SqliteSubject subject(folder);
  auto& store = subject.client(Scope("demo"), "boot one");
  REQUIRE(renew(subject, store, 1h).has_value());
  REQUIRE(put(subject, store, "leader", dcs::Binding::session).has_value());
  run_sql(folder / "store.db", "DELETE FROM sessions");
  dcs::Transaction take;
  take.require("leader", dcs::Condition::absent()).put("leader", "next");
  CHECK(run(subject.context(), store.commit(std::move(take), subject.clock().now() + 30s))
            .has_value());
}

TEST_CASE("sqlite: versions still grow after the counter was deleted by hand") {
  TempDir folder;
  SqliteSubject subject(folder);
  auto& store = subject.client(Scope("demo"), "boot one");
  REQUIRE(renew(subject, store, 1h).has_value());
  const auto next_version = [&] {
    REQUIRE(put(subject, store, "leader", dcs::Binding::session).has_value());
    return read(subject, store).value().find("leader")->version.count;
  };
  const auto before = next_version();
  run_sql(folder / "store.db", "DELETE FROM meta");
  CHECK(next_version() > before);
}

TEST_CASE("sqlite: containers with boot ids of their own see each other's sessions") {
  TempDir folder;
  SqliteSubject subject(folder);
  auto& one = subject.client(Scope("demo"), "container one");
  auto& two = subject.client(Scope("demo"), "container two");
  REQUIRE(renew(subject, one, 1h).has_value());
  REQUIRE(put(subject, one, "leader", dcs::Binding::session).has_value());
  REQUIRE(renew(subject, one, 10s).has_value());  // a lowered ttl
  REQUIRE(renew(subject, two).has_value());
  REQUIRE(put(subject, two, "members/two", dcs::Binding::session).has_value());
  const auto seen = read(subject, two);
  REQUIRE(seen.has_value());
  CHECK(seen->find("leader") != nullptr);
  CHECK(renew(subject, one).has_value());
}

TEST_CASE("sqlite: a lower ttl opens another session, and the old one keeps its keys") {
  TempDir folder;
  SqliteSubject subject(folder);
  auto& store = subject.client(Scope("demo"), "boot one");
  const auto longer = renew(subject, store, 1h);
  REQUIRE(longer.has_value());
  REQUIRE(put(subject, store, "leader", dcs::Binding::session).has_value());
  const auto shorter = renew(subject, store, 60s);
  REQUIRE(shorter.has_value());
  CHECK(shorter->session.str() != longer->session.str());
  const auto again = renew(subject, store, 60s);
  REQUIRE(again.has_value());
  CHECK(again->session.str() == shorter->session.str());
  const auto owner = [&] {
    const auto seen = read(subject, store);
    REQUIRE(seen.has_value());
    REQUIRE(seen->find("leader") != nullptr);
    return std::string(seen->find("leader")->owner.str());
  };
  CHECK(owner() == longer->session.str());
  REQUIRE(put(subject, store, "leader", dcs::Binding::session).has_value());
  CHECK(owner() == shorter->session.str());
}

TEST_CASE("sqlite: a store that can't be written does not answer reads") {
  TempDir folder;
  SqliteSubject subject(folder);
  auto& store = subject.client(Scope("demo"));
  REQUIRE(renew(subject, store).has_value());
  REQUIRE(put(subject, store, "leader", dcs::Binding::session).has_value());
  // This limit for the size of files has the same effect on SQLite as a full disk.
  const auto handler = std::signal(SIGXFSZ, SIG_IGN);
  rlimit before{};
  REQUIRE(::getrlimit(RLIMIT_FSIZE, &before) == 0);
  const rlimit full{.rlim_cur = 1, .rlim_max = before.rlim_max};
  REQUIRE(::setrlimit(RLIMIT_FSIZE, &full) == 0);
  const auto renewed = renew(subject, store);
  const auto seen = read(subject, store);
  REQUIRE(::setrlimit(RLIMIT_FSIZE, &before) == 0);
  std::signal(SIGXFSZ, handler);
  CHECK(renewed.has_error());
  REQUIRE(seen.has_error());
  CHECK(seen.error().is(errc::unavailable));
  CHECK(renew(subject, store).has_value());
  CHECK(read(subject, store).has_value());
}

TEST_CASE("sqlite: after its log was deleted, an old client sees the same keys as a new one") {
  TempDir folder;
  SqliteSubject subject(folder);
  auto& old = subject.client(Scope("demo"));
  REQUIRE(renew(subject, old).has_value());
  REQUIRE(put(subject, old, "leader", dcs::Binding::session).has_value());
  for (const char* suffix : {"-wal", "-shm"}) std::filesystem::remove(subject.file() + suffix);
  const auto lost = renew(subject, old);
  REQUIRE(lost.has_error());
  CHECK_MESSAGE(lost.error().is(errc::session_lost), lost.error().text());
  REQUIRE(put(subject, subject.client(Scope("demo")), "config").has_value());
  const auto seen = read(subject, old);
  REQUIRE(seen.has_value());
  REQUIRE(seen->all().size() == 1);
  CHECK(seen->all().front().key == "config");
}

TEST_CASE("sqlite: a client whose log is deleted while it opens the file gets no private store") {
  for (int statement = 1;; ++statement) {
    CAPTURE(statement);
    TempDir folder;
    SqliteSubject subject(folder);
    auto& first = subject.client(Scope("demo"));
    {
      const LogDeletion deletion(subject.file(), statement);
      (void)read(subject, first);  // it may fail
      REQUIRE((deletion.happened() || statement > 1));
      if (!deletion.happened()) break;
    }
    const auto written = put(subject, first, "config");
    REQUIRE_MESSAGE(written.has_value(), written.error().text());
    const auto seen = read(subject, subject.client(Scope("demo")));
    REQUIRE_MESSAGE(seen.has_value(), seen.error().text());
    CHECK(seen->all().size() == 1);
  }
}

TEST_CASE("sqlite: if the index does not fit the log, the error names the files to delete") {
  TempDir folder;
  SqliteSubject subject(folder);
  REQUIRE(put(subject, subject.client(Scope("demo")), "config").has_value());
  std::filesystem::resize_file(subject.file() + "-wal", 0);
  const auto error = refusal(subject.file());
  CHECK_MESSAGE(mentions(error, "-shm"), error.text());
}

TEST_CASE("sqlite: a backup that VACUUM INTO has made takes writes") {
  TempDir folder;
  SqliteSubject subject(folder);
  auto& store = subject.client(Scope("demo"));
  REQUIRE(put(subject, store, "config").has_value());
  run_sql(subject.file(), fmt::format("VACUUM INTO '{}'", folder / "backup"));
  for (const char* suffix : {"-wal", "-shm"}) std::filesystem::remove(subject.file() + suffix);
  std::filesystem::rename(folder / "backup", subject.file());
  const auto written = put(subject, store, "status");
  REQUIRE_MESSAGE(written.has_value(), written.error().text());
  const auto seen = read(subject, store);
  REQUIRE(seen.has_value());
  CHECK(seen->all().size() == 2);
}

TEST_CASE("sqlite: when the file is deleted or replaced, its sessions are lost and nothing hangs") {
  TempDir folder;
  SqliteSubject subject(folder);
  auto& store = subject.client(Scope("demo"));
  auto& other = subject.client(Scope("demo"));
  REQUIRE(put(subject, other, "config").has_value());
  REQUIRE(renew(subject, store).has_value());
  REQUIRE(put(subject, store, "leader", dcs::Binding::session).has_value());
  for (const char* suffix : {"", "-wal", "-shm", "-wake"})
    std::filesystem::remove(subject.file() + suffix);
  auto lost = renew(subject, store);
  REQUIRE(lost.has_error());
  CHECK_MESSAGE(lost.error().is(errc::session_lost), lost.error().text());
  CHECK(renew(subject, store).has_value());
  const auto seen = read(subject, store);
  REQUIRE(seen.has_value());
  CHECK(seen->all().empty());
  // The client `other` opened the old files before they were removed. Its write must still wake
  // `store`, which watches the new files.
  std::vector<std::string> order;
  boost::asio::co_spawn(subject.context(),
                        store.changed_since(seen->index(), subject.clock().now() + 30s),
                        [&](std::exception_ptr failure, Result<dcs::Index> changed) {
                          if (failure) std::rethrow_exception(failure);
                          order.push_back(changed.has_value() ? "woken" : changed.error().text());
                        });
  REQUIRE(put(subject, other, "config").has_value());
  CHECK(run_until(subject.context(), [&] { return !order.empty(); }, 30s));
  CHECK(order == std::vector<std::string>{"woken"});
}

TEST_CASE("sqlite: renewals of other sessions do not return from changed_since") {
  TempDir folder;
  SqliteSubject subject(folder);
  auto& leader = subject.client(Scope("demo"));
  auto& waiter = subject.client(Scope("demo"));
  REQUIRE(renew(subject, leader).has_value());
  REQUIRE(put(subject, leader, "leader", dcs::Binding::session).has_value());
  const auto seen = read(subject, waiter);
  REQUIRE(seen.has_value());
  bool ended = false;
  boost::asio::co_spawn(subject.context(),
                        waiter.changed_since(seen->index(), subject.clock().now() + 600ms),
                        [&](std::exception_ptr failure, Result<dcs::Index> changed) {
                          if (failure) std::rethrow_exception(failure);
                          CHECK(changed.has_error());
                          CHECK(changed.error().is(errc::timed_out));
                          ended = true;
                        });
  int renewals = 0;
  while (!ended) {
    REQUIRE(renew(subject, leader).has_value());
    ++renewals;
    run(subject.context(), [](Clock& clock) -> Async<bool> {
      co_return co_await sleep_until(clock, clock.now() + 10ms);
    }(subject.clock()));
  }
  CHECK(renewals > 5);
}

TEST_CASE("sqlite: the path may be a symbolic link") {
  TempDir folder;
  SqliteSubject subject(folder);
  std::filesystem::create_symlink("next.db", subject.file());
  std::filesystem::create_symlink("elsewhere.db", folder / "next.db");
  auto& store = subject.client(Scope("demo"));
  dcs::Transaction change;
  change.put("config", "{}");
  CHECK(run(subject.context(), store.commit(std::move(change), subject.clock().now() + 60s))
            .has_value());
  CHECK(std::filesystem::exists(folder / "elsewhere.db-wal"));
  // A client must neither keep the old file for itself, nor begin a store that the others lack.
  std::filesystem::remove(subject.file());
  SUBCASE("the link is missing") {}
  SUBCASE("the link leads to the same file without its log") {
    std::filesystem::create_hard_link(folder / "elsewhere.db", folder / "second.db");
    std::filesystem::create_symlink("second.db", subject.file());
  }
  SUBCASE("the link leads to a copy") {
    std::filesystem::copy(folder / "elsewhere.db", folder / "copy.db");
    std::filesystem::create_symlink("copy.db", subject.file());
  }
  const auto seen = read(subject, store);
  REQUIRE(seen.has_error());
  CHECK_MESSAGE(mentions(seen.error(), "restart this program"), seen.error().text());
  std::filesystem::remove(subject.file());
  std::filesystem::create_symlink("elsewhere.db", subject.file());
  CHECK(read(subject, store).has_value());
}

TEST_CASE("sqlite: a client follows a link to its moved store") {
  TempDir folder;
  SqliteSubject subject(folder);
  auto& store = subject.client(Scope("demo"));
  REQUIRE(put(subject, store, "config").has_value());
  for (const std::string suffix : {"", "-wal", "-shm"})
    std::filesystem::rename(subject.file() + suffix, folder / ("moved.db" + suffix));
  std::filesystem::create_symlink("moved.db", subject.file());
  // The commit fails if the client flushes the log at the old path.
  const auto written = put(subject, store, "leader");
  REQUIRE_MESSAGE(written.has_value(), written.error().text());
  CHECK(std::filesystem::file_size(folder / "moved.db-wake") == 1);  // it has woken the new clients
  const auto seen = read(subject, subject.client(Scope("demo")));
  REQUIRE(seen.has_value());
  CHECK(seen->all().size() == 2);
}

TEST_CASE("sqlite: a relative path may be a link to a file that does not exist yet") {
  TempDir folder;
  const auto before = std::filesystem::current_path();
  std::filesystem::current_path(folder.path());
  std::filesystem::create_symlink("target.db", "link.db");
  {
    boost::asio::io_context io{1};
    SystemClock clock(io.get_executor());
    sqlite::SqliteStore store(io.get_executor(), clock, options_for("link.db"));
    for (int reads = 0; reads < 2; ++reads)
      CHECK(run(io, store.read(dcs::Freshness::linearizable, clock.now() + 60s)).has_value());
  }
  std::filesystem::current_path(before);
}

TEST_CASE("sqlite: a client follows a changed link to the store's directory") {
  TempDir folder;
  for (const char* name : {"old", "new"}) std::filesystem::create_directory(folder / name);
  std::filesystem::create_symlink("old", folder / "link");
  boost::asio::io_context io{1};
  SystemClock clock(io.get_executor());
  sqlite::SqliteStore store(io.get_executor(), clock, options_for(folder / "link/store.db"));
  dcs::Transaction change;
  change.put("config", "{}");
  REQUIRE(run(io, store.commit(std::move(change), clock.now() + 60s)).has_value());
  std::filesystem::remove(folder / "link");
  std::filesystem::create_symlink("new", folder / "link");
  const auto seen = run(io, store.read(dcs::Freshness::linearizable, clock.now() + 60s));
  REQUIRE(seen.has_value());
  CHECK(seen->all().empty());
}

TEST_CASE("sqlite: the log of the database does not grow without end") {
  TempDir folder;
  SqliteSubject subject(folder);
  auto& store = subject.client(Scope("demo"));
  std::uintmax_t largest = 0;
  for (int i = 0; i < 150; ++i) {
    dcs::Transaction change;
    // SQLite does not write pages that stay the same, so change every byte.
    change.put("config", std::string(200'000, static_cast<char>('a' + i % 26)));
    REQUIRE(run(subject.context(), store.commit(std::move(change), subject.clock().now() + 60s))
                .has_value());
    largest = std::max(largest, std::filesystem::file_size(subject.file() + "-wal"));
  }
  // 30 MB were written. A checkpoint starts after each 4 MB of WAL, and the WAL can grow a bit more
  // until the checkpoint is complete.
  CHECK(largest > 3'000'000);
  CHECK(largest < 15'000'000);
  CHECK(std::filesystem::file_size(subject.file()) > 200'000);  // the log was copied
}
