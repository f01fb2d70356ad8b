// What the files of spilo::Client share.
#pragma once

#include "control/cluster.hpp"
#include "spilo/client.hpp"

namespace spilo {

struct Client::Impl {
  control::Settings settings;  // `store.scope` is not empty
};

namespace front {

Failure failure_of(const control::Report& report);
Failure failure_of(const control::Stop& stop);

// Code::not_found if the store, which `where` describes, has no trace of the cluster.
Expected<Client::State> state_of(const ClusterView& view,
                                 const Scope& cluster,
                                 const std::string& where);

}  // namespace front
}  // namespace spilo
