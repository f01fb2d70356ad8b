#include <fmt/format.h>
#include <libpq-fe.h>

#include <algorithm>
#include <cstdlib>
#include <fstream>
#include <optional>
#include <set>
#include <unordered_set>
#include <utility>

#include "writer.hpp"

namespace writer {
namespace {

void find_gaps(const std::vector<Ack>& acks,
               double list_from_ms,
               std::int64_t since_ns,
               Findings& out) {
  auto from = since_ns;
  int node = acks.empty() ? 0 : acks.front().node;
  for (const auto& ack : acks) {
    const double ms = from > 0 ? static_cast<double>(ack.at - from) / 1e6 : 0;
    out.longest_ms = std::max(out.longest_ms, ms);
    if (from > 0 && ms >= list_from_ms) out.gaps.push_back({ms, from, node, ack.node});
    from = ack.at;
    node = ack.node;
  }
}

// The period in which one node accepted writes on one timeline. Of two such periods on different
// nodes, the one with the higher timeline is the successor, because a promotion starts a new
// timeline. If the timelines are the same, the period that began later is the successor.
struct Reign {
  int node = 0;
  int timeline = 0;
  std::int64_t began = 0;  // when its first answer was read

  bool succeeds(const Reign& other) const {
    return node != other.node &&
           std::pair(timeline, began) > std::pair(other.timeline, other.began);
  }
};

void find_side_by_side(const std::vector<Ack>& acks, Findings& out) {
  std::vector<Reign> reigns;
  for (const auto& ack : acks) {
    auto own = std::ranges::find_if(reigns, [&](const Reign& one) {
      return one.node == ack.node && one.timeline == ack.timeline;
    });
    if (own == reigns.end()) own = reigns.insert(own, Reign{ack.node, ack.timeline, ack.at});
    out.side_by_side += std::ranges::any_of(
        reigns, [&](const Reign& other) { return other.succeeds(*own) && other.began < ack.sent; });
  }
}

std::optional<std::unordered_set<std::int64_t>> read_rows(const std::vector<std::string>& nodes) {
  for (const auto& node : nodes) {
    PGconn* connection = PQconnectdb((node + " connect_timeout=20").c_str());
    std::optional<std::unordered_set<std::int64_t>> rows;
    PGresult* role = PQexec(connection, "select not pg_is_in_recovery()");
    const bool primary = PQresultStatus(role) == PGRES_TUPLES_OK && *PQgetvalue(role, 0, 0) == 't';
    PQclear(role);
    if (primary) {
      PGresult* result = PQexec(connection, "select n from spilo_writes");
      if (PQresultStatus(result) == PGRES_TUPLES_OK) {
        rows.emplace();
        for (int n = 0; n < PQntuples(result); ++n)
          rows->insert(std::strtoll(PQgetvalue(result, n, 0), nullptr, 10));
      }
      PQclear(result);
    }
    PQfinish(connection);
    if (rows) return rows;
  }
  return std::nullopt;
}

void print_json(const Findings& found) {
  std::string gaps;
  for (const auto& gap : found.gaps)
    gaps += fmt::format("{}{{\"ms\": {:.1f}, \"from_ns\": {}, \"before\": {}, \"after\": {}}}",
                        gaps.empty() ? "" : ", ",
                        gap.ms,
                        gap.from,
                        gap.before,
                        gap.after);
  fmt::print(
      "{{\"acknowledged\": {}, \"longest_gap_ms\": {:.1f}, \"missing\": {}, \"after_missing\": {}, "
      "\"side_by_side\": {}, \"gaps\": [{}]}}\n",
      found.acknowledged,
      found.longest_ms,
      found.looked ? std::to_string(found.missing.size()) : "null",
      found.after_missing,
      found.side_by_side,
      gaps);
}

void print_text(const Findings& found) {
  fmt::print("acknowledged rows: {}, longest write outage: {:.0f} ms\n",
             found.acknowledged,
             found.longest_ms);
  for (const auto& gap : found.gaps) {
    if (gap.before == gap.after)
      fmt::print("  {:.0f} ms without a row on node {}\n", gap.ms, gap.before + 1);
    else
      fmt::print("  {:.0f} ms from node {} to node {}\n", gap.ms, gap.before + 1, gap.after + 1);
  }
  if (found.looked) fmt::print("acknowledged rows that are missing: {}\n", found.missing.size());
  for (std::size_t n = 0; n < std::min<std::size_t>(found.missing.size(), 3); ++n)
    fmt::print("  {} by node {}\n", found.missing[n].number, found.missing[n].node + 1);
  if (found.side_by_side > 0)
    fmt::print("rows that an old primary acknowledged after its successor had begun: {}\n",
               found.side_by_side);
}

}  // namespace

std::istream& operator>>(std::istream& in, Ack& ack) {
  return in >> ack.number >> ack.node >> ack.at >> ack.sent >> ack.timeline;
}

std::vector<Ack> read_acks(const ReportOptions& options) {
  std::vector<Ack> acks;
  std::ifstream in(options.file);
  for (Ack ack; in >> ack;)
    if (ack.at >= options.since_ns && ack.at <= options.until_ns) acks.push_back(ack);
  std::ranges::stable_sort(acks, [](const Ack& a, const Ack& b) { return a.at < b.at; });
  return acks;
}

Findings examine(const std::vector<Ack>& acks, double gap_ms, std::int64_t since_ns) {
  Findings found;
  found.acknowledged = acks.size();
  find_gaps(acks, gap_ms, since_ns, found);
  find_side_by_side(acks, found);
  return found;
}

void compare(const std::vector<Ack>& acks,
             const std::unordered_set<std::int64_t>& rows,
             Findings& found) {
  found.looked = true;
  std::set<std::pair<int, int>> lost;  // node and timeline
  for (const auto& ack : acks) {
    const std::pair reign(ack.node, ack.timeline);
    if (!rows.contains(ack.number)) {
      found.missing.push_back(ack);
      lost.insert(reign);
    } else if (lost.contains(reign)) {
      ++found.after_missing;
    }
  }
}

bool find_missing(const std::vector<Ack>& acks,
                  const std::vector<std::string>& nodes,
                  Findings& found) {
  const auto rows = read_rows(nodes);
  if (rows) compare(acks, *rows, found);
  return rows.has_value();
}

int report(const ReportOptions& options) {
  const auto acks = read_acks(options);
  auto found = examine(acks, options.gap_ms, options.since_ns);
  if (!options.nodes.empty() && !find_missing(acks, options.nodes, found)) {
    fmt::print(stderr, "spilo-writer: no node is a primary that shows the table spilo_writes\n");
    return 3;
  }
  options.as_json ? print_json(found) : print_text(found);
  if (found.side_by_side > 0) return 2;
  return found.missing.empty() ? 0 : 1;
}

}  // namespace writer
