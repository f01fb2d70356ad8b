#include "role_reader.hpp"

#include <fmt/format.h>

#include <cstdlib>

namespace router {
namespace {

constexpr const char* digest_of_logins =
    "SELECT sha256(textsend(concat(array_agg(l ORDER BY username, secret)))) FROM ({}) l";
constexpr const char* admitted_logins = "SELECT username, secret FROM spilo.logins()";
// An agent of release 0.5 does not create this function, which also has the roles without a password.
constexpr const char* all_logins = "SELECT username, secret FROM spilo.all_logins()";
constexpr const char* has_all_logins =
    "SELECT has_function_privilege(to_regprocedure('spilo.all_logins()'), 'EXECUTE')";
// One snapshot, so that a new role does not appear before its groups.
constexpr const char* with_memberships =
    "SELECT *, false FROM ({}) l UNION ALL SELECT m.rolname::text, g.rolname::text, true "
    "FROM pg_auth_members JOIN pg_roles m ON m.oid = member JOIN pg_roles g ON g.oid = roleid";
constexpr const char* refused_logins = "SELECT username, '' AS secret FROM spilo.refused_roles()";
// The number is empty without the module, and with that of 0.5.0.
constexpr const char* changes_and_time =
    "SELECT current_setting('spilo.role_changes', true), date_part('epoch', now())";
constexpr const char* nearest_expiries =
    "SELECT date_part('epoch', coalesce(max(t) FILTER (WHERE t < now()), '-infinity')), "
    "date_part('epoch', coalesce(min(t) FILTER (WHERE t >= now()), 'infinity')) "
    "FROM (SELECT rolvaliduntil FROM pg_roles) r (t)";

double seconds_in(const std::string& text) {
  return std::strtod(text.c_str(), nullptr);
}

}  // namespace

void RoleReader::begin_session() {
  has_all_logins_ = false;
  validity_ = {};
}

// The number comes from an earlier statement than the roles, so it includes no change that they lack.
std::shared_ptr<const Roles> RoleReader::read(Session& session, bool has_store) {
  const auto present = session.query(changes_and_time).at(0);
  const auto& changes = present.at(0);
  const double now = seconds_in(present.at(1));
  if (changes == validity_.changes && validity_.from < now && now < validity_.until) return roles_;

  validity_ = {};
  const auto expiries = changes.empty() ? Session::Table() : session.query(nearest_expiries);
  read_if_different(session, has_store);
  if (!expiries.empty())
    validity_ = {changes, seconds_in(expiries[0].at(0)), seconds_in(expiries[0].at(1))};
  return roles_;
}

void RoleReader::read_if_different(Session& session, bool has_store) {
  if (has_store && !has_all_logins_) has_all_logins_ = session.is_true(has_all_logins);
  const auto list = fmt::format(with_memberships,
                                !has_store        ? refused_logins
                                : has_all_logins_ ? all_logins
                                                  : admitted_logins);
  const auto digest = session.query(fmt::format(digest_of_logins, list)).at(0).at(0);
  if (digest == digest_) return;
  Roles roles;
  for (const auto& row : session.query(list))
    if (row.at(2) == "t")
      roles.memberships.emplace(row.at(0), row.at(1));
    else
      roles.logins.emplace(row.at(0), row.at(1));
  roles_ = std::make_shared<const Roles>(std::move(roles));
  digest_ = digest;
}

}  // namespace router
