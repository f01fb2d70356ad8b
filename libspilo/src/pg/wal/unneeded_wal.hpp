// Removes old WAL from a disk that is nearly full.
//
// PostgreSQL removes WAL only at a checkpoint or restartpoint. After a slot was dropped, a standby
// needs new WAL for that, and a promotion needs room for a segment. With a full disk neither comes.
#pragma once

#include "base/background.hpp"
#include "datadir/places.hpp"
#include "server/local_session.hpp"
#include "spilo/model/node_view.hpp"

namespace spilo::pg {

class UnneededWal {
 public:
  UnneededWal(
      const Places& places, LocalSession& session, Clock& clock, Background& background, Logger log)
      : places_(places),
        session_(session),
        clock_(clock),
        background_(background),
        log_(std::move(log)) {}

  // Call this between tasks, for each answer of the server. Removes, in the background, only the
  // segments that the server's next checkpoint would remove.
  void look(const NodeView& view);

 private:
  Async<void> remove(int version);

  const Places& places_;
  LocalSession& session_;
  Clock& clock_;
  Background& background_;
  Logger log_;
  TimePoint next_look_{};
};

}  // namespace spilo::pg
