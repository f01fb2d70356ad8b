#include "control/administer/major_upgrade.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <utility>

#include "runtime/upgrade_keys.hpp"

namespace spilo::control {

using namespace std::chrono_literals;

namespace {

using upgrade::Phase;
using upgrade::Record;

// An upgrade must not begin long after its order, when the store returns.
constexpr Duration to_record_an_upgrade = 60s;

std::vector<std::string> findings_of(const Record& record,
                                     std::vector<std::string> upgrade::Report::* kind) {
  using Finding = std::pair<std::string, std::set<std::string>>;
  std::vector<Finding> found;
  for (const auto& [name, report] : record.members)
    for (const auto& text : report.*kind) {
      auto same = std::ranges::find(found, text, &Finding::first);
      if (same == found.end()) same = found.insert(same, Finding(text, {}));
      same->second.insert(name.str());
    }
  std::vector<std::string> out;
  for (const auto& [text, names] : found)
    out.push_back(fmt::format("{}: {}", fmt::join(names, ", "), text));
  return out;
}

std::string with_indented_lines(std::string text) {
  while (text.ends_with('\n')) text.pop_back();
  for (auto at = text.find('\n'); at != text.npos; at = text.find('\n', at + 1))
    text.insert(at + 1, "    ");
  return text;
}

std::string text_of_success(const Record& record) {
  auto out = fmt::format("Successfully upgraded from PostgreSQL {} to {}", record.from, record.to);
  if (const auto names = replicas_of(record, true); !names.empty())
    out += fmt::format("\nReplicas that have linked their data: {}", fmt::join(names, ", "));
  if (const auto names = replicas_of(record, false); !names.empty())
    out += fmt::format("\nReplicas that get a full copy: {}", fmt::join(names, ", "));
  if (record.has_way_back())
    out += fmt::format(
        "\n{} is kept on PostgreSQL {} until `spiloctl upgrade --finalize` or `--rollback`.",
        record.kept.str(),
        record.from);
  if (std::ranges::any_of(record.members, [](const auto& one) { return one.second.grave > 0; }))
    out += "\nRead the notes: the first ones need your action.";
  return out + fmt::format("\nThe new primary was open {:.3f} s after the phase `stop` began.",
                           in_seconds(outage_of(record)));
}

UpgradeReport end_of_run(const Record& record) {
  const auto report = [&](Exit code, std::string text) {
    const auto reason = code == Exit::refused ? Reason::upgrade_refused : Reason::command_failed;
    return UpgradeReport{{code, std::move(text), {}, reason}, record};
  };
  if (record.phase() == Phase::done) return report(Exit::done, text_of_success(record));
  if (record.phase() == Phase::checked) {
    const auto what = fmt::format("an upgrade from PostgreSQL {} to {}", record.from, record.to);
    if (notes_of(record).empty())
      return report(Exit::done, "The checks have found no problem for " + what);
    return report(Exit::done, "The checks do not refuse " + what + ". Read the notes first");
  }
  if (record.phase() == Phase::rolled_back)
    return report(Exit::failed, "An operator has rolled the upgrade back");
  if (record.phase() == Phase::refused)
    return report(Exit::refused, "Upgrade refused, and nothing was changed: " + record.reason);
  return report(Exit::failed,
                fmt::format("Upgrade failed, and the cluster goes back to PostgreSQL {}: {}",
                            record.from,
                            record.reason));
}

bool is_final_refusal(const Error& error) {
  return error.is(errc::conflict) || error.is(errc::denied) || error.is(errc::invalid_argument);
}

}  // namespace

std::vector<std::string> problems_of(const Record& record) {
  return findings_of(record, &upgrade::Report::problems);
}

std::vector<std::string> notes_of(const Record& record) {
  auto grave = record;
  auto rest = record;
  for (auto& [name, report] : grave.members) {
    report.notes.resize(report.grave);
    auto& others = rest.members[name].notes;
    others.erase(others.begin(), others.begin() + std::ssize(report.notes));
  }

  auto out = findings_of(grave, &upgrade::Report::notes);
  for (auto& note : findings_of(rest, &upgrade::Report::notes)) out.push_back(std::move(note));
  return out;
}

std::vector<std::string> replicas_of(const Record& record, bool linked) {
  std::vector<std::string> out;
  for (const auto& [name, report] : record.members)
    if (name != record.leader && name != record.kept &&
        (report.data == upgrade::Report::Data::linked) == linked)
      out.push_back(name.str());
  return out;
}

std::chrono::milliseconds outage_of(const Record& record) {
  const auto stop = std::ranges::find(record.steps, Phase::stop, &upgrade::Step::phase);
  const auto finish =
      std::ranges::find(stop, record.steps.end(), Phase::finish, &upgrade::Step::phase);
  return finish == record.steps.end() ? 0ms : finish->began - stop->began;
}

MajorUpgrade::MajorUpgrade(Cluster& cluster, int to, Duration limit)
    : caller_(cluster.caller()),
      cluster_(cluster),
      to_(to),
      limit_(limit > Duration{} ? limit : from_seconds(1e9)) {
  if (auto problem = upgrade::problem_of_target(to); !problem.empty())
    throw Stop(Exit::usage, std::move(problem));
  cluster.store();  // throws Stop without a store
}

UpgradeReport MajorUpgrade::run(const ClusterView& before, bool only_check) {
  until_ = caller_.in(limit_);
  const auto last = upgrade::parse_record(before.upgrade);
  // The command that follows an upgrade may come after its end.
  const bool is_done = last.phase() == Phase::done && before.initialize == last.new_id.str();
  const bool follows = last.to == to_ && (is_done || (last.runs() && !last.only_check));
  if (follows && !keep_.empty() && keep_ != last.kept)
    return {{Exit::refused,
             fmt::format("The upgrade to PostgreSQL {} has begun or ended already, and does not "
                         "keep {}",
                         to_,
                         keep_.str()),
             {},
             Reason::too_late}};
  if (last.to == to_ && is_done) {
    tell_findings(last);
    return {{Exit::done, fmt::format("The cluster runs PostgreSQL {} already", to_)}, last};
  }
  if (last.to == to_ && last.runs()) {
    caller_.say(fmt::format("Following the {} that has begun already.",
                            last.only_check ? "check" : "upgrade"));
    auto report = follow(last);
    if (only_check || report.record.phase() != Phase::checked) return report;
  }
  const auto* leader = before.member(NodeName(holder(before)));
  if (only_check || leader == nullptr) return begin_and_follow(last.id, only_check);
  return begin_after_work(before, *leader, last.id);
}

UpgradeReport MajorUpgrade::begin_after_work(const ClusterView& view,
                                             const Member& leader,
                                             std::string last_id) {
  SparedWork work(cluster_, patience);
  // Dumps often run on a replica. Its other queries do not delay an upgrade.
  SparedWork of_replicas(cluster_, {Spares::nothing, patience.wait});
  try {
    for (const auto& member : view.members)
      if (patience.for_long_jobs && member.name != leader.name) of_replicas.await(member);
  } catch (const Stop& refusal) {
    return {{refusal.code(), refusal.message(), {}, refusal.reason()}};
  }

  Record record;
  auto report = work.around(leader, [&]() -> Report {
    spares_ = work.for_agent();
    auto run = begin_and_follow(last_id, false);
    record = run.record;
    last_id = record.id;
    return run;
  });
  if (const auto last = work.terminated(); !last.empty()) report.text += "\n" + last;
  return {std::move(report), std::move(record)};
}

// A write with a lost answer requires the old version of the key. So at most one of the attempts
// records a run.
UpgradeReport MajorUpgrade::begin_and_follow(const std::string& last_id, bool only_check) {
  const TimePoint last_attempt = std::min(until_, caller_.in(to_record_an_upgrade));
  bool in_doubt = false;
  for (;;) {
    const auto begun = caller_.wait(upgrade::begin(
        cluster_.store(), to_, only_check, caller_.in(to_read_a_cluster), keep_, spares_));
    if (begun.has_value()) return follow(*begun);
    const Error error = begun.error();
    in_doubt = in_doubt || !is_certain(error);
    if (in_doubt) {
      const auto now = await_store(until_);
      const auto record = now.has_value() ? upgrade::parse_record(now->upgrade) : Record();
      if (record.id != last_id && record.to == to_ && record.only_check == only_check)
        return follow(record);
    }
    if (error.is(errc::conflict))
      return {{Exit::refused,
               "Upgrade refused: " + with_indented_lines(error.detail()),
               {},
               Reason::upgrade_refused}};
    if (!is_final_refusal(error) && caller_.clock().now() + 1s < last_attempt) {
      caller_.run_until([] { return false; }, caller_.in(1s));
      continue;
    }
    throw Stop(in_doubt ? Exit::unknown : Exit::error,
               fmt::format("The upgrade could not be recorded in {}: {}\n{}",
                           cluster_.where(),
                           error.text(),
                           in_doubt ? "It may have begun all the same: check with `spiloctl list`."
                                    : "Nothing was changed."),
               error);
  }
}

UpgradeReport MajorUpgrade::follow(Record record) {
  steps_told_ = 0;
  tell_steps(record);
  const auto unknown = [&](const std::string& cause) {
    return UpgradeReport{{Exit::unknown, "Upgrade status unknown: " + cause}, record};
  };
  bool waited = false;
  while (record.runs()) {
    const auto view = await_store(until_);
    if (view.has_error())
      return unknown(fmt::format("{} can't be read: {}. The agents go on without this program.",
                                 cluster_.where(),
                                 view.error().text()));
    auto now = upgrade::parse_record(view->upgrade);
    if (now.id != record.id)
      return unknown("the store no longer has the record of this run. See `spiloctl why`.");
    record = std::move(now);
    tell_steps(record);
    if (!record.runs()) break;
    const auto sentence = upgrade::describe(record, *view);
    const bool waits = upgrade::waits_for_operator(record, *view);
    if (!std::exchange(waited, waits) && waits)
      caller_.phase({.time = caller_.clock().wall_now(),
                     .node = record.leader.str(),
                     .rule = "waiting",
                     .sentence = sentence},
                    record.steps.front().began);
    if (caller_.clock().now() < until_)
      caller_.wait(cluster_.changed(view->index, std::min(until_, caller_.in(upgrade_reads_after))))
          .value();
    if (caller_.clock().now() >= until_)
      return unknown("the time limit has passed, and the agents go on. Now: " + sentence);
  }
  return end_of_run(record);
}

// Reads the cluster, and repeats this until the store answers or `until` has passed.
Result<ClusterView> MajorUpgrade::await_store(TimePoint until) {
  for (bool told = false;; told = true) {
    auto view = caller_.wait(
        cluster_.store().load(dcs::Freshness::linearizable, caller_.in(to_read_a_cluster)));
    if (view.has_value() || caller_.clock().now() + 1s >= until) return view;
    if (!told)
      caller_.note(fmt::format("Waiting for {}: {}", cluster_.where(), view.error().text()));
    caller_.run_until([] { return false; }, caller_.in(1s));
  }
}

void MajorUpgrade::tell_steps(const Record& record) {
  for (; steps_told_ < record.steps.size(); ++steps_told_) {
    // The findings are complete with the end of the first phase. The last phase can add notes.
    if (steps_told_ > 0) tell_findings(record);
    const auto& step = record.steps[steps_told_];
    caller_.phase({.time = step.began,
                   .node = record.leader.str(),
                   .rule = std::string(to_text(step.phase)),
                   .sentence = std::string(meaning_of(step.phase))},
                  record.steps.front().began);
  }
}

void MajorUpgrade::tell_findings(const Record& record) {
  const auto tell = [&](const std::string& line) {
    if (findings_told_.insert(line).second) caller_.say(with_indented_lines(line));
  };
  for (const auto& problem : problems_of(record)) tell("Problem on " + problem);
  for (const auto& note : notes_of(record)) tell("Note for " + note);
}

Record require_upgrade(const Cluster& cluster, const ClusterView& view) {
  auto record = upgrade::parse_record(view.upgrade);
  if (record.runs()) return record;
  throw Stop(Exit::error,
             Reason::no_upgrade,
             fmt::format("No upgrade runs in cluster {}", cluster.name()));
}

Report abort_upgrade(Cluster& cluster, const ClusterView& before) {
  auto& caller = cluster.caller();
  const auto seen = require_upgrade(cluster, before);
  auto ended = caller.wait(upgrade::abort(cluster.store(), caller.in(to_read_a_cluster)));
  if (ended.has_error() && !is_certain(ended.error())) {
    const auto now = caller.wait(cluster.read(caller.in(to_read_a_cluster)));
    const auto record = now.has_value() ? upgrade::parse_record(now->view.upgrade) : Record();
    const bool is_off = record.phase() == Phase::refused || record.phase() == Phase::undone;
    if (record.id != seen.id || !is_off)
      return {Exit::unknown,
              fmt::format("The abort is not confirmed: {}. Repeat it.", ended.error().text()),
              "",
              reason_of_store(ended.error())};
    ended = record;
  }
  if (ended.has_error()) {
    const auto error = ended.error();
    const bool too_late = error.is(errc::conflict) || error.is(errc::not_found);
    const auto refusal = error.is(errc::conflict) ? Reason::too_late : Reason::no_upgrade;
    return {too_late ? Exit::refused : Exit::error,
            "The upgrade was not aborted: " + (too_late ? error.detail() : error.text()),
            "",
            too_late ? refusal : reason_of_store(error)};
  }
  if (ended->has_way_back())
    return {
        Exit::done,
        fmt::format("The rollback is aborted, and the cluster stays on PostgreSQL {}", ended->to)};
  if (ended->phase() == Phase::refused)
    return {Exit::done, "The upgrade is aborted, and nothing was changed"};
  return {Exit::done,
          fmt::format("The upgrade is aborted, and the cluster goes back to PostgreSQL {}",
                      ended->from)};
}

}  // namespace spilo::control
