// The survey of the routers' sessions, without a stop. hold.cpp has the code.
#pragma once

#include <string>
#include <vector>

#include "pg/base/connection.hpp"

namespace spilo::pg {

struct SessionSurvey {
  bool complete = true;                // each router has answered
  std::vector<std::string> unmovable;  // process id, role, database and reason of each session
};

// Asks the routers which sessions a planned stop would close. It holds no client, and commits nothing.
// `login` is that of a superuser.
Async<SessionSurvey> survey_sessions(Clock& clock, ConnectParams login, TimePoint deadline);

}  // namespace spilo::pg
