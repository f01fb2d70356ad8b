#include "usage_meter.hpp"

#include <atomic>
#include <boost/asio/this_coro.hpp>
#include <filesystem>

#include "pg/base/disk_work.hpp"
#include "pg/diagnose/activity.hpp"
#include "pg/diagnose/server_facts.hpp"
#include "runtime/with_deadline.hpp"

namespace spilo::node {

using namespace std::chrono_literals;

struct UsageMeter::FromDisks {
  void read(const pg::PgOptions& options) {
    const std::filesystem::path data = options.data_dir;
    add("data", data);
    add("wal", data / "pg_wal");
    std::error_code failed;
    for (std::filesystem::directory_iterator link(data / "pg_tblspc", failed), end;
         !failed && link != end;
         link.increment(failed))
      add("pg_tblspc/" + link->path().filename().string(), link->path());
    login = pg::survey_login(options);
    complete = true;
  }
  void add(std::string volume, const std::filesystem::path& path) {
    std::error_code failed;
    const auto space = std::filesystem::space(path, failed);
    if (!failed && space.capacity > 0)
      usage.free_bytes.emplace_back(std::move(volume), space.available);
  }

  rest::Usage usage;
  std::optional<pg::ConnectParams> login;
  std::atomic<bool> complete = false;
};

boost::asio::awaitable<rest::Usage> UsageMeter::measure(Clock& clock,
                                                        pg::PgOptions options,
                                                        bool asks_server) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  if (clock.now() < next_ || !reading_.expired()) co_return last_;
  next_ = clock.now() + 5s;
  const auto deadline = clock.now() + 1s;

  const auto executor = co_await boost::asio::this_coro::executor;
  const auto disks = std::make_shared<FromDisks>();
  reading_ = disks;
  const auto read = [disks, options] { disks->read(options); };
  const auto work = pg::start_disk_work(executor, read);
  if (work) co_await with_deadline(clock, deadline, pg::wait_for(work));

  rest::Usage usage;
  if (disks->complete) usage = disks->usage;
  if (disks->complete && disks->login && asks_server) {
    disks->login->set("application_name", "libspilo metrics");
    auto server = co_await pg::survey_usage(clock, *disks->login, deadline);
    if (server.has_value()) usage.server = std::move(*server);
  }
  last_ = std::move(usage);
  co_return last_;
}

}  // namespace spilo::node
