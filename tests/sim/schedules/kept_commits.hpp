// The check that no acknowledged commit is lost, for the short schedules.
#pragma once

#include <fmt/format.h>

#include "fence_schedule.hpp"

namespace spilo::testing {

// A commit that any primary acknowledges, at any time, is in the WAL with which each later timeline
// began. Timelines are ordered like the grants of the lock, even if a promotion comes late.
class KeptCommitChecker final : public ServerWatcher {
 public:
  KeptCommitChecker(Simulation& cluster, FenceCounts& counts)
      : cluster_(cluster), counts_(counts) {}

  void became_writable(SimServer& server) override {
    const auto timeline = server.data().timeline();
    if (!began_.try_emplace(timeline, server.data()).second) return;
    for (const auto& [row, on] : rows_)
      if (on < timeline) expect(server.data(), row);
    for (std::size_t host = 0; host < cluster_.size(); ++host) {
      const auto& other = cluster_.server(host);
      if (other.writable() && other.data().timeline() < timeline)
        ++counts_["promotions beside an old primary that takes writes"];
    }
  }

  void acknowledged(SimServer& server, std::uint64_t row) override {
    const auto timeline = server.data().timeline();
    rows_.emplace_back(row, timeline);
    const auto first = began_.upper_bound(timeline);
    if (first != began_.end()) ++counts_["commits acknowledged after the next promotion"];
    for (auto later = first; later != began_.end(); ++later) expect(later->second, row);
  }

  void expect_all(const SimServer& leader) {
    for (const auto& [row, on] : rows_) expect(leader.data(), row);
  }
  // Whether `server` has acknowledged a row that clients have sent after the row `after`.
  bool has_acknowledged(const SimServer& server, std::uint64_t after) const {
    return !rows_.empty() && rows_.back().first > after &&
           rows_.back().second == server.data().timeline();
  }

 private:
  void expect(const SimDataDir& data, std::uint64_t row) {
    if (data.has_row(row)) return;
    cluster_.world().violation(fmt::format(
        "fence: timeline {} lacks the acknowledged row {}", to_int(data.timeline()), row));
  }

  Simulation& cluster_;
  FenceCounts& counts_;
  std::map<TimelineId, SimDataDir> began_;
  std::vector<std::pair<std::uint64_t, TimelineId>> rows_;
};

}  // namespace spilo::testing
