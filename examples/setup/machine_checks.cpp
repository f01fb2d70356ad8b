#include "setup/machine_checks.hpp"

#include <pwd.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <map>
#include <set>
#include <sstream>

#include "config/client_certificate.hpp"
#include "config/installed_postgres.hpp"
#include "config/yaml.hpp"
#include "model/etcd_version.hpp"
#include "os/distribution.hpp"
#include "os/host_programs.hpp"
#include "setup/app_router.hpp"
#include "setup/etcd_files.hpp"
#include "setup/node_file.hpp"
#include "setup/node_tools.hpp"
#include "setup/services.hpp"

namespace setup {
namespace {

bool has_unit(const Bundle& bundle, const std::string& unit) {
  return std::ranges::contains(bundle.units, unit);
}

// Returns null for a family of distributions that the table lacks.
const spilo::Distribution* own_distribution() {
  for (const auto& line : split(read_if_present("/etc/os-release").value_or(""), '\n'))
    for (const auto& one : spilo::distributions)
      if (line.starts_with("ID") && line.contains(one.id)) return &one;
  return nullptr;
}

void check_packages(Objections& out, const Bundle& bundle) {
  const auto& machine = bundle.machine;
  const auto has = [](const char* program) {
    return !spilo::find_executable(program, spilo::own_search_path()).empty();
  };
  const bool has_server = has("postgres") || !spilo::config::newest_installed_postgres().empty();
  const auto* known = own_distribution();
  const auto& names = known != nullptr ? *known : spilo::distributions.front();
  constexpr int suggested_major = 17;

  Words missing;
  const auto require = [&](bool is_needed, bool is_present, std::string_view package) {
    if (is_needed && !is_present && !std::ranges::contains(missing, package))
      missing.emplace_back(package);
  };
  require(machine.etcd, has("etcd"), names.etcd_package);
  require(machine.etcd, has("etcdctl"), names.etcdctl_package);
  require(machine.postgres,
          has_server && has("psql") && ::getpwnam("postgres") != nullptr,
          fmt::format(fmt::runtime(names.postgres_package), suggested_major));
  require(
      machine.postgres && router_ports(node_in(bundle)).write != 0, has("pgbouncer"), "pgbouncer");
  require(has_unit(bundle, backup_unit(machine)), has("pgbackrest"), "pgbackrest");
  if (!missing.empty() && known != nullptr)
    out.add("packages are missing. Run `{} {}`", known->install_command, fmt::join(missing, " "));
  else if (!missing.empty())
    out.add("packages are missing. Install those that have {}", fmt::join(missing, ", "));

  for (const auto& unit : bundle.units)
    if (unit != etcd_unit && !unit_exists(unit))
      out.add("systemd lacks {}. Install the package spilo, or unmask the unit", unit);
}

// The PostgreSQL project's RPMs have a unit for each version.
std::string running_postgres_unit() {
  for (int major = 10; major < 30; ++major)
    if (auto unit = fmt::format("postgresql-{}", major);
        ::access(("/usr/lib/systemd/system/" + unit + ".service").c_str(), F_OK) == 0 &&
        unit_runs(unit))
      return unit;
  return "postgresql";
}

// The rules of a firewall are the operator's, so this function only prints a command.
void print_firewall_advice(const Bundle& bundle) {
  if (!unit_runs("firewalld.service")) return;

  std::set<int> ports;
  if (bundle.machine.etcd) ports = {etcd_client_port, etcd_peer_port};
  if (bundle.machine.postgres) {
    const auto router = router_ports(node_in(bundle));
    ports.insert({postgres_port, rest_port, router.write, router.read});
    ports.insert({router.session, router.session_read});
    ports.erase(0);
  }
  fmt::print(stderr,
             "warning: firewalld runs. Unless this machine's ports are open, run `firewall-cmd "
             "--permanent --add-port={}/tcp && firewall-cmd --reload`\n",
             fmt::join(ports, "/tcp --add-port="));
}

void check_ports(Objections& out, const Bundle& bundle) {
  const auto& machine = bundle.machine;
  const auto check = [&](const std::string& unit,
                         const std::string& address,
                         std::initializer_list<int> ports,
                         const char* usual_owner) {
    if (!has_unit(bundle, unit) || unit_runs(unit)) return;
    for (const int port : ports)
      if (listen_error(address, port) == EADDRINUSE)
        out.add("another program uses port {0}; `ss -ltnp 'sport = {0}'` names it{1}",
                port,
                usual_owner == nullptr
                    ? ""
                    : fmt::format(". If it is the distribution's service, and you do not need it, "
                                  "run `systemctl disable --now {}`",
                                  usual_owner));
  };

  check(etcd_unit, machine.address, {etcd_client_port, etcd_peer_port}, "etcd");
  // A server on any address also has the Unix socket of this port.
  check(agent_unit(machine),
        is_ipv6(machine.address) ? "::" : "0.0.0.0",
        {postgres_port},
        running_postgres_unit().c_str());
  check(agent_unit(machine), machine.address, {rest_port}, nullptr);
  const auto router = router_ports(node_in(bundle));
  const auto listen = machine.is_application() ? app_router_host : machine.address;
  check(router_unit(machine), listen, {router.write}, "pgbouncer");
  check(router_unit(machine), listen, {router.read, router.session, router.session_read}, nullptr);
  check(router_unit(machine), "127.0.0.1", {router_status_port}, nullptr);
}

// The binary that the unit would start. Empty: none.
std::string etcd_binary() {
  return spilo::find_executable("etcd", "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin");
}

// `outcome` is of `etcd --version`. Empty: it has no version.
std::string etcd_version_in(const common::Outcome& outcome) {
  constexpr std::string_view label = "etcd Version: ";
  std::string version;
  if (const auto at = outcome.output.find(label); at != std::string::npos)
    std::istringstream(outcome.output.substr(at + label.size())) >> version;
  return version;
}

// Returns why that etcd is not fit for production, or an empty text. Objects to a version that does
// not work at all.
std::string etcd_flaw(Objections& out) {
  const auto binary = etcd_binary();
  if (binary.empty()) return {};  // check_packages() reports it

  const auto outcome = common::run({binary, "--version"}, 60s);
  const auto version = etcd_version_in(outcome);
  if (version.empty())
    return fmt::format(
        "`{} --version` prints no version ({}). Install etcd again", binary, outcome.words());
  if (!spilo::revokes_valid_leases(version)) return {};
  if (::strverscmp(version.c_str(), "3.4") < 0) {
    out.add(
        "{} is etcd {}, which lacks the interface that libspilo uses. Put etcd 3.5.13 or later "
        "into /usr/local/bin",
        binary,
        version);
    return {};
  }
  return fmt::format(
      "{} is etcd {}, which can revoke valid leases after a disk has hung, and so stop the "
      "primary. Put etcd 3.5.13 or later into /usr/local/bin",
      binary,
      version);
}

// etcd compares a peer's source address with its certificate, and PostgreSQL with pg_hba.conf.
Words source_address_flaws(const Bundle& bundle) {
  const auto& own = bundle.machine.address;
  // A router also connects to the server on its own machine.
  std::set<std::string> destinations(bundle.nodes.begin(), bundle.nodes.end());
  for (const auto& member : bundle.members)
    if (member != own) destinations.insert(member);

  std::map<std::string, Words> by_source;
  for (const auto& destination : destinations)
    if (const auto source = source_address(destination); !source.empty() && source != own)
      by_source[source].push_back(destination);

  Words out;
  for (const auto& [source, reached] : by_source)
    out.push_back(fmt::format(
        "this machine connects to {0} from {1}, but etcd and PostgreSQL admit it only from the "
        "bundle's address {2}. Give spilo-setup the address {1}, or make {2} the source address of "
        "these routes (see `ip route get {3}`)",
        fmt::join(reached, ", "),
        source,
        own,
        reached.front()));
  return out;
}

Value backup_section(const std::string& node_file_text) {
  const auto parsed = spilo::config::parse_yaml(node_file_text);
  const auto* section = parsed ? parsed->value.find("backup") : nullptr;
  return section != nullptr ? *section : Value();
}

void check_users_store(Objections& out, const Bundle& bundle, const std::string& file) {
  std::string problem;
  const auto members = listed_members(file, problem);
  if (!members) return out.add("your store does not work from this machine: {}", problem);

  const auto is_ours = [&](const Value& row) {
    return std::ranges::any_of(
        bundle.nodes, [&](const std::string& address) { return is_member_at(row, address); });
  };
  if (!members->empty() && std::ranges::none_of(*members, is_ours))
    out.add("your store has another cluster named {}, with a member at {}. Choose another name",
            bundle.cluster,
            members->front().get_string("Host"));
}

}  // namespace

void check_machine(Objections& out, const Bundle& bundle, const std::string& directory) {
  const auto& machine = bundle.machine;
  if (!machine.is_application() && listen_error(machine.address, 0) != 0)
    return out.add(
        "the bundle of {} is for the address {}, which this machine lacks. Install "
        "this machine's own bundle",
        machine.name,
        machine.address);
  if (::access("/run/systemd/system", F_OK) != 0)
    return out.add("systemd does not run here. With --root DIRECTORY, you get only the files");

  const auto [ca, certificate] = credentials_in(directory, machine);
  const auto flaw =
      machine.is_application() ? "" : spilo::config::why_not_for_clients(certificate, ca);
  if (!flaw.empty())
    out.add(
        "the bundle's certificate is not valid ({}). Correct this machine's clock, or run "
        "`spilo-setup renew`",
        flaw);
  check_packages(out, bundle);
  check_ports(out, bundle);
}

void check_fitness(Objections& out,
                   const Bundle& bundle,
                   bool is_first_installation,
                   bool allow_old_etcd) {
  // check_machine() reports a bundle of another machine.
  if (listen_error(bundle.machine.address, 0) != 0) return;
  const auto warn = [](const std::string& flaw) { fmt::print(stderr, "warning: {}\n", flaw); };

  for (const auto& flaw : source_address_flaws(bundle))
    if (is_first_installation)
      out.add("{}", flaw);
    else
      warn(flaw);

  if (is_first_installation) print_firewall_advice(bundle);

  const auto flaw = bundle.machine.etcd ? etcd_flaw(out) : "";
  if (flaw.empty()) return;
  if (is_first_installation && !allow_old_etcd)
    out.add("{}. To accept the risk, add --allow-old-etcd", flaw);
  else
    warn(flaw);
}

void check_etcd_can_shrink(Objections& out, bool allow_old_etcd) {
  const auto version = etcd_version_in(common::run({etcd_binary(), "--version"}, 60s));
  if (::strverscmp(version.c_str(), "3.5.22") >= 0) return;

  const auto flaw = fmt::format(
      "etcd {} can keep the lost members in its data, and they return with etcd 3.6", version);
  if (allow_old_etcd)
    return fmt::print(stderr, "warning: {}. Run 3.5.26 or later before you update to 3.6\n", flaw);
  out.add(
      "{}. Put etcd 3.5.22 or later into /usr/local/bin. To recover at once, add --allow-old-etcd, "
      "and run 3.5.26 or later before you update to 3.6",
      flaw);
}

void check_node(Objections& out,
                const Bundle& bundle,
                bool is_first_installation,
                const Words& kept) {
  const Rehearsal rehearsal(bundle);
  const auto installed = node_path(bundle.machine.name);
  const auto file = rehearsal.path_of(installed);
  const auto passes = [&](const Words& command) {
    const auto outcome = run_as_postgres(command);
    if (!outcome.ok())
      out.add("{} objects: {}", command.front(), rehearsal.with_final_paths(outcome.words()));
    return outcome.ok();
  };
  if (!passes({"spilod", "--validate-config", "--ignore-listen-port", file})) return;
  passes({"spilo-router", "--validate-config", file});

  // A renewal must also work while the repository or the store is unavailable.
  const auto backups = backup_unit(bundle.machine);
  const auto section = backup_section(rehearsal.with_final_paths(read_or_throw(file)));
  const bool changes = !std::ranges::contains(kept, installed) &&
                       section != backup_section(read_if_present(installed).value_or(""));
  if (has_unit(bundle, backups) && (changes || !unit_is_enabled(backups))) {
    const auto repository = section.get_string("repository");
    if (passes({"spilo-backup", "-c", file, "list"}) && repository.starts_with('/') &&
        !run_as_postgres({"test", "-w", repository}).ok())
      out.add("postgres can't write to the repository. Run `chown postgres: {}`",
              shell_word(repository));
  }
  if (is_first_installation && bundle.members.empty()) check_users_store(out, bundle, file);
}

}  // namespace setup
