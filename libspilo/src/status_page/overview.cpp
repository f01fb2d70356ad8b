#include "overview.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <array>

#include "leader_change.hpp"
#include "model/codec.hpp"
#include "model/fitness.hpp"
#include "model/verification.hpp"
#include "rest/status_facts.hpp"
#include "verdict.hpp"

namespace spilo::page {
namespace {

constexpr std::ptrdiff_t decisions_shown = 30;

const char* name_of(Level level) {
  return std::array{"ok", "note", "warning", "critical"}[static_cast<std::size_t>(level)];
}

std::int64_t in_milliseconds(WallTime time) {
  return time.time_since_epoch().count();
}

std::string replication_mode(const ClusterView& view) {
  if (!view.config) return {};
  const auto& config = *view.config;
  if (config.standby_cluster) return "standby cluster of " + config.standby_cluster->endpoint();
  if (!config.synchronous_mode) return "asynchronous replication";
  return fmt::format("{}{}",
                     config.quorum_mode ? "quorum commit" : "synchronous replication",
                     config.synchronous_mode_strict ? ", strict" : "");
}

// The end of a primary's log, or how far a replica has replayed. Zero: unknown.
Lsn applied_by(const Report& member) {
  return member.position(member.runs_as_primary() ? "location" : "replayed_location");
}

// The position that lags refer to. Without a leader it is the last leader's, as far as that is known.
Lsn newest_position(const ClusterView& view,
                    const std::vector<Report>& members,
                    const NodeName& leader) {
  Lsn newest = view.status.optime;
  for (const auto& member : members) {
    if (member.name == leader && applied_by(member) != Lsn{}) return applied_by(member);
    newest = std::max(newest, applied_by(member));
  }
  return newest;
}

struct Stream {
  NodeName upstream;
  std::string link;
};

// The upstream's own server knows best who streams from it, and whether commits wait for that member.
Stream stream_of(const Report& member, const std::vector<Report>& members, const NodeName& leader) {
  const bool streams = member.status.get_string("replication_state") == "streaming";
  for (const auto& other : members) {
    const auto* senders = other.status.find("replication");
    if (!streams || senders == nullptr || !senders->is_array()) continue;
    for (const auto& sender : *senders->as_array()) {
      if (!same_node(NodeName(sender.get_string("application_name")), member.name)) continue;
      const auto state = sender.get_string("sync_state");
      return {other.name, state == "sync" || state == "quorum" ? state : "async"};
    }
  }
  const auto* tags = member.status.find("tags");
  const auto configured = tags != nullptr ? parse_tags(*tags).replicatefrom : NodeName();
  const bool exists = std::ranges::contains(members, configured, &Report::name);
  return {exists && configured != member.name ? configured : leader, streams ? "async" : "none"};
}

// The store tells the role that a silent member had.
std::string shown_role(const ClusterView& view, const Report& member, bool leads) {
  if (member.status.is_null()) {
    if (member.name == (view.leader ? view.leader->holder : view.term.holder)) return "led last";
    return view.sync.names(member.name) ? "synchronous" : "";
  }
  const auto role = member.status.get_string("role");
  if (leads) return role == "standby_leader" ? "standby leader" : "leader";
  return member.runs_as_primary() ? "primary, no lock" : role;
}

std::string shown_state(const Report& member) {
  auto state = member.status.get_string("state", "does not answer");
  if (state == "unknown") return "its server does not answer";
  if (state != "running" || member.runs_as_primary()) return state;
  state = member.status.get_string("replication_state", "does not stream");
  const auto* paused = member.status.find_path("xlog.paused");
  return paused != nullptr && paused->as_bool() == true ? state + ", replay is paused" : state;
}

// "host:port" of the member's PostgreSQL server. Empty if the store has no key of that member.
std::string shown_address(const ClusterView& view, const Report& member) {
  const auto* key = view.member(member.name);
  const auto address = key != nullptr ? codec::parse_conn_url(key->conn_url) : std::nullopt;
  if (!address) return {};

  const bool ipv6 = address->host.contains(':');
  return fmt::format("{}:{}", ipv6 ? "[" + address->host + "]" : address->host, address->port);
}

// One text for each key of an object.
json::Value lines_of(const json::Value* object, std::string (*line)(const json::Member&)) {
  auto out = json::Value::array();
  if (object != nullptr && object->is_object())
    for (const auto& entry : *object->as_object()) out.push(line(entry));
  return out;
}

std::string tag_line(const json::Member& tag) {
  if (tag.second.as_bool() == true) return tag.first;
  const auto* text = tag.second.as_string();
  return fmt::format("{}: {}", tag.first, text != nullptr ? *text : json::dump(tag.second));
}

std::string restart_line(const json::Member& change) {
  return fmt::format("{} {} → {}",
                     change.first,
                     change.second.get_string("old_value"),
                     change.second.get_string("new_value"));
}

json::Value member_rows(const ClusterView& view,
                        const std::vector<Report>& members,
                        const Verdict& verdict) {
  const Lsn newest = newest_position(view, members, verdict.leader);
  auto rows = json::Value::array();
  for (const auto& member : members) {
    const auto& status = member.status;
    const bool leads = member.name == verdict.leader;
    const auto stream = leads ? Stream{{}, "none"} : stream_of(member, members, verdict.leader);
    auto row = json::Value::object();
    row.set("name", member.name.str()).set("api_url", member.api_url);
    row.set("address", shown_address(view, member));
    const auto* key = view.member(member.name);
    if (key != nullptr && !key->zone.empty()) row.set("site", key->zone);
    if (key != nullptr && !key->unfit.empty()) row.set("unfit", lacks_json(key->unfit));
    row.set("role", shown_role(view, member, leads)).set("leads", leads);
    const bool well = member.works() && (leads || !member.runs_as_primary());
    row.set("state", shown_state(member)).set("level", name_of(well ? Level::ok : Level::warning));
    row.set("upstream", stream.upstream.str()).set("link", stream.link);
    if (const auto timeline = status.get_int("timeline")) row.set("timeline", *timeline);
    if (const auto lsn = applied_by(member); lsn != Lsn{}) {
      row.set("lsn", to_text(lsn));
      if (!leads) row.set("lag", rest::bytes_behind(newest, lsn));
    }
    if (!leads && !status.is_null()) row.set("obstacle", verdict.obstacles.at(member.name));
    row.set("detail", status.is_null() ? member.problem : member.told("task"));
    row.set("tags", lines_of(status.find("tags"), tag_line));
    if (status.get_bool("pending_restart"))
      row.set("restart", lines_of(status.find("pending_restart_reason"), restart_line));
    rows.push(std::move(row));
  }
  return rows;
}

json::Value decision_row(const ReportedDecision& decision, const std::string& sentence) {
  auto row = json::Value::object();
  row.set("time", in_milliseconds(decision.time)).set("node", decision.node);
  return row.set("rule", decision.rule).set("sentence", sentence);
}

void set_decisions(json::Value& out, const std::vector<Report>& reports) {
  std::vector<ReportedDecision> story;
  auto present = json::Value::array();
  for (const auto& report : reports) {
    const auto& all = report.decisions;
    story.insert(story.end(), all.end() - std::min(std::ssize(all), decisions_shown), all.end());
    if (report.listed && !report.status.is_null() && !all.empty())
      present.push(decision_row(all.back(), all.back().last_sentence));
  }
  sort_decisions(story);
  auto rows = json::Value::array();
  for (auto at = story.rbegin(); at != story.rend() && at - story.rbegin() < decisions_shown; ++at)
    rows.push(decision_row(*at, at->sentence));
  out.set("present", std::move(present)).set("decisions", std::move(rows));
}

json::Value change_json(const LeaderChange& change) {
  auto phases = json::Value::array();
  for (const auto& phase : change.phases)
    phases.push(
        json::Value::object().set("name", phase.name).set("ms", std::int64_t{phase.took.count()}));
  auto out = json::Value::object();
  out.set("from", change.from).set("to", change.to).set("time", in_milliseconds(change.ended));
  return out.set("whole", change.whole).set("phases", std::move(phases));
}

// Each node can report backups. The newest backup counts.
void set_backup(json::Value& out, const ClusterView& view) {
  const json::Value* newest = nullptr;
  for (const auto& member : view.members)
    if (reports_backups(member.backup) &&
        (newest == nullptr || member.backup.get_int("last") > newest->get_int("last")))
      newest = &member.backup;
  if (newest == nullptr) return;
  auto backup = json::Value::object();
  backup.set("type", newest->get_string("type"));
  for (const char* key : {"last", "archived"})
    if (const auto seconds = newest->get_int(key))
      backup.set(key, static_cast<double>(*seconds) * 1000);
  if (const auto verified = cluster_verification(view).last)
    backup.set("verified", static_cast<double>(*verified) * 1000);
  out.set("backup", std::move(backup));
}

}  // namespace

json::Value overview_json(const PublicStatus& status, std::vector<Report> reports, WallTime now) {
  const ClusterView view = status.cluster.value_or(ClusterView());
  auto out = json::Value::object();
  out.set("scope", status.identity.scope.str()).set("node", status.identity.node.str());
  out.set("time", in_milliseconds(now)).set("mode", replication_mode(view));
  set_decisions(out, reports);
  if (const auto change = last_leader_change(reports)) out.set("change", change_json(*change));
  set_backup(out, view);

  std::erase_if(reports, [](const Report& report) { return !report.listed; });
  const auto verdict = judge_cluster(view, status.store_answers, reports);
  out.set("level", name_of(verdict.level));
  out.set("headline", fmt::format("{}", fmt::join(verdict.headline, " ")));
  auto statements = json::Value::array();
  for (const auto& statement : verdict.headline) statements.push(statement);
  out.set("statements", std::move(statements));

  auto notices = json::Value::array();
  for (const auto& notice : verdict.notices)
    notices.push(
        json::Value::object().set("level", name_of(notice.level)).set("text", notice.text));
  out.set("notices", std::move(notices));
  out.set("members", member_rows(view, reports, verdict));
  return out;
}

}  // namespace spilo::page
