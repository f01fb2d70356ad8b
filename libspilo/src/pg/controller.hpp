// The Postgres port for a real PostgreSQL server on this node, with libpq, signals, child programs
// and files. It supports PostgreSQL 13 to 19. The server runs as the agent's user, which must not
// be root.
#pragma once

#include <boost/asio/any_io_executor.hpp>
#include <memory>
#include <optional>

#include "model/long_jobs.hpp"
#include "model/running_work.hpp"
#include "pg/base/options.hpp"
#include "ports/postgres.hpp"
#include "spilo/core/log.hpp"
#include "spilo/ports/clock.hpp"

namespace spilo::pg {

// Use it from one strand only, on the executor that it was made with. The clock must outlive the
// last handler of that executor. Destroy the controller only when none of its operations runs. The
// PostgreSQL server then keeps running, and the next controller for the same data directory takes
// it over.
//
// Beside the data directory D the controller uses these files and directories. They are all on the
// same file system as D:
//   D.new            a copy or a new cluster that is not complete yet
//   D.old-spilo-*    the replaced data directory, until the server streams with the new one
//   D.before-rewind  the original files that pg_rewind changes, to restore them if it fails
//   D.failed-*       a cluster whose creation failed
//   D.creating, D.copying, D.promoting, D.rewinding
//                    tell the next agent which step was interrupted
//   D.pgpass, D.log  passwords, and the server's log, unless the options have other paths
// Some data directories can't be renamed, because D is a mount point or its parent directory is not
// writable. Then most of these files are in D/spilo/pgsql_tmp, and a new copy replaces the contents
// of D instead of the directory.
class PgController final : public Postgres {
 public:
  PgController(boost::asio::any_io_executor executor,
               Clock& clock,
               PgOptions options,
               Logger logger = {});
  ~PgController() override;
  PgController(const PgController&) = delete;
  PgController& operator=(const PgController&) = delete;

  Async<NodeView> observe(TimePoint deadline) override;
  Async<void> perform(ha::Task task) override;
  Async<void> sync_slots(SlotPlan plan, TimePoint deadline) override;
  Async<void> set_sync_names(SyncNames names, TimePoint deadline) override;
  Async<void> set_gate(bool open, TimePoint deadline) override;
  Async<Duration> ask_leader(std::string conn_url, TimePoint deadline) override;
  void leave_leader() override;
  Async<void> test_disk(TimePoint deadline) override;
  void configure(const DynamicConfig& config) override;
  // Sets the configuration for the first start of a server whose data directory has no stored
  // configuration yet. It applies until the cluster has a configuration in the store. It is not
  // saved, so last_config() does not return it.
  void configure_first_start(const DynamicConfig& planned);
  // Until the next configure(), keeps the wait of a new cluster that an earlier agent has begun.
  void note_missing_config() noexcept;
  // Returns the cluster's configuration that was last applied to this data directory, by this agent
  // or an earlier one. Returns nothing if there is none, or if it can't be read.
  std::optional<DynamicConfig> last_config() const;
  // Ends a pause in that configuration. configure() does this, too. Await the result before you
  // destroy this object.
  Async<void> save_end_of_pause(TimePoint deadline);
  // Renames the file with that configuration if it has no `standby_cluster`, and came with a
  // copy of another data directory. Returns true if it was renamed.
  bool forget_copied_config();
  // The server that this server is configured to follow, in the format of NodeView::upstream. This
  // is read from the configuration files, so it is also known while this server is down.
  std::string last_upstream() const;
  // Ends a server that an earlier agent has started in the data directory, and that runs on although
  // the directory was moved away or replaced since. Call this once after the start of the agent.
  void end_moved_server();
  // If an earlier agent has not completed the creation of a cluster, moves its files aside, as the
  // next observation would. Call this only before the first task.
  void set_aside_interrupted_creation();
  // The value of NodeView::home in the next observation.
  std::string home() const;
  void remember(const ClusterMemory& memory) override;
  // Waits until the value of the last call of remember() is on the disk.
  Async<void> remembered(TimePoint deadline);
  void may_write_until(TimePoint until) override;
  Async<bool> listens(std::string conn_url, TimePoint deadline) override;
  Async<bool> leads(std::string conn_url, TimePoint deadline) override;
  Async<bool> member_leads(NodeName member, std::string conn_url, TimePoint deadline) override;
  Result<void> kill_now() override;
  void on_change(std::function<void()> wake) override;
  std::string progress() const override;
  void run_callback(std::string action, std::string role) override;

  // Applies a new version of the node's own configuration file. Paths, name and scope keep their
  // old values. All other changes take effect at the next start or reload of the server.
  void reconfigure(PgOptions options);
  // See Node::before_planned_stop().
  void before_planned_stop(std::function<Async<void>(std::string reason)> prepare);
  // `announce` gets a sentence for each step of the hold before a planned stop.
  void on_hold(std::function<void(std::string)> announce);
  // Checks the libraries and locales again, for NodeView::lacks of the next observation. Returns why
  // the result may be incomplete, or an empty text.
  boost::asio::awaitable<std::string> check_fitness(TimePoint deadline);
  // The result of the last such check. A replica repeats the check by itself.
  std::vector<std::string> lacks() const;
  // Also from that check: the libraries whose use keeps a router's session from moving.
  std::vector<std::string> unknown_to_module() const;

  Async<RunningWork> running_work(TimePoint deadline);
  Async<std::vector<LongJob>> long_jobs(TimePoint deadline);
  // Call this before a planned stop. Fails with `cancelled` if the server has work that the stop must
  // spare. Otherwise returns RunningWork::all.
  Async<std::string> check_work(Spares spares);
  PlannedStops& planned_stops() noexcept;

  // `compares`: also find out OwnRoles::other_password, which takes some milliseconds.
  Async<OwnRoles> own_roles(bool compares, TimePoint deadline);
  // Logs in to a member's server. Fails with `denied` if that server refuses the replication
  // connection, or the password of an ordinary one. pg_hba.conf need not admit the latter.
  Async<void> try_login(std::string conn_url,
                        Credentials account,
                        bool replicates,
                        TimePoint deadline);
  // The text becomes a part of NodeView::configuration_problem.
  void note_refused_logins(std::string warning);

 private:
  struct Impl;
  std::shared_ptr<Impl> impl_;
};

}  // namespace spilo::pg
