// Ends the connections of replicas and other WAL readers that would delay a checkpoint or the
// shutdown of the server.
//
// A checkpoint invalidates each slot that keeps more WAL than max_slot_wal_keep_size. If such a slot
// is in use, the checkpointer sends SIGTERM to its walsender once, and waits for the end of that
// process. But the walsender first tells its reader that the connection ends. If the machine or the
// network of the reader hangs, that takes a quarter of an hour, or never ends. Meanwhile the server
// completes no checkpoint, so it removes no WAL.
//
// During a shutdown, PostgreSQL waits for the readers twice. Before the shutdown checkpoint, each
// walsender must have passed its data to the kernel. Before the end, each reader must have
// confirmed all data. If the machine or the network of a reader hangs, each wait takes up to
// wal_sender_timeout.
//
// A logical reader must have confirmed all data even before the shutdown checkpoint. If it only
// confirms what its own target has stored, it can answer every message and still delay the shutdown
// for ever. Its slot keeps the position, so it can continue later, and gets only a short time.
// This time begins with the shutdown. But a reader that takes no bytes from its connection uses it
// up before, while the server still serves its clients.
//
// A replica can have more WAL than a restarted standby has sent to it. PostgreSQL waits until both
// positions are equal, which never happens. So this replica also gets only a short time.
#pragma once

#include <sys/types.h>

#include <string>
#include <string_view>
#include <vector>

#include "model/sync_names.hpp"
#include "pg/part.hpp"

namespace spilo::pg {

class SilentReaders : Part {
 public:
  using Part::Part;

  // Describes a shutdown, to decide which readers the server must wait for.
  struct Stop {
    // The members that could be the next leader, but still need the end of the WAL to have all
    // acknowledged commits. The connections of silent readers are ended only while one of these
    // members receives WAL. Null: no commit can be lost.
    const NodeSet* needs = nullptr;
    // The server starts again immediately. Then do not wait for slow readers either, because they
    // can continue after the start.
    bool starts_again = false;
  };
  // Call this before the shutdown, while the server still accepts connections. Lists the readers,
  // and ends the connections of silent ones. If the server does not answer, no connection is ended,
  // now or later.
  Async<void> prepare(Stop stop, TimePoint deadline);
  // Ends the walsenders that the checkpointer waits for. `awaited`: their process ids by the names
  // of their slots, as a JSON object. Empty: there are none.
  void free_checkpoint(const json::Value& awaited);
  // Waits until the postmaster has ended. Meanwhile ends the connections of readers that delay
  // this. False: the deadline has passed, or the wait was cancelled.
  // Tells `observer` when the last walsender has ended: the lock need not wait for the archiver.
  boost::asio::awaitable<bool> wait_for_end(pid_t postmaster,
                                            TimePoint deadline,
                                            Background* observer);

 private:
  struct Reader {
    pid_t walsender = 0;
    std::string name;
    bool is_needed = false;
    bool may_never_finish = false;
    bool has_read = false;    // such a reader has taken bytes since prepare(), or had all of them
    std::string unconfirmed;  // bytes that the reader has not confirmed; empty: not known yet
    TimePoint active{};       // when the reader last received something, or had everything
    bool told_to_end = false;
  };
  // Ends the connections of silent readers. True: call this again soon, because a reader might be
  // silent or only slow. `shut_down`: the shutdown checkpoint is written.
  bool look(bool shut_down);

  bool any_may_end_ = false;
  bool starts_again_ = false;
  bool stopping_ = false;  // the server was told to stop
  std::vector<Reader> readers_;
};

}  // namespace spilo::pg
