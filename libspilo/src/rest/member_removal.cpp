// DELETE /members/NAME. It changes neither the key `sync` nor a setting, so each promise about
// commits stays as it is.
#include <fmt/format.h>

#include <algorithm>

#include "body.hpp"
#include "core/percent_encoding.hpp"
#include "core/reason.hpp"
#include "model/codec.hpp"
#include "model/keys.hpp"
#include "model/upgrade.hpp"
#include "rest/api.hpp"
#include "runtime/with_deadline.hpp"
#include "status_facts.hpp"

namespace spilo::rest {
namespace {

// The key of a member whose agent has stopped, or a key from a backup of the store.
const Member* stale_key_of(const ClusterView& view, const NodeName& name) {
  const auto left = std::ranges::find(view.left, name, &Member::name);
  return left != view.left.end() ? &*left : view.member(name);
}

// Empty if the member is gone, and nothing relies on it.
std::string reason_to_keep(const PublicStatus& status, const NodeName& name) {
  const auto& view = *status.cluster;
  const auto slot = codec::slot_name(name);
  if (name == status.identity.node) return "it leads. Switch over, and stop its agent";
  if (const auto* key = view.member(name); key != nullptr && !key->imported())
    return "its agent runs, or has stopped less than a ttl ago. Stop the agent, and wait until "
           "`spiloctl list` shows that";
  if (const auto record = upgrade::parse_record(view.upgrade);
      record.has_way_back() && record.kept == name)
    return "it is kept as the way back from an upgrade. Run `spiloctl upgrade --finalize` first";
  for (const auto& other : view.members)
    if (other.name != name && codec::slot_name(other.name) == slot)
      return fmt::format("the member {} has the same slot", other.name.str());
  for (const auto& sender : status.node->wal_senders)
    if (sender.slot == slot || sender.application_name == name.str())
      return "its PostgreSQL still streams from the leader. Stop that server";
  if (view.sync.names(name))
    return "it still counts as a synchronous standby, and may have the only other copy of "
           "acknowledged commits. Let another standby take its place: see `spiloctl why`";
  if (view.failsafe && view.failsafe->contains(name))
    return "the leader still relies on its promise in failsafe mode, so its agent may run without "
           "the store. Stop the agent, and try again after a ttl";
  if (view.failover.requested() && view.failover.candidate == name)
    return "a switchover to it is requested. Run `spiloctl flush CLUSTER switchover`";
  if (view.config->pause) return "a paused cluster drops no slot. Run `spiloctl resume`";
  if (std::ranges::contains(view.config->permanent_slots, slot) ||
      std::ranges::contains(view.config->ignored_slots, slot))
    return fmt::format(
        "the configuration keeps its slot {}. Remove that entry with `spiloctl edit-config`", slot);
  return {};
}

bool is_remembered(const PublicStatus& status, const NodeName& name) {
  const auto* config = config_of(status);
  if (config == nullptr || !server_answers(status)) return true;
  const auto slot = codec::slot_name(name);
  return stale_key_of(*status.cluster, name) != nullptr ||
         std::ranges::contains(status.cluster->status.retain_slots, slot);
}

}  // namespace

RestApi::Reply RestApi::remove_member(Request request) {
  const std::string path = percent_decoded(Target(request.target()).path());
  const std::string_view prefix = "/members/";
  const NodeName name(path.starts_with(prefix) ? path.substr(prefix.size()) : std::string());
  if (name.empty()) co_return text_reply(404, "the path must be /members/NAME");

  co_await refresh(Duration{});
  const auto patience = std::chrono::seconds(5);
  auto view = co_await operations_.look(clock_.now() + patience);
  if (view.has_error())
    co_return text_reply(503, view.error().text(), reason_of_store(view.error()));
  PublicStatus status(*board_.get());
  status.cluster = std::move(*view);
  if (!holds_lock(status, instant()) || !server_answers(status) || !status.cluster->config)
    co_return text_reply(
        503, "only a leader whose PostgreSQL runs can remove a member", Reason::leader_mismatch);
  if (const auto reason = reason_to_keep(status, name); !reason.empty())
    co_return text_reply(
        409,
        fmt::format("{} is not removed, because {}", name.str(), reason),
        name == status.identity.node ? Reason::member_leads : Reason::member_in_use);
  if (!is_remembered(status, name))
    co_return text_reply(404,
                         fmt::format("the cluster keeps nothing of {}: the name is wrong, or the "
                                     "member is forgotten already",
                                     name.str()),
                         Reason::no_member);

  const auto deadline = clock_.now() + patience + 3 * status.cluster->config->timing.loop_wait;
  if (const auto* key = stale_key_of(*status.cluster, name)) {
    const auto erased = co_await operations_.store().erase(
        keys::member(name), key->key_version, clock_.now() + patience);
    if (erased.has_error())
      co_return outcome_reply(store_failed("the removal has stopped", erased.error()));
    // The leader would retain the slot again as long as it sees the key.
    const auto has_no_key = [&name](const PublicStatus& now) {
      return now.cluster && stale_key_of(*now.cluster, name) == nullptr;
    };
    auto seen = shown(has_no_key);
    co_await with_deadline(clock_, deadline, std::move(seen));
  }

  ha::OperatorRequest order;
  order.kind = ha::OperatorRequest::Kind::drop_slot;
  order.slot = codec::slot_name(name);
  const bool drops = !status.cluster->config->ignore_all_slots;
  const auto is_forgotten = [&](const PublicStatus& now) {
    return !is_remembered(now, name) && !(drops && now.node->slots.contains(order.slot));
  };
  auto answer = co_await ask(order);
  if (answer.status() != 200) co_return answer;
  auto forgotten = shown(is_forgotten);
  co_await with_deadline(clock_, deadline, std::move(forgotten));
  if (is_forgotten(*board_.get()))
    co_return text_reply(200, fmt::format("{} is removed, and its slot is dropped", name.str()));
  co_return outcome_reply(OperationResult(
      503,
      fmt::format("the slot of {} is not dropped yet: see `spiloctl list`", name.str()),
      ReplyCode::in_progress));
}

}  // namespace spilo::rest
