// What the files of spilo::Client share.
#pragma once

#include "cancel_switch.hpp"
#include "control/base/cluster.hpp"
#include "spilo/client.hpp"

namespace spilo {

struct Client::Impl {
  control::Settings settings;  // `store.scope` is not empty
  std::shared_ptr<front::CancelSwitch> cancel = std::make_shared<front::CancelSwitch>();
  std::string reason = {};
};

namespace front {

Failure failure_of(const control::Report& report);
Failure failure_of(const control::Stop& stop);
Expected<void> outcome_of(const control::Report& report);

// A time beyond the range of Client::Time becomes the nearest one within that range.
Client::Time client_time(WallTime time);
std::optional<Client::Time> parse_client_time(std::string_view text);

// Code::not_found if the store, which `where` describes, has no trace of the cluster.
Expected<Client::State> state_of(const ClusterView& view,
                                 const Scope& cluster,
                                 const std::string& where);

}  // namespace front
}  // namespace spilo
