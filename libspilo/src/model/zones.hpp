// In which zones the synchronous standbys of a leader may be: the setting synchronous_cross_site.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "model/cluster_view.hpp"

namespace spilo {

// Ignores case. Patroni's `balanced` is read as prefer_remote.
std::optional<CrossZone> parse_cross_zone(std::string_view text);

// The setting as it applies to a leader in one zone.
class ZoneRule {
 public:
  // `zone` must outlive this object. A leader without a zone uses `any`.
  ZoneRule(const DynamicConfig& config, std::string_view zone)
      : zone_(zone),
        mode_(zone.empty() ? CrossZone::any : config.synchronous_cross_site),
        strict_(config.synchronous_mode_strict) {}

  bool is_local(const Member& member) const { return !zone_.empty() && member.zone == zone_; }
  bool is_remote(const Member& member) const {
    return !zone_.empty() && !member.zone.empty() && member.zone != zone_;
  }
  bool wants_remote() const {
    return mode_ == CrossZone::remote_only || mode_ == CrossZone::prefer_remote;
  }
  bool prefers(const Member& member) const {
    return mode_ == CrossZone::any || (wants_remote() ? is_remote(member) : is_local(member));
  }
  // Whether commits may wait for the member, if only while preferred standbys are missing.
  bool admits(const Member& member) const { return !is_exclusive() || prefers(member); }
  // Whether each acknowledged commit must be in a second zone.
  bool requires_second_zone() const { return mode_ == CrossZone::remote_only && strict_; }
  // Such as "outside zone a". Empty: a standby in any zone can confirm commits.
  std::string required_place() const;

 private:
  bool is_exclusive() const {
    return mode_ == CrossZone::remote_only || mode_ == CrossZone::local_only;
  }

  std::string_view zone_;
  CrossZone mode_;
  bool strict_;
};

// Whether `sync` shows that the leader can acknowledge a commit that only its own zone has. False
// without a synchronous mode, and if the leader has no zone.
bool leaders_zone_confirms_alone(const ClusterView& view);

// Tells that commits stay in the leader's zone although another zone is wanted. Otherwise empty.
std::string zone_fallback(const ClusterView& view);

// Tells that no member of `view` is in some of the preferred_sites of `config`. Otherwise empty.
std::string vacant_zones(const DynamicConfig& config, const ClusterView& view);

}  // namespace spilo
