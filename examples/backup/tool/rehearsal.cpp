#include "backup/tool/rehearsal.hpp"

#include <fmt/format.h>

#include "backup/tool/cluster_keys.hpp"
#include "common/system/failure.hpp"
#include "control/administer/major_upgrade.hpp"

namespace backup {

using namespace common;

void rehearse_upgrade(const NodeBackups& node, const SecondCluster& second) {
  const auto copy = start_second_cluster(node, second);
  const auto file = copy.directory + "/node.yml";
  const pid_t command = start_process(
      {"spiloctl", "-c", file, "upgrade", "--to", std::to_string(copy.upgrade_to), "--force"});
  if (command < 0 || wait_for(command, std::chrono::hours(24 * 7)) != 0)
    fail(
        "the copy was not upgraded; the lines above say why. It stays for you to "
        "examine:\n{}",
        second_cluster_commands(node, copy));

  const auto record = spilo::upgrade::parse_record(read_cluster(file).upgrade);
  fmt::print(
      "Expect an outage of about {:.1f} s, plus the primary's last checkpoint and the time in "
      "which "
      "the replicas link their data.\nThe copy runs PostgreSQL {}.\n{}\n",
      std::chrono::duration<double>(spilo::control::outage_of(record)).count(),
      copy.upgrade_to,
      second_cluster_commands(node, copy));
}

}  // namespace backup
