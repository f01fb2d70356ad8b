// Follows many clusters with a limited number of blocking queries. Private.
#pragma once

#include "consul_store.hpp"
#include "ports/feed.hpp"

namespace spilo::consul {

std::unique_ptr<dcs::Feed> make_feed(dcs::FeedReader& reader, const Options& options);

}  // namespace spilo::consul
