// Tests that the metrics behind the alerts follow the facts of a node.
#include <doctest/doctest.h>

#include "rest/status_json.hpp"

namespace spilo::rest {
namespace {

struct Replica {
  Replica() {
    status.identity.node = NodeName("n2");
    status.state = "running";
    status.store_answers = true;
    auto& view = status.cluster.emplace();
    view.config.emplace();
    view.leader.emplace().holder = NodeName("n1");
    view.members.emplace_back().name = status.identity.node;
    view.status.optime = Lsn{5000};
    auto& node = status.node.emplace();
    node.process = NodeView::Process::running;
    node.role = NodeView::Role::replica;
    node.server_version = 150004;
    node.replayed = Lsn{4000};
  }
  std::string metric(const std::string& name) const {
    const auto text = metrics_text(status, Instant());
    const auto line = text.find("\nspilo_" + name + "{");
    if (line == std::string::npos) return "absent";
    const auto value = text.find("} ", line) + 2;
    return text.substr(value, text.find('\n', value) - value);
  }
  PublicStatus status;
};

TEST_CASE_FIXTURE(Replica, "metrics: each problem sets its own metric") {
  const auto problems = [this] {
    return metric("needs_operator") + metric("store_problem") + metric("guard_problem") +
           metric("certificate_problem") + metric("disk_low");
  };
  CHECK(problems() == "00000");
  status.needs_operator = true;
  CHECK(problems() == "10000");
  status.store_answers = false;
  CHECK(problems() == "11000");
  status.watchdog_failed = true;
  CHECK(problems() == "11100");
  status.identity.certificate_problem = "it expires";
  CHECK(problems() == "11110");
  status.node->disk_low = true;
  CHECK(problems() == "11111");
}

TEST_CASE_FIXTURE(Replica, "metrics: a failing archive is shown without backup_status") {
  CHECK(metric("archive_problem") == "0");
  status.node->archive_problem = "WAL archiving fails";
  CHECK(metric("archive_problem") == "1");
}

TEST_CASE_FIXTURE(Replica, "metrics: lag and free space are left out while they are unknown") {
  CHECK(metric("replay_lag_bytes") == "1000");
  CHECK(metric("wal_disk_free_bytes") == "absent");
  status.node->process = NodeView::Process::stopped;
  status.node->wal_room = 4096;
  CHECK(metric("replay_lag_bytes") == "absent");
  CHECK(metric("wal_disk_free_bytes") == "4096");
}

TEST_CASE_FIXTURE(Replica, "metrics: a replica tells whether it could be elected") {
  CHECK(metric("failover_candidate") == "1");
  SUBCASE("lag") {
    status.cluster->status.optime = Lsn{1 << 30};
  }
  SUBCASE("pause") {
    status.cluster->config->pause = true;
  }
  CHECK(metric("failover_candidate") == "0");
}

}  // namespace
}  // namespace spilo::rest
