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

// A restored backup first replays its own WAL, which proves nothing about the WAL after it.
constexpr Duration own_wal_time = 3s;
// With a restore_command, the agent looks for the reason of a missing stream only after a minute.
constexpr Duration stream_patience = 90s;

// Whether a replica that never streams has all WAL that the archive can have. The archive lacks the
// segment that the leader still writes.
bool has_archived_wal(const ClusterView& view, std::uint64_t replayed) {
  constexpr std::uint64_t usual_segment = 16 << 20;
  return replayed + usual_segment > to_int(view.status.optime);
}

// Returns the outcome for a member that runs with its new data. Nothing: it is not known yet whether
// the member gets WAL. `view`: null if the store has not answered.
std::optional<Report> judge_new_replica(Awaited& one,
                                        const json::Value& status,
                                        const ClusterView* view,
                                        TimePoint now) {
  const auto name = one.member.name.str();
  const auto& own = *status.find("spilo");
  const auto time = status.get_string("postmaster_start_time");
  if (one.start.time != time) one.start = {.time = time, .seen = now};
  if (own.get_string("task").empty()) one.diagnosis = own.get_string("summary");

  const auto* xlog = status.find("xlog");
  const auto replayed = static_cast<std::uint64_t>(
      xlog != nullptr ? xlog->get_int("replayed_location").value_or(0) : 0);
  if (one.start.replayed == 0 && now >= one.start.seen + own_wal_time)
    one.start.replayed = replayed;
  const bool advances = one.start.replayed != 0 && replayed > one.start.replayed;
  const bool waits_for_delay =
      one.start.replayed != 0 && own.get_bool("delays_replay") && own.get_bool("replays_own_log");
  const bool only_restores =
      view != nullptr && (one.member.tags.nostream || is_leader(one.member, *view));
  if (status.get_string("replication_state") == "streaming" || advances || waits_for_delay ||
      (only_restores && has_archived_wal(*view, replayed)))
    return Report{Exit::done, "Reinitialize is completed on: " + name};

  const auto patience = own.get_bool("needs_operator") ? own_wal_time : stream_patience;
  if (now < one.start.seen + patience) return std::nullopt;
  return Report{Exit::failed,
                fmt::format("Failed: reinitialize for member {}: it has the new data, but gets no "
                            "WAL after {}. Its agent says: {}",
                            name,
                            to_text(Lsn{replayed}),
                            one.diagnosis)};
}

// The progress of a copy is not in the store, so the members are also asked once a second. A server
// that has just started usually streams much sooner.
Duration until_next_question(const std::vector<Awaited>& waiting, TimePoint now) {
  const auto has_just_started = [now](const Awaited& one) {
    return !one.start.time.empty() && now < one.start.seen + 1s;
  };
  return std::ranges::any_of(waiting, has_just_started) ? 50ms : 1000ms;
}

// Returns the outcome of the copy. Nothing: the copy, or the start after it, goes on.
std::optional<Report> judge_copy(Caller& caller,
                                 Awaited& one,
                                 const json::Value& status,
                                 const ClusterView* view) {
  const auto name = one.member.name.str();
  const auto [copy, problem] = last_copy(status);
  if (copy != one.copy && !problem.empty())
    return Report{Exit::failed,
                  fmt::format("Failed: reinitialize for member {}: {}", name, problem)};

  const auto started = status.get_string("postmaster_start_time");
  const auto state = status.get_string("state");
  one.copies = one.copies || state == "creating replica";
  const bool is_new = one.copies || (!started.empty() && started != one.started);
  const bool copied =
      caller.compat() ? !state.empty() && state != "creating replica" : state == "running";
  if (!copied || !is_new) return std::nullopt;

  // An agent reports each copy that has ended, until it restarts. Patroni reports none.
  if (status.find("spilo") == nullptr || caller.compat())
    return Report{Exit::done, "Reinitialize is completed on: " + name};
  if (copy != 0 && copy != one.copy)
    return judge_new_replica(one, status, view, caller.clock().now());
  return Report{
      Exit::unknown,
      fmt::format("{} runs again, but may still have its old data: its agent reports no new copy, "
                  "as after a restart during the copy. Read its log, or repeat this command.",
                  name)};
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
      if (const auto outcome =
              judge_copy(caller, *it, status, now.has_value() ? &now->view : nullptr)) {
        listener.outcome(*outcome);
        it = waiting.erase(it);
        continue;
      }
      const auto* own = status.find("spilo");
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
    const TimePoint next = caller.in(until_next_question(waiting, caller.clock().now()));
    caller.wait(cluster.changed(seen, std::min(until, next))).value();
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
