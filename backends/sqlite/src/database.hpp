// C++ classes around SQLite's C interface: a database, its statements and its write transaction.
// Internal.
#pragma once

#include <sqlite3.h>
#include <sys/types.h>

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <utility>

#include "spilo/core/error.hpp"

namespace spilo::sqlite {

// Thrown by the functions below. The store catches it and turns it into an Error, so it is never
// seen outside the adapter.
class SqlFailure {
 public:
  SqlFailure(int code, std::string text) : code_(code), text_(std::move(text)) {}
  int code() const noexcept { return code_ & 0xff; }  // the primary result code
  const std::string& text() const noexcept { return text_; }
  // True if another connection has the lock or is repairing the file. Nothing was done, so try
  // again.
  bool is_busy() const noexcept { return code() == SQLITE_BUSY || code() == SQLITE_LOCKED; }
  // True if the log is shorter than its index says.
  bool is_short_read() const noexcept { return code_ == SQLITE_IOERR_SHORT_READ; }

 private:
  int code_;
  std::string text_;
};

class Database;

using FileId = std::pair<dev_t, ino_t>;  // zero: the file does not exist
FileId id_of(const std::string& path);

// One use of a prepared statement: binds parameters, steps through the rows, and resets the
// statement at the end.
class Use {
 public:
  explicit Use(sqlite3_stmt* statement) : statement_(statement) {}
  ~Use();
  Use(const Use&) = delete;
  Use& operator=(const Use&) = delete;

  // Parameters count from 1, columns from 0. Bound values must live as long as this object.
  Use& text(int parameter, std::string_view value);
  Use& blob(int parameter, std::string_view value);
  Use& integer(int parameter, std::int64_t value);
  bool step();  // true: there is a row
  void run();   // for statements whose rows don't matter

  std::int64_t integer_at(int column) const noexcept;
  std::string text_at(int column) const;
  bool is_null(int column) const noexcept;

 private:
  void check(int code) const;
  sqlite3_stmt* statement_;
};

class Statement {
 public:
  Statement(Database& database, const char* sql);
  Use use() const { return Use(statement_.get()); }

 private:
  struct Finalize {
    void operator()(sqlite3_stmt* statement) const noexcept { sqlite3_finalize(statement); }
  };
  std::unique_ptr<sqlite3_stmt, Finalize> statement_;
};

class Database {
 public:
  // Opens or creates the file; nothing is read from it yet.
  explicit Database(const std::string& file);

  sqlite3* handle() const noexcept { return handle_.get(); }
  void run(const char* sql);
  std::int64_t integer(const char* sql);
  std::string text(const char* sql);
  int changes() const noexcept { return sqlite3_changes(handle()); }
  bool is_read_only() const noexcept { return sqlite3_db_readonly(handle(), "main") == 1; }
  // True if the path no longer leads to the file that was opened.
  bool has_moved() const;
  // True if this connection certainly uses the same log and index as a process that opens the file now.
  // SQLite does not tell which ones it has opened. So both files must have existed before this
  // connection was opened.
  bool has_shared_log() const;

  // Number of pages in the write-ahead log after the most recent transaction of this connection.
  int log_pages() const noexcept { return *log_pages_; }

 private:
  struct Close {
    void operator()(sqlite3* handle) const noexcept { sqlite3_close_v2(handle); }
  };
  // On the heap, because SQLite keeps a pointer to this number. Declared before the connection, so
  // that the number is destroyed after it.
  std::unique_ptr<int> log_pages_ = std::make_unique<int>(0);
  std::unique_ptr<sqlite3, Close> handle_;
  std::string file_;
  std::pair<FileId, FileId> log_ids_;  // before the first read
};

// A transaction from BEGIN IMMEDIATE to COMMIT. Its destructor rolls it back if it was not
// committed.
class WriteTransaction {
 public:
  explicit WriteTransaction(Database& database) : database_(database) {}
  ~WriteTransaction();
  WriteTransaction(const WriteTransaction&) = delete;
  WriteTransaction& operator=(const WriteTransaction&) = delete;

  bool begin();  // false: another connection is writing
  // Throws SqlFailure. Unless the failure is_busy(), it is unknown whether the changes exist after
  // a crash.
  void commit();

 private:
  Database& database_;
  bool open_ = false;
};

// A consistent view for several SELECTs.
class ReadTransaction {
 public:
  explicit ReadTransaction(Database& database);
  ~ReadTransaction();
  ReadTransaction(const ReadTransaction&) = delete;
  ReadTransaction& operator=(const ReadTransaction&) = delete;

 private:
  Database& database_;
};

}  // namespace spilo::sqlite
