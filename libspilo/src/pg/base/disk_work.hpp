// Work that may have to wait for a disk, on a thread of its own.
//
// A call that reads or writes a file does not return while the disk hangs. The agent has only one
// thread. If it waited, no lease would be renewed, and the guard would end a healthy primary.
#pragma once

#include <boost/asio/any_io_executor.hpp>
#include <boost/asio/posix/stream_descriptor.hpp>
#include <functional>
#include <memory>

#include "spilo/ports/async.hpp"

namespace spilo::pg {

// Becomes readable when the work has ended.
using DiskWork = std::shared_ptr<boost::asio::posix::stream_descriptor>;

// `work` must use no object of the agent, because it might still run after they were destroyed.
// Returns null, and does not start the work, if no descriptor or thread is left.
DiskWork start_disk_work(const boost::asio::any_io_executor& executor, std::function<void()> work);
Async<void> wait_for(DiskWork work);

}  // namespace spilo::pg
