#include "control/base/member_word.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <memory>
#include <vector>

namespace spilo::control {

using namespace std::chrono_literals;

namespace {

Word word_in(const Result<Answer>& answer, const Member& member) {
  if (answer.has_error())
    return {"", fmt::format("{} does not answer: {}", member.name.str(), answer.error().text())};
  const auto status = status_in(answer);
  const auto text = [&status](const char* path) {
    const auto* found = status.find_path(path);
    return found != nullptr ? found->scalar_text() : std::string();
  };
  const auto summary = text("spilo.summary");
  return {text("spilo.rule"),
          summary.empty() ? "" : fmt::format("{} says: {}", member.name.str(), summary)};
}

}  // namespace

std::vector<Result<Answer>> ask_all(Cluster& cluster,
                                    const std::vector<Member>& members,
                                    const std::string& path,
                                    Duration limit) {
  auto& caller = cluster.caller();
  std::vector<std::unique_ptr<Pending<Answer>>> calls;
  for (const auto& member : members)
    calls.push_back(caller.start(cluster.call(member.api_url, "GET", path, "", caller.in(limit))));
  std::vector<Result<Answer>> out;
  for (const auto& call : calls) out.push_back(call->get());
  return out;
}

std::map<NodeName, json::Value> ask_current_agents(Cluster& cluster,
                                                   std::vector<Member> members,
                                                   const std::string& path,
                                                   Duration limit) {
  // Only a member's key tells its kind. Other agents take the path for a health check.
  if (cluster.has_store())
    std::erase_if(members,
                  [](const Member& member) { return !member.knows(Feature::own_rest_paths); });
  const auto answers = ask_all(cluster, members, path, limit);

  std::map<NodeName, json::Value> out;
  for (std::size_t i = 0; i < members.size(); ++i)
    if (auto body = status_in(answers[i]); body.is_object() && body.find("state") == nullptr)
      out[members[i].name] = std::move(body);
  return out;
}

json::Value status_in(const Result<Answer>& answer) {
  auto status = json::parse(answer.has_value() ? answer->body : std::string());
  return status.has_value() && status->is_object() ? std::move(*status) : json::Value();
}

Word word_of(Cluster& cluster, const Member& member) {
  return word_in(ask_all(cluster, {member}, "/patroni", 3s).front(), member);
}

std::string progress_of_creation(Cluster& cluster, const ClusterView& view) {
  // A store that was emptied lacks `initialize`, too. But then members have data.
  const auto lacks_data = [](const Member& member) { return member.role == "uninitialized"; };
  const bool claimed = view.initialize && view.initialize->empty();
  const bool unclaimed = !view.initialize && std::ranges::all_of(view.members, lacks_data);
  if (view.leader || view.members.empty() || !(claimed || unclaimed)) return {};
  std::string out = claimed ? "The cluster is being created. It gets its leader when this is done."
                            : "The cluster has not been created yet.";
  const auto answers = ask_all(cluster, view.members, "/patroni", 1s);
  for (std::size_t i = 0; i < answers.size(); ++i)
    if (const auto word = word_in(answers[i], view.members[i]); !word.summary.empty())
      out += "\n " + word.summary;
  return out;
}

std::string leader_without_lock(Cluster& cluster, const ClusterView& view) {
  if (view.leader) return {};
  // A failover waits for the result, so wait only briefly.
  const auto answers = ask_all(cluster, view.members, "/patroni", 1s);
  std::string of_replica;
  for (std::size_t i = 0; i < answers.size(); ++i) {
    const auto word = word_in(answers[i], view.members[i]);
    // The primary's own agent knows why it lacks the lock. A replica would advise to start that agent.
    if (word.rule == "adopt-primary") return word.summary;
    if (word.primary_lives() && of_replica.empty()) of_replica = word.summary;
  }
  return of_replica;
}

}  // namespace spilo::control
