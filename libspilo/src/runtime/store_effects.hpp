// Reads and writes the store as ha::Machine has decided, and watches it for changes. Private to
// runtime/.
#pragma once

#include <string>

#include "runtime/cluster_store.hpp"
#include "runtime/lease_keeper.hpp"
#include "runtime/signal.hpp"
#include "supervisor_context.hpp"

namespace spilo {

class StoreEffects : SupervisorContext {
 public:
  StoreEffects(const SupervisorContext& context,
               boost::asio::any_io_executor executor,
               LeaseKeeper& keeper)
      : SupervisorContext(context),
        cluster_store_(ports.store, ports.clock),
        keeper_(keeper),
        watch_ready_(std::move(executor)) {}

  void perform(const ha::ReadCluster& e);
  void perform(const ha::AcquireLock& e);
  void perform(const ha::ReleaseLock& e);
  void perform(const ha::PublishMember& e);
  void perform(const ha::WriteKey& e);
  void perform(const ha::EraseKey& e);
  // Posts an event after each change of the store. Begins after the first read.
  boost::asio::awaitable<void> watch();

 private:
  boost::asio::awaitable<void> read_cluster(TimePoint deadline);
  boost::asio::awaitable<void> acquire(ha::AcquireLock order, TimePoint deadline);
  boost::asio::awaitable<void> release(ha::ReleaseLock order, TimePoint deadline);
  boost::asio::awaitable<void> publish_member(std::string value, TimePoint deadline);
  boost::asio::awaitable<void> write_key(ha::WriteKey order, TimePoint deadline);
  boost::asio::awaitable<void> erase_key(ha::EraseKey order, TimePoint deadline);
  void ask_if_lost(const Error& error);
  void warn_if_unreadable(const Error& error);
  void warn_if_refused(const Error& error);

  ClusterStore cluster_store_;
  LeaseKeeper& keeper_;
  Signal watch_ready_;
  dcs::Index watch_from_;   // the index of the last read
  TimePoint warn_again_{};  // earliest time of the next warning about refused writes
  int lock_refusals_ = 0;   // in a row, because of the store and not of another node
  TimePoint write_failed_at_{};
  TimePoint
      warn_of_reads_at_{};  // earliest time of the next warning about failed reads; zero: the last read succeeded
};

}  // namespace spilo
