// Finds out whether this cluster can follow an external server without losing commits.
#pragma once

#include <optional>

#include "ha/task.hpp"
#include "pg/part.hpp"
#include "site/give_way.hpp"
#include "upstream/other_servers.hpp"
#include "upstream/upstream_log.hpp"
#include "wal/own_log.hpp"

namespace spilo::pg {

class ExternalCheck : Part {
 public:
  ExternalCheck(const Context& context,
                OwnLog& own_log,
                const OtherServers& others,
                UpstreamLog& upstream_log)
      : Part(context), own_log_(own_log), others_(others), upstream_log_(upstream_log) {}

  // Returns how this cluster can follow the external server. If the result is `stands_by` or
  // `lags`, this cluster must wait until that server is promoted. If the result is `parted`, that
  // server lacks the end of this cluster's log. `parted` is returned only if the missing part has
  // no commits, or if the operator accepts to lose them. Otherwise the result is an error.
  Async<GiveWay> decide(ha::Upstream upstream, GiveWayFacts facts);
  // Asks both servers where their logs end, and calls decide() with the answers.
  Async<GiveWay> ask(ha::Upstream upstream);

 private:
  // Finds out whether the external server and this cluster have independently begun timelines with
  // the same number. If so, returns the end of the last timeline that they really have in common.
  Async<std::optional<Divergence>> begun_twice(ha::Upstream upstream, GiveWayFacts facts);
  // Whether the external server is in fact a member of this cluster, reached under another name or
  // through a proxy.
  Async<bool> is_member(ha::Upstream upstream);

  OwnLog& own_log_;
  const OtherServers& others_;
  UpstreamLog& upstream_log_;
};

}  // namespace spilo::pg
