// Keeps the routers' roles, their database and its functions as `postgresql.authentication` says.
// It changes only objects that it has created, and writes nothing if they are correct.
#pragma once

#include <memory>
#include <string>

#include "pg/part.hpp"

namespace spilo::pg {

struct RouterRole;

class RouterAccess : Part {
 public:
  using Part::Part;

  // Call this for each observation of the leader's primary. The work runs in the background: once for
  // each postmaster and each reload, and again after a failure.
  void look_after(pid_t server);
  void note_reload();
  // Why routers can't use this server. Empty: no problem is known.
  const std::string& problem() const noexcept { return problem_; }

 private:
  Async<void> run();
  Async<void> provide_database(const RouterRole* kind, std::string role);
  Async<void> provide_role(const RouterRole* kind, Credentials account);
  Async<std::unique_ptr<Connection>> connect(std::string database);
  TimePoint deadline() const;

  pid_t checked_server_ = 0;
  TimePoint retry_at_ = TimePoint::max();
  bool running_ = false;
  std::string problem_;
};

}  // namespace spilo::pg
