// The answers to GET, POST and DELETE /upgrade. Private to rest/.
#pragma once

#include <boost/asio/awaitable.hpp>

#include "rest/http_server.hpp"
#include "runtime/cluster_store.hpp"

namespace spilo::rest {

// What operators may see of the running or the last upgrade.
json::Value upgrade_json(const ClusterView& view);

boost::asio::awaitable<net::HttpResponse> begin_upgrade(ClusterStore& store,
                                                        Request request,
                                                        TimePoint deadline);
boost::asio::awaitable<net::HttpResponse> abort_upgrade(ClusterStore& store, TimePoint deadline);

}  // namespace spilo::rest
