#include "cli/member_word.hpp"

#include <fmt/format.h>

#include <memory>
#include <vector>

namespace spilo::cli {

using namespace std::chrono_literals;

namespace {

Async<Answer> ask_status(Cluster& cluster, const Member& member, TimePoint deadline) {
  return cluster.call(member.api_url, "GET", "/patroni", "", deadline);
}

Word word_in(const Result<Answer>& answer, const Member& member) {
  if (answer.has_error())
    return {"", fmt::format("{} does not answer: {}", member.name.str(), answer.error().text())};
  const auto status = json::parse(answer->body);
  const auto text = [&status](const char* path) {
    const auto* found = status.has_value() ? status->find_path(path) : nullptr;
    return found != nullptr ? found->scalar_text() : std::string();
  };
  const auto summary = text("spilo.summary");
  return {text("spilo.rule"),
          summary.empty() ? "" : fmt::format("{} says: {}", member.name.str(), summary)};
}

}  // namespace

Word word_of(Cluster& cluster, const Member& member) {
  auto& app = cluster.app();
  return word_in(app.wait(ask_status(cluster, member, app.in(3s))), member);
}

std::string leader_without_lock(Cluster& cluster, const ClusterView& view) {
  if (view.leader) return {};
  auto& app = cluster.app();
  // A failover waits for the result, so ask all members at once and wait only briefly.
  const auto deadline = app.in(1s);
  std::vector<std::unique_ptr<Pending<Answer>>> answers;
  for (const auto& member : view.members)
    answers.push_back(app.start(ask_status(cluster, member, deadline)));
  std::string of_replica;
  for (std::size_t i = 0; i < answers.size(); ++i) {
    const auto word = word_in(answers[i]->get(), view.members[i]);
    // The primary's own agent knows why it lacks the lock. A replica would advise to start that agent.
    if (word.rule == "adopt-primary") return word.summary;
    if (word.primary_lives() && of_replica.empty()) of_replica = word.summary;
  }
  return of_replica;
}

}  // namespace spilo::cli
