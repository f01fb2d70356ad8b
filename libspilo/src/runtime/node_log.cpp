#include "node_log.hpp"

#include <algorithm>
#include <utility>

#include "public_status.hpp"

namespace spilo {
namespace {

// A duty starts a reload, so the sentence of the rule is about something else.
const ha::Task* task_of_rule(const ha::Decision& decision) {
  for (const auto& effect : decision.effects)
    if (const auto* start = std::get_if<ha::StartTask>(&effect))
      if (start->task.kind != ha::TaskKind::reload) return &start->task;
  return nullptr;
}

}  // namespace

void NodeLog::report(std::string_view event, const ha::Decision& decision) {
  if (const auto summary =
          leader_change_.follow(machine.identity().node, machine.facts(), machine.memory())) {
    logger.write(LogLevel::info, *summary);
    ports.board.takeover = leader_change_.last();
  }

  // The rule `observing` only makes a new observation, after which another rule decides. If it were
  // recorded, the log and the list of decisions would have two entries for each decision.
  if (decision.rule == "observing" || decision.interim) return;

  const bool concludes = !decision.conclusion.empty() && decision.conclusion != last_conclusion_;
  const bool escalates = decision.needs_operator && !alerted_;
  const bool recovers = decision.outcome == ha::Outcome::idle && alerted_;
  const bool changed = decision.rule != last_rule_ || concludes || escalates || recovers;
  if (changed) {
    last_conclusion_ = decision.conclusion;
    alerted_ = decision.needs_operator;
  }

  write_line(decision, changed);

  if (!changed) {
    // The newest record can also be a step of the hold.
    const auto& records = ports.board.records();
    if (!records.empty() && records.back().rule == last_rule_)
      ports.board.restate(decision.summary);
    return;
  }
  last_rule_ = decision.rule;
  ports.board.record(make_record(machine, event, decision, ++sequence_));
}

// Level INFO has one line for each event: a new conclusion, the start of a task, or a step that lasts.
void NodeLog::write_line(const ha::Decision& decision, bool changed) {
  const auto now = machine.facts().now;
  const bool reworded = std::exchange(last_summary_, decision.summary) != decision.summary;
  const bool idle = decision.outcome == ha::Outcome::idle;
  const bool is_step = decision.outcome == ha::Outcome::step;
  const auto* task = task_of_rule(decision);
  if (decision.rule != last_rule_) rule_has_concluded_ = false;
  const bool is_first = !is_step && !std::exchange(rule_has_concluded_, true);
  const bool concludes = (changed || is_first) && (reworded || decision.needs_operator);
  const bool lasts = step_lasts(decision, changed);
  const bool is_event = is_step ? lasts : concludes || task != nullptr;

  // Repeat the message "no action" at each heartbeat, although nothing has changed. Otherwise a
  // reader of the log might think that the agent is dead.
  const auto heartbeat = ha::timing(machine.identity(), machine.facts()).loop_wait * 9 / 10;
  const bool is_heartbeat =
      idle && !reworded && machine.identity().logs_heartbeats && now >= said_at_ + heartbeat;

  auto level = LogLevel::debug;
  if (is_event || is_heartbeat)
    level = decision.needs_operator ? LogLevel::error : LogLevel::info;
  else if (!reworded || decision.rule == "keep-lock")
    return;

  // The prefix "PAUSE: " and some of the messages are exactly Patroni's, because programs search
  // the log for them.
  const auto reason = task != nullptr && !task->reason.empty() ? " (" + task->reason + ")" : "";
  logger.log(level, "{}{}{}", paused() ? "PAUSE: " : "", decision.summary, reason);
  said_at_ = now;
}

// True once for each step, at the first decision after the step has become noticeable.
bool NodeLog::step_lasts(const ha::Decision& decision, bool changed) {
  const auto now = machine.facts().now;
  if (changed || decision.outcome != ha::Outcome::step) step_since_.reset();
  if (decision.outcome != ha::Outcome::step) return false;

  if (!step_since_) step_since_ = now;
  if (*step_since_ > now - noticeable) return false;
  step_since_ = TimePoint::max();
  return true;
}

void NodeLog::tell_shared_addresses() {
  const auto& identity = machine.identity();
  const auto& cluster = machine.facts().cluster;
  if (!cluster) return;
  // Returns the member to report now. Empty: none, or it was reported before.
  const auto find_new = [&](NodeName& told, std::string Member::* address, const std::string& own) {
    const auto other = std::ranges::find_if(cluster->members, [&](const Member& member) {
      return member.name != identity.node && !own.empty() && member.*address == own;
    });
    const auto name = other == cluster->members.end() ? NodeName() : other->name;
    return std::exchange(told, name) == name ? NodeName() : name;
  };
  // The other members can't tell two members with the same REST address apart.
  if (const auto name = find_new(shares_rest_address_, &Member::api_url, identity.api_url);
      !name.empty())
    logger.error(
        "{} is registered with the REST address of this node, {}: correct "
        "restapi.connect_address of one of them; until then neither can take part in elections",
        name.str(),
        identity.api_url);
  // This is no error if a proxy in front of the servers leads to the present primary.
  if (const auto name = find_new(shares_server_address_, &Member::conn_url, identity.conn_url);
      !name.empty())
    logger.warning(
        "{} is registered with the PostgreSQL address of this node, {}: replicas and clients may "
        "reach the wrong server. Correct postgresql.connect_address of one of them, unless this is "
        "the address of a proxy",
        name.str(),
        identity.conn_url);
}

}  // namespace spilo
