#include "pooler/pooler_file.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

namespace router {

bool is_reserved(const std::string& name) {
  constexpr std::string_view names[] = {"admin_users",
                                        "conffile",
                                        "default_pool_size",
                                        "listen_addr",
                                        "listen_port",
                                        "max_client_conn",
                                        "pidfile",
                                        "pool_mode",
                                        "server_fast_close",
                                        "server_login_retry",
                                        "stats_users",
                                        "suspend_timeout",
                                        "syslog_ident",
                                        "user"};
  return std::ranges::contains(names, std::string_view(name)) || name.starts_with("auth_") ||
         name.starts_with("unix_socket_") || name.ends_with("_file") || name.ends_with("_sslmode");
}

Values pooler_settings(const Settings& settings, Service service) {
  Values values = settings.pgbouncer;
  values.insert({
      {"listen_addr", fmt::format("{}", fmt::join(settings.place.listen, ","))},
      {"listen_port", std::to_string(settings.place.ports.at(service))},
      {"listen_backlog", "1024"},
      {"unix_socket_dir", settings.place.run_dir + '/' + name_of(service)},
      {"auth_type", "hba"},
      {"server_tls_sslmode", settings.account.sslmode},
      {"pool_mode", "transaction"},
      {"default_pool_size", std::to_string(settings.pool_size)},
      {"max_client_conn", std::to_string(settings.max_clients + 1)},  // the router's console counts
      // An idle connection takes a slot of max_connections from all other pools and routers.
      {"server_idle_timeout", "3"},
      // The default locks clients out for 15 s after one failed login, and 0 floods a dead port.
      {"server_login_retry", "0.1"},
      {"dns_max_ttl", "1"},
      {"dns_nxdomain_ttl", "1"},
      {"tcp_keepidle", "10"},
      {"tcp_keepintvl", "5"},
      {"tcp_keepcnt", "3"},
      {"log_connections", "0"},
      {"log_disconnections", "0"},
      {"log_stats", "0"},
      // These are PgBouncer's defaults. Pooler changes them for a while.
      {"query_wait_timeout", "120"},
      {"client_login_timeout", "60"},
      {"query_timeout", "0"},
      {"min_pool_size", "0"},
  });
  // Otherwise a client's SET would reach the next client. Unlike DISCARD ALL, this query keeps the
  // named prepared statements. It drops the unnamed one, which a client could otherwise take for its
  // own.
  values.insert({{"server_reset_query", "SET SESSION AUTHORIZATION DEFAULT; RESET ALL"},
                 {"server_reset_query_always", "1"}});
  return values;
}

Values with_drivers_parameter(Values settings, bool tracked) {
  if (tracked) settings.emplace("track_extra_parameters", "IntervalStyle");  // PgBouncer's default
  auto& names = settings[tracked ? "track_extra_parameters" : "ignore_startup_parameters"];
  if (!names.contains(drivers_parameter))
    names += fmt::format("{}{}", names.empty() ? "" : ", ", drivers_parameter);
  return settings;
}

PoolerFile pooler_file(const Values& settings,
                       const std::string& credentials,
                       const Endpoints& servers) {
  std::vector<std::string> hosts;
  for (const auto& server : servers) hosts.push_back(server.host);
  auto text = fmt::format("[databases]\n* = host={} port={}\n\n[pgbouncer]\n{}",
                          fmt::join(hosts, ","),
                          servers.begin()->port,
                          credentials);

  // The reserved settings come first, so that they apply even if an operator's setting is wrong.
  for (const bool reserved : {true, false})
    for (const auto& [name, value] : settings)
      if (is_reserved(name) == reserved) text += fmt::format("{} = {}\n", name, value);

  const auto mark = fmt::format("pgbouncer-{:x}", std::hash<std::string>()(text));
  return {fmt::format("{}syslog_ident = {}\n", text, mark), mark};
}

}  // namespace router
