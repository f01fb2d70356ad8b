#include "setup/etcd_membership.hpp"

#include <algorithm>

#include "setup/etcd_files.hpp"
#include "setup/etcd_founding.hpp"
#include "setup/services.hpp"

namespace setup {
namespace {

// Agents accept a changed etcd only if they have seen each step: see reference/stores.md.
constexpr auto between_removals = 15s;

constexpr const char* advice_without_majority =
    "If a majority of the machines is lost, run `spilo-setup recover` on a surviving one";

using Member = EtcdMembership::Member;

const Member* member_at(const EtcdMembership::Members& members, const std::string& address) {
  const auto found = std::ranges::find(members, peer_url(address), &Member::peer_url);
  return found == members.end() ? nullptr : &*found;
}

}  // namespace

EtcdMembership::EtcdMembership(const Bundle& bundle, Credentials credentials)
    : bundle_(bundle), credentials_(std::move(credentials)) {}

void EtcdMembership::plan(Objections& objections, bool has_new_cas) {
  const auto& own = bundle_.machine;
  if (!own.etcd) return;

  std::string problem;
  const auto found = discover(problem);
  const auto members = found.value_or(Members{});
  is_known_ = found.has_value();
  for (const auto& address : bundle_.members)
    if (const auto* member = member_at(members, address);
        member != nullptr && !member->is_learner && address != own.address)
      voters_.push_back(address);

  // A recovered etcd lacks the former members, so even a machine of `create` may have to join.
  const auto* listed = member_at(members, own.address);
  const bool lacks_vote = found && (listed == nullptr || listed->is_learner);
  const bool is_empty = !has_etcd_data();
  joins_ = is_empty && (own.joins || lacks_vote);
  founds_ = is_empty && !own.joins && !found;
  promotes_ = joins_ || lacks_vote;
  restarts_ = has_new_cas && unit_runs(etcd_unit);

  if (!is_empty && found && listed == nullptr)
    objections.add(
        "etcd has removed this machine's member. Run `systemctl stop {}`, move {} away, and repeat "
        "the command",
        fmt::join(bundle_.units, " "),
        etcd_data);
  if (joins_ && !found)
    objections.add(
        "{} must join the running etcd, but {}. Start a majority of its members, and open the "
        "ports {} and {} for this machine. {}",
        own.name,
        problem,
        etcd_client_port,
        etcd_peer_port,
        advice_without_majority);
  plan_removals(objections, members, is_empty);
  if (restarts_) check_restart(objections);
}

void EtcdMembership::plan_removals(Objections& objections, const Members& members, bool is_empty) {
  const auto& own = bundle_.machine;
  for (const auto& member : members) {
    // A member that has lost its data has forgotten its votes, so it must get a new ID.
    const bool is_lost = is_empty && member.has_run && member.peer_url == peer_url(own.address);
    if (is_lost && !own.joins)
      objections.add(
          "the etcd member {0} has run before, but this machine lacks its data. If the machine "
          "is new, run `spilo-setup replace DIRECTORY {0}`, and install the new bundle. {1}",
          own.name,
          advice_without_majority);

    const auto retired = std::ranges::find(bundle_.retired, member.peer_url, peer_url);
    const bool is_retired = retired != bundle_.retired.end();
    if (is_retired && accepts_connections(*retired, etcd_peer_port))
      objections.add("the former machine at {} still runs etcd. Switch it off for good", *retired);
    if (is_lost || is_retired) removals_.push_back(member);
  }
}

// With fewer than three members, no restart keeps a majority. Failsafe mode covers these seconds.
void EtcdMembership::check_restart(Objections& objections) const {
  auto failed = voters_;
  std::erase_if(failed, [&](const std::string& address) { return is_healthy(address); });
  const auto all = voters_.size() + 1;
  if (all >= 3 && 2 * (voters_.size() - failed.size()) <= all && is_healthy_here())
    objections.add(
        "etcd must restart here to read its CAs, but would then lack a majority. First start its "
        "member at {}, or replace that machine",
        fmt::join(failed, ", "));
}

void EtcdMembership::print_plan() const {
  const auto& name = bundle_.machine.name;
  for (const auto& member : removals_)
    fmt::print("remove  the former etcd member at {}\n", member.peer_url);
  // An empty machine can't tell a first installation from a lost cluster.
  if (founds_)
    fmt::print("create  a new etcd. If this cluster has run before, use `spilo-setup replace`\n");
  if (restarts_) fmt::print("restart {}, which reads its CAs only at its start\n", etcd_unit);
  if (joins_) fmt::print("add     {} to etcd, as a learner\n", name);
  if (promotes_) fmt::print("promote {} to a voter of etcd, once it has caught up\n", name);
}

void EtcdMembership::prepare() const {
  for (const auto& member : removals_) {
    if (&member != &removals_.front()) await(after(between_removals), [] { return false; });
    change({"member", "remove", member.id}, [&](const Members& members) {
      return !std::ranges::contains(members, member.id, &Member::id);
    });
  }
  if (joins_) join();
  if (restarts_) systemctl({"restart", etcd_unit});
}

void EtcdMembership::complete() const {
  if (promotes_) promote();
}

// A learner has no vote, so a member that never starts does not weaken the majority.
void EtcdMembership::join() const {
  const auto& own = bundle_.machine;
  const auto url = peer_url(own.address);
  Members joined;
  change({"member", "add", own.name, "--learner", "--peer-urls=" + url},
         [&](const Members& members) {
           joined = members;
           return member_at(members, own.address) != nullptr;
         });

  Words entries;
  for (const auto& member : joined) {
    const auto name = member.name.empty() ? member.id : member.name;
    entries.push_back((member.peer_url == url ? own.name : name) + '=' + member.peer_url);
  }
  write_join_file(entries);
  forget_founding();
}

// etcd refuses the promotion until the learner has caught up.
void EtcdMembership::promote() const {
  const auto& own = bundle_.machine;
  std::string problem;
  const auto attempt = [&] {
    const auto members = list(voters_, problem).value_or(Members{});
    const auto* member = member_at(members, own.address);
    if (member == nullptr) return false;
    if (!member->is_learner) return true;
    problem = member->has_run ? etcdctl(voters_, {"member", "promote", member->id}).last_line()
                              : "it has not started";
    return false;
  };
  if (!await(after(60s), attempt))
    fail(
        "{} is only a learner of etcd, without a vote: {}. `journalctl -u {}` tells why. Correct "
        "that, and repeat the command",
        own.name,
        problem,
        etcd_unit);
}

// etcd refuses a change until its members have been connected for some seconds. The answer to a
// change can also be lost, so only the list decides.
void EtcdMembership::change(const Words& arguments,
                            const std::function<bool(const Members&)>& is_done) const {
  auto addresses = voters_;
  if (addresses.empty()) addresses = {bundle_.machine.address};
  std::string problem;
  const auto attempt = [&] {
    const auto members = list(addresses, problem);
    if (!members) return false;
    if (is_done(*members)) return true;
    problem = etcdctl(addresses, arguments).last_line();
    return false;
  };
  if (!await(after(60s), attempt))
    fail("`etcdctl {}` failed: {}. Start the other members of etcd, and repeat the command",
         fmt::join(arguments, " "),
         problem);
}

bool EtcdMembership::has_majority() const {
  auto others = running();
  std::erase(others, bundle_.machine.address);
  // After a recovery, etcd has fewer members than the bundle.
  const auto all = is_known_ ? voters_.size() + 1 : bundle_.members.size();
  return 2 * (others.size() + (bundle_.machine.etcd ? 1 : 0)) > all;
}

bool EtcdMembership::works() const {
  return std::ranges::any_of(running(),
                             [&](const std::string& address) { return is_healthy(address); });
}

bool EtcdMembership::is_healthy(const std::string& address) const {
  return etcdctl({address}, {"endpoint", "health"}).ok();
}

Words EtcdMembership::running() const {
  auto out = bundle_.members;
  std::erase_if(out, [](const std::string& address) {
    return !accepts_connections(address, etcd_client_port);
  });
  return out;
}

// The lists differ if lost machines have come back after a recovery. A working etcd counts first.
// If the former etcd works, too, it still lists machines that have left it, so it is the larger one.
std::optional<EtcdMembership::Members> EtcdMembership::discover(std::string& problem) const {
  problem = "no member can be reached";
  std::vector<std::pair<std::string, Members>> lists;
  for (const auto& address : running())
    if (auto members = list({address}, problem)) lists.emplace_back(address, std::move(*members));
  if (lists.empty()) return {};

  const auto is_like_first = [&](const auto& one) { return one.second == lists.front().second; };
  if (std::ranges::all_of(lists, is_like_first)) return lists.front().second;
  std::ranges::stable_sort(lists, {}, [](const auto& one) { return one.second.size(); });
  const auto working =
      std::ranges::find_if(lists, [&](const auto& one) { return is_healthy(one.first); });
  return (working != lists.end() ? *working : lists.front()).second;
}

common::Outcome EtcdMembership::etcdctl(const Words& addresses, const Words& arguments) const {
  Words urls;
  for (const auto& address : addresses) urls.push_back(client_url(address));
  // Without an endpoint, etcdctl would use another etcd on this machine.
  if (urls.empty()) return {.output = "no other member can be reached"};

  Words command = {"etcdctl",
                   fmt::format("--endpoints={}", fmt::join(urls, ",")),
                   "--cacert=" + credentials_.ca,
                   "--cert=" + credentials_.certificate,
                   "--key=" + credentials_.certificate};
  command.insert(command.end(), arguments.begin(), arguments.end());
  return common::run(command, 30s);
}

std::optional<EtcdMembership::Members> EtcdMembership::list(const Words& addresses,
                                                            std::string& problem) const {
  const auto outcome = etcdctl(addresses, {"member", "list"});
  if (!outcome.ok()) {
    problem = fmt::format("it does not list its members ({})", outcome.last_line());
    return {};
  }

  // The fields are ID, status, name, peer URL, client URL and the learner flag.
  Members out;
  for (const auto& line : split(outcome.output, '\n'))
    if (const auto fields = split(line, ','); fields.size() >= 6 && fields[3].starts_with("https:"))
      out.push_back({fields[0], fields[2], fields[3], !fields[4].empty(), fields[5] == "true"});
  return out;
}

}  // namespace setup
