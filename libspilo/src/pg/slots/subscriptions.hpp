// Finds the subscriptions of a primary that confirm changes to their publisher before a standby has
// them. After a failover, the publisher does not send these changes again.
#pragma once

#include <string>

#include "base/background.hpp"
#include "server/local_session.hpp"

namespace spilo::pg {

class Subscriptions {
 public:
  Subscriptions(LocalSession& session, Clock& clock, Background& background, Logger log)
      : session_(session), clock_(clock), background_(background), log_(std::move(log)) {}

  // Returns a warning about such subscriptions, or an empty text. The query runs in the background every
  // 30 s, because DROP SUBSCRIPTION locks the catalogue while it waits for the publisher.
  const std::string& warning();

 private:
  Async<void> ask();

  LocalSession& session_;
  Clock& clock_;
  Background& background_;
  Logger log_;
  TimePoint next_query_{};
  std::string warning_;
};

}  // namespace spilo::pg
