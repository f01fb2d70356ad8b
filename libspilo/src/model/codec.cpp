// The values of the store's keys.
#include "model/codec.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <climits>
#include <utility>

#include "codec_fields.hpp"
#include "core/comma_list.hpp"
#include "core/percent_encoding.hpp"
#include "fitness.hpp"
#include "model/json_parts.hpp"
#include "wal_padding.hpp"

namespace spilo::codec {
namespace {

// A version is stored as "ERA/COUNT". Returns zero for any other text.
dcs::Version version_of(std::string_view text) {
  const auto slash = text.find('/');
  if (slash == std::string_view::npos) return {};
  const auto era = digits(text.substr(0, slash)).value_or(-1);
  const auto count = digits(text.substr(slash + 1)).value_or(-1);
  if (era < 0 || count < 0) return {};
  return {static_cast<std::uint64_t>(era), static_cast<std::uint64_t>(count)};
}

void set_version(json::Value& object, const char* key, const dcs::Version& version) {
  if (version != dcs::Version{})
    object.set(key, std::to_string(version.era) + '/' + std::to_string(version.count));
}

// Parses the member key of early Patroni versions: "postgres://…?application_name=<api_url>".
Member legacy_member(NodeName name, std::string_view url) {
  Member out;
  out.name = std::move(name);
  const auto question = url.find('?');
  out.conn_url = std::string(url.substr(0, question));
  constexpr std::string_view marker = "application_name=";
  if (question != std::string_view::npos) {
    auto query = url.substr(question + 1);
    if (const auto at = query.find(marker); at != std::string_view::npos) {
      query.remove_prefix(at + marker.size());
      out.api_url = percent_decoded(query.substr(0, query.find('&')));
    }
  }
  return out;
}

std::vector<NodeName> names_of(std::string_view list) {
  std::vector<NodeName> out;
  for (auto& name : split_list(list)) out.emplace_back(std::move(name));
  return out;
}

std::optional<HistoryLine> history_line(const json::Value& row) {
  const auto* columns = row.as_array();
  if (columns == nullptr || columns->size() < 3) return {};
  HistoryLine out;
  out.timeline = timeline_of(&(*columns)[0]);
  out.switch_lsn = lsn_of(&(*columns)[1]);
  if (out.timeline == TimelineId{}) return {};
  const auto text = [&](std::size_t at) {
    const auto* value = at < columns->size() ? (*columns)[at].as_string() : nullptr;
    return value != nullptr ? *value : std::string();
  };
  out.reason = text(2);
  out.timestamp = text(3);
  out.new_leader = text(4);
  return out;
}

// `Number` is a WAL position or a timeline.
template <class Number>
json::Value dump_numbers(const std::map<std::string, Number>& numbers) {
  auto out = json::Value::object();
  for (const auto& [name, value] : numbers) out.set(name, number(value));
  return out;
}

// Returns the value of a nested document. On Kubernetes such a document is stored as text, so parse
// that text.
json::Value unwrapped(const json::Value* value) {
  if (value == nullptr) return {};
  if (const auto* text = value->as_string()) return json::parse_or_null(*text);
  return *value;
}

// Release 0.5.0 neither writes nor reads `level`. It has two flags instead.
ProtocolLevel level_in(const json::Value& member) {
  const std::int64_t least = member.get_bool("sets_defaults") ? 1 : 0;
  return ProtocolLevel{static_cast<int>(
      std::clamp<std::int64_t>(member.get_int("level").value_or(0), least, INT_MAX))};
}

void add_level(json::Value& member, ProtocolLevel level) {
  if (level >= ProtocolLevel::release_0_5)
    member.set("can_upgrade", true).set("sets_defaults", true);
  if (level > ProtocolLevel::release_0_5)
    member.set("level", std::int64_t{std::to_underlying(level)});
}

}  // namespace

std::string dump_version(dcs::Version version) {
  return fmt::format("{}.{}", version.era, version.count);
}

Member parse_member(NodeName name, std::string_view text) {
  if (text.starts_with("postgres")) return legacy_member(std::move(name), text);
  const auto data = json::parse_or_null(text);
  Member out;
  out.name = std::move(name);
  out.conn_url = data.get_string("conn_url");
  out.api_url = data.get_string("api_url");
  out.proxy_url = data.get_string("proxy_url");
  out.state = data.get_string("state");
  out.role = data.get_string("role");
  if (out.role == "master") out.role = "primary";
  out.version = data.get_string("version");
  out.replication_state = data.get_string("replication_state");
  out.xlog_location = lsn_of(data.find("xlog_location"));
  out.receive_lsn = lsn_of(data.find("receive_lsn"));
  out.replay_lsn = lsn_of(data.find("replay_lsn"));
  out.timeline = timeline_of(data.find("timeline"));
  out.timeline_began = lsn_of(data.find("timeline_began"));
  out.checkpoint_after_promote = data.get_bool("checkpoint_after_promote", true);
  out.pending_restart = data.get_bool("pending_restart");
  if (const auto* reason = data.find("pending_restart_reason"); reason && reason->is_object())
    out.pending_restart_reason = *reason;
  if (const auto* restart = data.find("scheduled_restart"); restart && restart->is_object())
    out.scheduled_restart = *restart;
  out.pause = data.get_bool("pause");
  out.left = data.get_bool("left");
  out.home = data.get_string("home");
  out.lease_left = std::chrono::milliseconds(integer(data.find("lease_ms")).value_or(0));
  out.configuration_problem = data.get_string("configuration_problem");
  out.own_history = data.get_string("own_history");
  out.sync_problem = data.get_string("sync_problem");
  out.disk_problem = data.get_string("disk_problem");
  out.unconfirmed = data.get_bool("unconfirmed");
  out.disk_low = data.get_bool("disk_low");
  out.unguarded = data.get_bool("unguarded");
  out.read_failed = data.get_bool("read_failed");
  out.branched_early = data.get_bool("branched_early");
  out.can_fence = data.get_bool("can_fence");
  out.level = level_in(data);
  out.data_unusable = data.get_bool("data_unusable");
  out.zone = data.get_string("site");
  out.replay_delay = std::chrono::seconds(data.get_int("replay_delay").value_or(0));
  out.pending_version = data.get_string("pending_version");
  out.unfit = lacks_in(data.find("unfit"));
  if (const auto* backup = data.find("backup"); backup && backup->is_object()) out.backup = *backup;
  for (const auto& other : json::items_of(data.find("reaches")))
    if (const auto* reached = other.as_string()) out.reaches.emplace_back(*reached);
  out.outside_end = lsn_of(data.find("outside_lsn"));
  if (const auto* tags = data.find("tags")) out.tags = parse_tags(*tags);
  return out;
}

std::string dump_member(const Member& member) {
  auto out = json::Value::object();
  out.set("conn_url", member.conn_url);
  out.set("api_url", member.api_url);
  out.set("state", member.state);
  out.set("role", member.role);
  out.set("version", member.version);
  if (!member.proxy_url.empty()) out.set("proxy_url", member.proxy_url);
  if (!member.checkpoint_after_promote) out.set("checkpoint_after_promote", false);
  if (auto tags = published_tags(member.tags); !empty_object(tags))
    out.set("tags", std::move(tags));
  if (member.pending_restart) out.set("pending_restart", true);
  if (!empty_object(member.pending_restart_reason))
    out.set("pending_restart_reason", member.pending_restart_reason);
  if (member.xlog_location != Lsn{}) out.set("xlog_location", number(member.xlog_location));
  if (member.replay_lsn != Lsn{}) out.set("replay_lsn", number(member.replay_lsn));
  if (member.receive_lsn != Lsn{}) out.set("receive_lsn", number(member.receive_lsn));
  if (!member.replication_state.empty()) out.set("replication_state", member.replication_state);
  if (member.timeline != TimelineId{}) out.set("timeline", number(member.timeline));
  if (member.timeline_began != Lsn{}) out.set("timeline_began", number(member.timeline_began));
  if (!empty_object(member.scheduled_restart))
    out.set("scheduled_restart", member.scheduled_restart);
  if (!member.home.empty()) out.set("home", member.home);
  if (member.left) out.set("left", true);
  const auto lease = member.lease_left / std::chrono::milliseconds(1);
  if (lease > 0) out.set("lease_ms", json::Value(std::int64_t{lease}));
  if (!member.configuration_problem.empty())
    out.set("configuration_problem", member.configuration_problem);
  if (!member.own_history.empty()) out.set("own_history", member.own_history);
  if (!member.sync_problem.empty()) out.set("sync_problem", member.sync_problem);
  if (!member.disk_problem.empty()) out.set("disk_problem", member.disk_problem);
  if (member.unconfirmed) out.set("unconfirmed", true);
  if (member.disk_low) out.set("disk_low", true);
  if (member.unguarded) out.set("unguarded", true);
  if (member.read_failed) out.set("read_failed", true);
  if (member.branched_early) out.set("branched_early", true);
  if (member.can_fence) out.set("can_fence", true);
  add_level(out, member.level);
  if (member.data_unusable) out.set("data_unusable", true);
  if (!member.zone.empty()) out.set("site", member.zone);
  if (member.replay_delay.count() > 0)
    out.set("replay_delay", std::int64_t{member.replay_delay.count()});
  if (!member.pending_version.empty()) out.set("pending_version", member.pending_version);
  if (!member.unfit.empty()) out.set("unfit", lacks_json(member.unfit));
  if (!empty_object(member.backup)) out.set("backup", member.backup);
  if (!member.reaches.empty()) {
    auto reaches = json::Value::array();
    for (const auto& name : member.reaches) reaches.push(name.str());
    out.set("reaches", std::move(reaches));
  }
  if (member.outside_end != Lsn{}) out.set("outside_lsn", number(member.outside_end));
  if (member.pause) out.set("pause", true);
  return json::dump(out);
}

FailoverRequest parse_failover(std::string_view text) {
  FailoverRequest out;
  const auto parsed = json::parse(text);
  if (!parsed) {
    // Early Patroni versions wrote "leader:candidate". But text with brackets or quotes is damaged
    // JSON, so ignore it.
    if (text.empty() || text.find_first_of("{}[]\"") != std::string_view::npos) return out;
    const auto colon = text.find(':');
    const auto old = names_of(text.substr(0, colon));
    if (!old.empty()) out.leader = old.front();
    if (colon == std::string_view::npos) return out;
    auto rest = text.substr(colon + 1);
    const auto candidate = names_of(rest.substr(0, rest.find(':')));
    if (!candidate.empty()) out.candidate = candidate.front();
    return out;
  }
  out.leader = NodeName(parsed->get_string("leader"));
  out.candidate = NodeName(parsed->get_string("member"));
  if (out.leader.empty() && !out.candidate.empty())
    out.led_by = NodeName(parsed->get_string("led_by"));
  out.no_terminate = !out.leader.empty() && parsed->get_bool("no_terminate");
  out.spare_ddl = !out.leader.empty() && parsed->get_bool("spare_ddl");
  out.terminate = !out.leader.empty() && parsed->get_bool("terminate");
  const auto* when = parsed->find("scheduled_at");
  if (when == nullptr || when->is_null()) return out;
  const auto* when_text = when->as_string();
  if (when_text == nullptr || when_text->empty()) return out;
  out.scheduled_at = parse_wall_time(*when_text);
  // If the scheduled time can't be read, ignore the whole request. Otherwise a switchover that is
  // scheduled for later would begin now.
  if (!out.scheduled_at) return FailoverRequest{};
  return out;
}

std::string dump_failover(const FailoverRequest& request) {
  auto out = json::Value::object();
  if (!request.leader.empty()) out.set("leader", request.leader.str());
  if (!request.candidate.empty()) out.set("member", request.candidate.str());
  if (!request.led_by.empty()) out.set("led_by", request.led_by.str());
  if (request.no_terminate) out.set("no_terminate", true);
  if (request.spare_ddl) out.set("spare_ddl", true);
  if (request.terminate) out.set("terminate", true);
  if (request.requested() && request.scheduled_at)
    out.set("scheduled_at", dump_wall_time(*request.scheduled_at));
  return json::dump(out);
}

SyncState parse_sync(std::string_view text) {
  const auto data = json::parse_or_null(text);
  SyncState out;
  out.restored = data.get_bool("restored");
  out.leader = NodeName(data.get_string("leader"));
  if (out.leader.empty()) return out;
  if (const auto* standbys = data.find("sync_standby")) {
    if (const auto* list = standbys->as_string()) out.voters = names_of(*list);
    for (const auto& item : json::items_of(standbys))
      if (const auto* name = item.as_string(); name && !name->empty())
        out.voters.emplace_back(*name);
  }
  const auto quorum = integer(data.find("quorum")).value_or(0);
  out.quorum = static_cast<int>(std::clamp<std::int64_t>(quorum, 0, 1'000'000));
  for (const auto& [name, home] : json::members_of(data.find("homes")))
    if (const auto* data_of_node = home.as_string(); data_of_node && !data_of_node->empty())
      out.homes[NodeName(name)] = *data_of_node;
  out.replayed = replayed_in(data);
  out.gated = data.get_bool("gated");
  return out;
}

std::string dump_sync(const SyncState& sync) {
  std::vector<std::string> names;
  for (const auto& voter : sync.voters) names.push_back(voter.str());
  std::ranges::sort(names);
  std::string joined;
  for (const auto& name : names) joined += (joined.empty() ? "" : ",") + name;
  auto out = json::Value::object();
  out.set("leader", sync.leader.empty() ? json::Value() : json::Value(sync.leader.str()));
  out.set("quorum", sync.quorum);
  out.set("sync_standby", joined.empty() ? json::Value() : json::Value(joined));
  if (!sync.homes.empty()) {
    auto homes = json::Value::object();
    for (const auto& [name, home] : sync.homes) homes.set(name.str(), home);
    out.set("homes", std::move(homes));
  }
  if (!sync.replayed.empty()) out.set("replayed", dump_positions(sync.replayed));
  if (sync.restored) out.set("restored", true);
  if (sync.gated) out.set("gated", true);
  return json::dump(out);
}

std::optional<std::vector<HistoryLine>> parse_history(std::string_view text) {
  const auto data = json::parse_or_null(text);
  const auto* rows = data.as_array();
  if (rows == nullptr) return {};
  std::vector<HistoryLine> out;
  for (const auto& row : *rows)
    if (auto line = history_line(row)) out.push_back(std::move(*line));
  // The last row shows the cluster's timeline. If that row can't be read, treat the whole key as
  // absent.
  if (!rows->empty() && !history_line(rows->back())) return {};
  return out;
}

std::string dump_history(const std::vector<HistoryLine>& lines) {
  auto out = json::Value::array();
  for (const auto& line : lines) {
    auto row = json::Value::array();
    row.push(number(line.timeline)).push(number(line.switch_lsn)).push(line.reason);
    if (!line.timestamp.empty() || !line.new_leader.empty()) row.push(line.timestamp);
    if (!line.new_leader.empty()) row.push(line.new_leader);
    out.push(std::move(row));
  }
  return json::dump(out);
}

ClusterStatus parse_status(std::string_view text) {
  ClusterStatus out;
  const auto data = json::parse_or_null(text);
  if (!data.is_object()) {
    out.optime = lsn_of(&data);
    return out;
  }
  out.optime = lsn_of(data.find("optime"));
  out.padding = padding_in(data);
  const auto slots = unwrapped(data.find("slots"));
  for (const auto& [name, position] : json::members_of(&slots))
    if (const auto lsn = lsn_of(&position); lsn != Lsn{}) out.slots[name] = lsn;
  const auto retained = unwrapped(data.find("retain_slots"));
  for (const auto& item : json::items_of(&retained))
    if (const auto* name = item.as_string(); name && !name->empty())
      out.retain_slots.push_back(*name);
  for (auto [key, list] : {std::pair("two_phase_slots", &out.two_phase_slots),
                           std::pair("failover_slots", &out.failover_slots)})
    for (const auto& name : json::items_of(data.find(key))) list->push_back(name.scalar_text());
  for (const auto& [name, position] : json::members_of(data.find("slot_restarts")))
    out.slot_restarts[name] = lsn_of(&position);
  for (const auto& [name, about] : json::members_of(data.find("unlisted_slots")))
    if (is_slot_name(name))
      out.unlisted_slots.push_back({.name = name,
                                    .database = about.get_string("database"),
                                    .plugin = about.get_string("plugin"),
                                    .unlisted = true});
  std::ranges::sort(out.unlisted_slots, {}, &LogicalSlot::name);
  out.replayed = replayed_in(data);
  out.paused = NodeName(data.get_string("paused"));
  out.zone = data.get_string("current_site");
  out.timeline = timeline_of(data.find("timeline"));
  for (const auto& [name, timeline] : json::members_of(data.find("lost_slots")))
    out.lost_slots[name] = timeline_of(&timeline);
  return out;
}

std::string dump_status(const ClusterStatus& status) {
  auto out = json::Value::object();
  out.set("optime", number(status.optime));
  if (!status.slots.empty()) out.set("slots", dump_numbers(status.slots));
  if (!status.retain_slots.empty()) {
    auto names = status.retain_slots;
    std::ranges::sort(names);
    out.set("retain_slots", json::Array(names.begin(), names.end()));
  }
  if (!status.replayed.empty()) out.set("replayed", dump_positions(status.replayed));
  if (!status.paused.empty()) out.set("paused", status.paused.str());
  if (!status.zone.empty()) out.set("current_site", status.zone);
  if (status.timeline != TimelineId{}) out.set("timeline", number(status.timeline));
  for (const auto& [key, names] : {std::pair("two_phase_slots", &status.two_phase_slots),
                                   std::pair("failover_slots", &status.failover_slots)})
    if (!names->empty()) out.set(key, json::Array(names->begin(), names->end()));
  if (!status.slot_restarts.empty()) out.set("slot_restarts", dump_numbers(status.slot_restarts));
  if (!status.unlisted_slots.empty()) {
    auto unlisted = json::Value::object();
    for (const auto& slot : status.unlisted_slots)
      unlisted.set(slot.name,
                   json::Value::object().set("database", slot.database).set("plugin", slot.plugin));
    out.set("unlisted_slots", std::move(unlisted));
  }
  if (!status.lost_slots.empty()) out.set("lost_slots", dump_numbers(status.lost_slots));
  add_padding(out, status.padding);
  return json::dump(out);
}

std::optional<std::map<NodeName, std::string>> parse_failsafe(std::string_view text) {
  const auto data = json::parse_or_null(text);
  const auto* members = data.as_object();
  if (members == nullptr) return {};
  std::map<NodeName, std::string> out;
  // Keep a member whose address is unusable. It might take the lock, so a leader without the store
  // needs its promise, too, even though this member can't be asked.
  for (const auto& [name, url] : *members)
    out[NodeName(name)] = url.is_string() ? *url.as_string() : std::string();
  return out;
}

std::string dump_failsafe(const std::map<NodeName, std::string>& members) {
  auto out = json::Value::object();
  for (const auto& [name, url] : members) out.set(name.str(), url);
  return json::dump(out);
}

Term parse_term(std::string_view text) {
  const auto data = json::parse_or_null(text);
  Term out;
  const auto counted = integer(data.find("number")).value_or(0);
  out.number = counted > 0 ? static_cast<std::uint64_t>(counted) : 0;
  out.holder = NodeName(data.get_string("holder"));
  out.conn_url = data.get_string("conn_url");
  out.system_id = SystemId(data.get_string("system_id"));
  out.timeline = timeline_of(data.find("timeline"));
  out.lsn = lsn_of(data.find("lsn"));
  out.lsn_timeline = timeline_of(data.find("lsn_timeline"));
  out.reserved = timeline_of(data.find("reserved"));
  out.keeps_timeline = data.get_bool("keeps_timeline");
  out.released = data.get_bool("released");
  out.end = lsn_of(data.find("end"));
  out.end_timeline = timeline_of(data.find("end_timeline"));
  out.follows_outside = data.get_bool("follows_outside");
  out.own_history = data.get_bool("own_history");
  out.followed = timeline_of(data.find("followed"));
  out.followed_began = lsn_of(data.find("followed_began"));
  out.origin = data.get_string("origin");
  if (const auto* election = data.find("election"))
    out.election = {.number = static_cast<std::uint64_t>(
                        std::max<std::int64_t>(integer(election->find("number")).value_or(0), 0)),
                    .session = election->get_string("session"),
                    .sync = version_of(election->get_string("sync")),
                    .status = version_of(election->get_string("status"))};
  out.beside = data.get_string("beside");
  out.ttl = parse_promise_ttl(data);
  const std::chrono::milliseconds overlap(data.get_int("overlap_ms").value_or(0));
  // No store grants a lease of more than a day.
  if (overlap.count() > 0 && overlap < std::chrono::days(2)) out.overlap = overlap;
  return out;
}

std::string dump_term(const Term& term) {
  auto out = json::Value::object();
  out.set("number", json::Value(term.number));
  out.set("holder", term.holder.str());
  if (!term.conn_url.empty()) out.set("conn_url", term.conn_url);
  if (!term.system_id.empty()) out.set("system_id", term.system_id.str());
  out.set("timeline", number(term.timeline));
  if (term.lsn != Lsn{}) out.set("lsn", number(term.lsn));
  if (term.lsn_timeline != TimelineId{}) out.set("lsn_timeline", number(term.lsn_timeline));
  if (term.reserved != TimelineId{}) out.set("reserved", number(term.reserved));
  if (term.keeps_timeline) out.set("keeps_timeline", true);
  if (term.released) out.set("released", true);
  if (term.end != Lsn{}) out.set("end", number(term.end));
  if (term.end_timeline != TimelineId{}) out.set("end_timeline", number(term.end_timeline));
  if (term.follows_outside) out.set("follows_outside", true);
  if (term.own_history) out.set("own_history", true);
  if (term.followed != TimelineId{}) out.set("followed", number(term.followed));
  if (term.followed_began != Lsn{}) out.set("followed_began", number(term.followed_began));
  if (!term.origin.empty()) out.set("origin", term.origin);
  if (term.election != Term::Election{}) {
    auto election = json::Value::object();
    election.set("number", json::Value(term.election.number));
    election.set("session", term.election.session);
    set_version(election, "sync", term.election.sync);
    set_version(election, "status", term.election.status);
    out.set("election", std::move(election));
  }
  if (!term.beside.empty()) out.set("beside", term.beside);
  if (term.ttl > Duration{}) out.set("ttl", dump_promise_ttl(term.ttl));
  if (term.overlap.count() > 0) out.set("overlap_ms", std::int64_t{term.overlap.count()});
  return json::dump(out);
}

std::vector<LogPosition> parse_losses(std::string_view text) {
  const auto data = json::parse_or_null(text);
  std::vector<LogPosition> out;
  for (const auto& row : json::items_of(&data)) {
    const auto* pair = row.as_array();
    if (pair == nullptr || pair->size() < 2) continue;
    const LogPosition at{timeline_of(&pair->at(0)), lsn_of(&pair->at(1))};
    if (at.timeline != TimelineId{}) out.push_back(at);
  }
  return out;
}

std::string dump_losses(const std::vector<LogPosition>& losses) {
  auto out = json::Value::array();
  for (const auto& at : losses) out.push(json::Array{number(at.timeline), number(at.lsn)});
  return json::dump(out);
}

std::optional<HostPort> parse_conn_url(std::string_view url) {
  for (const std::string_view scheme : {"postgres://", "postgresql://"}) {
    if (!url.starts_with(scheme)) continue;
    url.remove_prefix(scheme.size());
    auto authority = url.substr(0, url.find_first_of("/?"));
    if (const auto at = authority.rfind('@'); at != std::string_view::npos)
      authority.remove_prefix(at + 1);
    HostPort out;
    std::string_view port;
    if (authority.starts_with('[')) {
      const auto close = authority.find(']');
      if (close == std::string_view::npos) return {};
      out.host = std::string(authority.substr(1, close - 1));
      port = authority.substr(close + 1);
      if (!port.empty() && port.front() != ':') return {};
    } else {
      const auto colon = authority.find(':');
      out.host = std::string(authority.substr(0, colon));
      port = colon == std::string_view::npos ? std::string_view() : authority.substr(colon);
    }
    if (out.host.empty()) return {};
    if (port.empty()) return out;
    const auto value = digits(port.substr(1));
    if (!value || *value < 1 || *value > 65535) return {};
    out.port = static_cast<int>(*value);
    return out;
  }
  return {};
}

std::string to_text(const HostPort& at) {
  const bool brackets = at.host.contains(':') && !at.host.starts_with('[');
  return brackets ? fmt::format("[{}]:{}", at.host, at.port)
                  : fmt::format("{}:{}", at.host, at.port);
}

}  // namespace spilo::codec
