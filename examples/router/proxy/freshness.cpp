#include "proxy/freshness.hpp"

#include <algorithm>
#include <charconv>

#include "proxy/hints.hpp"

namespace router::proxy {
namespace {

using namespace std::string_view_literals;

constexpr std::size_t most_targets = 1024;
constexpr int age_per_gap = 8;  // of the targets that remain after a thinning

// A replica may miss its targets for a quarter of the time, and for one stall of about 130 ms.
constexpr int leak_divisor = 4;
constexpr Duration allowed_debt{100}, largest_debt{250};
// Each return costs a login for each session, so a relapse doubles the time before the next one.
constexpr Duration shortest_probation = std::chrono::seconds(1);
constexpr Duration longest_probation = std::chrono::seconds(16);
constexpr Duration relapse_within = std::chrono::seconds(30);

bool have_same_history(const Position& one, const Position& other) {
  return one.major == other.major && one.timeline == other.timeline;
}

// Removes a space and a number from the start of the text.
bool take_number(std::string_view& text, auto& number) {
  if (!text.starts_with(' ')) return false;
  const auto [rest, error] = std::from_chars(text.data() + 1, text.data() + text.size(), number);
  text.remove_prefix(static_cast<std::size_t>(rest - text.data()));
  return error == std::errc();
}

bool has_only_whole_messages(std::string_view bytes) {
  while (const auto piece = Framer().peek(bytes, longest_message))
    bytes.remove_prefix(piece->raw.size());
  return bytes.empty();
}

}  // namespace

std::optional<Sighting> sighting_in(std::string_view answer, Time asked) {
  if (!answer.starts_with('t') && !answer.starts_with('f')) return std::nullopt;
  Sighting seen{.asked = asked, .is_standby = answer.front() == 't'};
  answer.remove_prefix(1);
  auto& [major, timeline, lsn] = seen.position;
  const bool is_whole = take_number(answer, major) && take_number(answer, timeline) &&
                        take_number(answer, lsn) && answer.empty();
  return is_whole && major != 0 && lsn != 0 ? std::optional(seen) : std::nullopt;
}

bool has_reached(const Position& replayed, const Position& target) {
  return target == Position() ||
         (have_same_history(replayed, target) && replayed.lsn >= target.lsn);
}

void Targets::add(Time time, const Position& position) {
  if (time <= newest().time) return;
  // The new target serves each read that these serve, and is no harder to reach.
  while (!entries_.empty() && has_reached(entries_.back().position, position)) entries_.pop_back();
  entries_.push_back({time, position});
  if (entries_.size() > most_targets) thin_out();
}

// A read that loses its target gets the next one, which is only a little younger.
void Targets::thin_out() {
  std::vector<Entry> kept{entries_.front()};
  for (std::size_t at = 1; at + 1 < entries_.size(); ++at)
    if (entries_[at + 1].time - kept.back().time >
        (newest().time - entries_[at].time) / age_per_gap)
      kept.push_back(entries_[at]);
  kept.push_back(entries_.back());
  entries_ = std::move(kept);
}

// A question with the same time as the read can have come before it.
std::optional<Position> Targets::find(Time since, const Position& replayed) const {
  const auto first = std::ranges::upper_bound(entries_, since, {}, &Entry::time);
  if (first == entries_.end()) return std::nullopt;
  const auto comparable = std::find_if(first, entries_.end(), [&](const Entry& entry) {
    return have_same_history(entry.position, replayed);
  });
  return (comparable != entries_.end() ? *comparable : entries_.back()).position;
}

Need need_of(const Read& read,
             const std::optional<Sighting>& server,
             bool is_leader,
             const Targets& targets) {
  const bool is_known = server && server->asked > read.joined;
  // The gate of a replaced primary holds the answers back, as on the other port.
  if (is_known && !server->is_standby && is_leader) return {};
  const auto replayed = is_known && server->is_standby ? server->position : Position();
  const auto target = targets.find(read.since, replayed);
  if (!target)
    return {.lacks_target = true,
            .awaited = is_known ? std::nullopt : std::optional<std::uint64_t>(0)};
  return has_reached(replayed, *target) ? Need() : Need{.awaited = target->lsn};
}

void Lateness::add(Time::duration missed, Time now) {
  update(now);
  debt_ = std::min<Time::duration>(debt_ + missed, largest_debt);
  if (debt_ <= allowed_debt) return;
  last_excess_ = now;
  if (std::exchange(is_late_, true)) return;
  probation_ = now < returned_ + relapse_within ? std::min(2 * probation_, longest_probation)
                                                : shortest_probation;
}

void Lateness::update(Time now) {
  debt_ -= std::min(debt_, (now - std::exchange(updated_, now)) / leak_divisor);
  if (!is_late_ || debt_ > Duration(0) || now < last_excess_ + probation_) return;
  is_late_ = false;
  returned_ = now;
}

Endpoints timely_servers(const Routes& routes, const Endpoints& late) {
  if (routes.read == routes.write) return routes.read.servers;
  for (auto group : {routes.read.servers, routes.spare}) {
    std::erase_if(group, [&](const Endpoint& server) { return late.contains(server); });
    if (!group.empty()) return group;
  }
  return routes.write.phase == Phase::serving ? routes.write.servers : routes.read.servers;
}

bool can_begin_read(const Piece& piece) {
  return piece.first && "QPBDF"sv.contains(piece.type);
}

// Outside a transaction, a BEGIN waits like a read: it is the session's last chance to move. Inside
// one, the session's locks can hold the replay up, so a ROLLBACK must pass.
bool takes_no_snapshot(std::string_view requests,
                       const Conversation& conversation,
                       const SessionState& state) {
  if (conversation.status() == 'I' || conversation.unanswered()) return false;
  if (only_controls_transaction(requests, state)) return true;
  const auto kept = conversation.reported.find("spilo.keeps_snapshot");
  return kept != conversation.reported.end() && kept->second == "on" &&
         has_only_whole_messages(requests) && !commits_transaction(requests, state) &&
         !rolls_back_transaction(requests, state);
}

Duration staleness_in(const Parameters& reported, Duration otherwise) {
  static const std::string name = "spilo.max_staleness_ms";
  const auto found = reported.find(name);
  if (found == reported.end() || found->second.empty()) return otherwise;
  const auto& text = found->second;
  if (text == "-1") return Duration::max();
  Duration::rep count = 0;
  std::from_chars(text.data(), text.data() + text.size(), count);
  return std::clamp<Duration>(Duration(count), Duration(0), longest_staleness);
}

bool is_dump(std::string_view startup) {
  return startup.contains("\0application_name\0pg_dump\0"sv);
}

}  // namespace router::proxy
