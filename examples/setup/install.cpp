#include "setup/install.hpp"

#include <set>

#include "setup/app_router.hpp"
#include "setup/certificates.hpp"
#include "setup/etcd_files.hpp"
#include "setup/etcd_membership.hpp"
#include "setup/installation.hpp"
#include "setup/node_file.hpp"
#include "setup/node_tools.hpp"
#include "setup/recovery_progress.hpp"
#include "setup/rotation.hpp"
#include "setup/services.hpp"

namespace setup {
namespace {

// An agent without data creates a cluster if the store knows none. That is right only for a cluster
// that has never run. Backups, or a machine that comes later, show that this one has.
void check_no_empty_cluster(Objections& out, const Installation& installation, bool joins_etcd) {
  const auto& bundle = installation.bundle;
  const auto& machine = bundle.machine;
  if (!machine.postgres || installation.next.has_database()) return;

  const Rehearsal rehearsal(bundle);
  const auto file = rehearsal.path_of(node_path(machine.name));
  const bool comes_later = machine.joins || joins_etcd;
  bool has_backups = false;
  if (node_in(bundle).find("backup") != nullptr) {
    std::string problem;
    const auto backups = listed_backups(file, problem);
    if (!backups) return out.add("spilo-backup objects: {}", rehearsal.with_final_paths(problem));
    has_backups = !backups->empty();
  }
  if (!(has_backups || comes_later) || !running_leader(file).empty()) return;

  if (has_backups)
    out.add(
        "the repository has backups of {}, but no node leads, so {} could start an empty database. "
        "If the cluster is lost, run `spilo-setup recover BUNDLE`: on a machine that still has "
        "data, or else on this one. If other machines run, `spiloctl why` there tells why none "
        "leads. For a new cluster, choose another name or repository",
        bundle.cluster,
        machine.name);
  else
    out.add(
        "{} must copy the data, but no node leads. `spiloctl why` on another machine tells why. If "
        "a majority of the machines is lost, run `spilo-setup recover BUNDLE` on a surviving one",
        machine.name);
}

// During a change of the CA, this machine must not get ahead of the others by more than one step.
void check_trust(Objections& out, const Installation& installation) {
  const auto& bundle = installation.bundle;
  const auto [ca, certificate] = credentials_in("", bundle.machine);
  if (bundle.former_authorities.empty() ||
      !(installation.changes(ca) || installation.changes(certificate)))
    return;

  std::set<std::string> behind;
  const auto ask = [&](const Words& addresses, int port) {
    for (const auto& address : addresses)
      if (address != bundle.machine.address &&
          trust_with(address, port, installation.credentials) == Trust::lacking)
        behind.insert(address);
  };
  ask(bundle.members, etcd_client_port);
  if (text_at(node_in(bundle), "restapi.certfile") == node_certificate)
    ask(bundle.nodes, rest_port);
  if (!behind.empty())
    out.add(
        "with this bundle's certificates, {} could not talk to {}. First install the previous step "
        "of `change-ca` on all machines. `spilo-setup change-ca DIRECTORY --step N` writes its "
        "bundles again",
        bundle.machine.name,
        fmt::join(behind, ", "));
}

// The leader can't tell a removed machine from a lost one, so it never ends the strict mode that it
// has switched on. Call this before the record changes, so that a repetition does it, too.
void end_default_strict_mode(const Installation& installation) {
  const auto& bundle = installation.bundle;
  const auto& last = installation.last;
  if (!bundle.machine.postgres || bundle.nodes.size() > 2 || !last || last->nodes.empty() ||
      last->nodes == bundle.nodes)
    return;

  const auto file = node_path(bundle.machine.name);
  std::string problem;
  const auto config = json_of({"spiloctl", "-c", file, "show-config", "-f", "json"}, problem);
  if (!config.get_bool("strict_by_default")) return;

  const auto outcome = run_as_postgres(
      {"spiloctl", "-c", file, "edit-config", "--force", "-s", "synchronous_mode_strict=null"});
  if (!outcome.ok()) fail("can't end strict mode: {}. Repeat this command", outcome.words());
  fmt::print("Ended strict mode, because fewer than three database machines are left.\n");
}

bool leads_or_streams(const Machine& machine) {
  std::string problem;
  for (const auto& row : listed_members(node_path(machine.name), problem).value_or(Array{})) {
    const auto* wanted = row.get_string("Role") == "Leader" ? "running" : "streaming";
    if (row.get_string("Member") == machine.name && row.get_string("State") == wanted) return true;
  }
  return false;
}

bool await_services(const Bundle& bundle, const EtcdMembership& etcd, std::chrono::seconds limit) {
  const auto& machine = bundle.machine;
  if (machine.is_application()) return await_app_router(bundle, limit);
  if (!bundle.members.empty() && !etcd.has_majority()) {
    fmt::print("{} waits for a majority of etcd at {}. Install the next machine.\n",
               machine.name,
               fmt::join(bundle.members, ", "));
    return true;
  }

  const auto deadline = after(limit);
  const auto reaches = [&](const std::string& unit, const std::function<bool()>& is_ready) {
    if (await(deadline, is_ready)) return true;
    fmt::print(stderr,
               "{0} is not ready after {1} s, and goes on trying. `journalctl -u {0}` tells why.\n",
               unit,
               limit.count());
    return false;
  };
  const auto node_is_ready = [&] { return leads_or_streams(machine); };
  const auto router_is_ready = [&] { return router_listens(machine.address, node_in(bundle)); };
  if (machine.etcd && !reaches(etcd_unit, [&] { return etcd.is_healthy_here(); })) return false;
  if (machine.postgres && !(reaches(agent_unit(machine), node_is_ready) &&
                            reaches(router_unit(machine), router_is_ready)))
    return false;

  fmt::print(
      "{} is ready. A client without a router of its own connects with the files in `client`:\n",
      machine.name);
  fmt::print("  psql '{} sslrootcert=ca.crt passfile=pgpass'\n", bundle.connection);
  return true;
}

}  // namespace

Installed install(const InstallOptions& options, bool dry_run) {
  const bool is_live = options.root.empty();
  const Installation installation(options);
  const auto& files = installation.files;
  EtcdMembership etcd(installation.bundle, installation.credentials);
  std::vector<UnitStep> steps;
  if (is_live) {
    Objections objections;
    check_no_recovery(objections, installation.next);
    check_trust(objections, installation);
    check_passwords(objections, installation);
    objections.fail_if_any();
    etcd.plan(objections, installation.changes(etcd_ca));
    check_no_empty_cluster(objections, installation, etcd.joins());
    objections.fail_if_any();
    steps =
        plan_units(installation.next.units, installation.begun.units, installation.changes_files());
  }

  print_plan(options.root, files);
  etcd.print_plan();
  for (const auto& step : steps) fmt::print("{:<8}{}\n", step.verb, step.unit);
  const bool is_current =
      files.writes.empty() && files.deletions.empty() && !etcd.has_work() && steps.empty();
  if (is_current) fmt::print("Nothing to change.\n");
  if (dry_run) {
    fmt::print("This was a dry run: nothing was changed.\n");
    // A changed list of machines shows only in the record.
    return is_current && installation.last == installation.next ? Installed::done
                                                                : Installed::outdated;
  }

  if (is_live) end_default_strict_mode(installation);
  installation.write_files();
  etcd.prepare();
  apply_steps(steps);
  installation.complete();
  etcd.complete();
  if (is_live && installation.bundle.machine.etcd) print_etcd_restart();

  if (!is_live) return Installed::done;
  if (options.wait_seconds > 0 &&
      !await_services(installation.bundle, etcd, std::chrono::seconds(options.wait_seconds)))
    return Installed::not_ready;
  if (installation.last) complete_rotation(installation.bundle);
  return Installed::done;
}

}  // namespace setup
