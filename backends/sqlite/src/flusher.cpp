#include "flusher.hpp"

#include <fcntl.h>
#include <sqlite3.h>
#include <sys/stat.h>
#include <unistd.h>

#include <boost/asio/post.hpp>
#include <boost/asio/thread_pool.hpp>
#include <cerrno>
#include <optional>
#include <utility>
#include <vector>

#include "os/file_descriptor.hpp"

namespace spilo::sqlite {
namespace asio = boost::asio;
using boost::system::error_code;

namespace {

error_code last_error() {
  return {errno, boost::system::system_category()};
}

// SQLite's write-ahead log on the disk. Used only on the flusher's thread.
class Log {
 public:
  // When a process closes a descriptor of a file, it loses all its locks on that file. This does no
  // harm here, because SQLite has no locks on the log file itself.
  error_code flush(const std::string& file) {
    const FileDescriptor log(::open((file + "-wal").c_str(), O_RDONLY | O_CLOEXEC));
    struct stat seen{};
    if (!log || ::fstat(log.get(), &seen) != 0 || ::fdatasync(log.get()) != 0) return last_error();
    // After a power failure the directory must still contain a newly created log, so flush the
    // directory as well.
    if (seen.st_ino == in_folder_ && file == file_) return {};
    const FileDescriptor folder(
        ::open(folder_of(file).c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
    if (!folder || ::fsync(folder.get()) != 0) return last_error();
    file_ = file;
    in_folder_ = seen.st_ino;
    return {};
  }

 private:
  std::string file_;
  ino_t in_folder_ = 0;
};

// Makes a checkpoint: copies the log into the database. Runs on the flusher's thread, with a
// connection of its own. Failures are ignored, because the next checkpoint copies the rest.
void copy_log(const std::string& file) {
  sqlite3* db = nullptr;
  // A connection opens the log only with its first read. Before that, a checkpoint does nothing and
  // reports success.
  if (sqlite3_open_v2(file.c_str(), &db, SQLITE_OPEN_READWRITE | SQLITE_OPEN_NOMUTEX, nullptr) ==
          SQLITE_OK &&
      sqlite3_exec(db, "PRAGMA application_id", nullptr, nullptr, nullptr) == SQLITE_OK)
    sqlite3_wal_checkpoint_v2(db, nullptr, SQLITE_CHECKPOINT_PASSIVE, nullptr, nullptr);
  sqlite3_close(db);
}

}  // namespace

std::string folder_of(const std::string& file) {
  const auto slash = file.rfind('/');
  if (slash == std::string::npos) return ".";
  return slash == 0 ? "/" : file.substr(0, slash);
}

// All fields except `log` are used only on the executor.
struct Flusher::State : std::enable_shared_from_this<Flusher::State> {
  using Batch = std::vector<std::shared_ptr<Signal>>;

  explicit State(asio::any_io_executor ex) : executor(std::move(ex)) {}

  asio::thread_pool& worker() {
    if (!pool) pool.emplace(1);
    return *pool;
  }

  void start() {
    flushing = true;
    auto batch = std::exchange(waiting, {});
    auto work = [log = log, file = file, ex = executor, self = weak_from_this(), batch]() mutable {
      const error_code outcome = log->flush(file);
      asio::post(ex, [self = std::move(self), batch = std::move(batch), outcome] {
        for (const auto& signal : batch) signal->try_send(outcome);
        if (const auto state = self.lock()) state->flushed();
      });
    };
    asio::post(worker(), std::move(work));
  }

  void flushed() {
    flushing = false;
    if (!waiting.empty()) start();
  }

  asio::any_io_executor executor;
  std::shared_ptr<Log> log = std::make_shared<Log>();
  std::string file;  // of the next flush
  Batch waiting;
  bool flushing = false;
  bool checkpointing = false;
  std::optional<asio::thread_pool> pool;
};

Flusher::Flusher(asio::any_io_executor executor)
    : state_(std::make_shared<State>(std::move(executor))) {}

Flusher::~Flusher() {
  if (state_->pool) state_->pool->join();
}

std::shared_ptr<Flusher::Signal> Flusher::flush(const std::string& file) {
  state_->file = file;
  auto signal = std::make_shared<Signal>(state_->executor, 1);
  state_->waiting.push_back(signal);
  if (!state_->flushing) state_->start();
  return signal;
}

void Flusher::checkpoint(const std::string& file) {
  if (state_->checkpointing) return;
  state_->checkpointing = true;
  asio::post(state_->worker(),
             [file, ex = state_->executor, self = state_->weak_from_this()]() mutable {
               copy_log(file);
               asio::post(ex, [self = std::move(self)] {
                 if (const auto state = self.lock()) state->checkpointing = false;
               });
             });
}

}  // namespace spilo::sqlite
