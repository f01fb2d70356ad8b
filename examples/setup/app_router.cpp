#include "setup/app_router.hpp"

#include "setup/node_file.hpp"
#include "setup/node_tools.hpp"

namespace setup {
namespace {

std::string agent_url(const Value& node) {
  return fmt::format("{}://{}",
                     text_at(node, "restapi.certfile").empty() ? "http" : "https",
                     text_at(node, "restapi.connect_address"));
}

}  // namespace

Value app_router_document(const Cluster& cluster,
                          const std::vector<Value>& nodes,
                          const Value& settings,
                          const std::string& path) {
  Words urls;
  for (const auto& node : nodes) urls.push_back(agent_url(node));
  const auto& node = nodes.front();
  const auto* account = node.find_path("postgresql.authentication.proxy");

  auto out = nested("scope", text_at(node, "scope"));
  merge_at(out, "postgresql.authentication.proxy", *account);
  merge_at(out, "router.nodes", list_of(urls));
  merge_at(out, "router.listen", list_of({app_router_host}));
  merge_at(
      out, "router.access", list_of({fmt::format("host all all {}/32 password", app_router_host)}));
  // These describe the application or the cluster, not a machine.
  for (const char* key : {"router.custom_parameters",
                          "router.max_lag",
                          "router.max_lag_time",
                          "router.max_staleness",
                          "router.failover_timeout"})
    if (const auto* value = node.find_path(key)) merge_at(out, key, *value);

  const auto generated = out;
  spilo::json::merge_patch(out, settings);
  // The printed address must stay valid.
  for (const std::string_view key : {"router.listen", "router.access"}) {
    auto entries = words_at(generated, key);
    const auto own = words_at(settings, key);
    const bool first = key == "router.access" && cluster.user_rules_first;
    entries.insert(first ? entries.begin() : entries.end(), own.begin(), own.end());
    merge_at(out, key, list_of(entries));
  }
  if (router_ports(out).session == 0)
    fail("{}: applications need router.session_port. Remove it from this file", path);
  return out;
}

Files app_router_files(const Value& document, const std::string& cas) {
  const auto comment = fmt::format(
      "From spilo-setup. To change it, edit settings.{}.yml and run `spilo-setup update`.",
      app_router.name);
  return {{node_ca, cas, "root", 0644},
          {node_path(app_router.name), yaml_text(comment, document), app_router_user},
          {fmt::format("/etc/systemd/system/{}.d/spilo-setup.conf", router_unit(app_router)),
           fmt::format("# From spilo-setup.\n[Service]\nUser={}\n", app_router_user),
           "root",
           0644}};
}

// The names of role and database need no quotes in any form. Some drivers require TLS by default.
std::string app_router_addresses(const Cluster& cluster, const Value& document) {
  const auto ports = router_ports(document);
  auto out = fmt::format(
      "  libpq  host={0} port={1} user={2} dbname={3} sslmode=disable\n"
      "  URL    postgresql://{2}@{0}:{1}/{3}?sslmode=disable\n"
      "  JDBC   jdbc:postgresql://{0}:{1}/{3}?user={2}&sslmode=disable\n",
      app_router_host,
      ports.session,
      cluster.role,
      cluster.database);
  if (ports.session_read != 0)
    out += fmt::format("For reads on replicas, use port {}.\n", ports.session_read);
  return out;
}

void check_app_router(Objections& out, const Bundle& bundle) {
  auto copy = bundle;
  for (auto& file : copy.files) file.owner.clear();
  const Rehearsal rehearsal(copy);
  const auto outcome = common::run(
      {"spilo-router", "--validate-config", rehearsal.path_of(node_path(app_router.name))}, 60s);
  if (!outcome.ok())
    out.add("spilo-router objects: {}", rehearsal.with_final_paths(outcome.words()));
}

// The router opens its ports when it has logged in to the leader.
bool await_app_router(const Bundle& bundle, std::chrono::seconds limit) {
  if (await(after(limit), [&] { return router_listens(app_router_host, node_in(bundle)); })) {
    fmt::print("The router is ready. Connect with the password in the file client/pgpass:\n{}",
               bundle.connection);
    return true;
  }
  fmt::print(stderr,
             "The router has not reached the leader after {} s, and goes on trying. `journalctl -u "
             "{}` tells why. Install the database machines first. This machine must be in the "
             "networks of --clients, and reach their ports {} and {}.\n",
             limit.count(),
             router_unit(app_router),
             postgres_port,
             rest_port);
  return false;
}

}  // namespace setup
