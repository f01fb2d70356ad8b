// Decides which synchronous standbys can be relied on. There are two dangers. PostgreSQL identifies
// a standby by its application_name alone, so an external server can confirm commits under the name
// of a member. And PostgreSQL lists a standby as streaming for up to wal_sender_timeout (a minute)
// after the network to it has failed.
#include "model/zones.hpp"
#include "sync/sync.hpp"

namespace spilo::ha::sync {
namespace {

bool has_name(const WalSender& sender, const NodeName& member) {
  return same_nodes({member}, {NodeName(sender.application_name)});
}

// A standby that has confirmed no WAL for this long counts as silent. During a shorter pause it may
// only be busy with the WAL that it has received.
Duration patience(const Situation& s) {
  return times::lasting_problem(s.t.loop_wait);
}

// Whether commits on this node wait for standbys. The lease might have expired: in failsafe mode
// the promises of the other members replace it.
bool has_standbys(const Situation& s) {
  if (s.cluster == nullptr || s.node == nullptr) return false;
  const bool leads = (s.lock_mine || lease::leads_without_key(s)) && s.node->accepts_writes();
  return leads && s.config.synchronous_mode && s.standby == nullptr;
}

// Whether the member itself lacks WAL that a standby with the member's name has confirmed. If there
// is only one such connection, a member that streams is that standby.
bool lacks(Plan& plan, const Member& member, Lsn confirmed, bool several) {
  const auto probes = probe(plan, {&member}, plan.node->observed_at);
  return std::ranges::any_of(probes.answers, [&](const PeerStatus* peer) {
    const bool behind = peer->reachable && !peer->has_more && peer->lsn < confirmed;
    return behind && (several || !peer->streaming);
  });
}

// Whether this connection uses the replication slot of the member in its application_name.
bool uses_slot(const WalSender& sender) {
  return sender.slot == codec::slot_name(NodeName(sender.application_name));
}

// True if a connection without a slot can still be the member itself. After an operator has enabled
// `use_slots`, the members use their slots only from their next connection on.
bool has_no_slot_yet(const Situation& s, const WalSender& sender, const Member& member) {
  if (!sender.slot.empty()) return false;
  return s.now < s.mem.slots_optional_until ||
         (member.replication_state == "streaming" && !s.mem.slots_used);
}

// Whether PostgreSQL takes another replica's name for this one: it ignores case and bytes after 63.
bool has_namesake(const Situation& s, const Member& member) {
  return std::ranges::any_of(s.cluster->members, [&](const Member& other) {
    return other.name != member.name && other.name != s.id.node &&
           same_nodes({other.name}, {member.name});
  });
}

// Whether a standby with the member's name confirms WAL that this primary has not written yet.
bool confirms_other_wal(const Situation& s, const Member& member) {
  if (s.mem.other_wal.contains(member.name)) return true;
  return std::ranges::any_of(s.node->wal_senders, [&](const WalSender& sender) {
    return sender.ahead && has_name(sender, member.name);
  });
}

// Tells why the confirmations under a name in `shared_names` do not count.
std::string why_untrusted(const Situation& s, const NodeName& name) {
  const auto* member = s.cluster->member(name);
  if (member != nullptr && confirms_other_wal(s, *member))
    return name.str() +
           " is no synchronous standby, because it has WAL that this primary has not written. " +
           // Without the member's own report, that WAL may be another server's.
           (s.mem.other_wal.contains(name) ? "`spiloctl reinit` copies it anew"
                                           : "Check which server streams under its name");
  if (member != nullptr && has_namesake(s, *member))
    return name.str() +
           " is no synchronous standby, because the name of another member differs only in case or "
           "after 63 bytes. Rename one of the two";
  return fmt::format(
      "another server streams under the name of {}, which is therefore no synchronous standby",
      name.str());
}

// Whether another server streams from here under the member's name, perhaps beside the member.
bool name_is_shared(Plan& plan, const Member& member) {
  const WalSender* first = nullptr;
  bool several = false;
  Lsn confirmed{};
  for (const auto& sender : plan.node->wal_senders) {
    const bool receives = sender.state == "streaming" || sender.state == "catchup";
    if (!receives || !has_name(sender, member.name) || is_silent(plan, sender)) continue;
    if (plan.config.use_slots && !uses_slot(sender) && !has_no_slot_yet(plan, sender, member))
      return true;
    if (first != nullptr && sender.client_addr != first->client_addr) return true;
    several = first != nullptr;
    first = &sender;
    confirmed = std::max(confirmed, sender.flush_lsn);
  }
  if (first == nullptr || member.api_url.empty()) return false;
  // A server that runs on a copy of the member's data also uses the member's slot, and then the
  // member itself can't stream. Two connections with the same name are another sign of such a
  // server. But they alone prove nothing: PostgreSQL also lists connections that the member has
  // lost, perhaps together with its data. So check, too, whether the member lacks WAL that was
  // confirmed under its name.
  const auto& sync = plan.cluster->sync;
  const auto seen = plan.mem.sync_homes.find(member.name);
  // keep_sync() raises `sync_floor` for replaced data. A lost connection confirms no later WAL.
  const bool may_be_lost = plan.mem.sync_floor_due || confirmed <= plan.mem.sync_floor;
  const bool saw_other_data = seen != plan.mem.sync_homes.end() && !seen->second.empty() &&
                              !same_data(seen->second, member.home);
  const bool replaced = !sync.means(member.name, member.home) || (may_be_lost && saw_other_data);
  const bool waited_for =
      sync.names(member.name) || plan.node->sync_names.names.contains(member.name);
  const bool streams = member.replication_state == "streaming" || member.home.empty();
  // Commits do not wait for a shared name, nor for a new member that does not stream. Check these
  // names, too, so that the leader reports the other server for as long as it streams.
  const bool matters = waited_for || !streams;
  const bool suspect = (matters && !replaced) || shares_name(plan, member.name);
  return suspect && (several || !streams) && lacks(plan, member, confirmed, several);
}

// Keeps the member in `other_wal` until its data are replaced. Only the member's own report counts,
// because another server can stream under its name.
void note_other_wal(Plan& plan, const Member& member) {
  auto& known = owned(plan.memory).other_wal;
  if (member.home.empty()) return;
  const auto before = known.find(member.name);
  if (before != known.end() && !same_data(before->second, member.home)) known.erase(before);
  const bool replayed = std::ranges::any_of(plan.node->wal_senders, [&](const WalSender& sender) {
    return sender.ahead && has_name(sender, member.name) && sender.replay_lsn == sender.flush_lsn &&
           member.xlog_location >= sender.replay_lsn;
  });
  if (replayed && member.timeline == plan.node->timeline) known[member.name] = member.home;
}

// The members, and the voters whose key has expired: in strict mode commits still wait for them.
std::vector<Member> possible_standbys(const Situation& s) {
  auto out = s.cluster->members;
  for (const auto& voter : s.cluster->sync.voters)
    if (std::ranges::none_of(out, [&](const Member& one) { return same_node(one.name, voter); }))
      out.emplace_back().name = voter;
  return out;
}

void find_shared_names(Plan& plan) {
  auto& shared = owned(plan.memory).shared_names;
  auto& used = owned(plan.memory).slots_used;
  used = plan.config.use_slots && (used || std::ranges::any_of(plan.node->wal_senders, uses_slot));
  for (const auto& member : possible_standbys(plan)) {
    if (member.name == plan.id.node || plan.id.plant.no_stranger_check) continue;
    note_other_wal(plan, member);
    const bool ahead = confirms_other_wal(plan, member);
    const bool alike = has_namesake(plan, member);
    if (!ahead && !alike && !name_is_shared(plan, member)) continue;
    if (!shared.contains(member.name) && (ahead || alike))
      plan.emit(Warn{why_untrusted(plan, member.name)});
    else if (!shared.contains(member.name))
      plan.emit(Warn{fmt::format(
          "Another server streams from here under the name of member {0}, and can confirm commits "
          "that {0} lacks. {0} is no synchronous standby until that server is gone or has another "
          "application_name",
          member.name.str())});
    // The server that uses the member's name might disconnect and connect again, so distrust the
    // name for some more seconds.
    shared[member.name] = plan.now + std::min<Duration>(plan.t.ttl, 10s);
  }
  std::erase_if(shared, [&](const auto& one) { return plan.now >= one.second; });
}

// Returns the names of the silent standbys if commits wait for them. Empty: enough other standbys
// confirm the commits.
std::string missing_confirmations(const Situation& s) {
  const auto& names = s.node->sync_names;
  std::string silent;
  int confirming = 0;
  for (const auto& sender : s.node->wal_senders) {
    if (sender.state != "streaming" || !names.names.contains(NodeName(sender.application_name)))
      continue;
    if (!is_silent(s, sender))
      ++confirming;
    else
      silent += (silent.empty() ? "" : ", ") + sender.application_name;
  }
  return confirming >= names.count ? std::string() : silent;
}

// Whether fewer than `needed` of the synchronous standbys have been connected for a while.
bool lacks_standbys(Plan& plan, int needed, TimePoint& since) {
  const auto& names = plan.node->sync_names;
  const auto connected =
      std::ranges::count_if(plan.node->wal_senders, [&](const WalSender& sender) {
        return sender.state == "streaming" &&
               names.names.contains(NodeName(sender.application_name));
      });
  note_since(since, connected < needed, plan.now);
  return connected < needed && !plan.waits_until(since + patience(plan));
}

// An adopted server can have `max_wal_senders = 0`. It then ignores synchronous_standby_names.
bool has_no_wal_senders(const NodeView& node) {
  const auto* change = node.pending_restart_reason.find("max_wal_senders");
  return change != nullptr && change->get_string("old_value") == "0";
}

// Whether the server keeps other standbys than the agent has tried to set. For example, another
// configuration file overrides the agent's value, or has an error that prevents every reload.
bool ignores_names(const Situation& s) {
  return s.mem.sync_names_failed && s.mem.sync_asked.count > 0 && s.node->problem.empty() &&
         !s.node->sync_names.same(s.mem.sync_asked);
}

// Without synchronous_mode the agent leaves synchronous_standby_names alone. An adopted server or a
// backup can have a value with old names, but each member streams under its node's name.
bool lacks_unmanaged_standbys(const Situation& s) {
  if (s.cluster == nullptr || s.node == nullptr || !s.lock_mine) return false;
  const auto& node = *s.node;
  if (s.config.synchronous_mode || !node.accepts_writes() || !node.problem.empty()) return false;
  if (node.synchronous_commit == "local" || node.synchronous_commit == "off") return false;
  // A list with `*` needs at least one standby.
  const int needed = std::max(node.sync_names.count, node.sync_names_text.empty() ? 0 : 1);
  return needed > std::ranges::count_if(node.wal_senders, [](const WalSender& sender) {
           return sender.state == "streaming" && sender.sync_priority > 0;
         });
}

void watch_unmanaged_names(Plan& plan) {
  const bool lacking = lacks_unmanaged_standbys(plan);
  note_since(owned(plan.memory).no_standby_since, lacking, plan.now);
  if (!lacking || plan.waits_until(plan.mem.no_standby_since + patience(plan))) return;
  owned(plan.memory).sync_problem = fmt::format(
      "commits wait: too few standbys match synchronous_standby_names ({}). Members stream under "
      "their node names. Start the standby, correct this setting, or switch synchronous_mode on",
      plan.node->sync_names_text);
}

// Whether the connection works, and its zone does not prevent it from replacing a silent standby.
bool could_confirm(const Situation& s, const WalSender& sender) {
  const auto* member = s.cluster->member(NodeName(sender.application_name));
  return sender.state == "streaming" && !is_silent(s, sender) &&
         (member == nullptr || ZoneRule(s.config, s.id.zone).admits(*member));
}

// Reports in the member key that commits wait for standbys that are missing or silent.
void report_waiting_commits(Plan& plan) {
  const auto cause = ignores_names(plan) ? "; " + plan.mem.sync_problem : std::string();
  const auto place = ZoneRule(plan.config, plan.id.zone).required_place();
  const auto waiting = place.empty() ? "commits wait" : "commits wait for a standby " + place;
  const int needed = plan.node->sync_names.count;
  const bool too_few = lacks_standbys(plan, needed, owned(plan.memory).too_few_standbys_since);
  if (lacks_standbys(plan, std::min(needed, 1), owned(plan.memory).no_standby_since)) {
    owned(plan.memory).unconfirmed = true;
    owned(plan.memory).sync_problem = waiting + ": no synchronous standby is connected";
    const auto failed = plan.f.failed_writes.find(InFlight::sync);
    if (failed != plan.f.failed_writes.end() && failed->second.in_a_row > 2)
      owned(plan.memory).sync_problem +=
          ", and no other one can replace it while writes to the store fail";
    owned(plan.memory).sync_problem += cause;
    return;
  }
  const auto silent = missing_confirmations(plan);
  if (auto& problem = owned(plan.memory).sync_problem; silent.empty() && too_few)
    problem = fmt::format("{}: too few standbys match synchronous_standby_names = '{}'{}{}",
                          waiting,
                          plan.node->sync_names_text,
                          problem.empty() ? "" : "; ",
                          problem);
  if (silent.empty()) return;
  owned(plan.memory).unconfirmed = std::ranges::none_of(
      plan.node->wal_senders, [&](const auto& sender) { return could_confirm(plan, sender); });
  owned(plan.memory).sync_problem = fmt::format(
      "{}: {} confirmed nothing for {:.0f}s{}", waiting, silent, in_seconds(patience(plan)), cause);
}

}  // namespace

bool shares_name(const Situation& s, const NodeName& member) {
  return s.mem.shared_names.contains(member);
}

Duration silence(const Situation& s, const WalSender& sender) {
  const auto last = s.mem.confirmations.find(sender.application_name);
  const auto end = s.node->confirmed_by(sender);
  if (last == s.mem.confirmations.end() || last->second.end != end) return {};
  // With remote_apply, `end` is the replay position. An idle standby reports it only every 10 s
  // (wal_receiver_status_interval), unless a commit waits for the replay.
  const Duration unreported = sender.flush_lsn > end ? 10s : 0s;
  return std::max<Duration>(s.now - last->second.since - unreported, 0s);
}

bool is_silent(const Situation& s, const WalSender& sender) {
  return silence(s, sender) >= patience(s);
}

void watch_standbys(Plan& plan) {
  owned(plan.memory).sync_problem.clear();
  owned(plan.memory).unconfirmed = false;
  if (!plan.config.use_slots) owned(plan.memory).slots_optional_until = plan.now + plan.t.ttl;
  if (plan.leader_other)
    owned(plan.memory).other_wal.clear();  // this node may get that member's WAL now
  if (!has_standbys(plan)) {
    owned(plan.memory).shared_names.clear();
    owned(plan.memory).sync_names_failed = false;
    owned(plan.memory).too_few_standbys_since = TimePoint{};
    return watch_unmanaged_names(plan);
  }
  find_shared_names(plan);
  // In strict mode commits can go on waiting for a shared name. The other server then confirms
  // commits that the member lacks. So the member is complete only at the position that the log has
  // when the name is trusted again.
  if (std::ranges::any_of(plan.node->sync_names.names,
                          [&](const NodeName& name) { return shares_name(plan, name); }))
    owned(plan.memory).sync_floor_due = true;
  const auto report = [&](const std::string& problem) {
    owned(plan.memory).sync_problem += (plan.mem.sync_problem.empty() ? "" : "; ") + problem;
  };
  for (const auto& [name, until] : plan.mem.shared_names) report(why_untrusted(plan, name));
  const bool may_wait = !plan.cluster->sync.voters.empty() || plan.mem.sync_in_force.count > 0;
  if (!plan.node->problem.empty() && may_wait)
    report("commits may wait: the agent can't check the synchronous standbys until it can log in");
  if (has_no_wal_senders(*plan.node)) {
    owned(plan.memory).sync_problem =
        "commits wait for no standby, because PostgreSQL was started with max_wal_senders = 0. "
        "Run `spiloctl restart`";
    return;
  }
  if (ignores_names(plan))
    report(fmt::format(
        "PostgreSQL keeps synchronous_standby_names = '{}', although the agent has set '{}'. "
        "Look in pg_file_settings for an error, or for a file that overrides this value",
        plan.node->sync_names_text,
        to_text(plan.mem.sync_asked)));
  report_waiting_commits(plan);
}

void note_unconfirmed_handover(Plan& plan) {
  owned(plan.memory).unconfirmed_left_at = plan.now;
}

void tell_reached(Plan& plan) {
  const auto* leader = plan.cluster == nullptr ? nullptr : plan.leader_member();
  if (!plan.leader_other || leader == nullptr || !leader->unconfirmed)
    return owned(plan.memory).reaches.clear();
  auto probes = probe(plan, other_members(plan), plan.now - 2s);
  plan.wake_at(plan.now + 1s);
  if (!probes.waiting_for.empty()) return;
  // probe() waits only briefly for the leader, but a slow answer is no reason for a handover. So
  // use the outcome of the last question, which takes at most 2 s.
  const auto last = plan.f.peers.find(leader->name);
  if (last == plan.f.peers.end() || last->second.asked_at < plan.now - 5s) return;
  if (!std::ranges::contains(probes.answers, &last->second))
    probes.answers.push_back(&last->second);
  owned(plan.memory).reaches.clear();
  // The leader's agent can answer although a firewall lets no packet through to its PostgreSQL.
  const auto since = plan.mem.not_streaming_since;
  const bool no_wal = since != TimePoint{} && plan.now >= since + streaming_patience;
  for (const auto* peer : probes.answers) {
    if (no_wal && peer->node == leader->name) continue;
    if (peer->answered || peer->no_data || !peer->in_recovery)
      owned(plan.memory).reaches.push_back(peer->node);
  }
  std::ranges::sort(owned(plan.memory).reaches);
}

}  // namespace spilo::ha::sync
