// Follows many clusters through one stream, which has a watch for each of them. Private.
#pragma once

#include "ports/feed.hpp"
#include "spilo/etcd/etcd_store.hpp"

namespace spilo::etcd {

std::unique_ptr<dcs::Feed> make_feed(dcs::FeedReader& reader, const Options& options);

}  // namespace spilo::etcd
