#include "setup/reboot.hpp"

#include <algorithm>
#include <cstdio>
#include <cstdlib>

#include "setup/etcd_membership.hpp"
#include "setup/node_file.hpp"
#include "setup/node_tools.hpp"
#include "setup/record.hpp"
#include "setup/running_work.hpp"
#include "setup/services.hpp"

namespace setup {
namespace {

// A standby that is far behind would delay all commits as soon as the other one stops.
bool has_caught_up(const Value& row) {
  constexpr std::int64_t most_megabytes = 16;
  const auto lag = row.get_int("Receive Lag");
  return row.get_string("State") == "streaming" && lag && *lag <= most_megabytes;
}

Words node_troubles(const Record& record) {
  const auto file = node_path(record.name);
  std::string problem;
  const auto rows = listed_members(file, problem);
  if (!rows) return {"spiloctl can't list the members: " + problem};
  const auto config = json_of({"spiloctl", "-c", file, "show-config", "-f", "json"}, problem);
  if (!config.is_object()) return {"spiloctl can't read the configuration: " + problem};

  Words out;
  if (config.get_bool("pause")) out.emplace_back("the cluster is paused. Run `spiloctl resume`");
  const auto leader = running_leader(*rows);
  if (leader.empty()) out.emplace_back("no node leads");
  for (const auto& address : record.nodes) {
    const auto is_fit = [&](const Value& row) {
      return is_member_at(row, address) &&
             (row.get_string("Member") == leader || has_caught_up(row));
    };
    if (std::ranges::none_of(*rows, is_fit))
      out.push_back(fmt::format("the node at {} does not stream, or has not caught up", address));
  }
  return out;
}

// Machines that are told to reboot at the same time would all find the cluster healthy. So each
// member of etcd writes a key there, and the oldest key goes first. The lease removes the key of a
// command that was killed.
class RebootQueue {
 public:
  RebootQueue(const Record& record, bool joins)
      : bundle_{.machine = {record.name, record.address, false, true}, .members = record.members},
        etcd_(bundle_, credentials_in("", bundle_.machine)),
        joins_(joins && record.etcd) {}
  RebootQueue(const RebootQueue&) = delete;
  RebootQueue& operator=(const RebootQueue&) = delete;
  ~RebootQueue() {
    try {
      if (joins_) etcd_.etcdctl(bundle_.members, {"del", key()});
    } catch (const std::exception& error) {
      std::fputs(error.what(), stderr);
    }
  }

  const EtcdMembership& etcd() const { return etcd_; }

  // Takes or keeps a place. Returns why this machine must wait, or nothing if it is the first.
  Words troubles() const {
    if (!joins_) return {};
    const auto& own = bundle_.machine;
    const auto run = [&](const Words& arguments) {
      return etcd_.etcdctl({own.address}, arguments);
    };
    auto answer = run({"lease", "grant", "120"});
    const auto words = split(answer.last_line(), ' ');  // lease ID granted with TTL(120s)
    if (answer.ok() && words.size() > 1)
      answer = run({"put", "--lease=" + words[1], key(), own.name});
    if (answer.ok())
      answer =
          run({"get", "--prefix", prefix, "--sort-by=CREATE", "--limit=1", "--print-value-only"});

    if (!answer.ok()) return {"this machine's etcd can't tell whether another machine reboots"};
    if (answer.last_line() == own.name) return {};
    return {fmt::format("{} reboots first", answer.last_line())};
  }

 private:
  static constexpr const char* prefix = "spilo-setup/reboot/";
  std::string key() const { return prefix + bundle_.machine.name; }

  Bundle bundle_;
  EtcdMembership etcd_;
  bool joins_;
};

// The queue comes first: the machine before leaves it only after its services have stopped.
Words troubles_of(const Record& record, const RebootQueue& queue, const RebootOptions& options) {
  auto out = queue.troubles();
  if (!record.data_dir.empty())
    for (auto& trouble : node_troubles(record)) out.push_back(std::move(trouble));
  if (!record.data_dir.empty() && out.empty()) out = work_troubles(record.name, options);
  if (!record.etcd) return out;

  for (const auto& address : record.members)
    if (!queue.etcd().is_healthy(address))
      out.push_back(fmt::format("etcd at {} is not healthy", address));
  return out;
}

// The age of running work changes with each look.
std::string without_age(const std::string& trouble) {
  return trouble.substr(0, trouble.find('('));
}

void await_health(const Record& record, const RebootQueue& queue, const RebootOptions& options) {
  Words troubles;
  await(after(std::chrono::seconds(options.wait_seconds)), [&] {
    const auto before = std::exchange(troubles, troubles_of(record, queue, options));
    for (const auto& trouble : troubles)
      if (!std::ranges::contains(before, without_age(trouble), without_age))
        fmt::print("wait    {}\n", trouble);
    return troubles.empty();
  });

  Objections out;
  for (const auto& trouble : troubles) out.add("{}", trouble);
  out.fail_if_any("this machine was not rebooted");
}

// Returns a sentence about the work that the switchover has terminated. Empty: none.
std::string hand_over(const Record& record,
                      const RebootQueue& queue,
                      const RebootOptions& options) {
  const auto file = node_path(record.name);
  if (running_leader(file) != record.name) return {};

  fmt::print("switch  over from {}\n", record.name);
  Words command = {"spiloctl", "-c", file, "switchover", "--leader", record.name, "--force"};
  // This wait is for work that has only just begun. It must end before the place in the queue.
  command.push_back(options.terminate
                        ? "--terminate"
                        : fmt::format("--wait={}", std::min(options.wait_seconds, 60)));
  if (options.no_terminate) command.emplace_back("--no-terminate");
  auto terminated = terminated_by(record.name, [&] {
    const auto outcome = run_as_postgres(command);
    fmt::print("{}", outcome.output);
    if (!outcome.ok()) fail("this machine was not rebooted, because the switchover has failed");
  });
  await_health(record, queue, options);
  return terminated;
}

}  // namespace

void reboot_machine(const RebootOptions& options, bool dry_run) {
  require_root();
  use_plain_environment();
  ::setenv("SPILOCTL_REASON", "spilo-setup reboot", 1);
  const auto record = read_record("");
  if (!record || record->address.empty())
    fail("run this command on a database machine or an etcd machine of spilo-setup");
  if (record->nodes.empty())
    fail("an earlier spilo-setup has installed this machine. Install its bundle again first");

  std::optional<const RebootQueue> queue(std::in_place, *record, !dry_run);
  await_health(*record, *queue, options);
  if (dry_run)
    return fmt::print("The cluster can do without {}. Nothing was changed.\n", record->name);
  Words last_line;
  if (!record->data_dir.empty()) {
    if (auto terminated = hand_over(*record, *queue, options); !terminated.empty())
      last_line.push_back(std::move(terminated));
    if (const auto work = work_on(record->name); !work.empty())
      last_line.push_back(fmt::format("Terminated on the replica {}: {}.", record->name, work));
    record_event(node_path(record->name), "spilo-setup reboot " + record->name);
  }

  // When this command returns, the next machine must already see that this one is down.
  Words stop = {"stop"};
  stop.insert(stop.end(), record->units.begin(), record->units.end());
  fmt::print("stop    {}\n", fmt::join(record->units, " "));
  systemctl(stop);
  queue.reset();  // this can take longer than the delay below

  // The delay lets ssh deliver the exit status.
  const auto outcome = common::run(
      {"systemd-run", "--on-active=2", "--timer-property=AccuracySec=1", "systemctl", "reboot"},
      60s);
  if (!outcome.ok())
    fail("the services are stopped, but systemd-run has failed: {}. Run `reboot`", outcome.words());
  fmt::print("{} reboots in a few seconds.\n", record->name);
  if (!last_line.empty()) fmt::print("{}\n", fmt::join(last_line, " "));
}

}  // namespace setup
