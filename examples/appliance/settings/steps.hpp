// The steps of configure(), grouped by the source file that contains them.
#pragma once

#include <map>
#include <span>
#include <string>
#include <string_view>

#include "appliance/settings/draft.hpp"

namespace appliance {

// passed_on.cpp: variables and configuration text in the agent's own format
void set_store(Draft& draft);
void set_agent_variables(Draft& draft);
void set_free_configuration(Draft& draft);

// kubernetes.cpp: the Kubernetes API as the store
spilo::config::Environment with_pod_namespace(spilo::config::Environment environment);
void set_kubernetes(Draft& draft);

// engine.cpp: the version of PostgreSQL and its parameters
void set_engine_defaults(Draft& draft);
// True if the cluster is not from the Spilo image or from release 0.4 or earlier. A node without data
// assumes this until the agent has read the store.
bool has_present_defaults(const Draft& draft);
void keep_values_out_of_log(Draft& draft);
void choose_engine(Draft& draft);
// Returns the versions among which the agent chooses by its data. Returns none if the user's bin_dir
// names other programs than those of the image.
std::map<int, std::string> usable_engines(const Draft& draft);
void choose_copy_program(Draft& draft);
void set_memory(Draft& draft);
void check_shared_memory(Draft& draft);
void set_archiving(Draft& draft);
void set_wal_directory(Draft& draft);

// new_cluster.cpp: options of initdb, data source and roles of a new cluster
void complete_initdb(Draft& draft);
void set_clone(Draft& draft);
void set_standby_cluster(Draft& draft);
void set_roles(Draft& draft);
void set_declarations(Draft& draft);

// certificates.cpp: TLS
void set_tls(Draft& draft);

// pg_hba.cpp: the rules for client connections
void set_access(Draft& draft);
// Must run before set_access(), while the configuration has only the user's rules.
void require_channel_binding(Draft& draft);

// rest_access.cpp: the login and the allowlist of the REST interface
void set_rest_access(Draft& draft);

}  // namespace appliance
