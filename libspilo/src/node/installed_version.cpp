// Notices that the binaries of PostgreSQL were replaced while the server runs.
#include <atomic>
#include <boost/asio/this_coro.hpp>

#include "impl.hpp"
#include "pg/base/disk_work.hpp"
#include "pg/base/programs.hpp"
#include "runtime/with_deadline.hpp"

namespace spilo {
namespace {

struct BinaryCheck {
  std::string other;  // identifies the installed `postgres` if the server runs another file
  std::atomic<bool> complete = false;
};

}  // namespace

boost::asio::awaitable<void> Node::Impl::watch_installed_version() {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  std::string known;
  int version = 0;
  for (;;) {
    const bool waited = co_await sleep_until(clock, clock.now() + std::chrono::seconds(10));
    if (!waited) co_return;
    const auto status = board.get();
    if (!status->node || !status->node->running()) continue;

    const auto options = pg_options();
    const auto check = std::make_shared<BinaryCheck>();
    const auto look = [check, options, &time = clock, pid = status->node->postmaster_pid] {
      check->other = pg::Programs(options, time).other_binary(pid);
      check->complete = true;
    };
    const auto work = pg::start_disk_work(executor, look);
    if (!work) continue;
    const auto looked = co_await pg::wait_for(work);
    if (looked.has_error() && looked.error().is(errc::cancelled)) co_return;
    if (!check->complete) continue;

    if (check->other.empty()) version = 0;
    if (std::exchange(known, check->other) != check->other && !known.empty()) {
      const pg::Programs programs(options, clock);
      const auto asked = co_await programs.ask_version();
      if (asked.has_error() && asked.error().is(errc::cancelled)) co_return;
      version = asked.has_value() ? *asked : 0;
    }
    if (std::exchange(config.node->identity.installed_version, version) != version && supervisor)
      supervisor->post(ha::IdentityChanged{config.node->identity});
  }
}

}  // namespace spilo
