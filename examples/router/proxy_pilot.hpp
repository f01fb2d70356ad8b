// Makes the proxy's plan from the routes, the links' reports and the settings.
#pragma once

#include "link.hpp"
#include "proxy/proxy.hpp"

namespace router {

class ProxyPilot {
 public:
  // `listeners` and `settings` outlive the pilot.
  ProxyPilot(const Listeners& listeners, const Settings& settings, proxy::Callbacks callbacks)
      : listeners_(listeners),
        settings_(settings),
        proxy_(listeners, settings.place.run_dir, std::move(callbacks)) {}

  // `logins` is null until a leader has answered.
  void follow(const Routes& routes,
              const Reports& reports,
              const Endpoints& alive,
              std::shared_ptr<const Roles> logins);
  // Applies to the next follow().
  void note_leaderless(std::optional<proxy::Leaderless> basis) {
    plan_.leaderless = std::move(basis);
  }
  // Applies to later connections. Logs a failure, and keeps the earlier files then.
  void use_tls_files(const Values& files);

  // Makes the kernel refuse new clients, so that they try their next host.
  void shut_ports();
  // Leaves new clients to another worker.
  void hand_over();
  // Closes each session at its next safe point.
  void close_sessions();

  bool runs() const;
  bool is_idle() const { return proxy_.is_idle(); }
  proxy::Progress progress() const { return proxy_.progress(); }
  proxy::Counts counts() const { return proxy_.counts(); }

 private:
  const Listeners& listeners_;
  const Settings& settings_;
  proxy::Plan plan_;
  std::pair<Values, std::string> tls_source_;  // the files and the sslmode
  Complaint about_tls_;
  proxy::Proxy proxy_;
};

}  // namespace router
