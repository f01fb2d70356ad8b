#include "survey.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <boost/asio/this_coro.hpp>

#include "model/codec.hpp"

namespace spilo::page {
namespace {

using namespace std::chrono_literals;

constexpr Duration between_rounds = 400ms;
constexpr Duration brief_wait = 250ms;
constexpr Duration answer_limit = 2s;
constexpr Duration report_lasts = 5s;
constexpr Duration former_member_lasts = 1h;
constexpr std::size_t decisions_kept = 200;

// The api_url of each member. The key of a lost member expires, but `failsafe` names that member
// until a leader removes it. Without the store, the data directory has a copy of this list.
std::map<NodeName, std::string> members_to_ask(const PublicStatus& status) {
  std::map<NodeName, std::string> out;
  if (status.cluster) {
    const auto& view = *status.cluster;
    if (view.failsafe && (!view.config || view.config->failsafe_mode)) out = *view.failsafe;
    for (const auto* list : {&view.left, &view.members})
      for (const auto& member : *list) out[member.name] = member.api_url;
  } else if (status.node) {
    out = status.node->remembered.failsafe;
  }
  out[status.identity.node] = status.identity.api_url;
  return out;
}

}  // namespace

boost::asio::awaitable<void> Survey::update() {
  if (version_ == 0 || clock_.now() >= round_ + between_rounds) begin_round();
  for (bool waited = true; waited && !is_ready();)
    waited = co_await sleep_until(clock_, clock_.now() + 10ms);
}

std::vector<Report> Survey::reports() const {
  std::vector<Report> out;
  for (const auto& [name, entry] : entries_) out.push_back(entry.report);
  return out;
}

void Survey::begin_round() {
  round_ = clock_.now();
  ++version_;
  const auto members = members_to_ask(*board_.get());
  for (const auto& [name, url] : members) {
    auto& report = entries_[name].report;
    report.name = name;
    report.api_url = url;
  }
  for (auto& [name, entry] : entries_) {
    entry.report.listed = members.contains(name);
    if (!entry.report.listed || entry.asking) continue;
    entry.asking = true;
    entry.asked_at = round_;
    calls_.start(ask(entry));
  }
  std::erase_if(entries_, [&](const auto& one) {
    return !one.second.asking && round_ > one.second.asked_at + former_member_lasts;
  });
}

bool Survey::is_ready() const {
  const auto now = clock_.now();
  return std::ranges::all_of(entries_, [&](const auto& one) {
    const Entry& entry = one.second;
    const bool recent =
        entry.reported_at != TimePoint{} && entry.asked_at < entry.reported_at + report_lasts;
    return !entry.asking || (recent && now >= entry.asked_at + brief_wait);
  });
}

boost::asio::awaitable<void> Survey::ask(Entry& entry) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  const auto& report = entry.report;
  const auto deadline = clock_.now() + answer_limit;
  const auto status = co_await get_(report.name, report.api_url, "/patroni", deadline);
  take_status(entry, status);
  if (report.status.find("spilo") != nullptr) {
    // Ask for the newest decision again: its sentence changes while it applies.
    auto target = fmt::format("/why?since={}", entry.newest > 0 ? entry.newest - 1 : 0);
    const auto why = co_await get_(report.name, report.api_url, std::move(target), deadline);
    if (why) take_decisions(entry, *why);
  }
  entry.asking = false;
  ++version_;
}

void Survey::take_status(Entry& entry, const Result<net::HttpResponse>& answer) {
  auto& report = entry.report;
  entry.reported_at = clock_.now();
  ++version_;
  report.status = json::Value();
  if (!answer) {
    report.problem = answer.error().detail();
    return;
  }
  auto status = json::parse(answer->body());
  if (!status || status->find("state") == nullptr) {
    report.problem =
        fmt::format("its address answers with HTTP {}, but not as an agent", answer->status());
    return;
  }
  // Another node may have the member's address by now.
  report.problem = codec::other_node(*status, report.name, board_.get()->identity.scope);
  if (report.problem.empty()) report.status = std::move(*status);
}

void Survey::take_decisions(Entry& entry, const net::HttpResponse& answer) {
  auto told = parse_decisions(answer.body());
  if (!told) return;
  auto& kept = entry.report.decisions;
  const auto is_told = [&](const ReportedDecision& old) {
    return std::ranges::any_of(*told, [&](const ReportedDecision& decision) {
      return decision.sequence == old.sequence && decision.time == old.time;
    });
  };
  const bool continues = std::erase_if(kept, is_told) > 0 || entry.newest == 0;
  // A restarted agent counts from 1 again, so the next question asks for all its decisions.
  entry.newest = continues && !told->empty() ? told->back().sequence : 0;
  kept.insert(kept.end(), told->begin(), told->end());
  if (kept.size() > decisions_kept) kept.erase(kept.begin(), kept.end() - decisions_kept);
}

}  // namespace spilo::page
