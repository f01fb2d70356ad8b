// Applies the router's rules to a client: at its login, and again whenever the rules have changed.
#pragma once

#include "proxy/login.hpp"
#include "proxy/plan.hpp"

namespace router::proxy {

// The method with which this client must log in. Throws a Refusal.
Method required_method(const Plan& plan, const Peer& peer, const Identity& identity);

// Why no password admits this role, if that is so. The text is only for the log: a client must not
// learn which roles exist.
std::optional<std::string> why_role_is_refused(const Plan& plan,
                                               Method method,
                                               const std::string& role);

// Why the router would refuse a new login of this client, if that is so.
std::optional<std::string> why_client_is_refused(const Plan& plan,
                                                 const Peer& peer,
                                                 const Identity& identity);

}  // namespace router::proxy
