// The tables in the file, and one attempt of each operation on them. This code never waits and does
// not use Asio. Internal.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "database.hpp"
#include "spilo/core/error.hpp"
#include "spilo/core/log.hpp"
#include "spilo/core/time.hpp"
#include "spilo/ports/clock.hpp"
#include "spilo/ports/dcs.hpp"

namespace spilo::sqlite {

// The result of an attempt. It is empty if another process has the lock, so that the attempt has to
// be repeated.
template <class T>
using Attempt = std::optional<Result<T>>;

class StoreFile {
 public:
  StoreFile(Clock& clock, std::string file, std::string scope, std::string boot_id, Logger log);
  ~StoreFile();

  const std::string& name() const noexcept { return file_; }
  // Updates name() if a changed symbolic link still leads to this store. Fails if the link leads elsewhere.
  std::optional<Error> follow_link();

  class Position {
   public:
    dcs::Index index;  // of the last change below the scope
    // The earliest time at which a session with keys in the scope expires, unless it is renewed.
    std::optional<TimePoint> next_expiry;
  };
  class Written {
   public:
    dcs::Committed committed;
    bool is_changed = false;
  };

  // Is called just before a COMMIT that changes keys, while the lock is held.
  std::function<void()> on_commit;

  Attempt<dcs::Snapshot> read();
  Attempt<std::set<std::string>> clusters();
  Attempt<Written> commit(const dcs::Transaction& transaction, const std::string& session);
  // Opens a new session if `session` is empty, or if `ttl` would shorten it.
  // Error session_lost: `session` has expired.
  Attempt<dcs::Lease> renew(const std::string& session, Duration ttl);
  Attempt<bool> end_session(const std::string& session);  // true when keys were deleted with it
  Attempt<Position> position();
  // Number of pages in the write-ahead log. The log starts again some time after a checkpoint.
  int log_pages() const noexcept;
  Attempt<bool> purge();  // deletes expired sessions; true when keys were deleted with them

 private:
  struct Tables;
  class Change;

  template <class T, class Work>
  Attempt<T> attempt(std::string_view what, Work work);
  Error explain(std::string_view what, const SqlFailure& failure) const;
  std::optional<Error> open();
  std::optional<Error> connect();
  void close_and_keep_log();
  void shut_out_others() const;
  std::optional<Error> refuse_shared() const;
  std::optional<Error> refuse_foreign();
  void create_tables();
  Error cannot_open(const SqlFailure& failure) const;
  bool is_alive(const std::string& session, TimePoint now);
  bool holds(const dcs::Transaction::Requirement& requirement);
  std::optional<Error> check(const dcs::Transaction& transaction,
                             const std::string& session,
                             TimePoint now);
  void finish(WriteTransaction& transaction, bool is_changed);

  Clock& clock_;
  std::string configured_;
  std::string file_;  // the target, if `configured_` is a symbolic link
  std::optional<std::pair<FileId, FileId>> used_;  // the file and the log of the last connection
  std::string scope_;
  std::string boot_id_;
  Logger log_;
  std::unique_ptr<Tables> tables_;
  // The most recent renewal failed, for example because the disk is full. Until a write succeeds,
  // read() fails. The reason: other nodes can't renew their sessions either, so a missing leader
  // key does not mean that no node leads. This is never set for a client that only reads.
  bool cannot_write_ = false;
};

}  // namespace spilo::sqlite
