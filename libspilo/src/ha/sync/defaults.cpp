// Decides when the leader adds the defaults of model/replication_defaults.hpp to the cluster's
// configuration. The write is like an operator's `edit-config`, so it is safe at any time.
#include "model/codec.hpp"
#include "model/replication_defaults.hpp"
#include "sync/sync.hpp"

namespace spilo::ha::sync {
namespace {

bool knows_defaults(const Member& member) {
  return member.knows(Feature::replication_defaults);
}

// An absent member may run Patroni. Its slot shows it for member_slots_ttl.
bool has_absent_member(const Situation& s) {
  auto slots = s.cluster->status.retain_slots;
  for (const auto& name : s.mem.remembered.members) slots.push_back(codec::slot_name(name));
  std::erase(slots, codec::slot_name(s.id.node));
  for (const auto* group : {&s.cluster->members, &s.cluster->left})
    for (const auto& member : *group)
      if (knows_defaults(member)) std::erase(slots, codec::slot_name(member.name));
  return !slots.empty();
}

int electable_standbys(const Situation& s) {
  NodeSet names;
  for (const auto& one : standbys_of(s))
    if (is_eligible(*one.member)) names.insert(one.member->name);
  return data::count_of(names);
}

// A synchronous mode would replace the user's own synchronous_standby_names.
bool has_own_names(const Situation& s) {
  const auto& text = s.node->sync_names_text;
  const bool is_ours = s.mem.bootstrapped_here && text == to_text(SyncNames{.count = 1});
  return !s.config.synchronous_mode && !text.empty() && !is_ours;
}

}  // namespace

void add_defaults(const Situation& s, json::Value& document) {
  if (!s.id.knows(Feature::replication_defaults) || s.outside != nullptr || s.standby != nullptr)
    return;
  if (!s.cluster->config) {
    // A restored backup brings the names of its source's standbys, which the user has not chosen.
    if (s.mem.bootstrapped_here && (s.id.custom_bootstrap || !has_own_names(s)))
      add_defaults_of_new_cluster(document);
    return;
  }
  if (!s.config.strict_by_default) document.erase("strict_by_default");
  if (s.paused || !s.node->accepts_writes() || !s.node->problem.empty()) return;
  if (!std::ranges::all_of(s.cluster->members, knows_defaults)) return;

  // `sync` still names this leader if a new document has just dropped the mode.
  const bool leads_sync = s.cluster->sync.leader == s.id.node;
  const bool lost_mode = leads_sync && !s.config.synchronous_mode;
  // synchronous_nofailover shows that all members have run this release before.
  if (!lost_mode && !has_setting(document, "synchronous_nofailover") && has_absent_member(s))
    return;
  if (!lost_mode && has_own_names(s)) return;
  // Strict mode had no effect so far, and would now stop all commits.
  if (!s.config.synchronous_mode && s.config.synchronous_mode_strict && !lost_mode &&
      electable_standbys(s) == 0)
    return;

  // Tools such as the Zalando operator can read only a boolean.
  if (s.id.bootstrap_dcs.get_bool("synchronous_mode") && !has_setting(document, "synchronous_mode"))
    document.set("synchronous_mode", true);
  add_replication_defaults(document);
  const bool has_voter = s.synchronous && leads_sync && !s.cluster->sync.voters.empty();
  if (has_voter && !s.config.synchronous_mode_strict && electable_standbys(s) >= 2)
    add_default_strict_mode(document);
}

}  // namespace spilo::ha::sync
