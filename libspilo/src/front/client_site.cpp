// The calls of spilo::Client that demote, promote or remove a whole cluster.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include "client_call.hpp"
#include "control/administer/removal.hpp"
#include "control/site/site_change.hpp"

namespace spilo {

using front::call_cluster;
using front::ClientCall;

namespace {

// The time after its limit in which a call takes a refused order back, or asks for the cause of a delay.
constexpr Duration to_settle_a_site_order = std::chrono::seconds(1);

Expected<void> change_site(ClientCall& call, control::SiteOrder order, const SiteOptions& options) {
  order.limit = call.deadline - call.clock().now();
  const auto picture = control::load_settled(call.cluster, order);
  const bool withdraws = control::opposite_is_pending(picture.view, order.goal);

  std::vector<std::string> risks;
  if (!withdraws)
    risks = control::losses_of_order(
        call.cluster, picture.view, order.goal, control::check_order(picture.view, order));
  else if (!order.goal.standby)
    risks.push_back(
        fmt::format("a demotion is pending, and {}", control::risk_of_withdrawn_demotion));
  if (!risks.empty() && !options.accept_loss)
    return Failure{Code::conflict,
                   fmt::format("{}\nTo {} the cluster all the same, set accept_loss.",
                               fmt::join(risks, "\n"),
                               order.goal.verb),
                   Reason::data_loss};

  call.require_time();
  call.on_phase = options.on_phase;
  if (withdraws) return front::outcome_of(control::withdraw_opposite(call.cluster, picture, order));

  order.limit = call.deadline - call.clock().now();
  call.end_at(call.deadline + to_settle_a_site_order);
  return front::outcome_of(control::give_order(call.cluster, picture, order));
}

}  // namespace

Expected<void> Client::demote_cluster(const StandbySource& source,
                                      const SiteOptions& options) const {
  if (source.host.empty() && source.port.empty() && source.restore_command.empty())
    return Failure{Code::invalid_argument,
                   "a standby cluster needs a source of WAL; give host, port or restore_command"};

  const auto section = control::standby_section(
      source.host, source.port, source.restore_command, source.primary_slot_name, source.discard);
  return call_cluster(*impl_, options.limit, [&](ClientCall& call) {
    return change_site(call, {control::demotion, section, !source.discard.empty()}, options);
  });
}

Expected<void> Client::promote_cluster(const SiteOptions& options) const {
  return call_cluster(*impl_, options.limit, [&](ClientCall& call) {
    return change_site(call, {control::promotion, json::Value()}, options);
  });
}

Expected<void> Client::remove(const std::string& leader, TimeLimit limit) const {
  return front::run_call<ClientCall>(*impl_, limit, [&](ClientCall& call) -> Expected<void> {
    const auto& view = call.picture.view;
    control::require_keys(call.cluster, view);
    const auto leads = view.leader ? control::holder(view) : control::unlisted_leader(view);
    if (!leads.empty() && leads != leader)
      return Failure{Code::conflict,
                     fmt::format("{} may still lead cluster {}. Stop the nodes first, or name this "
                                 "leader to remove the cluster all the same.",
                                 leads,
                                 call.cluster.name()),
                     Reason::member_leads};

    control::remove_cluster(call.cluster);
    return {};
  });
}

}  // namespace spilo
