#include "control/members/reinit.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <map>

#include "control/base/member_request.hpp"

namespace spilo::control {

using namespace std::chrono_literals;

namespace {

// The most recent copy that an operator requested: its number, and why it failed. The reason is
// empty if the copy has not failed.
std::pair<std::int64_t, std::string> last_copy(const json::Value& status) {
  const auto* own = status.find("spilo");
  const auto* copy = own != nullptr ? own->find("reinitialize") : nullptr;
  if (copy == nullptr) return {};
  return {copy->get_int("id").value_or(0), copy->get_string("problem")};
}

}  // namespace

Awaited before_copy(Cluster& cluster, const Member& member) {
  const auto status = status_of(cluster, member);
  return {member, status.get_string("postmaster_start_time"), last_copy(status).first};
}

std::optional<Report> order_copy(Cluster& cluster, const Member& member, const CopyOrder& order) {
  const auto send = [&](bool force) {
    auto body = json::Value::object();
    body.set("force", force).set("from_leader", order.from_leader);
    return ask_member(cluster, member, "POST", "/reinitialize", body, 15s);
  };
  auto answer = send(order.force);
  const bool busy = answer.has_value() && answer->code == ReplyCode::busy;
  if (busy && !order.force && order.insists && order.insists(brief(*answer))) answer = send(true);

  if (answer.has_error()) return unanswered("reinitialize", member, answer.error());
  if (!answer->ok()) return declined(cluster.caller(), "reinitialize", member, *answer);
  return std::nullopt;
}

void await_reinit(Cluster& cluster,
                  std::vector<Awaited> waiting,
                  Duration limit,
                  const CopyListener& listener) {
  auto& caller = cluster.caller();
  const TimePoint until = caller.in(limit);
  std::map<std::string, std::string> told;
  while (!waiting.empty() && caller.clock().now() < until) {
    const auto now = caller.wait(cluster.read(caller.in(2s)));
    for (auto it = waiting.begin(); it != waiting.end();) {
      const auto status = status_of(cluster, it->member);
      const auto name = it->member.name.str();
      const auto started = status.get_string("postmaster_start_time");
      const auto [copy, problem] = last_copy(status);
      if (copy != it->copy && !problem.empty()) {
        listener.outcome(
            {Exit::failed, fmt::format("Failed: reinitialize for member {}: {}", name, problem)});
        it = waiting.erase(it);
        continue;
      }
      const auto state = status.get_string("state");
      it->copies = it->copies || state == "creating replica";
      const bool is_new = it->copies || (!started.empty() && started != it->started);
      const bool copied =
          caller.compat() ? !state.empty() && state != "creating replica" : state == "running";
      const auto* own = status.find("spilo");
      if (copied && is_new) {
        // An agent reports each copy that has ended, until it restarts. Patroni reports none.
        if (own == nullptr || caller.compat() || (copy != 0 && copy != it->copy)) {
          listener.outcome({Exit::done, "Reinitialize is completed on: " + name});
        } else {
          listener.outcome(
              {Exit::unknown,
               fmt::format("{} runs again, but may still have its old data: its agent reports no "
                           "new copy, as "
                           "after a restart during the copy. Read its log, or repeat this command.",
                           name)});
        }
        it = waiting.erase(it);
        continue;
      }
      auto task = own ? own->get_string("task") : std::string();
      if (status.is_null() && now.has_value() && now->view.member(it->member.name) == nullptr)
        task = "its agent has left the cluster. Read its log, and start it again";
      if (!task.empty() && told[name] != task) listener.progress(name, told[name] = task);
      ++it;
    }
    if (waiting.empty()) break;
    const auto seen = now.has_value() ? now->view.index : dcs::Index{};
    if (now.has_error() || seen == dcs::Index{}) {
      caller.run_until([] { return false; }, std::min(until, caller.in(1s)));
      continue;
    }
    // The progress of a copy is not in the store, so also ask the members once a second.
    caller.wait(cluster.changed(seen, std::min(until, caller.in(1s)))).value();
  }
  if (waiting.empty()) return;

  std::vector<Member> left;
  for (const auto& one : waiting) left.push_back(one.member);
  listener.outcome(
      {Exit::unknown,
       fmt::format("Not yet completed on: {}. It goes on; `spiloctl list` shows when it is done.",
                   names_of(left))});
}

std::string last_copy_warning(const ClusterView& view, const std::vector<Member>& copied) {
  const auto keeps_data = [&](const Member& member) {
    return !is_leader(member, view) && member.state == "running" &&
           std::ranges::none_of(copied, [&](const Member& one) { return one.name == member.name; });
  };
  if (!view.leader || std::ranges::any_of(view.members, keeps_data)) return {};
  return fmt::format(
      "Until this copy is complete, only {0} has the data: no member can take over if {0} fails.",
      view.leader->holder.str());
}

}  // namespace spilo::control
