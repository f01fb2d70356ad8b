// The command demote-cluster makes the cluster follow an external server. promote-cluster makes the
// cluster independent again.
#include <fmt/format.h>

#include <algorithm>

#include "cli/cluster.hpp"
#include "cli/commands/commands.hpp"
#include "cli/interrupt.hpp"
#include "cli/lost_slots.hpp"
#include "cli/member_word.hpp"
#include "cli/patch_config.hpp"
#include "cli/phase_watch.hpp"
#include "spilo/model/codec.hpp"
#include "spilo/model/site_timelines.hpp"

namespace spilo::cli {
namespace {

using namespace std::chrono_literals;

struct Goal {
  const char* verb;  // "demote"
  const char* noun;  // "demotion"
  const char* done;  // "demoted"
  const char* role;  // the leader's role afterwards
  bool standby;
};
constexpr Goal demotion{"demote", "demotion", "demoted", "standby_leader", true};
constexpr Goal promotion{"promote", "promotion", "promoted", "primary", false};

bool reached(const ClusterView& view, const Goal& goal, const NodeName& old_leader) {
  const auto runs = [](const Member* member) {
    return member != nullptr && member->state == "running";
  };
  const auto* leader = view.leader ? view.member(view.leader->holder) : nullptr;
  const auto* old = view.member(old_leader);
  return runs(leader) && leader->role == goal.role && (old == nullptr || runs(old));
}

constexpr const char* refusing_rule = "demotion-refused";

std::optional<Answer> set_section(Cluster& cluster, const Picture& picture, json::Value section) {
  // A patch keeps the keys that it omits, but an order must not inherit an earlier --discard.
  const auto& config = picture.view.config;
  const bool discards = config && config->document.find_path("standby_cluster.discard") != nullptr;
  if (discards && section.is_object() && section.find("discard") == nullptr)
    section.set("discard", json::Value());
  return patch_config(cluster, picture, json::Value::object().set("standby_cluster", section));
}

// Removes `standby_cluster` from the configuration after the leader has refused the demotion.
// Otherwise the next leader would try to demote the cluster again.
Exit take_back(Cluster& cluster, const Word& refusal) {
  auto& app = cluster.app();
  const auto now = app.wait(cluster.read(app.in(5s)));
  const bool removed = now.has_value() && !set_section(cluster, *now, json::Value());
  app.say(fmt::format("The cluster was not demoted, and still accepts writes. {}{}",
                      refusal.summary,
                      removed ? ""
                              : ". `standby_cluster` could not be removed from the configuration: "
                                "run `spiloctl promote-cluster`"));
  return app.refused();
}

// Removes the `standby_cluster` of an earlier demotion, and waits until the leader has noticed.
// Otherwise a second request with the same settings would not change the configuration, and the
// leader would not try again.
void forget_order(Cluster& cluster, const Picture& picture, const Member& leader) {
  auto& app = cluster.app();
  if (set_section(cluster, picture, json::Value())) return;
  const auto limit = app.in(5s);
  while (app.clock().now() < limit) {
    const auto rule = word_of(cluster, leader).rule;
    if (rule != refusing_rule && rule != "demote-cluster") return;
    app.wait(cluster.changed(picture.view.index, app.in(200ms))).value();
  }
}

Duration time_limit(App& app, const VerbOptions& options) {
  if (options.timeout_s > 0) return from_seconds(options.timeout_s);
  return app.options().compat ? Duration(24h) : Duration(2min);
}

Exit await_goal(Cluster& cluster,
                const Picture& before,
                const Goal& goal,
                const VerbOptions& options) {
  auto& app = cluster.app();
  const NodeName old_leader = before.view.leader->holder;
  Member leader = *before.view.member(old_leader);
  const Duration limit = time_limit(app, options);
  const TimePoint start = app.clock().now();
  PhaseWatch watch(cluster, before.view.members, PhaseWatch::Shows::everything);
  const bool follows = !app.options().compat;
  if (follows) watch.begin();
  dcs::Index seen = before.view.index;
  while (app.clock().now() < start + limit) {
    app.wait(cluster.changed(seen, std::min(start + limit, app.in(1s)))).value();
    if (follows) watch.print_new(1s);
    const auto word = word_of(cluster, leader);
    if (goal.standby && word.rule == refusing_rule) return take_back(cluster, word);
    const auto now = app.wait(cluster.read(app.in(5s)));
    if (now.has_error()) continue;
    seen = now->view.index;
    const auto* holder = now->view.leader ? now->view.member(now->view.leader->holder) : nullptr;
    if (holder != nullptr && holder->name != leader.name) {
      leader = *holder;  // it can still refuse the order, so ask it first
      continue;
    }
    if (!reached(now->view, goal, old_leader)) continue;
    // With --discard, the leader can already have the role of a standby leader while it still keeps
    // its own commits. So wait until it follows the external server.
    if (goal.standby && !options.discard.empty() && !word.rule.empty() &&
        word.rule != "standby-leader")
      continue;
    // Only a running primary checks that the other site has its commits.
    // `word.rule` is empty for a Patroni leader.
    if (goal.standby && options.discard.empty() && leader.name != old_leader &&
        !word.rule.empty()) {
      app.say(
          "The cluster is demoted, but its leader has changed meanwhile, so the other site may "
          "lack commits. "
          "Promote that site only once pg_last_wal_replay_lsn() is equal at both sites.");
      return Exit::unknown;
    }
    app.say(fmt::format("{} cluster is successfully {}", app.stamp(), goal.done));
    // Without an external server, the agent can neither compare the histories nor run pg_rewind.
    const auto& config = now->view.config;
    if (goal.standby && config && config->standby_cluster && config->standby_cluster->host.empty())
      app.say(fmt::format(
          "Without --host this site keeps all its commits, even with --discard. If the other site "
          "already has a primary, replace the data here: set "
          "standby_cluster.create_replica_methods, "
          "and run `spiloctl reinit --force {} {}`. Until then this site gets no WAL from there.",
          cluster.name(),
          leader.name.str()));
    if (follows) app.say(fmt::format("It took {:.3f} s.", in_seconds(app.clock().now() - start)));
    show_members(app, cluster, *now);
    return Exit::done;
  }
  // `promote-cluster` does not withdraw `--discard`: the other site has a primary of its own.
  std::string withdrawal =
      "To withdraw the order: `spiloctl demote-cluster` with the other site's address. "
      "Give --restore-command and --primary-slot-name again if this site has used them. ";
  if (goal.standby && options.discard.empty())
    withdrawal =
        fmt::format("To withdraw the order: `spiloctl promote-cluster {}`. ", cluster.name());
  else if (goal.standby)
    withdrawal = "Do not run `spiloctl promote-cluster` here while the other site has a primary. ";
  app.say(fmt::format(
      "The cluster is not {} after {:.0f} s. This may still happen: check with `spiloctl list`. "
      "{}{}",
      goal.done,
      in_seconds(limit),
      withdrawal,
      word_of(cluster, leader).summary));
  return Exit::unknown;
}

// Whether `standby_cluster` is set, but no leader has carried out the demotion yet.
bool demotion_is_pending(const ClusterView& view) {
  const auto follows = [](const Member& member) { return member.role == demotion.role; };
  return view.config && view.config->standby_cluster && !view.term.holder.empty() &&
         !view.term.follows_outside && std::ranges::none_of(view.members, follows);
}

// Reads the cluster. During a switchover there is no leader for a moment, and the next one has not
// taken its role yet. So wait for its role. An election can take longer, so the promotion of a standby
// cluster waits for a leader up to its time limit.
Picture load_settled(Cluster& cluster, const Goal& goal, const VerbOptions& options) {
  auto& app = cluster.app();
  const TimePoint start = app.clock().now();
  const Duration limit = time_limit(app, options);
  const bool patient =
      !goal.standby && (options.timeout_s > 0 || (!app.options().compat && !options.no_wait));
  for (bool told = app.options().compat;; told = true) {
    Picture now = cluster.load();
    require_members(cluster, now.view);
    const auto* leader = now.view.leader ? now.view.member(now.view.leader->holder) : nullptr;
    const bool settled = leader != nullptr && leader->role != "replica";
    const bool elects = leader == nullptr && now.view.config && now.view.config->standby_cluster &&
                        !demotion_is_pending(now.view);
    const TimePoint until = start + (patient && elects ? limit : std::min<Duration>(limit, 5s));
    if (settled || app.clock().now() >= until) return now;
    if (!told) app.say("Waiting for the cluster's leader");
    app.wait(cluster.changed(now.view.index, std::min(until, app.in(1s)))).value();
  }
}

// Withdraws the opposite order, which no leader has carried out yet. Otherwise that order would take
// effect later, for example at the end of a pause.
Exit withdraw_order(Cluster& cluster,
                    const Picture& picture,
                    const VerbOptions& options,
                    const Goal& goal,
                    const json::Value& section) {
  auto& app = cluster.app();
  const Goal& pending = goal.standby ? promotion : demotion;
  if (!goal.standby)
    app.say(
        "Warning: the withdrawal gives this site a primary, even if the demotion completes in the "
        "meantime. If the other site has a primary, both sites then accept writes.");
  if (!options.force && !app.confirm(fmt::format(
                            "The {} of {} is pending. Withdraw it?", pending.noun, cluster.name())))
    throw Stop(Exit::error, fmt::format("Aborted cluster {}", goal.noun));
  const InterruptNotice notice(change_was_sent, app.options().compat);
  if (const auto refusal = set_section(cluster, picture, section)) {
    app.say(fmt::format(
        "Failed: {} cluster, status code={}, ({})", goal.verb, refusal->status, brief(*refusal)));
    return exit_of_refusal(app, *refusal);
  }
  if (goal.standby)
    app.say(
        "`standby_cluster` is set again. A promotion that has already begun can still complete: "
        "check with `spiloctl list` before you promote the other site.");
  else
    app.say(
        "The demotion is withdrawn, so the next leader runs as a primary. If no member leads, "
        "`spiloctl why` tells the reason.");
  return Exit::unknown;
}

MemberTimeline timeline_of(const Member& member) {
  return {.number = member.timeline, .began = member.timeline_began};
}

// The advised command refuses a candidate with this tag.
std::string tag_advice(const Member& candidate) {
  if (!candidate.tags.nofailover) return {};
  return fmt::format(
      " Before that command, remove the tag nofailover from the file of {}, and run `spiloctl "
      "reload`.",
      candidate.name.str());
}

// The leader may have missed a failover of the other site. Its log can then be the longer one, and
// a switchover is refused.
bool warn_of_newer_timeline(Cluster& cluster, const ClusterView& view, const Member& leader) {
  const auto position = [&](const Member& member) {
    const bool missed = member.own_history.empty() &&
                        is_missed_by_leader(view, timeline_of(member), leader.timeline);
    return missed ? std::pair(member.timeline, member.replay_lsn) : std::pair<TimelineId, Lsn>();
  };
  const auto& newest = *std::ranges::max_element(view.members, {}, position);
  const bool branched = newest.branched_early || newest.replay_lsn <= leader.xlog_location;
  if (position(newest).first == TimelineId{} || !branched) return false;
  cluster.app().say(fmt::format(
      "Warning: {0} is on timeline {1}, but the leader {2} is on timeline {3}. If the other site "
      "has failed over to timeline {1}, the promotion can lose that site's later commits. To keep "
      "them, and to give up the commits that only {2} has, first run `spiloctl failover {4} "
      "--candidate {0}`.{5}",
      newest.name.str(),
      to_int(newest.timeline),
      leader.name.str(),
      to_int(leader.timeline),
      cluster.name(),
      tag_advice(newest)));
  return true;
}

// A former standby leader can have more WAL than the present one, and does not always get the lock.
void warn_of_replica_ahead(Cluster& cluster, const ClusterView& view, const Member& leader) {
  const auto position = [&](const Member& member) {
    // A newer timeline is the other site's, and lacks the commits that the leader keeps.
    if (!leader.own_history.empty() && member.timeline > leader.timeline) return Lsn{};
    const bool same_history = member.own_history.empty() && member.timeline >= leader.timeline &&
                              !is_given_up(view, timeline_of(member));
    return member.name != leader.name && same_history ? member.replay_lsn : Lsn{};
  };
  const auto& furthest = *std::ranges::max_element(view.members, {}, position);
  if (position(furthest) <= leader.xlog_location) return;
  // The leader's member key may only be older than the replica's, so ask the leader itself.
  auto& app = cluster.app();
  const auto answer = app.wait(cluster.call(leader.api_url, "GET", "/patroni", "", app.in(3s)));
  if (answer.has_error()) return;
  const auto now = codec::parse_peer_status(leader.name, answer->body);
  if (now.lsn == Lsn{} || now.has_more || furthest.replay_lsn <= now.lsn) return;
  app.say(fmt::format(
      "Warning: {0} has WAL up to {1}, but the leader {2} only up to {3}. The promotion can lose "
      "the commits in between. To keep them, first run `spiloctl switchover {4} --candidate "
      "{0}`.{5}",
      furthest.name.str(),
      to_text(furthest.replay_lsn),
      leader.name.str(),
      to_text(now.lsn),
      cluster.name(),
      tag_advice(furthest)));
}

// PostgreSQL can't change to a timeline that began before the end of its own WAL.
void warn_of_omitted_timeline(Cluster& cluster, const ClusterView& view, const Member& leader) {
  if (!view.term.own_history || !view.config || !view.config->standby_cluster ||
      view.config->standby_cluster->host.empty())
    return;
  cluster.app().say(fmt::format(
      "Warning: this site may have WAL that the other site never received. If the other site has "
      "accepted writes on a newer timeline than {}, the promotion can omit all these commits, even "
      "the archived ones. To keep them, first let this site stream from the other one, or restore "
      "a backup of the other site here.",
      to_int(leader.timeline)));
}

Exit change(App& app, const VerbOptions& options, const Goal& goal, const json::Value& section) {
  Cluster cluster(app, load_settings(app), cluster_word(options));
  const Picture picture = load_settled(cluster, goal, options);
  const auto& leader = picture.view.leader;
  const auto* holder = leader ? picture.view.member(leader->holder) : nullptr;
  const bool still_follows =
      holder != nullptr ? holder->role == demotion.role : picture.view.term.follows_outside;
  if (goal.standby && still_follows && picture.view.config && !picture.view.config->standby_cluster)
    return withdraw_order(cluster, picture, options, goal, section);
  if (!goal.standby && holder == nullptr && demotion_is_pending(picture.view))
    return withdraw_order(cluster, picture, options, goal, section);
  if (holder == nullptr)
    throw Stop(Exit::error, fmt::format("Cluster has no leader, {} is not possible", goal.noun));
  // If the leader cannot follow the configured external server, it remains a primary although
  // `standby_cluster` is set. Then allow another demotion, and also a promotion, which removes the
  // setting.
  const bool configured = picture.view.config && picture.view.config->standby_cluster;
  const bool follows = holder->role == demotion.role;
  // A standby cluster may have kept commits that the external server lacks. So with --discard,
  // allow another demotion, which removes these commits.
  if (goal.standby ? follows && options.discard.empty() : !follows && !configured)
    throw Stop(Exit::error, "Cluster is already in the required state");
  if (!options.force) show_members(app, cluster, picture);
  if (!goal.standby && (follows || picture.view.term.follows_outside)) {
    if (!warn_of_newer_timeline(cluster, picture.view, *holder))
      warn_of_replica_ahead(cluster, picture.view, *holder);
    warn_of_omitted_timeline(cluster, picture.view, *holder);
  }
  if (goal.standby && !follows) warn_of_slots_lost_by_demotion(cluster, *holder);
  if (!options.force) {
    const auto consequence = goal.standby ? ": it accepts no writes then" : "";
    if (!app.confirm(fmt::format(
            "Are you sure you want to {} {} cluster{}?", goal.verb, cluster.name(), consequence)))
      throw Stop(Exit::error, fmt::format("Aborted cluster {}", goal.noun));
  }
  const InterruptNotice notice(change_was_sent, app.options().compat);
  // Withdraw the order only if the leader has refused it. A leader that already carries it out would
  // start as a primary again, or be promoted.
  const bool repeated =
      goal.standby && configured && word_of(cluster, *holder).rule == refusing_rule;
  if (repeated) forget_order(cluster, picture, *holder);
  if (const auto refusal = set_section(cluster, repeated ? cluster.load() : picture, section)) {
    app.say(fmt::format(
        "Failed: {} cluster, status code={}, ({})", goal.verb, refusal->status, brief(*refusal)));
    return exit_of_refusal(app, *refusal);
  }
  if (picture.view.config && picture.view.config->pause && !app.options().compat)
    app.say(fmt::format(
        "The cluster is paused: it is {} after `spiloctl resume {}`", goal.done, cluster.name()));
  if (!options.no_wait) return await_goal(cluster, picture, goal, options);
  app.say(fmt::format("Requested: {} of the cluster; it goes on without this program", goal.noun));
  return Exit::done;
}

}  // namespace

Exit demote_cluster(App& app, const VerbOptions& options) {
  auto section = json::Value::object();
  const std::pair<const char*, const std::string&> given[] = {
      {"host", options.host},
      {"port", options.port},
      {"restore_command", options.restore_command},
      {"primary_slot_name", options.slot}};
  for (const auto& [key, text] : given)
    if (!text.empty()) section.set(key, text);
  if (options.host.empty() && options.port.empty() && options.restore_command.empty())
    throw WrongArguments(
        "--host, --port or --restore-command is needed: where the cluster is to get its WAL from");
  if (!options.discard.empty()) section.set("discard", options.discard);
  // In the configuration, a port is usually a number and not a text. So convert it if possible.
  const bool number = !options.port.empty() && options.port.size() < 6 &&
                      options.port.find_first_not_of("0123456789") == std::string::npos;
  if (number) section.set("port", std::int64_t{std::stoi(options.port)});
  return change(app, options, demotion, section);
}

Exit promote_cluster(App& app, const VerbOptions& options) {
  return change(app, options, promotion, json::Value());
}

}  // namespace spilo::cli
