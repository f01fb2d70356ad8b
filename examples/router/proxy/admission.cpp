#include "proxy/admission.hpp"

#include <fmt/format.h>

namespace router::proxy {

Method required_method(const Plan& plan, const Peer& peer, const Identity& identity) {
  if (plan.needs_certificate && !peer.has_certificate && !peer.address.empty())
    throw Refusal("28000", "the router requires TLS with a client certificate");
  static const Memberships none;
  const auto [method, certificate_of_role] = plan.access->demand_for(
      peer, identity.database, identity.user, plan.logins ? plan.logins->memberships : none);
  if (method == Method::reject)
    throw Refusal("28000",
                  fmt::format("router.access does not admit user \"{}\" to database \"{}\", {}",
                              identity.user,
                              identity.database,
                              peer.tls ? "SSL encryption" : "no encryption"));
  if (certificate_of_role && peer.common_name != identity.user)
    throw Refusal("28000",
                  fmt::format("router.access requires a client certificate whose common name is "
                              "\"{}\"",
                              identity.user));
  if (method == Method::password && !peer.is_private())
    throw Refusal("28000", "the method password requires TLS, loopback or a Unix socket");
  return method;
}

std::optional<std::string> why_role_is_refused(const Plan& plan,
                                               Method method,
                                               const std::string& role) {
  const auto secret = plan.secret_of(role);
  if (!secret)
    return fmt::format(
        "the router does not admit role \"{}\": it has a privilege such as SUPERUSER or "
        "REPLICATION, "
        "and is not in the table spilo.privileged_logins{}",
        role,
        plan.logins_are_refused ? "" : "; or it is not a login role with a valid password");
  if (method != Method::password && secret->empty())
    return fmt::format(
        "role \"{}\" has no password in PostgreSQL; for LDAP, give it the method password in "
        "router.access",
        role);
  if (method == Method::scram && secret->starts_with("md5"))
    return fmt::format(
        "role \"{}\" has an MD5 password, but router.access requires scram-sha-256; set the "
        "password again",
        role);
  return std::nullopt;
}

std::optional<std::string> why_client_is_refused(const Plan& plan,
                                                 const Peer& peer,
                                                 const Identity& identity) try {
  return why_role_is_refused(plan, required_method(plan, peer, identity), identity.user);
} catch (const Refusal& refusal) {
  return refusal.what();
}

}  // namespace router::proxy
