#include "cli/cluster_table.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <set>

#include "cli/yaml_text.hpp"
#include "model/codec.hpp"
#include "model/fitness.hpp"
#include "model/verification.hpp"

namespace spilo::cli {
namespace {

bool ends_with_leader(std::string_view role) {
  return role.ends_with("leader");
}

const json::Array& listed_members(const json::Value& document) {
  static const json::Array none;
  const auto* list = document.find("members");
  return list != nullptr && list->is_array() ? *list->as_array() : none;
}

bool lacks_leader(const json::Value& document) {
  const auto& members = listed_members(document);
  return !members.empty() && std::ranges::none_of(members, [](const json::Value& member) {
    return ends_with_leader(member.get_string("role"));
  });
}

json::Value lag_cell(const json::Value* lag) {
  const auto bytes = lag ? lag->as_int() : std::nullopt;
  return bytes ? json::Value(lag_in_mb(*bytes)) : json::Value("");
}

json::Value text_cell(const json::Value& member, std::string_view key) {
  const auto* value = member.find(key);
  return value && !value->is_null() ? *value : json::Value("");
}

// The parameters that wait for a restart, one per line, with their old and new values. The formats
// `pretty` and `topology` hide long values, which would make the table too wide.
std::string pending_reason(const json::Value& member, const ListOptions& options) {
  const auto* reasons = member.find("pending_restart_reason");
  if (!reasons || !reasons->as_object()) return {};
  const bool for_people = options.format == Format::pretty || options.format == Format::topology;
  std::string out;
  for (const auto& [name, change] : *reasons->as_object()) {
    std::string line = fmt::format(
        "{}: {}->{}", name, change.get_string("old_value"), change.get_string("new_value"));
    if (for_people && display_width(line) > 50) line = name + ": [hidden - too long]";
    out += (out.empty() ? "" : "\n") + line;
  }
  return out;
}

std::string scheduled_restart(const json::Value& member) {
  const auto* scheduled = member.find("scheduled_restart");
  if (!scheduled || !scheduled->is_object()) return {};
  std::string out = scheduled->get_string("schedule");
  const std::string version = scheduled->get_string("postgres_version");
  return version.empty() ? out : out + " if version < " + version;
}

json::Value tags_cell(const json::Value& member, const ListOptions& options) {
  const auto* tags = member.find("tags");
  const bool any = tags && tags->as_object() && !tags->as_object()->empty();
  if (!any) return "";
  if (options.format == Format::json || options.format == Format::yaml) return *tags;
  std::string text = options.format == Format::pretty ? yaml_text(*tags) : yaml_flow(*tags);
  while (text.ends_with('\n')) text.pop_back();
  return text;
}

struct Place {
  const json::Value* member;
  std::string prefix;  // before the name, in a topology
  std::string upstream = {};
};

// Orders the members for `topology`: each member comes below its parent, the member that it
// replicates from. If the parent is unknown or is the member itself, the member comes below the
// leader. Members that replicate from each other in a circle are added at the end, so that no
// member is missing.
std::vector<Place> tree(const std::vector<const json::Value*>& members) {
  const json::Value* leader = nullptr;
  std::set<std::string> replicas;
  for (const auto* member : members) {
    if (ends_with_leader(member->get_string("role")))
      leader = leader ? leader : member;
    else
      replicas.insert(member->get_string("name"));
  }
  std::map<std::string, std::vector<const json::Value*>> children;
  const std::string root = leader ? leader->get_string("name") : std::string();
  for (const auto* member : members) {
    if (member == leader) continue;
    const auto* tags = member->find("tags");
    const std::string parent = tags ? tags->get_string("replicatefrom") : std::string();
    const bool usable = parent != member->get_string("name") && replicas.contains(parent);
    children[usable ? parent : root].push_back(member);
  }
  std::vector<Place> places;
  std::set<const json::Value*> placed;
  const auto add = [&](auto&& self, const json::Value* member, std::size_t level) -> void {
    if (!placed.insert(member).second) return;
    places.push_back({member, level == 0 ? "" : std::string(2 * (level - 1), ' ') + "+ "});
    for (const auto& [parent, below] : children)
      if (std::ranges::contains(below, member)) places.back().upstream = parent;
    for (const auto* child : children[member->get_string("name")]) self(self, child, level + 1);
  };
  if (leader)
    add(add, leader, 0);
  else
    for (const auto* child : children[root]) add(add, child, 1);
  for (const auto* member : members) add(add, member, 1);
  return places;
}

// The port is shown if two members have the same host, or if a port is not 5432.
bool shows_port(const std::vector<const json::Value*>& members) {
  std::set<std::string> hosts;
  for (const auto* member : members) {
    const auto host = member->get_string("host");
    if (host.empty()) continue;
    if (member->get_int("port").value_or(5432) != 5432 || !hosts.insert(host).second) return true;
  }
  return false;
}

std::string host_cell(const json::Value& member, bool with_port) {
  const std::string host = member.get_string("host");
  const auto port = member.get_int("port");
  if (!with_port || host.empty() || !port) return host;
  return codec::to_text({host, static_cast<int>(*port)});
}

struct Positions {
  json::Value receive_lsn, receive_lag, replay_lsn, replay_lag;
};

Positions positions(const json::Value& member) {
  Positions out{text_cell(member, "receive_lsn"),
                lag_cell(member.find("receive_lag")),
                text_cell(member, "replay_lsn"),
                lag_cell(member.find("replay_lag"))};
  const json::Value unknown("unknown");
  const auto missing = [&](const json::Value& lsn) {
    return lsn == unknown || lsn == json::Value("");
  };
  // Older nodes publish only one position, `lsn`. This is the received position while the node
  // streams, otherwise the replayed position.
  const auto lsn = text_cell(member, "lsn");
  if (missing(out.receive_lsn) && missing(out.replay_lsn) && !missing(lsn)) {
    const bool streaming = member.get_string("state") == "streaming";
    (streaming ? out.receive_lsn : out.replay_lsn) = lsn;
    (streaming ? out.receive_lag : out.replay_lag) = lag_cell(member.find("lag"));
  }
  return out;
}

std::string age_text(std::optional<std::int64_t> time, WallTime now) {
  if (!time) return "none yet";
  const auto second = std::chrono::duration_cast<std::chrono::seconds>(now.time_since_epoch());
  const auto age = std::max<std::int64_t>(second.count() - *time, 0);
  if (age < 120) return fmt::format("{} s ago", age);
  if (age < 120 * 60) return fmt::format("{} min ago", age / 60);
  if (age < 48 * 3600) return fmt::format("{} h ago", age / 3600);
  return fmt::format("{} days ago", age / 86400);
}

std::string backup_lines(const json::Value& member, WallTime now) {
  const auto* backup = member.find("backup");
  if (backup == nullptr || !reports_backups(*backup) || now == WallTime{}) return {};
  const auto type = backup->get_string("type");
  auto out = fmt::format(" Last backup: {}{}; last archived WAL: {}\n",
                         age_text(backup->get_int("last"), now),
                         type.empty() ? "" : " (" + type + ")",
                         age_text(backup->get_int("archived"), now));
  const auto problem = backup->get_string("problem");
  if (problem.empty()) return out;
  // A replica reports only its problem.
  if (!backup->get_int("last") && !backup->get_int("archived") &&
      member.get_string("role") != "leader")
    out.clear();
  return out + fmt::format(" {}: {}\n", member.get_string("name"), problem);
}

std::string verification_lines(const json::Value& document, WallTime now) {
  Verification all;
  for (const auto& member : listed_members(document))
    if (const auto* backup = member.find("backup"))
      all.add(Verification::from(backup->find(verification_key)));
  if ((!all.last && !all.failed) || now == WallTime{}) return {};
  const auto problem = all.open_problem();
  return fmt::format(
      " Last test restore: {}{}\n", age_text(all.last, now), problem.empty() ? "" : "; " + problem);
}

}  // namespace

Table members_table(const json::Value& document,
                    const std::optional<std::string>& initialize,
                    const ListOptions& options) {
  std::multimap<std::string, const json::Value*> by_name;
  for (const auto& member : listed_members(document))
    by_name.emplace(member.get_string("name"), &member);
  std::vector<const json::Value*> members;
  for (const auto& entry : by_name) members.push_back(entry.second);

  Table table;
  const std::string scope = document.get_string("scope");
  table.title = fmt::format(" Cluster: {} ({}) ",
                            scope,
                            !initialize           ? "uninitialized"
                            : initialize->empty() ? "initializing"
                                                  : *initialize);
  table.drop_empty = true;
  table.columns = {{"Cluster", "", false, true},
                   {"Member"},
                   {"Host"},
                   {"Role"},
                   {"State"},
                   {"TL", "", true},
                   {"Receive LSN", "", true},
                   {"Receive Lag", "Lag", true},
                   {"Replay LSN", "", true},
                   {"Replay Lag", "Lag", true}};
  const auto any = [&](const char* key) {
    return std::ranges::any_of(members, [&](const auto* member) {
      const auto* value = member->find(key);
      return value && !value->is_null() && *value != json::Value(false);
    });
  };
  const bool pending = options.extended || any("pending_restart");
  const bool reason = options.extended || any("pending_restart_reason");
  const bool scheduled = options.extended || any("scheduled_restart");
  const bool tags = options.extended || any("tags");
  const bool site = any("site");
  // The formats for people have a line below the table instead.
  const bool unfit =
      any("unfit") && (options.format == Format::json || options.format == Format::yaml);
  if (site) table.columns.push_back({"Site"});
  if (pending) table.columns.push_back({"Pending restart"});
  if (reason) table.columns.push_back({"Pending restart reason"});
  if (scheduled) table.columns.push_back({"Scheduled restart"});
  if (tags) table.columns.push_back({"Tags"});
  if (unfit) table.columns.push_back({"Unfit"});

  const bool port = shows_port(members);
  std::vector<Place> places;
  if (options.format == Format::topology)
    places = tree(members);
  else
    for (const auto* member : members) places.push_back({member, ""});
  for (const auto& place : places) {
    const auto& member = *place.member;
    auto at = positions(member);
    auto& row = table.rows.emplace_back();
    row.reserve(table.columns.size());
    row.emplace_back(scope);
    row.emplace_back(place.prefix + member.get_string("name"));
    row.emplace_back(host_cell(member, port));
    row.emplace_back(title_case(member.get_string("role")));
    row.emplace_back(member.get_string("state"));
    row.push_back(text_cell(member, "timeline"));
    row.push_back(std::move(at.receive_lsn));
    row.push_back(std::move(at.receive_lag));
    row.push_back(std::move(at.replay_lsn));
    row.push_back(std::move(at.replay_lag));
    if (site) row.push_back(text_cell(member, "site"));
    if (pending) row.emplace_back(member.get_bool("pending_restart") ? "*" : "");
    if (reason) row.emplace_back(pending_reason(member, options));
    if (scheduled) row.emplace_back(scheduled_restart(member));
    if (tags) row.push_back(tags_cell(member, options));
    if (unfit) row.push_back(text_cell(member, "unfit"));
  }
  return table;
}

std::string service_info(const json::Value& document, WallTime now) {
  std::string out;
  if (const auto upgrade = document.get_string("upgrade"); !upgrade.empty())
    out += " Now: " + upgrade + "\n";
  if (const auto leads = document.get_string("instead_of_leader"); !leads.empty())
    out += " " + leads + "\n";
  else if (lacks_leader(document) && document.find("store_problem") == nullptr)
    out += " No member leads. `spiloctl why` tells the reason.\n";
  for (const auto& member : listed_members(document)) {
    for (const char* key : {"configuration_problem", "sync_problem", "disk_problem"})
      if (const auto problem = member.get_string(key); !problem.empty())
        out += fmt::format(" {}: {}\n", member.get_string("name"), problem);
    if (const auto lacks = lacks_in(member.find("unfit")); !lacks.empty())
      out += fmt::format(" {} lacks {}\n", member.get_string("name"), list_of_lacks(lacks));
    // Less than that is usual under load.
    if (const auto delay = member.get_int("replay_delay"); delay >= 5)
      out += fmt::format(" {}: its replay is {} s behind\n", member.get_string("name"), *delay);
    if (const auto version = member.get_string("pending_version"); !version.empty())
      out += fmt::format(
          " {}: PostgreSQL {} is installed, but does not run. Run `spiloctl restart "
          "--rolling`\n",
          member.get_string("name"),
          version);
    out += backup_lines(member, now);
  }
  for (const char* key : {"zone_problem", "vacant_zones"})
    if (const auto problem = document.get_string(key); !problem.empty())
      out += " Now: " + problem + "\n";
  out += verification_lines(document, now);
  if (document.get_bool("pause")) out += " Maintenance mode: on\n";
  for (const auto& member : listed_members(document))
    if (const auto data = member.get_string("own_history"); !data.empty()) {
      // The agents compare the text of Member::by_hand, so it can't change. It names only one cause.
      constexpr auto foreign_timeline =
          "no leader of this cluster has begun its timeline (possible causes: a promotion by "
          "hand, a recovered backup, WAL from another site)";
      const bool outside = member.get_string("role") == "standby_leader";
      const auto name = member.get_string("name");
      const auto finding = lacks_leader(document)
                               ? std::string("may have data that the last leader lacked")
                               : fmt::format("has data that the {} lacks, and does not follow it",
                                             outside ? "external server" : "leader");
      out += fmt::format(
          " {0} {1}: {2}\n"
          "   to go on with them: {3}\n"
          "   to give them up:    spiloctl reinit --force {4} {0} --from-leader\n",
          name,
          finding,
          data == Member::by_hand ? foreign_timeline : data,
          outside ? "stop the other site, then spiloctl promote-cluster"
                  : "spiloctl failover --candidate " + name,
          document.get_string("scope"));
    }
  const auto* scheduled = document.find("scheduled_switchover");
  if (!scheduled || !scheduled->is_object()) return out;
  out += " Switchover scheduled at: " + scheduled->get_string("at") + "\n";
  for (const char* key : {"from", "to"})
    if (const auto name = scheduled->get_string(key); !name.empty())
      out += fmt::format("{:>24}: {}\n", key, name);
  return out;
}

std::string render_members(const json::Value& document,
                           const std::optional<std::string>& initialize,
                           const ListOptions& options) {
  std::string out = render(members_table(document, initialize, options), options.format);
  if (options.format == Format::pretty || options.format == Format::topology)
    out += service_info(document, options.now);
  return out;
}

json::Array topology_rows(const json::Value& document) {
  std::vector<const json::Value*> members;
  for (const auto& member : listed_members(document)) members.push_back(&member);
  json::Array out;
  for (const auto& place : tree(members))
    out.push_back(json::Object{{"cluster", document.get_string("scope")},
                               {"member", place.member->get_string("name")},
                               {"role", place.member->get_string("role")},
                               {"state", place.member->get_string("state")},
                               {"upstream", place.upstream}});
  return out;
}

Table history_table(const std::vector<HistoryLine>& lines) {
  Table table;
  table.columns = {{"TL", "", true}, {"LSN", "", true}, {"Reason"}, {"Timestamp"}, {"New Leader"}};
  for (const auto& line : lines) {
    auto& row = table.rows.emplace_back();
    row.reserve(table.columns.size());
    row.emplace_back(static_cast<std::int64_t>(to_int(line.timeline)));
    row.emplace_back(to_int(line.switch_lsn));
    row.emplace_back(line.reason);
    row.emplace_back(line.timestamp);
    row.emplace_back(line.new_leader);
  }
  return table;
}

}  // namespace spilo::cli
