#include "control/handover/lost_slots.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <optional>

#include "control/base/member_word.hpp"
#include "model/logical_consumers.hpp"
#include "model/shell_word.hpp"

namespace spilo::control {

using namespace std::chrono_literals;

namespace {

// Returns nothing if the member has not told its slots: its server is down, or it runs Patroni.
std::optional<std::vector<LogicalSlot>> slots_in(const Result<Answer>& answer) {
  const auto status = status_in(answer);
  const auto* list = status.find_path("spilo.logical_slots");
  if (list == nullptr || !list->is_array()) return std::nullopt;
  std::vector<LogicalSlot> out;
  for (const auto& row : *list->as_array())
    out.push_back({.name = row.get_string("name"),
                   .database = row.get_string("database"),
                   .plugin = row.get_string("plugin")});
  return out;
}

std::vector<LogicalSlot> slots_of(Cluster& cluster, const Member& member) {
  return slots_in(ask_all(cluster, {member}, "/patroni", 2s).front())
      .value_or(std::vector<LogicalSlot>());
}

std::string how_to_keep(const Cluster& cluster,
                        const DynamicConfig& config,
                        const ClusterStatus& status,
                        const LogicalSlot& slot) {
  if (config.standby_cluster) return "A standby cluster can't copy the slot to its replicas.";
  std::string settings = config.use_slots ? "" : " -s postgresql.use_slots=true";
  if (!has_slot(copied_slots(config, status), slot.name)) {
    auto entry = json::Value::object();
    entry.set("type", "logical").set("database", slot.database).set("plugin", slot.plugin);
    settings += " -s " + shell_word(fmt::format("{}.{}={}",
                                                section_of_slots(config.document),
                                                slot.name,
                                                json::dump(entry, json::Style::spaced)));
  }
  if (settings.empty())
    return "To keep the slot, wait until the replicas have copied it, and repeat this command.";
  return fmt::format(
      "To keep the slot, first run this, and wait until the replicas have copied it:\n"
      "  spiloctl edit-config {}{}",
      shell_word(cluster.name()),
      settings);
}

}  // namespace

std::vector<std::string> slots_lost_by_handover(Cluster& cluster,
                                                const ClusterView& view,
                                                const std::vector<std::string>& candidates) {
  const auto* leader = view.leader ? view.member(view.leader->holder) : nullptr;
  if (leader == nullptr) return {};
  const auto slots = slots_of(cluster, *leader);
  if (slots.empty()) return {};
  std::vector<Member> members;
  for (const auto& name : candidates) members.push_back(*view.member(NodeName(name)));
  const auto answers = ask_all(cluster, members, "/patroni", 2s);
  const auto config = view.config.value_or(DynamicConfig());
  std::vector<std::string> out;
  for (const auto& slot : slots) {
    std::vector<std::string> lacking;
    for (std::size_t i = 0; i < members.size(); ++i)
      if (!has_slot(slots_in(answers[i]).value_or(config.logical_slots), slot.name))
        lacking.push_back(members[i].name.str());
    if (lacking.empty()) continue;
    out.push_back(fmt::format(
        "the logical slot {} (database {}) is lost if {} becomes the leader. Its reader "
        "then misses the changes that it has not read. {}",
        slot.name,
        slot.database,
        fmt::join(lacking, " or "),
        how_to_keep(cluster, config, view.status, slot)));
  }
  return out;
}

std::vector<std::string> slots_lost_by_demotion(Cluster& cluster, const Member& leader) {
  std::vector<std::string> out;
  for (const auto& slot : slots_of(cluster, leader))
    out.push_back(fmt::format(
        "the demotion loses the logical slot {} (database {}). Its reader then misses the "
        "changes that it has not read. So first stop the writers, and let the reader catch up.",
        slot.name,
        slot.database));
  return out;
}

}  // namespace spilo::control
