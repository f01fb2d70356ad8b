// The text of a service registration, without any I/O. Private to the adapter and its tests.
#pragma once

#include <string>
#include <string_view>

#include "service_registration.hpp"

namespace spilo::consul::wire {

// Makes a service name from the scope: lower case, at most 230 characters. Dots, underscores and
// spaces become dashes. Any other character becomes "u" and its code point: "Größe_1" is
// "gru0246u0223e-1".
std::string service_name(std::string_view scope);
// The service's ID: scope and node name, "batman/n1".
std::string service_id(const RegistrationOptions& options);
// Returns the body of the request that registers the service. Error invalid_argument: the node's
// conn_url or api_url can't be understood. Unless it is `passing`, a new check is critical until its
// first run.
Result<std::string> service_request(const RegistrationOptions& options,
                                    const ServedNode& node,
                                    bool passing = false);
// The IDs of the HTTP check, and of the check that replaces it between two agents.
std::string check_id(const RegistrationOptions& options);
std::string bridge_id(const RegistrationOptions& options);
std::string bridge_request(const RegistrationOptions& options, Duration ttl);
// The status of a check in the list of Consul's agent. Empty: the list lacks this check.
std::string check_status(std::string_view checks, const std::string& id);
// Whether the service in this answer of Consul's agent has another role as its tag instead of `role`.
bool has_other_role(std::string_view service, std::string role);

}  // namespace spilo::consul::wire
