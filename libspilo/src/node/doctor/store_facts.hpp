// What `spiloctl doctor` needs to know about a node's store. `doctor` is OpenedStore::doctor.
#pragma once

#include <boost/asio/awaitable.hpp>
#include <string>
#include <vector>

#include "ports/store_doctor.hpp"
#include "spilo/config/config.hpp"
#include "spilo/ports/async.hpp"
#include "spilo/ports/clock.hpp"

namespace spilo::doctor {

// The hosts of the store's voters, as far as the servers or the node's file tell them.
json::Value store_voters_json(const StoreDoctor* doctor,
                              const config::StoreOptions& store,
                              const std::vector<StoreServer>& servers);

// Only reads, and only from the configured servers. Empty for a store without HTTP servers.
boost::asio::awaitable<std::vector<StoreServer>> survey_store(Clock& clock,
                                                              const StoreDoctor* doctor,
                                                              config::StoreOptions store,
                                                              Duration limit);

// As net::server_certificate_expiry(), for each configured HTTP server that answers.
// Fails only if the caller is cancelled.
Async<std::vector<std::string>> expiring_store_certificates(Clock& clock,
                                                            const StoreDoctor* doctor,
                                                            config::StoreOptions store,
                                                            Duration limit);

}  // namespace spilo::doctor
