// All that a major upgrade does to its machine. The other files of this folder only decide, so the
// simulator can run them with a host of its own.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "pg/datadir/control_file.hpp"
#include "pg/upgrade/work.hpp"
#include "ports/postgres.hpp"
#include "spilo/config/config.hpp"

namespace spilo::node {

class UpgradeHost {
 public:
  virtual ~UpgradeHost() = default;

  // ---- the data directory and its server
  virtual Postgres& postgres() = 0;      // another object after move()
  virtual std::string home() const = 0;  // NodeView::home
  virtual Result<pg::ControlData> control() const = 0;
  virtual bool server_runs() const = 0;
  // Terminates the sessions of clients.
  virtual Async<void> end_sessions(TimePoint deadline) = 0;

  // ---- the workspace: see pg::Workspace
  virtual bool has_workspace() const = 0;
  virtual bool belongs_to(const std::string& run) const = 0;
  virtual Result<pg::ControlData> new_control() const = 0;
  virtual Async<void> create(std::string run) = 0;
  virtual Result<void> recover() = 0;
  virtual Async<void> move(pg::Workspace::Move where) = 0;
  virtual Async<void> discard() = 0;

  // ---- the long steps: see pg/upgrade/work.hpp
  virtual Async<pg::Findings> examine(upgrade::Record record) = 0;
  virtual Async<pg::Converted> convert(upgrade::Record record, TimelineId timeline) = 0;
  virtual Async<std::vector<std::string>> look_after_new_primary(upgrade::Record record) = 0;
  virtual Async<void> prepare_rollback(upgrade::Record record) = 0;

  // ---- a replica's new cluster: see pg/upgrade/offer.hpp
  //   not_found   that agent offers no files
  virtual Async<std::string> fetch_part(std::string api_url,
                                        std::uint64_t number,
                                        TimePoint deadline) = 0;
  virtual Async<void> take_part(upgrade::Record record,
                                std::uint64_t number,
                                std::string sealed) = 0;
  // Waits until the new cluster is on the disk, on the leader, too. From then on is_linked() is true.
  virtual Async<void> mark_linked() = 0;
  virtual bool is_linked() const = 0;
};

// ---- local_host.cpp
// What the real host needs of its node.
struct UpgradedNode {
  boost::asio::any_io_executor executor;
  Clock& clock;
  const config::Config& config;
  Logger logger;
  std::function<pg::PgOptions()> options;
  std::function<DynamicConfig()> dynamic;
  std::function<Postgres&()> postgres;
  std::function<std::string()> home;
  std::function<void()> use_other_data;  // called after the data were exchanged
};
std::unique_ptr<UpgradeHost> make_local_upgrade_host(UpgradedNode node);

}  // namespace spilo::node
