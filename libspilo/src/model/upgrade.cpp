#include "upgrade.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <array>

#include "codec_fields.hpp"
#include "logical_consumers.hpp"
#include "model/json_parts.hpp"
#include "replication_defaults.hpp"
#include "zones.hpp"

namespace spilo::upgrade {
namespace {

struct PhaseWords {
  std::string_view name;
  std::string_view meaning;
};
constexpr std::array<PhaseWords, 14> phase_words = {{
    {"none", "there was no upgrade"},
    {"check", "checking each member"},
    {"stop", "stopping the primary"},
    {"convert", "converting the leader's data"},
    {"link", "linking the replicas' data"},
    {"start", "starting the new primary"},
    {"finish", "rebuilding statistics, and waiting until all replicas stream"},
    {"done", "the upgrade is complete"},
    {"checked", "the checks are complete"},
    {"refused", "the upgrade was refused"},
    {"undone", "the cluster has gone back to the old version"},
    {"rollback_check", "checking the kept member"},
    {"rollback_stop", "stopping the new version's primary"},
    {"rolled_back", "the cluster has returned to the kept member's data"},
}};
constexpr std::array<std::string_view, 4> data_words = {"pending", "linked", "copied", "kept"};

std::vector<std::string> texts_in(const json::Value& object, std::string_view key) {
  std::vector<std::string> out;
  for (const auto& item : json::items_of(object.find(key))) out.push_back(item.scalar_text());
  return out;
}

json::Value list_of(const std::vector<std::string>& texts) {
  return json::Array(texts.begin(), texts.end());
}

LogPosition position_in(const json::Value& object, std::string_view key) {
  const auto* value = object.find(key);
  if (value == nullptr) return {};
  return {codec::timeline_of(value->find("timeline")), codec::lsn_of(value->find("lsn"))};
}

json::Value position_of(const LogPosition& at) {
  return json::Value::object()
      .set("timeline", codec::number(at.timeline))
      .set("lsn", codec::number(at.lsn));
}

Report parse_report(const json::Value& value) {
  Report out{value.get_bool("checked"), texts_in(value, "problems"), texts_in(value, "notes")};
  const auto data = std::ranges::find(data_words, value.get_string("data"));
  if (data != data_words.end()) out.data = static_cast<Report::Data>(data - data_words.begin());
  out.grave = std::min(static_cast<std::size_t>(value.get_int("grave_notes").value_or(0)),
                       out.notes.size());
  return out;
}

// Says why this replica can't take part. Empty: the store shows no reason.
std::string obstacle_of_replica(const Member& member) {
  if (member.state == "running" && member.replication_state == "streaming") return {};
  return fmt::format(
      "{0} does not stream: repair it, or stop its agent. It then gets a full copy at its return",
      member.name.str());
}

// The size of the findings in JSON, if each is cut after `longest` bytes.
std::size_t bytes_of_findings(const Report& report, std::size_t longest) {
  std::size_t out = 0;
  for (const auto* list : {&report.problems, &report.notes})
    for (const auto& text : *list) out += json::dump(json::Value(text.substr(0, longest))).size();
  return out;
}

// Keeps the findings that fit into `room`, and reduces it.
void cut_findings(std::vector<std::string>& list, std::size_t longest, std::size_t& room) {
  for (std::size_t at = 0; at < list.size(); ++at) {
    auto& text = list[at];
    if (text.size() > longest) {
      // A cut at a space splits no name and no character.
      text.resize(std::min(text.find_last_of(" \n", longest - 50), longest - 50));
      text += " ... (the log of this agent has the rest)";
    }

    const auto bytes = json::dump(json::Value(text)).size();
    if (bytes > room) {
      text = fmt::format("the log of this agent has {} more findings", list.size() - at);
      return list.resize(at + 1);
    }
    room -= bytes;
  }
}

}  // namespace

std::string_view to_text(Phase phase) noexcept {
  return phase_words[static_cast<std::size_t>(phase)].name;
}

std::string_view meaning_of(Phase phase) noexcept {
  return phase_words[static_cast<std::size_t>(phase)].meaning;
}

void Report::warn(std::string note) {
  if (!std::ranges::contains(notes, note))
    notes.insert(notes.begin() + static_cast<std::ptrdiff_t>(grave++), std::move(note));
}

void fit_report(Record& record, const NodeName& member) {
  auto& report = record.members[member];
  // A value has at most 120,000 bytes on Kubernetes.
  std::size_t room = member == record.leader ? 40'000 : 24'000 / record.members.size();
  auto longest = room;
  while (longest > 400 && bytes_of_findings(report, longest) > room) longest -= longest / 8;
  longest = std::max<std::size_t>(longest, 350);

  cut_findings(report.problems, longest, room);
  cut_findings(report.notes, longest, room);
  report.grave = std::min(report.grave, report.notes.size());
}

bool Record::replaced(const SystemId& data) const noexcept {
  return std::ranges::contains(former, data);
}

bool Record::keeps(const NodeName& member) const {
  const auto report = members.find(member);
  return member == kept && report != members.end() && report->second.data == Report::Data::kept &&
         (holds_replicas() || has_way_back());
}

Record parse_record(const json::Value& value) {
  Record out;
  for (const auto& step : json::items_of(value.find("steps"))) {
    const auto words = std::ranges::find(phase_words, step.get_string("phase"), &PhaseWords::name);
    if (words == phase_words.end()) return {};
    out.steps.push_back({static_cast<Phase>(words - phase_words.begin()),
                         codec::parse_wall_time(step.get_string("began")).value_or(WallTime{})});
  }
  if (out.steps.empty()) return out;
  const auto number = [&](std::string_view key) { return value.get_int(key).value_or(0); };
  out.id = value.get_string("id");
  out.to = static_cast<int>(number("to"));
  out.from = static_cast<int>(number("from"));
  out.only_check = value.get_bool("only_check");
  if (value.get_bool("spare_ddl")) out.spares = Spares::ddl;
  if (value.get_bool("no_terminate")) out.spares = Spares::all;
  out.leader = NodeName(value.get_string("leader"));
  for (const auto& [name, report] : json::members_of(value.find("members")))
    out.members[NodeName(name)] = parse_report(report);
  out.reason = value.get_string("reason");
  out.slots = texts_in(value, "slots");
  out.grant = static_cast<std::uint64_t>(number("grant"));
  out.old_id = SystemId(value.get_string("old_id"));
  out.old_checkpoint = position_in(value, "old_checkpoint");
  out.new_id = SystemId(value.get_string("new_id"));
  out.new_checkpoint = position_in(value, "new_checkpoint");
  out.secret = value.get_string("secret");
  out.parts = static_cast<std::uint64_t>(number("parts"));
  out.relations_changed = value.get_bool("relations_changed");
  out.old_term = value.get_string("old_term");
  out.old_sync = value.get_string("old_sync");
  out.major = static_cast<int>(number("major"));
  out.kept = NodeName(value.get_string("kept"));
  out.stopped = static_cast<std::uint64_t>(number("stopped"));
  for (auto& id : texts_in(value, "former")) out.former.emplace_back(std::move(id));
  return out;
}

json::Value shown(const Record& record) {
  auto out = json::Value::object();
  out.set("phase", to_text(record.phase()));
  if (record.phase() == Phase::none) return out;
  out.set("id", record.id).set("to", record.to).set("from", record.from);
  out.set("only_check", record.only_check).set("leader", record.leader.str());
  if (record.spares != Spares::nothing)
    out.set(record.spares == Spares::all ? "no_terminate" : "spare_ddl", true);
  if (!record.reason.empty()) out.set("reason", record.reason);
  if (!record.kept.empty()) out.set("kept", record.kept.str());
  auto steps = json::Value::array();
  for (const auto& step : record.steps)
    steps.push(json::Value::object()
                   .set("phase", to_text(step.phase))
                   .set("began", codec::dump_wall_time(step.began)));
  out.set("steps", std::move(steps));
  auto members = json::Value::object();
  for (const auto& [name, report] : record.members)
    members.set(name.str(),
                json::Value::object()
                    .set("checked", report.checked)
                    .set("problems", list_of(report.problems))
                    .set("notes", list_of(report.notes))
                    .set("grave_notes", std::uint64_t{report.grave})
                    .set("data", data_words[static_cast<std::size_t>(report.data)]));
  out.set("members", std::move(members));
  return out;
}

std::string dump_record(const Record& record) {
  auto out = shown(record);
  out.set("grant", record.grant).set("major", record.major);
  out.set("old_id", record.old_id.str()).set("new_id", record.new_id.str());
  out.set("new_checkpoint", position_of(record.new_checkpoint));
  auto former = json::Value::array();
  for (const auto& id : record.former) former.push(id.str());
  out.set("former", std::move(former));
  // Each read of the store has this key, so it keeps only what is still needed.
  if (record.runs()) out.set("slots", list_of(record.slots));
  if (record.runs() || record.has_way_back())
    out.set("old_checkpoint", position_of(record.old_checkpoint));
  if (record.stopped != 0) out.set("stopped", record.stopped);
  if (record.runs()) {
    out.set("secret", record.secret).set("parts", record.parts);
    if (record.relations_changed) out.set("relations_changed", true);
  }
  if (record.phase() == Phase::start)
    out.set("old_term", record.old_term).set("old_sync", record.old_sync);
  return json::dump(out);
}

std::vector<std::string> obstacles(const ClusterView& view) {
  if (view.config && view.config->standby_cluster)
    return {
        "this is a standby cluster: upgrade the site that it follows, then create this site anew"};
  if (view.config && view.config->pause) return {"the cluster is paused: run `spiloctl resume`"};
  const auto* leader = view.leader ? view.member(view.leader->holder) : nullptr;
  if (leader == nullptr || leader->role != "primary" || leader->state != "running")
    return {"the cluster has no running primary: see `spiloctl why`"};
  std::vector<std::string> out;
  if (view.failover.requested())
    out.emplace_back("a switchover is requested: wait for it, or cancel it with `spiloctl flush`");
  for (const auto& member : view.members) {
    auto why = member.name == leader->name ? std::string() : obstacle_of_replica(member);
    if (!member.knows(Feature::major_upgrade))
      why = fmt::format("{} runs Patroni or an earlier libspilo: update its agent first",
                        member.name.str());
    if (!why.empty()) out.push_back(std::move(why));
  }
  return out;
}

std::string obstacle_of_keeping(const NodeName& member, const ClusterView& view) {
  if (member.empty() || !view.leader) return {};
  const auto* kept = view.member(member);
  const auto* leader = view.member(view.leader->holder);
  const auto refusal = [&](std::string_view cause) {
    return fmt::format("{} can't be kept: {}", member.str(), cause);
  };
  if (kept == nullptr) return refusal("no running member has this name. See `spiloctl list`");
  if (kept == leader) return refusal("it is the leader. Name a replica");
  if (kept->tags.nofailover) return refusal("its tags forbid it to lead. Name another replica");

  const auto& config = view.config;
  if (!config || !config->synchronous_mode || !config->synchronous_mode_strict || leader == nullptr)
    return {};
  const auto confirms = [&](const Member& one) {
    return &one != leader && may_be_synchronous(one.tags, *config) &&
           ZoneRule(*config, leader->zone).admits(one);
  };
  const auto needed = std::max(config->synchronous_node_count, 1);
  if (!confirms(*kept) || std::ranges::count_if(view.members, confirms) > needed) return {};
  return refusal(fmt::format(
      "strict synchronous mode needs {} synchronous standby{} on the new version, and too few "
      "other replicas can confirm commits. Add a replica first",
      needed,
      needed == 1 ? "" : "s"));
}

const Member* kept_member(const Record& record, const ClusterView& view) {
  const auto key = std::ranges::find(view.left, record.kept, &Member::name);
  return key != view.left.end() && key->state == kept_state ? &*key : nullptr;
}

std::string obstacle_of_rollback(const Record& record, const ClusterView& view) {
  if (!record.has_way_back())
    return record.goes_forward() && record.phase() != Phase::finish
               ? "the new version has not run yet: use `spiloctl upgrade --abort`"
               : "no member is kept on an old version, so only a backup leads back";
  if (view.config && view.config->pause) return "the cluster is paused: run `spiloctl resume`";
  if (view.config && view.config->standby_cluster)
    return "the cluster follows another site now: run `spiloctl upgrade --finalize`";
  const auto* kept = kept_member(record, view);
  if (kept == nullptr)
    return fmt::format("{} does not report the data of PostgreSQL {}: start its agent",
                       record.kept.str(),
                       record.from);
  if (kept->tags.nofailover)
    return fmt::format("the tags of {} forbid it to lead: change them, and restart its agent",
                       record.kept.str());
  return {};
}

std::string loss_of_rollback(const Record& record, const ClusterView& view) {
  const auto start = std::ranges::find(record.steps, Phase::start, &Step::phase);
  const auto first = record.new_checkpoint.lsn;
  const auto last = std::max(first, view.status.optime);
  auto out = fmt::format(
      "A rollback gives up every commit of PostgreSQL {}: all from {} until its primary has "
      "stopped. So far these are {} kB of WAL, from {} to {}. All earlier commits stay.\n"
      "{} then leads with PostgreSQL {}, and the other members get a base backup. Their disks need "
      "room for it beside their present data.",
      record.to,
      codec::dump_wall_time(start == record.steps.end() ? WallTime{} : start->began),
      (to_int(last) - to_int(first)) / 1024,
      spilo::to_text(first),
      spilo::to_text(last),
      record.kept.str(),
      record.from);
  if (view.config && view.config->synchronous_mode && view.config->synchronous_mode_strict)
    out += " In strict synchronous mode, commits wait until the first replica streams.";
  if (view.config && !copied_slots(*view.config, view.status).empty())
    out += "\nThe logical slots become invalid, and their consumers must be resynchronised.";
  return out;
}

bool is_abandoned(const Record& record, const ClusterView& view) {
  if (record.rolls_back()) return kept_member(record, view) == nullptr;
  if (!record.runs() || record.phase() == Phase::finish) return false;
  if (view.leader && view.leader->holder == record.leader) return false;
  // The leader needs another grant before it starts the new version.
  return record.phase() != Phase::start || view.term.number == record.grant;
}

bool waits_for_operator(const Record& record, const ClusterView& view) {
  return record.phase() == Phase::start && !view.leader && !is_abandoned(record, view);
}

std::string obstacle_of_handover(const ClusterView& view) {
  const auto record = parse_record(view.upgrade);
  if (!record.stops_writes()) return {};
  return "the leader can't change during a major upgrade. Now: " + describe(record, view);
}

namespace {

bool needs_abort(const Record& record, const ClusterView& view) {
  return waits_for_operator(record, view) && record.members.size() > 1;
}

bool needs_resume(const Record& record, const ClusterView& view) {
  return record.stops_writes() && view.config && view.config->pause;
}

std::string describe_choice(const Record& record, const ClusterView& view) {
  return fmt::format(
      "the upgrade to PostgreSQL {} is open: {} is kept on version {}{}. End the choice with "
      "`spiloctl upgrade --finalize` or `--rollback`",
      record.to,
      record.kept.str(),
      record.from,
      kept_member(record, view) == nullptr ? ", but does not report these data now" : "");
}

}  // namespace

bool needs_operator(const Record& record, const ClusterView& view) {
  return record.runs() && (needs_abort(record, view) || needs_resume(record, view));
}

std::string describe(const Record& record, const ClusterView& view) {
  if (!record.runs()) return record.has_way_back() ? describe_choice(record, view) : "";
  if (needs_abort(record, view))
    return fmt::format(
        "the upgrade to PostgreSQL {0} waits for {1}, whose new primary may have accepted writes. "
        "Start {1}. To go back to PostgreSQL {2} without these writes: `spiloctl upgrade --abort`",
        record.to,
        record.leader.str(),
        record.from);
  if (needs_resume(record, view))
    return fmt::format(
        "the upgrade to PostgreSQL {} needs a cluster that is not paused: run `spiloctl resume`",
        record.to);
  if (record.rolls_back())
    return fmt::format("rolling back to PostgreSQL {}: {}{}",
                       record.from,
                       meaning_of(record.phase()),
                       view.leader ? "" : ". No node leads, so its last lease must expire first");
  return fmt::format("{} PostgreSQL {}: {}",
                     record.only_check ? "preparing an upgrade to" : "upgrading to",
                     record.to,
                     meaning_of(record.phase()));
}

}  // namespace spilo::upgrade
