// Follows many clusters with the watches of one session. Private.
#pragma once

#include "ports/feed.hpp"
#include "zookeeper_store.hpp"

namespace spilo::zookeeper {

std::unique_ptr<dcs::Feed> make_feed(dcs::FeedReader& reader,
                                     const Options& options,
                                     const std::string& chroot);

}  // namespace spilo::zookeeper
