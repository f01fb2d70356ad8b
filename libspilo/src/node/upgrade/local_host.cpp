// The host of a major upgrade with real files, programs and connections.
#include <fmt/format.h>
#include <malloc.h>

#include "config/node_options.hpp"
#include "guard/end_server.hpp"
#include "host.hpp"
#include "net/http.hpp"
#include "node/parts.hpp"
#include "pg/base/files.hpp"
#include "pg/base/long_disk_work.hpp"
#include "pg/settings/settings.hpp"
#include "pg/upgrade/offer.hpp"
#include "pg/upgrade/sessions.hpp"
#include "runtime/with_deadline.hpp"

namespace spilo::node {
namespace {

class LocalUpgradeHost final : public UpgradeHost {
 public:
  explicit LocalUpgradeHost(UpgradedNode node) : node_(std::move(node)) {}

  Postgres& postgres() override { return node_.postgres(); }
  std::string home() const override { return node_.home(); }
  Result<pg::ControlData> control() const override { return pg::read_control_file(space().data()); }
  bool server_runs() const override {
    return guard::server_processes_exist(space().data().c_str());
  }

  Async<void> end_sessions(TimePoint deadline) override {
    const pg::Sessions server(node_.clock, pg::with_dynamic(node_.options(), node_.dynamic()));
    auto question = server.ask(
        "SELECT pg_terminate_backend(pid) FROM pg_stat_activity "
        "WHERE backend_type = 'client backend' AND state <> 'idle' AND pid <> pg_backend_pid()");
    const auto ended = co_await with_deadline(node_.clock, deadline, std::move(question));
    if (ended.has_error()) co_return ended.error();
    co_return Result<void>{};
  }

  bool has_workspace() const override { return pg::exists(space().path("spilo.run")); }
  bool belongs_to(const std::string& run) const override { return space().belongs_to(run); }
  Result<pg::ControlData> new_control() const override {
    return pg::read_control_file(space().fresh());
  }
  Async<void> create(std::string run) override {
    return on_disk([run](const pg::Workspace& files) { return files.create(run); });
  }
  Result<void> recover() override { return space().recover(); }

  Async<void> move(pg::Workspace::Move where) override {
    const Step step = [where](const pg::Workspace& files) { return files.move(where); };
    const auto done = co_await on_disk(step);
    if (done.has_value()) node_.use_other_data();
    co_return done;
  }

  Async<void> discard() override {
    client_.reset();
    const auto files = space();
    const Step step = &pg::Workspace::discard;
    const auto done = co_await on_disk(step);
#ifdef __GLIBC__
    ::malloc_trim(0);  // the lists of files have needed megabytes
#endif

    if (pg::exists(files.rescued_wal()))
      node_.logger.warning(
          "{} has WAL that this node had not archived before the upgrade. Copy the files that "
          "point-in-time recovery needs to the archive, and then remove the directory",
          files.rescued_wal());
    if (done.has_error())
      co_return done.error().in("the files of an upgrade stay in " + files.root());
    co_return done;
  }

  Async<pg::Findings> examine(upgrade::Record record) override {
    const auto work = work_on(record);
    co_return co_await pg::examine(work);
  }
  Async<pg::Converted> convert(upgrade::Record record, TimelineId timeline) override {
    const auto work = work_on(record);
    co_return co_await pg::convert(work, timeline);
  }
  Async<std::vector<std::string>> look_after_new_primary(upgrade::Record record) override {
    const auto work = work_on(record);
    co_return co_await pg::look_after_new_primary(work);
  }
  Async<void> prepare_rollback(upgrade::Record record) override {
    const auto work = work_on(record);
    co_return co_await pg::prepare_rollback(work);
  }

  Async<std::string> fetch_part(std::string api_url,
                                std::uint64_t number,
                                TimePoint deadline) override {
    const auto url = net::Url::parse(api_url);
    if (url.has_error()) co_return url.error();
    // All parts use one connection.
    if (!client_ || number == 0)
      client_ = std::make_unique<net::HttpClient>(
          node_.executor, node_.clock, peer_options(node_.config).http);

    const net::HttpRequest request("GET", fmt::format("/upgrade/files/{}", number));
    const auto answer = co_await client_->request(*url, request, deadline);
    if (answer.has_error()) co_return answer.error();
    if (answer->ok()) co_return answer->body();
    co_return Error(answer->status() == 404 ? errc::not_found : errc::protocol, answer->body());
  }

  Async<void> take_part(upgrade::Record record, std::uint64_t number, std::string sealed) override {
    const auto secret = pg::offer_secret(record.secret, node_.options());
    return on_disk([secret, number, part = std::move(sealed)](const pg::Workspace& files) {
      return pg::take_part(files, secret, number, part);
    });
  }

  Async<void> mark_linked() override {
    client_.reset();
    return on_disk([](const pg::Workspace& files) {
      const auto flushed = files.flush();
      return flushed.has_error() ? flushed : files.mark("linked");
    });
  }
  bool is_linked() const override { return pg::exists(space().path("linked")); }

 private:
  using Step = std::function<Result<void>(const pg::Workspace&)>;

  pg::Workspace space() const { return {node_.config.node->postgresql, node_.clock.wall_now()}; }

  Async<void> on_disk(Step step) const {
    return pg::run_disk_work(
        node_.clock,
        [files = space(), run = std::move(step)](const auto&) { return run(files); },
        TimePoint::max());
  }

  pg::UpgradeWork work_on(const upgrade::Record& record) const {
    const auto dynamic = node_.dynamic();
    auto options = pg::with_dynamic(node_.options(), dynamic);
    const pg::Workspace files(options, node_.clock.wall_now());
    return {node_.clock, node_.logger, std::move(options), dynamic, record, files};
  }

  const UpgradedNode node_;
  std::unique_ptr<net::HttpClient> client_;
};

}  // namespace

std::unique_ptr<UpgradeHost> make_local_upgrade_host(UpgradedNode node) {
  return std::make_unique<LocalUpgradeHost>(std::move(node));
}

}  // namespace spilo::node
