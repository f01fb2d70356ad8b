// Opens the store that the section `consul` configures.
#include <utility>

#include "../open_store/src/opening.hpp"
#include "consul/src/consul_store.hpp"
#include "consul/src/service_registration.hpp"
#include "net/server_choice.hpp"
#include "ports/store_doctor.hpp"
#include "spilo/open_store.hpp"
#include "src/consul_feed.hpp"

namespace spilo::consul {
namespace {

boost::asio::awaitable<doctor::StoreServer> ask_server(doctor::StoreProbe& probe,
                                                       json::Value settings,
                                                       std::string key) {
  doctor::StoreServer out;
  const auto dc = settings.get_string("dc");
  const std::string query = dc.empty() ? "" : "?dc=" + net::escaped(dc);
  const auto peers = co_await probe.document(net::HttpRequest("GET", "/v1/status/peers" + query));
  if (!peers.is_array()) co_return out;

  out.voters = peers.as_array()->size();
  for (const auto& peer : *peers.as_array()) out.voter_addresses.push_back(peer.scalar_text());
  out.open = co_await probe.is_open(net::HttpRequest("GET", "/v1/kv/" + net::escaped(key) + query));
  co_return out;
}

constexpr doctor::StoreDoctor store_doctor{.ask = ask_server};

}  // namespace

Result<OpenedStore> open_store(boost::asio::any_io_executor executor,
                               Clock& clock,
                               const StoreRequest& request) {
  const config::Section section(request.options.own_settings, "");
  auto servers = parse_servers("consul", section.texts("hosts"));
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
  options.token = section.text("token");
  options.dc = section.text("dc");
  options.consistency = section.text("consistency");
  options.session_name = request.client.empty() ? scope : scope + "-" + request.client;
  options.checks = section.texts("checks");
  options.tls = tls_of(section);
  options.seed = request.seed;
  options.logger = request.log;
  if (section.flag("register_service", false) && !request.client.empty()) {
    RegistrationOptions service;
    service.agent = options.servers.front();
    service.token = section.text("token");
    service.scope = request.options.scope;
    service.node = NodeName(request.client);
    service.tags = section.texts("service_tags");
    service.check_interval = section.text("service_check_interval");
    service.check_tls_server_name = section.text("service_check_tls_server_name");
    service.tls = options.tls;
    service.logger = request.log;
    out.registry = std::make_unique<ServiceRegistration>(executor, clock, std::move(service));
  }
  out.feed = [options](dcs::FeedReader& reader) { return make_feed(reader, options); };

  auto store = std::make_unique<ConsulStore>(std::move(executor), clock, std::move(options));
  out.use_credentials = [used = store.get()](const config::StoreOptions& changed) {
    const config::Section next(changed.own_settings, "");
    return used->use_credentials(next.text("token"), tls_of(next));
  };
  out.clusters = std::bind_front(&ConsulStore::clusters, store.get());
  out.doctor = &store_doctor;
  out.store = std::move(store);
  return out;
}

extern "C" const auto spilo_store_consul = &open_store;

}  // namespace spilo::consul
