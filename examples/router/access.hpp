// The access rules and the roles' secrets, for the proxy and as files for PgBouncer.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "routing.hpp"

namespace router {

// Checks lines in the format of pg_hba.conf, and returns them in a form that each PgBouncer reads.
// PgBouncer itself skips a line that it does not understand, even one that rejects. So this
// function refuses the rules that only the proxy can enforce.
std::string access_file(const std::string& rules, bool has_certificate);

enum class Method { reject, scram, md5, password };

struct Peer {
  std::string address;  // 4 or 16 bytes; none for a Unix socket
  bool tls = false, has_certificate = false;
  int port = 0;
  std::string common_name{};  // in the certificate

  // True on loopback and on a Unix socket.
  bool is_local() const;
  bool is_in(const std::vector<std::string>& networks) const;
  // True if no other machine can read what the client sends.
  bool is_private() const;
  std::string describe() const;
};

// Checks a list of addresses and networks, and returns it for Peer::is_in().
std::vector<std::string> networks_in(const std::string& list);

using Memberships = std::multimap<std::string, std::string>;  // the direct groups of each role

class AccessRules {
 public:
  // Takes the same text as access_file().
  AccessRules(const std::string& rules, bool has_certificate);

  struct Demand {
    Method method = Method::reject;
    bool certificate_of_role = false;
  };
  // Only one thread may call this.
  Demand demand_for(const Peer& peer,
                    const std::string& database,
                    const std::string& role,
                    const Memberships& memberships) const;
  bool has_groups() const { return has_groups_; }
  bool needs_certificates() const;
  // True if a rule makes the router itself check a password.
  bool needs_secrets() const;

 private:
  bool applies_to(const std::vector<std::string>& rule, const Peer& peer) const;

  std::vector<std::vector<std::string>> rules_;  // the checked fields
  bool has_groups_ = false;
  mutable std::vector<std::string> own_networks_;  // for samenet
  mutable Time own_networks_expire_{};
};

using Logins = std::map<std::string, std::string>;  // the secret of each role

// What the leader has said of its roles at one time.
struct Roles {
  Logins logins;  // the secret is empty if only the server can check the password
  Memberships memberships;
};

// PgBouncer does not forget a role that leaves its file, but gives it an empty password. So the
// roles that only `before` has stay in the result, with the secret `unguessable`.
Logins with_revoked(Logins now, const Logins& before, const std::string& unguessable);
std::string logins_file(const Logins& logins);
Logins parse_logins(const std::string& file);

}  // namespace router
