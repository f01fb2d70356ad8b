#include "proxy_pilot.hpp"

#include <algorithm>

#include "proxy/tls.hpp"

namespace router {
namespace {

using Door = proxy::Plan::Door;

// A link asks once a second, and the standbys replace a stalled leader after 3 s.
constexpr Duration stall = std::chrono::seconds(2);

proxy::Upstream upstream_of(const Link::Report& report, bool alive) {
  proxy::Upstream server{.address = report.address,
                         .alive = alive,
                         .stalled = clock_now() - report.answered + report.flush_wait >= stall,
                         .start = report.start,
                         .position = static_cast<std::uint64_t>(report.seen.position),
                         .timeline = report.timeline,
                         .free = report.free_connections,
                         .used = report.connection_limit - report.free_connections,
                         .reserve = report.reserve(),
                         .shortages = report.shortages};
  server.router_key = report.router_key;
  if (!report.addresses.empty() && !report.addresses.contains(server.address))
    server.address = *report.addresses.begin();
  if (report.seen.status == Observation::Status::primary) {
    server.survey = report.survey;
    server.handover = report.handover;
  }
  if (report.seen.status != Observation::Status::stopping) return server;
  server.hold = report.hold;
  server.quiet = report.quiet;
  server.leeway = report.leeway;
  server.no_terminate = report.no_terminate;
  return server;
}

}  // namespace

void ProxyPilot::follow(const Routes& routes,
                        const Reports& reports,
                        const Endpoints& alive,
                        std::shared_ptr<const Roles> logins) {
  plan_.routes = routes;
  plan_.servers.clear();
  plan_.resuming = 0;
  plan_.others_restore = false;
  for (const auto& [endpoint, report] : reports) {
    plan_.servers[endpoint] = upstream_of(report, alive.contains(endpoint));
    if (!routes.write.servers.contains(endpoint)) continue;
    if (report.seen.status == Observation::Status::resuming) plan_.resuming = report.resumption;
    if (report.seen.status == Observation::Status::primary)
      plan_.others_restore = report.others_restore;
    plan_.overtaken = report.overtaken;
    plan_.role_question = report.role_question;
    plan_.served = report.served;
  }

  plan_.logins = std::move(logins);
  plan_.logins_are_refused = !settings_.account.has_store;
  if (plan_.logins && plan_.tls && plan_.door == Door::unopened) plan_.door = Door::open;
  plan_.access = settings_.rules;
  plan_.needs_certificate = !settings_.cafile.empty();
  plan_.load_balancers = settings_.load_balancers;
  plan_.logs_logins = settings_.log_logins;
  plan_.account = settings_.account;
  plan_.max_staleness = settings_.policy.max_staleness;
  plan_.wait_for_leader = settings_.policy.failover_timeout;
  plan_.wait_for_replay = std::min(settings_.policy.max_lag_time, plan_.wait_for_leader);
  plan_.max_clients = settings_.max_clients;
  plan_.pool_size = settings_.session_pool_size;
  proxy_.follow(plan_);
}

void ProxyPilot::use_tls_files(const Values& files) try {
  auto source = std::pair(files, settings_.account.sslmode);
  if (files.empty() || source == tls_source_) return;
  plan_.tls = std::make_shared<const proxy::Tls>(files, settings_.account.sslmode);
  tls_source_ = std::move(source);
  about_tls_.clear();
} catch (const std::exception& error) {
  about_tls_.raise(fmt::format("the session ports can't use the TLS files: {}", error.what()));
}

void ProxyPilot::shut_ports() {
  if (plan_.door != Door::handed_over) plan_.door = Door::shut;
  proxy_.follow(plan_);
}

void ProxyPilot::hand_over() {
  plan_.door = Door::handed_over;
  proxy_.follow(plan_);
}

void ProxyPilot::close_sessions() {
  plan_.closing = true;
  proxy_.follow(plan_);
}

bool ProxyPilot::runs() const {
  return plan_.tls && std::ranges::all_of(listeners_, &Listener::listens);
}

}  // namespace router
