#include "store_file.hpp"

#include <fmt/format.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <filesystem>
#include <utility>

#include "../../open_store/src/cluster_names.hpp"
#include "flusher.hpp"
#include "private_file.hpp"
#include "runtime/file_system.hpp"

namespace spilo::sqlite {
namespace {

// These numbers distinguish our files from those of other programs, and the versions of our files.
constexpr std::int64_t application_id = 0x73706c6f;  // "splo"
constexpr std::int64_t schema_version = 1;

// meta.counter grows with each transaction that changes keys, and is never reset. Versions and
// indexes are both values of this counter. scopes.changed is its value at the most recent change
// below that scope. A renewal only writes the row of its session.
constexpr const char* schema = R"(
CREATE TABLE meta(id INTEGER PRIMARY KEY CHECK (id = 1), counter INTEGER NOT NULL);
INSERT INTO meta VALUES (1, 0);
CREATE TABLE scopes(scope TEXT PRIMARY KEY, changed INTEGER NOT NULL) WITHOUT ROWID;
CREATE TABLE sessions(id TEXT PRIMARY KEY, scope TEXT NOT NULL, boot TEXT NOT NULL,
                      ttl_ns INTEGER NOT NULL, expires_ns INTEGER NOT NULL) WITHOUT ROWID;
CREATE TABLE keys(scope TEXT NOT NULL, key TEXT NOT NULL, value BLOB NOT NULL,
                  era INTEGER NOT NULL, count INTEGER NOT NULL, owner TEXT, PRIMARY KEY (scope, key));
CREATE INDEX keys_by_owner ON keys(owner) WHERE owner IS NOT NULL;
PRAGMA application_id = 1936747631;
PRAGMA user_version = 1;
)";
static_assert(application_id == 1936747631 && schema_version == 1, "the schema says so too");

std::int64_t to_ns(TimePoint at) {
  return at.time_since_epoch().count();
}

std::string new_session_id() {
  unsigned char bytes[16] = {};
  // Once the kernel has entropy, getrandom() neither fails nor is interrupted for up to 256 bytes.
  while (::getrandom(bytes, sizeof bytes, 0) != static_cast<ssize_t>(sizeof bytes)) {
  }
  std::string id;
  for (const unsigned char byte : bytes) id += fmt::format("{:02x}", byte);
  return id;
}

// SQLite follows a symbolic link, and creates its log beside the target. The store must find that log.
std::string real_file(const std::string& path) {
  constexpr int links_max = 40;  // the kernel's limit
  std::error_code failed;
  if (!std::filesystem::is_symlink(path, failed)) return path;
  // The result must stay the same after the target is created. But weakly_canonical() keeps a relative
  // path and follows no link while the target is missing.
  auto file = std::filesystem::absolute(path, failed);
  for (int links = 0; links < links_max; ++links) {
    const auto target = std::filesystem::read_symlink(file, failed);
    if (failed) break;
    file = file.parent_path() / target;
  }
  const auto real = std::filesystem::weakly_canonical(file, failed);
  return failed ? path : real.string();
}

// The newest keys are only in the log. So the same file with another log is another store.
std::pair<FileId, FileId> ids_of_store(const std::string& file) {
  return {id_of(file), id_of(file + "-wal")};
}

// The SQL condition that a session is alive. ?2 is our boot id, and ?3 is the current time.
// Containers on one machine may have different boot ids (LXC and systemd-nspawn give each its own),
// but they share the kernel's clock. So a session with another boot id is dead only in two cases.
// It has expired, or its most recent renewal lies in the future, which shows that the machine has
// booted again.
std::string alive(std::string_view table) {
  return fmt::format(
      "({0}.expires_ns > ?3 AND ({0}.boot = ?2 OR {0}.expires_ns - {0}.ttl_ns <= ?3))", table);
}

void use_log(Database& database) {
  if (database.text("PRAGMA journal_mode=WAL") != "wal")
    throw SqlFailure(SQLITE_NOLFS, "the file system can't do a write-ahead log with shared memory");
}

}  // namespace

struct StoreFile::Tables {
  explicit Tables(const std::string& file) : database(file) {}
  // Prepares the statements. The tables must exist.
  void prepare() {
    const auto make = [this](std::optional<Statement>& statement, const std::string& sql) {
      statement.emplace(database, sql.c_str());
    };
    // A session also counts as expired if its row was deleted by hand.
    make(expired,
         "SELECT id, scope FROM sessions WHERE NOT " + alive("sessions") +
             " UNION SELECT owner, scope FROM keys "
             "WHERE owner IS NOT NULL AND owner NOT IN (SELECT id FROM sessions)");
    make(delete_bound, "DELETE FROM keys WHERE owner = ?1");
    make(delete_session, "DELETE FROM sessions WHERE id = ?1");
    // A person may have emptied the table.
    make(count_up,
         "INSERT INTO meta VALUES (1, coalesce((SELECT max(changed) FROM scopes), 0) + 1) "
         "ON CONFLICT (id) DO UPDATE SET counter = counter + 1");
    // RETURNING needs SQLite 3.35, and RHEL 9 has 3.34.
    make(get_counter, "SELECT counter FROM meta");
    make(mark, "INSERT INTO scopes VALUES (?1, ?2) ON CONFLICT (scope) DO UPDATE SET changed = ?2");
    make(get_session, "SELECT expires_ns FROM sessions WHERE id = ?1 AND " + alive("sessions"));
    make(add_session, "INSERT INTO sessions VALUES (?1, ?2, ?3, ?4, ?5)");
    make(extend_session, "UPDATE sessions SET ttl_ns = ?2, expires_ns = ?3 WHERE id = ?1");
    make(get_version, "SELECT era, count FROM keys WHERE scope = ?1 AND key = ?2");
    make(put,
         "INSERT INTO keys VALUES (?1, ?2, ?3, ?4, ?4, ?5) ON CONFLICT (scope, key) "
         "DO UPDATE SET value = ?3, count = ?4, owner = ?5");
    make(erase, "DELETE FROM keys WHERE scope = ?1 AND key = ?2");
    make(get_index, "SELECT changed FROM scopes WHERE scope = ?1");
    // Keys of an expired session are hidden, even if no process has deleted them yet.
    make(get_keys,
         "SELECT k.key, k.value, k.era, k.count, k.owner FROM keys k "
         "LEFT JOIN sessions s ON s.id = k.owner WHERE k.scope = ?1 AND "
         "(k.owner IS NULL OR " +
             alive("s") + ")");
    make(get_expiry,
         "SELECT min(CASE WHEN " + alive("sessions") +
             " THEN expires_ns ELSE 0 END) FROM sessions "
             "WHERE scope = ?1 AND EXISTS (SELECT 1 FROM keys WHERE owner = id)");
  }

  dcs::Index index_of(const std::string& scope) const {
    auto row = get_index->use();
    row.text(1, scope);
    return dcs::Index{row.step() ? static_cast<std::uint64_t>(row.integer_at(0)) : 0};
  }

  Database database;
  std::optional<Statement> expired, delete_bound, delete_session, count_up, get_counter, mark,
      get_session, add_session, extend_session, get_version, put, erase, get_index, get_keys,
      get_expiry;
};

// Gives all changes of one write transaction the same number. The counter grows once, at the first
// change.
class StoreFile::Change {
 public:
  explicit Change(Tables& tables) : tables_(tables) {}

  std::int64_t number(std::string_view scope) {
    if (number_ == 0) {
      tables_.count_up->use().run();
      auto row = tables_.get_counter->use();
      row.step();
      number_ = row.integer_at(0);
    }
    tables_.mark->use().text(1, scope).integer(2, number_).run();
    return number_;
  }
  bool is_made() const noexcept { return number_ != 0; }

  // Deletes a session and the keys bound to it. Returns true if there were such keys.
  bool end(const std::string& session, const std::string& scope) {
    tables_.delete_bound->use().text(1, session).run();
    const bool had_keys = tables_.database.changes() > 0;
    tables_.delete_session->use().text(1, session).run();
    if (had_keys) number(scope);
    return had_keys;
  }

  // Deletes every expired session. Readers already hide the keys of these sessions, because they
  // use the same condition (see alive()).
  void purge(const std::string& boot_id, TimePoint now) {
    std::vector<std::pair<std::string, std::string>> over;
    {
      auto row = tables_.expired->use();
      row.text(2, boot_id).integer(3, to_ns(now));
      while (row.step()) over.emplace_back(row.text_at(0), row.text_at(1));
    }
    for (const auto& [session, scope] : over) end(session, scope);
    is_purged_ = !over.empty();
  }
  // True if there is something to commit. This is also the case if only sessions without keys were
  // deleted.
  bool is_needed() const noexcept { return is_made() || is_purged_; }

 private:
  Tables& tables_;
  std::int64_t number_ = 0;
  bool is_purged_ = false;
};

StoreFile::StoreFile(
    Clock& clock, std::string file, std::string scope, std::string boot_id, Logger log)
    : clock_(clock),
      configured_(std::move(file)),
      file_(real_file(configured_)),
      scope_(std::move(scope)),
      boot_id_(std::move(boot_id)),
      log_(std::move(log)) {}

StoreFile::~StoreFile() = default;

// ---- opening -----------------------------------------------------------------------------------

Error StoreFile::cannot_open(const SqlFailure& failure) const {
  const std::string folder = folder_of(file_);
  struct stat seen{};
  if (::stat(folder.c_str(), &seen) != 0) {
    const int failed = errno;
    return Error(
        failed == EACCES ? errc::denied : errc::unavailable,
        fmt::format("{}: directory {} can't be used: {}; create it, or give this user access",
                    file_,
                    folder,
                    std::strerror(failed)));
  }
  if (!S_ISDIR(seen.st_mode))
    return Error(errc::invalid_argument, fmt::format("{}: {} is no directory", file_, folder));
  if (::stat(file_.c_str(), &seen) == 0 && S_ISDIR(seen.st_mode))
    return Error(errc::invalid_argument, fmt::format("{}: it is a directory, not a file", file_));
  if (::access(folder.c_str(), W_OK | X_OK) != 0)
    return Error(errc::denied,
                 fmt::format("{}: its directory {} is not writable for user {}: {}",
                             file_,
                             folder,
                             ::geteuid(),
                             std::strerror(errno)));
  if (::stat(file_.c_str(), &seen) == 0 && seen.st_uid != ::geteuid())
    return Error(errc::denied,
                 fmt::format("{0}: it belongs to user {1}, and user {2} can't open it; run "
                             "`chown {2} {0}*` as root",
                             file_,
                             seen.st_uid,
                             ::geteuid()));
  return Error(errc::denied, fmt::format("{}: it can't be opened: {}", file_, failure.text()));
}

std::optional<Error> StoreFile::refuse_foreign() {
  Database& database = tables_->database;
  std::int64_t id = 0;
  std::int64_t version = 0;
  std::int64_t objects = 0;
  {
    // Read all three values in one transaction, because another process may be creating the tables.
    const ReadTransaction view(database);
    id = database.integer("PRAGMA application_id");
    version = database.integer("PRAGMA user_version");
    objects = database.integer("SELECT count(*) FROM sqlite_schema");
  }
  if (id == application_id && version == schema_version) return {};
  if (id == application_id)
    return Error(errc::unsupported,
                 fmt::format("{}: its schema has version {}, this program knows version {}; "
                             "upgrade this program",
                             file_,
                             version,
                             schema_version));
  if (id == 0 && version == 0 && objects == 0) {
    create_tables();
    return {};
  }
  return Error(errc::invalid_argument,
               fmt::format("{}: it is another program's database (application id {:#x}, {} tables "
                           "and indexes); name another file",
                           file_,
                           id,
                           objects));
}

void StoreFile::create_tables() {
  Database& database = tables_->database;
  // Set the journal mode before the tables exist, so that no process ever finds them in another
  // mode.
  use_log(database);
  WriteTransaction transaction(database);
  if (!transaction.begin()) throw SqlFailure(SQLITE_BUSY, "another process creates the tables");
  // Another process may have created the tables in the meantime.
  if (database.integer("SELECT count(*) FROM sqlite_schema") == 0) {
    database.run(schema);
    transaction.commit();
    log_.info("{}: created the tables of the store", file_);
  }
}

// Refuses a file system that several machines can use. The expiry of sessions depends on this
// machine's clock, and locks need its shared memory. So a node on another machine would delete
// sessions that are alive here.
std::optional<Error> StoreFile::refuse_shared() const {
  const auto mounted =
      file_system_of(::access(file_.c_str(), F_OK) == 0 ? file_ : folder_of(file_));
  if (is_shared_between_machines(mounted))
    return Error(errc::unsupported,
                 fmt::format("{}: it is on a file system that several machines can use ({}), and "
                             "this store is for nodes on one machine; put it on a local disk, or "
                             "use etcd3, consul or zookeeper",
                             file_,
                             mounted.type));
  // SQLite keeps its log and its locks beside the file. So each container that mounts only the file
  // would have its own keys, and would elect its own leader.
  if (is_mounted_file(file_))
    return Error(errc::unsupported,
                 fmt::format("{}: it is mounted without its directory, so the nodes can't share "
                             "its -wal and -shm files; mount the directory instead",
                             file_));
  return {};
}

// If the link leads to another file, neither file is safe. Programs that start from now on use the new
// file. But other nodes may have their own links, which still lead to the old one.
std::optional<Error> StoreFile::follow_link() {
  auto real = real_file(configured_);
  if (real == file_) return {};
  if (used_ && ids_of_store(real) != *used_)
    return Error(errc::unavailable,
                 fmt::format("{} no longer leads to the store {}; restore the link, or let all "
                             "nodes use the same file and restart this program",
                             configured_,
                             file_));
  log_.info("{}: the store has moved to {}", file_, real);
  if (tables_) close_and_keep_log();
  file_ = std::move(real);
  return {};
}

// Opens the file, unless it is open and its path still leads to it and to its log.
std::optional<Error> StoreFile::open() {
  if (auto refused = follow_link()) return refused;
  // If the log was deleted, processes that start later use another one, and see other keys.
  if (tables_ && (!tables_->database.has_shared_log() || tables_->database.has_moved())) {
    log_.error(
        "{}: the file or its log was deleted or replaced while it was open; the store may have "
        "lost its sessions",
        file_);
    close_and_keep_log();
  }
  if (tables_) return {};
  if (auto refused = refuse_shared()) return refused;
  // The first connection may create the log. Only a second one can then check that the log is shared.
  for (int connections = 0; connections < 2; ++connections) {
    if (auto refused = connect()) return refused;
    used_ = ids_of_store(file_);
    if (tables_->database.has_shared_log()) return {};
    close_and_keep_log();
  }
  throw SqlFailure(SQLITE_BUSY, "another process has replaced the log");
}

// Closing must neither copy an old log into the file, nor delete a new one.
void StoreFile::close_and_keep_log() {
  sqlite3_db_config(tables_->database.handle(), SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1, nullptr);
  tables_.reset();
}

// The cluster's configuration can contain secrets. Access of the file's group is its owner's choice.
void StoreFile::shut_out_others() const {
  for (const char* suffix : {"", "-wal", "-shm", "-wake"}) {
    const auto path = file_ + suffix;
    struct stat seen{};
    if (::lstat(path.c_str(), &seen) != 0 || !S_ISREG(seen.st_mode)) continue;
    if ((seen.st_mode & S_IRWXO) != 0 && ::chmod(path.c_str(), seen.st_mode & 0770) != 0)
      log_.error("{0}: other users have access, and chmod fails: {1}. Run `chmod o= {0}` as root",
                 path,
                 std::strerror(errno));
  }
}

std::optional<Error> StoreFile::connect() {
  // SQLite would create the file with mode 0644. It gives its -wal and -shm files the mode of this
  // one, and as root also the owner.
  create_private_file(file_, folder_of(file_));
  try {
    tables_ = std::make_unique<Tables>(file_);
    if (tables_->database.is_read_only())
      throw SqlFailure(SQLITE_READONLY, "it may be read, but not written");
    if (auto refused = refuse_foreign()) {
      tables_.reset();
      return refused;
    }
    Database& database = tables_->database;
    use_log(database);  // VACUUM INTO writes its backup without WAL mode
    // COMMIT does not wait for the disk. The caller flushes the log afterwards, see flusher.hpp.
    database.run("PRAGMA synchronous=NORMAL");
    database.run("PRAGMA cache_size=-512");
    database.run("PRAGMA journal_size_limit=16777216");
    tables_->prepare();
    database.integer("PRAGMA user_version");  // SQLite opens the log with the first read
    return {};
  } catch (const SqlFailure& failure) {
    tables_.reset();
    switch (failure.code()) {
      case SQLITE_CANTOPEN:
        return cannot_open(failure);
      case SQLITE_NOTADB:
        return Error(errc::invalid_argument,
                     fmt::format("{}: it is not an SQLite database; name another file", file_));
      case SQLITE_NOLFS:
        return Error(errc::unsupported, fmt::format("{}: {}", file_, failure.text()));
      default:
        throw;
    }
  }
}

// ---- attempts ----------------------------------------------------------------------------------

Error StoreFile::explain(std::string_view what, const SqlFailure& failure) const {
  const auto text = fmt::format("{}: {}: {}", file_, what, failure.text());
  // SQLite does not rebuild the index of a deleted file while any process still has that index open.
  // The agent does not delete the index, because another agent may have just created a new one.
  if (failure.is_short_read())
    return Error(errc::unavailable,
                 text + "; if the file was deleted, delete its -wal and -shm files, too");
  switch (failure.code()) {
    case SQLITE_CORRUPT:
    case SQLITE_NOTADB:
      return Error(errc::protocol, text + "; restore it, or delete it with -wal and -shm");
    case SQLITE_PERM:
    case SQLITE_READONLY:
    case SQLITE_AUTH:
      return Error(errc::denied, text);
    case SQLITE_TOOBIG:
      return Error(errc::invalid_argument, text);
    default:
      return Error(errc::unavailable, text);
  }
}

// Makes one attempt: opens the file if necessary, does the work, and turns SQLite's exceptions into
// an Error. If a step before COMMIT fails, the transaction is rolled back, so nothing was changed.
// If COMMIT itself fails, finish() reports `ambiguous`.
template <class T, class Work>
Attempt<T> StoreFile::attempt(std::string_view what, Work work) {
  try {
    if (auto failed = open()) return Result<T>(*failed);
    return work();
  } catch (const SqlFailure& failure) {
    if (failure.is_busy()) return {};
    cannot_write_ = cannot_write_ || what == "renew";
    log_.warning("{}: {}: {}", file_, what, failure.text());
    Error error = explain(what, failure);
    // SQLite's own state may have caused the failure, so let the next attempt open the file again.
    if (failure.code() != SQLITE_FULL && failure.code() != SQLITE_TOOBIG) tables_.reset();
    return Result<T>(std::move(error));
  } catch (const Error& error) {  // from finish()
    // A full disk fails only in COMMIT. Warn once: reads are refused from now on, so no other message
    // names the cause.
    if (!cannot_write_ && what == "renew")
      log_.warning("{}. No node can take over until this file can be written", error.text());
    cannot_write_ = cannot_write_ || what == "renew";
    tables_.reset();
    return Result<T>(error);
  }
}

void StoreFile::finish(WriteTransaction& transaction, bool is_changed) {
  if (is_changed && on_commit) on_commit();
  try {
    transaction.commit();
    cannot_write_ = false;
  } catch (const SqlFailure& failure) {
    if (failure.is_busy()) throw;
    throw Error(
        errc::ambiguous,
        fmt::format("{}: COMMIT failed, but the change may still take effect after a crash: {}",
                    file_,
                    failure.text()));
  }
}

Attempt<dcs::Snapshot> StoreFile::read() {
  if (cannot_write_)
    return Result<dcs::Snapshot>(Error(
        errc::unavailable,
        fmt::format("{}: read: refused, because the file can't be written at the moment", file_)));
  return attempt<dcs::Snapshot>("read", [&]() -> Attempt<dcs::Snapshot> {
    const ReadTransaction view(tables_->database);
    const auto index = tables_->index_of(scope_);
    std::vector<dcs::Entry> entries;
    auto row = tables_->get_keys->use();
    row.text(1, scope_).text(2, boot_id_).integer(3, to_ns(clock_.now()));
    while (row.step()) {
      const dcs::Version version{static_cast<std::uint64_t>(row.integer_at(2)),
                                 static_cast<std::uint64_t>(row.integer_at(3))};
      entries.emplace_back(row.text_at(0), row.text_at(1), version, SessionId(row.text_at(4)));
    }
    return Result<dcs::Snapshot>(dcs::Snapshot(std::move(entries), index, true));
  });
}

Attempt<std::set<std::string>> StoreFile::clusters() {
  using Names = std::set<std::string>;
  return attempt<Names>("list", [&]() -> Attempt<Names> {
    const auto folder = name_space_of(scope_);
    Statement paths(tables_->database, "SELECT scope || '/' || key FROM keys");
    Names names;
    for (auto row = paths.use(); row.step();) note_cluster(names, folder, row.text_at(0));
    return Result<Names>(std::move(names));
  });
}

bool StoreFile::is_alive(const std::string& session, TimePoint now) {
  if (session.empty()) return false;
  auto row = tables_->get_session->use();
  row.text(1, session).text(2, boot_id_).integer(3, to_ns(now));
  return row.step();
}

bool StoreFile::holds(const dcs::Transaction::Requirement& requirement) {
  auto row = tables_->get_version->use();
  row.text(1, scope_).text(2, requirement.key);
  const bool exists = row.step();
  if (requirement.condition.kind() == dcs::Condition::Kind::absent) return !exists;
  if (!exists) return false;
  const dcs::Version version{static_cast<std::uint64_t>(row.integer_at(0)),
                             static_cast<std::uint64_t>(row.integer_at(1))};
  return version == requirement.condition.version();
}

// Returns the reason why the transaction can't be done, or nothing. Checks the session before the
// requirements. A node that lost its session has usually lost its key as well, and must learn of
// the lost session, not only of the conflict that follows from it.
std::optional<Error> StoreFile::check(const dcs::Transaction& transaction,
                                      const std::string& session,
                                      TimePoint now) {
  for (const auto& change : transaction.changes()) {
    if (change.binding != dcs::Binding::session || is_alive(session, now)) continue;
    return Error(errc::session_lost,
                 fmt::format("{}: commit: bind {} to session {}: {}",
                             file_,
                             change.key,
                             session.empty() ? "(none)" : session,
                             session.empty() ? "no session was opened" : "it has expired"));
  }
  for (const auto& requirement : transaction.requirements()) {
    if (holds(requirement)) continue;
    const bool absent = requirement.condition.kind() == dcs::Condition::Kind::absent;
    const auto wanted = requirement.condition.version();
    return Error(errc::conflict,
                 absent ? fmt::format("{}: commit: {} exists", file_, requirement.key)
                        : fmt::format("{}: commit: {} is not at version {}/{}",
                                      file_,
                                      requirement.key,
                                      wanted.era,
                                      wanted.count));
  }
  return {};
}

Attempt<StoreFile::Written> StoreFile::commit(const dcs::Transaction& transaction,
                                              const std::string& session) {
  return attempt<Written>("commit", [&]() -> Attempt<Written> {
    WriteTransaction write(tables_->database);
    if (!write.begin()) return {};
    const TimePoint now = clock_.now();
    Change change(*tables_);
    change.purge(boot_id_, now);
    // Returning an error also rolls back the deletion of expired sessions. The next purge() deletes
    // them.
    if (auto refused = check(transaction, session, now)) return Result<Written>(*refused);
    std::vector<std::pair<std::string, dcs::Version>> versions;
    for (const auto& one : transaction.changes()) {
      if (!one.value) {
        tables_->erase->use().text(1, scope_).text(2, one.key).run();
        if (tables_->database.changes() > 0) change.number(scope_);
        std::erase_if(versions, [&](const auto& written) { return written.first == one.key; });
        continue;
      }
      const std::int64_t number = change.number(scope_);
      auto put = tables_->put->use();
      put.text(1, scope_).text(2, one.key).blob(3, *one.value).integer(4, number);
      if (one.binding == dcs::Binding::session) put.text(5, session);
      put.run();

      auto row = tables_->get_version->use();
      row.text(1, scope_).text(2, one.key).step();
      const dcs::Version version{static_cast<std::uint64_t>(row.integer_at(0)),
                                 static_cast<std::uint64_t>(number)};
      std::erase_if(versions, [&](const auto& written) { return written.first == one.key; });
      versions.emplace_back(one.key, version);
    }
    if (change.is_needed()) finish(write, change.is_made());
    return Result<Written>(Written{dcs::Committed(std::move(versions)), change.is_made()});
  });
}

Attempt<dcs::Lease> StoreFile::renew(const std::string& session, Duration ttl) {
  return attempt<dcs::Lease>("renew", [&]() -> Attempt<dcs::Lease> {
    // The lease counts from this moment. The stored expiry is computed a little later. So the lease
    // has ended when other nodes see the session expire.
    const TimePoint before = clock_.now();
    WriteTransaction write(tables_->database);
    if (!write.begin()) return {};
    const TimePoint now = clock_.now();
    const auto lost = [&] {
      return Error(errc::session_lost,
                   fmt::format("{}: renew: session {} has expired", file_, session));
    };
    std::int64_t old_expires = 0;
    if (!session.empty()) {
      auto row = tables_->get_session->use();
      row.text(1, session).text(2, boot_id_).integer(3, to_ns(now));
      if (!row.step()) return Result<dcs::Lease>(lost());
      old_expires = row.integer_at(0);
    }
    const auto expires = to_ns(now + ttl);
    dcs::Lease lease(SessionId(session), before + ttl);
    // A lower ttl must not shorten the session, because a guard may rely on the longer lease. So
    // open another session. The old one is no longer renewed and expires.
    if (session.empty() || expires < old_expires) {
      lease.session = SessionId(new_session_id());
      tables_->add_session->use()
          .text(1, lease.session.str())
          .text(2, scope_)
          .text(3, boot_id_)
          .integer(4, ttl.count())
          .integer(5, expires)
          .run();
      finish(write, false);
      shut_out_others();  // not for each client: one that only reads changes nothing
      return Result<dcs::Lease>(std::move(lease));
    }
    tables_->extend_session->use()
        .text(1, session)
        .integer(2, ttl.count())
        .integer(3, expires)
        .run();
    // If this process was frozen before this point, other clients may have seen the session expire.
    // The session must not come back to life then.
    if (to_ns(clock_.now()) >= old_expires) return Result<dcs::Lease>(lost());
    finish(write, false);
    return Result<dcs::Lease>(std::move(lease));
  });
}

Attempt<bool> StoreFile::end_session(const std::string& session) {
  return attempt<bool>("end_session", [&]() -> Attempt<bool> {
    WriteTransaction write(tables_->database);
    if (!write.begin()) return {};
    Change change(*tables_);
    change.end(session, scope_);
    finish(write, change.is_made());
    return Result<bool>(change.is_made());
  });
}

Attempt<StoreFile::Position> StoreFile::position() {
  return attempt<Position>("changed_since", [&]() -> Attempt<Position> {
    const ReadTransaction view(tables_->database);
    Position position;
    position.index = tables_->index_of(scope_);
    auto row = tables_->get_expiry->use();
    row.text(1, scope_).text(2, boot_id_).integer(3, to_ns(clock_.now()));
    if (row.step() && !row.is_null(0))
      position.next_expiry = TimePoint(Duration(row.integer_at(0)));
    return Result<Position>(position);
  });
}

int StoreFile::log_pages() const noexcept {
  return tables_ ? tables_->database.log_pages() : 0;
}

Attempt<bool> StoreFile::purge() {
  return attempt<bool>("purge", [&]() -> Attempt<bool> {
    WriteTransaction write(tables_->database);
    if (!write.begin()) return {};
    Change change(*tables_);
    change.purge(boot_id_, clock_.now());
    if (change.is_needed()) finish(write, change.is_made());
    return Result<bool>(change.is_made());
  });
}

}  // namespace spilo::sqlite
