// Reads the roles of one server, and avoids that work while they are unchanged.
#pragma once

#include <memory>

#include "access.hpp"
#include "session.hpp"

namespace router {

class RoleReader {
 public:
  // Call this before the first read() on each session.
  void begin_session();
  // Returns the same object until the roles change. A router without a store gets the refused roles.
  std::shared_ptr<const Roles> read(Session& session, bool has_store);

 private:
  void read_if_different(Session& session, bool has_store);

  std::shared_ptr<const Roles> roles_;
  std::string digest_;
  bool has_all_logins_ = false;
  // `roles_` is current while the module shows this number, and the server's clock is between the
  // two times at which a role expires.
  struct {
    std::string changes;
    double from = 0, until = 0;
  } validity_;
};

}  // namespace router
