// The router on an application's machine. All such machines get the same bundle, which has no key,
// and only the password of the role spilo_proxy.
#pragma once

#include "setup/bundle.hpp"

namespace setup {

// No machine can have a name with an underscore.
inline const Machine app_router{.name = "app_router", .postgres = false};
constexpr const char* app_router_host = "127.0.0.1";
// The machine need not have PostgreSQL and its user.
constexpr const char* app_router_user = "spilo-router";

// `nodes` are the documents of the database machines. `settings` are the user's, from the file `path`.
Value app_router_document(const Cluster& cluster,
                          const std::vector<Value>& nodes,
                          const Value& settings,
                          const std::string& path);
Files app_router_files(const Value& document, const std::string& cas);
// One line for each form of the router's address.
std::string app_router_addresses(const Cluster& cluster, const Value& document);

// These run on the application's machine.
void check_app_router(Objections& out, const Bundle& bundle);
bool await_app_router(const Bundle& bundle, std::chrono::seconds limit);

}  // namespace setup
