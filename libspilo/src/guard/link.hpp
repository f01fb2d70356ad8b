// The agent's link to a guard process, and the search for guards that already run.
#pragma once

#include <sys/mman.h>

#include <boost/asio/posix/stream_descriptor.hpp>
#include <functional>
#include <string>
#include <utility>
#include <vector>

#include "guard/end_server.hpp"
#include "guard_page.hpp"
#include "os/file_descriptor.hpp"
#include "spilo/core/time.hpp"

namespace spilo::guard {

// A guard process and the page it shares.
struct Link {
  int pid = 0;
  FileDescriptor process;
  GuardPage* page = nullptr;

  Link() = default;
  Link(Link&& other) noexcept
      : pid(other.pid),
        process(std::move(other.process)),
        page(std::exchange(other.page, nullptr)) {}
  Link& operator=(Link&& other) noexcept {
    std::swap(pid, other.pid);
    std::swap(process, other.process);
    std::swap(page, other.page);
    return *this;
  }
  ~Link() {
    if (page != nullptr) ::munmap(page, page_bytes);
  }
  // The deadline, even if the guard has died. Zero: none, unknown, or the guard has acted on it.
  TimePoint deadline() const noexcept {
    const auto ns = page != nullptr ? page->deadline_ns.load() : 0;
    return ns > 0 ? TimePoint(Duration(ns)) : TimePoint();
  }
  // Calls `handler` when the process has ended. An earlier wait on `watcher` is cancelled.
  void on_end(boost::asio::posix::stream_descriptor& watcher,
              std::function<void(boost::system::error_code)> handler) const;
  // The working directory of the guarded server; inode 0: unknown. Both functions need a page.
  DirectoryId directory() const noexcept {
    return {page->server_device.load(), page->server_inode.load(), page->server_born_ns.load()};
  }
  void set_directory(const DirectoryId& id) noexcept {
    page->server_inode.store(0);
    page->server_device.store(id.device);
    page->server_born_ns.store(id.born_ns);
    page->server_inode.store(id.inode);
  }
};

// Null: the page can't be mapped, and errno has the reason.
GuardPage* map_page(int fd) noexcept;
// Returns the guards of this data directory. A link has no page if this agent may not open it.
std::vector<Link> find_guards(const std::string& data_dir);

}  // namespace spilo::guard
