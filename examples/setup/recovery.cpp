#include "setup/recovery.hpp"

#include <set>

#include "backup/engine/catalog.hpp"
#include "setup/certificates.hpp"
#include "setup/etcd_files.hpp"
#include "setup/etcd_founding.hpp"
#include "setup/installation.hpp"
#include "setup/machine_checks.hpp"
#include "setup/node_file.hpp"
#include "setup/recovered_node.hpp"
#include "setup/recovery_progress.hpp"
#include "setup/services.hpp"

namespace setup {
namespace {

using Source = Progress::Source;
using Stage = Progress::Stage;

Words target_of(const RecoveryOptions& options) {
  Words out;
  if (!options.time.empty()) out.push_back("--time=" + options.time);
  if (options.timeline != 0) out.push_back(fmt::format("--timeline={}", options.timeline));
  if (options.until_gap) out.emplace_back("--until-gap");
  return out;
}

// A new machine gets its newest PostgreSQL, which may not be that of the backups.
void check_version(Objections& out, const std::string& binaries, const std::string& wanted) {
  const auto program = binaries.empty() ? "postgres" : binaries + "/postgres";
  const auto words = split(run_as_postgres({program, "--version"}).last_line(), ' ');
  if (words.size() < 3 || words[2].substr(0, words[2].find_first_not_of("0123456789")) != wanted)
    out.add(
        "the backups are of PostgreSQL {0}, but {1} is another version. Install PostgreSQL {0} on "
        "each database machine. Then remove the newer versions, or set postgresql.bin_dir in "
        "settings.yml",
        wanted,
        program);
}

// The stages are in this order: the store, the data, the agent, and last the router.
class Recovery {
 public:
  Recovery(const InstallOptions& install, const RecoveryOptions& options);

  // Changes nothing.
  void check();
  void print_steps() const;
  bool perform(std::chrono::seconds limit);

 private:
  bool has_data() const { return progress_.source != Source::none; }
  bool is_before(Stage stage) const { return progress_.stage < stage; }
  void reach(Stage stage);

  void check_others_are_down(Objections& out) const;
  void check_store(Objections& out, const std::string& file) const;
  void check_source(Objections& out, const std::string& file);

  void close_node() const;
  void renew_store();
  void start(const Words& units) const;
  bool lead(std::chrono::seconds limit) const;
  void print_loss() const;
  void print_next_steps() const;

  const RecoveryOptions& options_;
  const bool allow_old_etcd_;
  const Installation installation_;
  const Bundle& bundle_ = installation_.bundle;
  const Machine& own_ = bundle_.machine;
  const EtcdMembership etcd_{bundle_, installation_.credentials};
  const RecoveredNode node_{bundle_};
  const std::optional<Progress> earlier_ = read_progress();
  Progress progress_;
  std::string newest_backup_;
};

Recovery::Recovery(const InstallOptions& install, const RecoveryOptions& options)
    : options_(options), allow_old_etcd_(install.allow_old_etcd), installation_(install) {
  if (earlier_)
    progress_ = *earlier_;
  else if (own_.postgres && !options.etcd_only)
    progress_.source = installation_.next.has_database() ? Source::survivor : Source::backups;
  if (is_before(Stage::data_ready)) progress_.target = target_of(options);
}

void Recovery::reach(Stage stage) {
  progress_.stage = stage;
  write_progress(progress_);
}

// Silence proves nothing, so the operator vouches for the machines that do not answer.
void Recovery::check_others_are_down(Objections& out) const {
  std::set<std::string> running;
  const auto ask = [&](const Words& addresses, int port) {
    for (const auto& address : addresses)
      if (address != own_.address && accepts_connections(address, port)) running.insert(address);
  };
  ask(bundle_.nodes, postgres_port);
  ask(bundle_.nodes, rest_port);
  if (own_.etcd && is_before(Stage::store_ready)) ask(bundle_.members, etcd_client_port);
  // A former address may belong to a machine of another cluster by now.
  for (const auto& address : bundle_.retired)
    if (trust_with(address, etcd_client_port, installation_.credentials) == Trust::mutual)
      running.insert(address);

  if (!running.empty())
    out.add(
        "the cluster still runs at {}, and a recovery would make a second one. If a node leads, "
        "use `spilo-setup replace` and `install` for a lost machine. If the cluster can't go on, "
        "run `systemctl stop 'spilo*'` there, and recover the machine that has the newest data",
        fmt::join(running, ", "));
}

void Recovery::check_store(Objections& out, const std::string& file) const {
  if (own_.etcd && !(unit_runs(etcd_unit) && etcd_.is_healthy_here())) return;

  std::string problem;
  const auto members = listed_members(file, problem);
  if (const auto leader = running_leader(members.value_or(Array{})); !leader.empty())
    out.add(
        "{} leads this cluster, so it needs no recovery. Give each new machine its bundle with "
        "`spilo-setup install`",
        leader);
  else if (!own_.etcd && !bundle_.members.empty() && !etcd_.works())
    out.add(
        "{} is not a member of etcd, and etcd does not work. First run `spilo-setup recover "
        "--etcd-only BUNDLE` on one of {}",
        own_.name,
        fmt::join(bundle_.members, ", "));
  else if (!members && !own_.etcd)
    out.add("the store does not work from this machine: {}", problem);
}

void Recovery::check_source(Objections& out, const std::string& file) {
  const auto node = node_in(bundle_);
  const auto* tags = node.find("tags");
  if (tags != nullptr && (tags->get_bool("nofailover") || tags->get_int("failover_priority") == 0))
    out.add(
        "the tags of {0} forbid it to lead. Remove them from settings.{0}.yml, and run "
        "`spilo-setup update`",
        own_.name);
  if (!is_before(Stage::data_ready)) return;

  if (progress_.source == Source::survivor) {
    if (const auto time = node_.last_commit(); !time.empty()) progress_.last_commit = time;
    return;
  }
  if (node.find("backup") == nullptr)
    return out.add(
        "{} has no data, and the cluster has no repository. Run the command on a machine that has "
        "data",
        own_.name);

  std::string problem;
  const auto backups = listed_backups(file, problem);
  if (!backups) return out.add("spilo-backup objects: {}", problem);
  if (backups->empty())
    return out.add(
        "{} has no data, and {} has no backup of {}. Check the mount, the cluster's name and "
        "`backup.suffix`, or run the command on a machine that has data",
        own_.name,
        text_at(node, "backup.repository"),
        bundle_.cluster);
  newest_backup_ = backup::utc_text(backups->back().get_int("stop").value_or(0));
  check_version(out, text_at(node, "postgresql.bin_dir"), backups->back().get_string("version"));
}

void Recovery::check() {
  if (own_.is_application()) fail("this bundle is for an application's machine. Use `install`");
  Objections out;
  if (options_.etcd_only && !own_.etcd)
    out.add("{} is not a member of etcd. Drop --etcd-only", own_.name);
  if (!options_.time.empty() && !backup::time_with_zone(options_.time))
    out.add("--time must be a time with its zone, such as '2026-05-06 07:08:00+00'");
  if (const auto target = target_of(options_);
      !target.empty() && progress_.source != Source::backups)
    out.add(
        "a recovery target applies only to an empty database machine, which restores the "
        "backups");
  else if (!target.empty() && target != progress_.target)
    out.add(
        "the backups are already restored here, to another target. Drop the target, or "
        "use an empty machine");
  // Once this node leads, the other machines may have joined it.
  if (is_before(Stage::data_ready) || !node_.leads()) check_others_are_down(out);
  if (own_.etcd && is_before(Stage::store_ready) && has_etcd_data())
    check_etcd_can_shrink(out, allow_old_etcd_);
  out.fail_if_any();
  if (!own_.postgres) return;

  const Rehearsal rehearsal(bundle_);
  const auto file = rehearsal.path_of(node_path(own_.name));
  if (!earlier_) check_store(out, file);
  if (has_data()) check_source(out, file);
  out.fail_if_any();
}

void Recovery::print_steps() const {
  const auto& data_dir = installation_.next.data_dir;
  if (is_before(Stage::store_ready) && installation_.last)
    fmt::print("stop    the services of {}\n", own_.name);
  print_plan("", installation_.files);
  if (is_before(Stage::store_ready)) {
    if (own_.etcd) fmt::print("create  an etcd with {} as its only member\n", own_.name);
    if (has_data()) fmt::print("delete  the keys of {} in the store\n", bundle_.cluster);
  }
  if (!has_data()) return;

  if (progress_.source == Source::survivor || !is_before(Stage::data_ready))
    fmt::print("keep    the data in {}{}\n",
               data_dir,
               progress_.last_commit.empty()
                   ? ""
                   : ", whose last replayed commit is of " + progress_.last_commit);
  else
    fmt::print("restore {} to {}; the newest backup is of {}\n",
               data_dir,
               options_.time.empty() ? "the end of the archive" : options_.time,
               newest_backup_);
  fmt::print("start   {}, and make {} the leader\n", agent_unit(own_), own_.name);
  fmt::print("start   {}, last\n", router_unit(own_));
}

// A reboot must not start the node on half of its data either.
void Recovery::close_node() const {
  if (own_.postgres) systemctl({"disable", "--now", router_unit(own_), agent_unit(own_)});
}

// The former keys could be outdated. Without them, a lost machine that comes back also keeps the
// commits that only it has, until an operator decides.
void Recovery::renew_store() {
  if (own_.etcd) found_etcd(own_, etcd_);
  if (!has_data()) return;

  if (progress_.last_leader.empty()) progress_.last_leader = node_.leader_in_store();
  write_progress(progress_);
  node_.empty_store();
}

void Recovery::start(const Words& units) const {
  apply_steps(plan_units(units, {}, installation_.changes_files()));
}

bool Recovery::lead(std::chrono::seconds limit) const {
  auto units = bundle_.units;
  std::erase(units, router_unit(own_));
  start(units);

  std::string problem;
  if (await(after(limit), [&] { return node_.take_lead(problem); })) return true;
  fmt::print(stderr,
             "{} does not lead after {} s: {}\n`journalctl -u {}` tells more. The router stays "
             "closed until you repeat the command.\n",
             own_.name,
             limit.count(),
             problem,
             agent_unit(own_));
  return false;
}

void Recovery::print_loss() const {
  if (progress_.source == Source::backups)
    return fmt::print(
        "\n{} leads, with the restored data. Commits after the last recovered one are lost.\n",
        own_.name);

  fmt::print("\n{} leads, with all its data.\n", own_.name);
  if (progress_.last_leader == own_.name)
    return fmt::print(
        "{0} was the last leader that its store knew. No acknowledged commit is lost, unless {0} "
        "was down or cut off while another node led.\n",
        own_.name);

  auto time = node_.last_commit();
  if (time.empty()) time = progress_.last_commit;
  const auto position = node_.replayed_position();
  fmt::print("Commits that only the lost machines had may be lost, even acknowledged ones.\n");
  if (!progress_.last_leader.empty()) fmt::print("  last leader:    {}\n", progress_.last_leader);
  if (!time.empty()) fmt::print("  lost, if any:   commits after {}\n", time);
  if (!position.empty()) fmt::print("  WAL kept up to: {}\n", position);
}

void Recovery::print_next_steps() const {
  const auto config = node_.configuration();
  const auto ctl = fmt::format("sudo -u postgres spiloctl -c {}", node_path(own_.name));
  std::set<std::string> others(bundle_.nodes.begin(), bundle_.nodes.end());
  others.insert(bundle_.members.begin(), bundle_.members.end());
  others.erase(own_.address);
  fmt::print(
      "\nKeep the lost machines switched off. Then install the bundles at {}, one at a time:\n"
      "  sudo spilo-setup install BUNDLE\n",
      fmt::join(others, ", "));

  if (config.get_bool("pause"))
    fmt::print(
        "The cluster is paused, so no new machine copies the data until you run:\n  {} resume\n",
        ctl);
  if (config.get_bool("synchronous_mode_strict"))
    fmt::print(
        "Commits wait until the first standby streams. To commit on {} alone until then:\n"
        "  {} edit-config -s synchronous_mode_strict=null\n",
        own_.name,
        ctl);
  fmt::print("Connect with the files from the directory `client`:\n");
  fmt::print("  psql '{} sslrootcert=ca.crt passfile=pgpass'\n", bundle_.connection);
}

bool Recovery::perform(std::chrono::seconds limit) {
  write_progress(progress_);
  if (is_before(Stage::store_ready)) close_node();
  installation_.write_files();
  if (is_before(Stage::store_ready)) {
    renew_store();
    reach(Stage::store_ready);
  }
  if (!has_data()) {
    installation_.complete();
    remove_progress();
    fmt::print(
        "\netcd works. Now run `sudo spilo-setup recover BUNDLE` on the database machine that has "
        "the newest data. If none has data, use an empty one.\n");
    return true;
  }

  if (progress_.source == Source::backups && is_before(Stage::data_ready)) {
    node_.restore(progress_.target);
    reach(Stage::data_ready);
    fmt::print("\nspilo-setup now starts the agent itself.\n");
    // A restore can take hours, in which a machine with newer data may have come back.
    Objections returned;
    check_others_are_down(returned);
    returned.fail_if_any("the data are restored, but the node was not started");
  }
  reach(Stage::data_ready);
  if (!lead(limit)) return false;
  if (const auto roles = node_.adopt_passwords(); !roles.empty())
    fmt::print("The data had other passwords. These roles now have those of passwords.yml: {}\n",
               fmt::join(roles, ", "));
  print_loss();

  start({router_unit(own_)});
  if (!await(after(limit),
             [&] { return router_listens(own_.address, node_in(installation_.bundle)); })) {
    fmt::print(
        stderr,
        "The router does not listen, and `journalctl -u {}` tells why. Then repeat the command.\n",
        router_unit(own_));
    return false;
  }
  installation_.complete();
  remove_progress();
  print_next_steps();
  return true;
}

}  // namespace

bool recover(const InstallOptions& install, const RecoveryOptions& options, bool dry_run) {
  Recovery recovery(install, options);
  recovery.check();
  recovery.print_steps();
  if (!dry_run) return recovery.perform(std::chrono::seconds(install.wait_seconds));

  fmt::print("This was a dry run: nothing was changed.\n");
  return true;
}

}  // namespace setup
