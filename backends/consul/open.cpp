// Opens the store that the section `consul` configures.
#include <utility>
#include <variant>

#include "../open_store/src/opening.hpp"
#include "consul/src/consul_store.hpp"
#include "consul/src/service_registration.hpp"
#include "spilo/open_store.hpp"
#include "src/consul_feed.hpp"

namespace spilo::consul {

Result<OpenedStore> open_store(boost::asio::any_io_executor executor,
                               Clock& clock,
                               const StoreRequest& request) {
  const auto& section = std::get<config::ConsulSection>(request.options.section);
  auto servers = parse_servers("consul", section.servers);
  if (!servers) return servers.error();
  if (servers->empty())
    return Error(errc::invalid_argument,
                 "consul: `hosts` must list the servers, for example 127.0.0.1:8500");
  OpenedStore out;
  out.description = "consul " + origins(*servers);
  const auto& scope = request.options.scope.str();
  Options options;
  options.servers = std::move(*servers);
  options.base = base_path(request.options.name_space, request.options.scope);
  options.token = section.token;
  options.dc = section.dc;
  options.consistency = section.consistency;
  options.session_name = request.client.empty() ? scope : scope + "-" + request.client;
  options.checks = section.checks;
  options.tls = tls_of(section.tls);
  options.seed = request.seed;
  options.logger = request.log;
  if (section.register_service && !request.client.empty()) {
    RegistrationOptions service;
    service.agent = options.servers.front();
    service.token = section.token;
    service.scope = request.options.scope;
    service.node = NodeName(request.client);
    service.tags = section.service_tags;
    service.check_interval = section.service_check_interval;
    service.check_tls_server_name = section.service_check_tls_server_name;
    service.tls = options.tls;
    service.logger = request.log;
    out.registry = std::make_unique<ServiceRegistration>(executor, clock, std::move(service));
  }
  out.feed = [options](dcs::FeedReader& reader) { return make_feed(reader, options); };

  auto store = std::make_unique<ConsulStore>(std::move(executor), clock, std::move(options));
  out.use_credentials = [used = store.get()](const config::StoreOptions& changed) {
    const auto& next = std::get<config::ConsulSection>(changed.section);
    return used->use_credentials(next.token, tls_of(next.tls));
  };
  out.clusters = std::bind_front(&ConsulStore::clusters, store.get());
  out.store = std::move(store);
  return out;
}

extern "C" const auto spilo_store_consul = &open_store;

}  // namespace spilo::consul
