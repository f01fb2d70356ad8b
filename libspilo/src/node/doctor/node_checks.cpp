// The checks of a node's file, its machine and its store.
#include <fmt/format.h>

#include <algorithm>
#include <boost/asio/ip/address.hpp>

#include "config/example_passwords.hpp"
#include "config/node_options.hpp"
#include "doctor/checks.hpp"
#include "model/codec.hpp"

namespace spilo::doctor {
namespace {

bool needs_dns(const std::string& host) {
  boost::system::error_code is_name;
  boost::asio::ip::make_address(host, is_name);
  return is_name && !host.empty() && host != "*" && !is_local_host(host);
}

}  // namespace

void check_file(Findings& out, const config::Config& file) {
  const auto& api = file.restapi;
  if ((!api.allowlist.empty() || api.allowlist_include_members) && api.username.empty() &&
      api.verify_client == config::VerifyClient::none)
    out.add(check::rest_authentication,
            "The REST interface has an allowlist, but requires no login. Each user of a listed "
            "machine can run commands as postgres.",
            "Set restapi.authentication in each node's file.");
  if (!api.tls() && !is_local_host(api.listen.host))
    out.add(check::rest_tls,
            "The REST interface has no TLS, so changes of the configuration cross the network "
            "unencrypted. So does the password that curl or patronictl sends.",
            "Set restapi.certfile and restapi.keyfile.");

  for (const auto& path : config::example_passwords_in(file.document))
    out.add(check::example_password,
            path + " is the publicly known password of an example.",
            "Replace it in each node's file. Change a role's password in PostgreSQL first.");

  if (const auto own = codec::parse_conn_url(file.node->identity.conn_url);
      own && needs_dns(own->host))
    out.add(check::host_name,
            "A failure of DNS would hide this server from the other members.",
            "Write an IP address into postgresql.connect_address.");
  if (needs_dns(api.listen.host))
    out.add(check::host_name,
            "A failure of DNS would block the start of this agent.",
            "Write an IP address into restapi.listen.");

  if (!file.guard && file.watchdog.mode != config::WatchdogOptions::Mode::required)
    out.add(check::guard_off,
            "The guard is off, so a primary whose agent fails can cause a split brain.",
            "Remove `guard` from the node's file, or set watchdog.mode to required.");
}

void check_machine(Findings& out, const config::Config& file, const MachineFacts& machine) {
  if (file.guard && !machine.real_time)
    out.add(check::guard_priority,
            "The guard has no real-time priority, so it can be late on an overloaded machine.",
            "Set LimitRTPRIO=1 in the systemd unit, or `--ulimit rtprio=1` for a container.");
  if (!machine.tools_problem.empty())
    out.add(
        check::system_tools, "The agent lacks tools of the system.", machine.tools_problem + ".");
  for (const auto& [volume, percent] : machine.percent_used)
    if (percent >= 90)
      out.add(check::disk_space,
              fmt::format("The disk at {} is {} % full. PostgreSQL stops if it can't write WAL.",
                          volume,
                          percent),
              "Enlarge the disk, or free some space. Never delete files in pg_wal.");

  if (!machine.has_systemd)
    return out.skip(check::machine,
                    "The agent runs in a container, or on a machine without systemd.",
                    "Check the host by hand: other PostgreSQL services, chrony and /etc/fstab.");

  for (const auto& unit : machine.postgres_units)
    out.add(check::distribution_service,
            unit + " is enabled. After a boot it can start an old primary without an agent.",
            fmt::format("Run `systemctl disable {}`.", unit));
  for (const auto& mount : machine.unlisted_mounts)
    out.add(check::fstab,
            fmt::format("While {} is not mounted, the agent would take its data for lost.", mount),
            "List this volume in /etc/fstab.");
  if (machine.selinux_enforces)
    out.add(check::selinux,
            "SELinux is in enforcing mode. libspilo has no policy, and is untested in this mode.",
            "Try a switchover and a restore, and look for denials with `ausearch -m avc`.");

  const auto limit_slew =
      fmt::format("End {} with `maxslewrate 2500`, and restart chrony.", machine.chrony_file);
  if (machine.slew_ppm > 2500.0)
    out.add(check::clock_slew,
            "chrony may slow the clock down so much that a lease lasts too long.",
            limit_slew);
  if (!machine.slew_ppm && !machine.chrony_file.empty())
    out.skip(check::clock_slew, "The agent can't read the files of chrony.", limit_slew);
}

void check_store_servers(Findings& out, const std::vector<StoreServer>& servers) {
  if (servers.empty()) return;

  const auto voters = std::ranges::max(servers, {}, &StoreServer::voters).voters;
  if (!voters)
    out.skip(check::store_members, "The store does not list its members.", "Check this by hand.");
  else if (*voters < 3)
    out.add(check::store_members,
            "The store has fewer than three members, so it stops when one of them reboots.",
            "Run three members or more.");

  const auto open = std::ranges::max(servers, {}, &StoreServer::open).open;
  if (!open)
    out.skip(check::store_open, "The store does not answer.", "Check this by hand.");
  else if (*open)
    add_open_store(out, "Let the store require client certificates, accounts or tokens.");

  if (std::ranges::any_of(servers, [](const StoreServer& one) {
        return one.url.starts_with("http:") && !is_local_host(rest::host_of(one.url));
      }))
    out.add(check::store_tls,
            "The connections to the store have no TLS.",
            "Give the store a certificate, and use https in the node's file.");
}

}  // namespace spilo::doctor
