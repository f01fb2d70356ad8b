// Tells the operator what the router does: log lines for each change, and metrics.
#pragma once

#include <map>

#include "pooler/pooler.hpp"
#include "proxy/plan.hpp"

namespace router {

const char* name_of(Phase phase);
// The sum of a column over the databases of the clients.
long total(const Rows& rows, const std::string& column);

class Journal {
 public:
  void record(const Routes& routes, const std::vector<Server>& servers, Time now);
  Phase phase() const { return routes_.write.phase; }
  // In the text format of Prometheus.
  std::string metrics(std::vector<Pooler>& poolers,
                      const proxy::Counts& counts,
                      bool store_answers) const;

 private:
  Routes routes_;
  std::vector<Server> servers_;
  std::map<Phase, long> entered_;
  std::optional<Time> paused_since_;
  std::chrono::duration<double> paused_for_{};
};

}  // namespace router
