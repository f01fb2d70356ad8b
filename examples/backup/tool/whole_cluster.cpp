#include "backup/tool/whole_cluster.hpp"

#include <fmt/format.h>

#include <boost/asio/io_context.hpp>
#include <filesystem>
#include <iostream>

#include "backup/engine/repository_id.hpp"
#include "backup/engine/repository_use.hpp"
#include "backup/tool/cluster_keys.hpp"
#include "backup/tool/scratch.hpp"
#include "common/postgres/data_directory.hpp"
#include "common/system/failure.hpp"
#include "common/system/files.hpp"
#include "config/node_options.hpp"
#include "guard/end_server.hpp"
#include "pg/datadir/cluster_memory.hpp"
#include "pg/datadir/data_directory.hpp"
#include "pg/datadir/linked_places.hpp"
#include "pg/datadir/places.hpp"
#include "pg/settings/configuration.hpp"
#include "spilo/runtime/system_clock.hpp"

namespace backup {
namespace {

using namespace common;
namespace fs = std::filesystem;
namespace json = spilo::json;
namespace pg = spilo::pg;

// Outlives an attempt that is interrupted after it has deleted the cluster's keys.
constexpr const char* saved_config = "cluster-config.json";

json::Value object_in(const std::string& file) {
  auto parsed = json::parse(read_text(file));
  return parsed && parsed->is_object() ? std::move(*parsed) : json::Value();
}

class ClusterRestore {
 public:
  explicit ClusterRestore(const NodeBackups& node)
      : node_(node),
        server_(node.plan.server),
        places_(node.config.node->postgresql.data_dir, node.config.node->postgresql) {
    places_.choose();
  }

  void work(const RecoveryTarget& target, bool force) {
    const bool has_keys = stopped_cluster_config().is_object();
    or_throw(data_.may_replace());
    if (!force && (has_keys || has_data())) confirm();
    or_throw(data_.finish_exchange());
    fs::create_directories(pg::parent_of(places_.beside()));

    const Scratch scratch(places_.beside() + ".restoring");
    drop_attempt(scratch);
    try {
      const auto result = recover(scratch, target);
      take_over(scratch);
      scratch.remove();
      fmt::print("{}\n", result);
    } catch (const std::exception&) {
      drop_attempt(scratch);
      if (!fs::exists(scratch.path() + "/" + saved_config)) scratch.remove();
      throw;
    }
    fmt::print(
        "The cluster is restored on {0}.\n"
        "  1. Start the agent of {0}, and wait until `spiloctl list` shows it as the leader.\n"
        "  2. {1}\n"
        "In strict synchronous mode, commits wait for the first replica.\n",
        server_.name,
        other_version_.empty()
            ? fmt::format("Start the other agents. A node with later commits keeps them, and stays "
                          "out of the\n"
                          "     cluster until you run `spiloctl reinit --force {} NAME`.",
                          server_.scope)
            : fmt::format("The cluster has returned to PostgreSQL {}. On each other node, move the "
                          "contents of\n"
                          "     data_dir aside, and then start the agent.",
                          other_version_));
  }

 private:
  bool has_data() const {
    const auto& directory = places_.data_dir();
    return std::ranges::any_of(pg::names_in(directory), [&](const std::string& name) {
      return !pg::is_own_entry(directory, name);
    });
  }

  // Throws unless the cluster is stopped. Returns its configuration, or null if the store has none.
  json::Value stopped_cluster_config() const {
    if (spilo::guard::server_processes_exist(places_.data_dir().c_str()))
      fail("PostgreSQL runs in {}; stop the agent on each node first, the leader last",
           places_.data_dir());
    const auto view = read_cluster(node_);
    require_no_member(view);
    if (!view.config) return {};
    if (view.config->pause)
      fail(
          "the cluster is paused, so PostgreSQL can run without its agent. Stop PostgreSQL on each "
          "node, and run `spiloctl edit-config --force -s pause=null`");
    return view.config->document;
  }

  void confirm() const {
    fmt::print(
        "This replaces the data of the whole cluster {} by a backup. The old data stay beside {}.\n"
        "Type the name of the cluster to go on: ",
        server_.scope,
        places_.data_dir());
    std::fflush(stdout);
    if (std::string answer; !std::getline(std::cin, answer) || answer != server_.scope)
      fail("nothing was changed; confirm with the cluster's name, or --force");
  }

  // Deletes an unfinished recovery, with the tablespaces and WAL that it has put elsewhere.
  void drop_attempt(const Scratch& scratch) const {
    const auto restored = scratch.path() + "/restored";
    const auto own = pg::linked_places(restored);
    const auto in_use = pg::linked_places(places_.data_dir());
    if (own && in_use)
      for (const auto& place : *own) {
        if (!Recovery::has_claimed(scratch.path(), place.target)) continue;
        if (pg::leads_to(*in_use, place.path) || pg::running_server_uses(place.path)) continue;
        for (const auto& name : pg::server_files_in(place, restored))
          fs::remove_all(place.path + "/" + name);
        if (pg::own_place(place.target)) ::rmdir(place.path.c_str());
      }
    scratch.clear(saved_config);
  }

  std::string recover(const Scratch& scratch, const RecoveryTarget& target) {
    Recovery recovery(node_, scratch.path(), target, Recovery::Use::in_place);
    const auto& plan = recovery.plan();
    const RepositoryUse use(
        source_conf(scratch.path()), plan.catalog.archive, node_.plan.own.address);
    // Only the store of the repository's cluster shows that this cluster is stopped.
    if (repository_id_in(stopped_cluster_config()).empty()) use.require_unused();
    recovery.copy_backup();
    auto result = recovery.replay();
    // A later restore follows the new timeline only if the archive has a segment of it.
    const auto begun = timeline_of(recovery.ask("SELECT pg_walfile_name(pg_switch_wal())"));
    const auto& segments = plan.archive.segments;
    if (const auto taken = segments.lower_bound(fmt::format("{:08X}", begun));
        taken != segments.end())
      fail(
          "the archive lacks {:08X}.history, but has {}, so the new timeline would clash with "
          "it; put that file back, from pg_wal of any node",
          begun,
          *taken);
    recovery.stop();
    use.require_unchanged();
    if (plan.is_before_upgrade()) {
      other_version_ = plan.route.backup.version;
      // The backup service returns the repository to these data only if they know its present data.
      note_system_id(recovery.data_dir(), plan.catalog.system_id);
    }
    return result;
  }

  // The agent writes the configuration in the data directory to an empty store.
  void keep_config(const Scratch& scratch, const json::Value& stored) const {
    const auto saved = scratch.path() + "/" + saved_config;
    const auto restored = scratch.path() + "/restored" + pg::dynamic_config_file;
    for (auto config : {stored,
                        object_in(places_.data_dir() + pg::dynamic_config_file),
                        object_in(saved),
                        object_in(restored)}) {
      if (!config.is_object()) continue;
      if (config.find("standby_cluster") != nullptr)
        fmt::print(stderr, "warning: the restored cluster follows no other site any more\n");
      for (const char* key : {"standby_cluster", "pause"}) config.erase(key);
      for (const auto& file : {saved, restored}) write_or_throw(file, json::dump(config));
      return;
    }
  }

  // After an interruption at any step, the node has its old data, no data, or the restored data. The
  // store has no keys while it has the restored data.
  void take_over(const Scratch& scratch) {
    const auto restored = scratch.path() + "/restored";
    const auto stored = stopped_cluster_config();  // an agent may have started meanwhile
    keep_config(scratch, stored);
    pg::forget_cluster_memory(restored);
    erase_stopped_cluster(node_);

    if (has_data())
      fmt::print("the old data are in {}; delete them when you no longer need them\n",
                 or_throw(data_.move_aside(places_.data_dir(), "before-restore")));
    // These files describe the old data, or are from an attempt that was interrupted below.
    const bool inside = !places_.inside().empty();
    if (inside || fs::exists(places_.copying_marker()))
      or_throw(data_.move_aside(places_.new_dir(), "before-restore"));
    for (const auto& marker : {places_.creating_marker(),
                               places_.copying_marker(),
                               places_.promoting_marker(),
                               places_.rewinding_marker()})
      ::unlink(marker.c_str());

    fs::rename(restored, inside ? places_.new_dir() : places_.data_dir());
    if (inside) or_throw(data_.exchange_contents(data_.free_name("before-restore"), true));
    pg::sync_directory(pg::parent_of(places_.data_dir()));
  }

  const NodeBackups& node_;
  const Server& server_;
  std::string other_version_;  // of the restored data, if the cluster has left it
  pg::Places places_;
  boost::asio::io_context context_;
  spilo::SystemClock clock_{context_.get_executor()};
  pg::DataDirectory data_{places_, clock_, {}};
};

}  // namespace

void restore_whole_cluster(const NodeBackups& node, const RecoveryTarget& target, bool force) {
  check_target(target);
  ClusterRestore restore(node);
  fs::current_path("/");  // after `sudo -u`, this user may not be able to read the present one
  restore.work(target, force);
}

}  // namespace backup
