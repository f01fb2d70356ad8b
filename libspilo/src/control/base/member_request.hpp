// Sends a command to one member, and reports a failure.
#pragma once

#include <string>

#include "control/base/cluster.hpp"

namespace spilo::control {

// An empty `body` is not sent.
Result<Answer> ask_member(Cluster& cluster,
                          const Member& member,
                          const char* method,
                          const char* path,
                          const json::Value& body,
                          Duration limit);
// The member's answer to GET /patroni. Null if it gives none.
json::Value status_of(Cluster& cluster, const Member& member);

// Reports a member that gave no answer.
Report unanswered(const std::string& action, const Member& member, const Error& error);
// Reports a member that refused or failed.
Report declined(const Caller& caller,
                const std::string& action,
                const Member& member,
                const Answer& answer);

}  // namespace spilo::control
