#include "setup/etcd_founding.hpp"

#include <filesystem>

#include "config/sample.hpp"
#include "setup/etcd_files.hpp"
#include "setup/services.hpp"

namespace setup {
namespace {

// These settings would split etcd at any later start, so they are in /run, and only for one start.
constexpr const char* founding_variables = "/run/spilo-etcd-recovery.env";
constexpr const char* founding_drop_in = "/run/systemd/system/spilo-etcd.service.d/recovery.conf";

// With its data, the member records the removal of all others. If one of them comes back, it learns
// of its removal from this member, and stops. So two of them can't form the former majority again.
std::string variables_for(const Machine& machine) {
  if (has_etcd_data()) return "ETCD_FORCE_NEW_CLUSTER=true\n";

  // The token gives the new etcd another cluster ID, so it ignores the former members.
  return fmt::format(
      "ETCD_INITIAL_CLUSTER_STATE=new\nETCD_INITIAL_CLUSTER={}={}\nETCD_INITIAL_CLUSTER_TOKEN={}\n",
      machine.name,
      peer_url(machine.address),
      spilo::config::random_password());
}

}  // namespace

void forget_founding() {
  std::filesystem::remove(founding_variables);
  std::filesystem::remove(founding_drop_in);
}

void found_etcd(const Machine& machine, const EtcdMembership& etcd) {
  systemctl({"daemon-reload"});
  systemctl({"disable", "--now", etcd_unit});
  write_join_file({machine.name + '=' + peer_url(machine.address)});
  put_file("", {founding_variables, variables_for(machine)});
  put_file("",
           {founding_drop_in,
            fmt::format("[Service]\nEnvironmentFile=-{}\n", founding_variables),
            "root",
            0644});
  systemctl({"daemon-reload"});
  systemctl({"start", etcd_unit});
  const bool works = await(after(90s), [&] { return etcd.is_healthy_here(); });

  forget_founding();
  systemctl({"daemon-reload"});
  if (!works)
    fail(
        "etcd does not work, and `journalctl -u {0}` tells why. If its data are damaged, run "
        "`systemctl stop {0}`, and move {1} away: the database does not need them. Then repeat the "
        "command",
        etcd_unit,
        etcd_data);
  systemctl({"enable", etcd_unit});
}

}  // namespace setup
