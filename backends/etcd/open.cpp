// Opens the store that the section `etcd3` or `etcd` configures.
#include <utility>

#include "../open_store/src/opening.hpp"
#include "etcd/src/etcd_store.hpp"
#include "spilo/open_store.hpp"
#include "src/etcd_doctor.hpp"
#include "src/etcd_feed.hpp"

namespace spilo::etcd {

Result<OpenedStore> open_store(boost::asio::any_io_executor executor,
                               Clock& clock,
                               const StoreRequest& request) {
  const config::Section section(request.options.own_settings, "");
  const auto srv = section.text("srv");
  auto servers = parse_servers("etcd3", section.texts("hosts"));
  if (!servers) return servers.error();
  if (servers->empty() && srv.empty())
    return Error(errc::invalid_argument,
                 "etcd3: `hosts` must list the servers, for example 10.0.0.1:2379");
  OpenedStore out;
  out.description = "etcd3 " + origins(*servers);
  if (!srv.empty()) out.description += (servers->empty() ? "srv:" : ",srv:") + srv;
  Options options;
  options.endpoints = std::move(*servers);
  options.base = base_path(request.options.name_space, request.options.scope);
  options.srv = srv;
  options.srv_suffix = section.text("srv_suffix");
  options.use_proxies = section.flag("use_proxies", false);
  // In Patroni, the section `etcd` means API v2.
  options.refuse_v2_cluster = request.options.own_section == "etcd";
  options.username = section.text("username");
  options.password = section.text("password");
  options.tls = tls_of(section);
  options.seed = request.seed;
  options.in_crowd = request.in_crowd;
  options.logger = request.log;
  out.feed = [options](dcs::FeedReader& reader) { return make_feed(reader, options); };

  auto store = std::make_unique<EtcdStore>(std::move(executor), clock, std::move(options));
  out.use_credentials = [used = store.get()](const config::StoreOptions& changed) {
    const config::Section next(changed.own_settings, "");
    return used->use_credentials(next.text("username"), next.text("password"), tls_of(next));
  };
  out.clusters = std::bind_front(&EtcdStore::clusters, store.get());
  out.doctor = &store_doctor;
  out.store = std::move(store);
  return out;
}

extern "C" const auto spilo_store_etcd = &open_store;

}  // namespace spilo::etcd
