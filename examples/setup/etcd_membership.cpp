#include "setup/etcd_membership.hpp"

#include <algorithm>
#include <sstream>

#include "setup/etcd_files.hpp"
#include "setup/node_file.hpp"

namespace setup {
namespace {

// Agents accept a changed etcd only if they have seen each step: see reference/stores.md.
constexpr auto between_removals = 15s;

Words fields_of(const std::string& line) {
  Words out;
  std::istringstream fields(line);
  for (std::string field; std::getline(fields >> std::ws, field, ',');) out.push_back(field);
  return out;
}

}  // namespace

EtcdMembership::EtcdMembership(const Bundle& bundle, const std::string& directory)
    : bundle_(bundle),
      ca_(directory + (bundle.machine.etcd ? etcd_ca : node_ca)),
      certificate_(directory + (bundle.machine.etcd ? etcd_certificate : node_certificate)) {}

void EtcdMembership::plan(Objections& objections) {
  const auto& own = bundle_.machine;
  if (!own.etcd) return;
  const bool is_empty = !has_entries(std::string(etcd_data) + "/member/wal");
  if (!is_empty && !own.joins && bundle_.retired.empty()) return;

  joins_ = is_empty && own.joins;
  std::string problem;
  const auto members = list(problem);
  founds_ = is_empty && !own.joins && !members;
  if (!is_empty && members &&
      std::ranges::count(*members, peer_url(own.address), &Member::peer_url) == 0)
    objections.add(
        "etcd has removed this machine's member. Run `systemctl stop {}`, move {} away, and repeat "
        "the command",
        etcd_unit,
        etcd_data);
  if (joins_ && !members)
    objections.add(
        "{} must join the running etcd, but {}. Start a majority of its members, and open the "
        "ports {} and {} for this machine",
        own.name,
        problem,
        etcd_client_port,
        etcd_peer_port);

  for (const auto& member : members.value_or(Members{})) {
    // A member that has lost its data has forgotten its votes, so it must get a new ID.
    const bool is_lost = is_empty && member.has_run && member.peer_url == peer_url(own.address);
    if (is_lost && !own.joins)
      objections.add(
          "the etcd member {0} has run before, but this machine lacks its data. If the machine "
          "is new, run `spilo-setup replace DIRECTORY {0}`, and install the new bundle",
          own.name);

    const auto retired = std::ranges::find(bundle_.retired, member.peer_url, peer_url);
    const bool is_retired = retired != bundle_.retired.end();
    if (is_retired && accepts_connections(*retired, etcd_peer_port))
      objections.add("the former machine at {} still runs etcd. Switch it off for good", *retired);
    if (is_lost || is_retired) removals_.push_back(member);
  }
}

void EtcdMembership::print_plan() const {
  for (const auto& member : removals_)
    fmt::print("remove  the former etcd member at {}\n", member.peer_url);
  // An empty machine can't tell a first installation from a lost cluster.
  if (founds_)
    fmt::print("create  a new etcd. If this cluster has run before, use `spilo-setup replace`\n");
  if (joins_) fmt::print("add     {} to etcd\n", bundle_.machine.name);
}

void EtcdMembership::apply() const {
  for (const auto& member : removals_) {
    if (&member != &removals_.front()) await(after(between_removals), [] { return false; });
    change({"member", "remove", member.id}, [&](const Members& members) {
      return std::ranges::count(members, member.id, &Member::id) == 0;
    });
  }
  if (joins_) join();
}

void EtcdMembership::join() const {
  const auto& own = bundle_.machine;
  const auto url = peer_url(own.address);
  Members joined;
  change({"member", "add", own.name, "--peer-urls=" + url}, [&](const Members& members) {
    joined = members;
    return std::ranges::count(members, url, &Member::peer_url) > 0;
  });

  Words entries;
  for (const auto& member : joined) {
    const auto name = member.name.empty() ? member.id : member.name;
    entries.push_back((member.peer_url == url ? own.name : name) + '=' + member.peer_url);
  }
  const auto text = fmt::format("ETCD_INITIAL_CLUSTER={}\n", fmt::join(entries, ","));
  put_file("", {etcd_join_file, text, "root", 0644});
}

// etcd refuses a change until its members have been connected for some seconds. The answer to a
// change can also be lost, so only the list decides.
void EtcdMembership::change(const Words& arguments,
                            const std::function<bool(const Members&)>& is_done) const {
  std::string problem;
  const auto attempt = [&] {
    const auto members = list(problem);
    if (!members) return false;
    if (is_done(*members)) return true;
    problem = etcdctl(running_others(), arguments).last_line();
    return false;
  };
  if (!await(after(60s), attempt))
    fail("`etcdctl {}` failed: {}. Start the other members of etcd, and repeat the command",
         fmt::join(arguments, " "),
         problem);
}

bool EtcdMembership::has_majority() const {
  return 2 * (running_others().size() + (bundle_.machine.etcd ? 1 : 0)) > bundle_.members.size();
}

bool EtcdMembership::is_healthy_here() const {
  return etcdctl({bundle_.machine.address}, {"endpoint", "health"}).ok();
}

Words EtcdMembership::running_others() const {
  auto out = bundle_.members;
  std::erase_if(out, [&](const std::string& address) {
    return address == bundle_.machine.address || !accepts_connections(address, etcd_client_port);
  });
  return out;
}

appliance::Outcome EtcdMembership::etcdctl(const Words& addresses, const Words& arguments) const {
  Words urls;
  for (const auto& address : addresses) urls.push_back(client_url(address));
  // Without an endpoint, etcdctl would use another etcd on this machine.
  if (urls.empty()) return {.output = "no other member can be reached"};

  Words command = {"etcdctl",
                   fmt::format("--endpoints={}", fmt::join(urls, ",")),
                   "--cacert=" + ca_,
                   "--cert=" + certificate_,
                   "--key=" + certificate_};
  command.insert(command.end(), arguments.begin(), arguments.end());
  return appliance::run(command, 30s);
}

std::optional<EtcdMembership::Members> EtcdMembership::list(std::string& problem) const {
  const auto outcome = etcdctl(running_others(), {"member", "list"});
  if (!outcome.ok()) {
    problem = fmt::format("it does not list its members ({})", outcome.last_line());
    return {};
  }

  // The fields are ID, status, name, peer URL, client URL and the learner flag.
  Members out;
  std::istringstream lines(outcome.output);
  for (std::string line; std::getline(lines, line);)
    if (const auto fields = fields_of(line); fields.size() >= 5 && fields[3].starts_with("https:"))
      out.push_back({fields[0], fields[2], fields[3], !fields[4].empty()});
  return out;
}

}  // namespace setup
