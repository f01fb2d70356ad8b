// Follows many clusters through one stream, which has a watch for each of them. Private.
#pragma once

#include "etcd_store.hpp"
#include "ports/feed.hpp"

namespace spilo::etcd {

std::unique_ptr<dcs::Feed> make_feed(dcs::FeedReader& reader, const Options& options);

}  // namespace spilo::etcd
