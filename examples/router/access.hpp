// The access rules and the roles' secrets, for the proxy and as files for PgBouncer.
#pragma once

#include <map>
#include <string>
#include <vector>

namespace router {

// Checks lines in the format of pg_hba.conf, and returns them in a form that each PgBouncer reads.
// PgBouncer itself skips a line that it does not understand, even one that rejects.
std::string access_file(const std::string& rules, bool has_certificate);

enum class Method { reject, scram, md5, password };

struct Peer {
  std::string address;  // 4 or 16 bytes; none for a Unix socket
  bool tls = false, has_certificate = false;

  // True if no other machine can read what the client sends.
  bool is_private() const;
  std::string describe() const;
};

class AccessRules {
 public:
  // Takes the same text as access_file().
  AccessRules(const std::string& rules, bool has_certificate);
  Method method_for(const Peer& peer, const std::string& database, const std::string& role) const;
  // True if a rule makes the router itself check a password.
  bool needs_secrets() const;

 private:
  std::vector<std::vector<std::string>> rules_;  // the checked fields
};

using Logins = std::map<std::string, std::string>;  // the secret of each role

// PgBouncer does not forget a role that leaves its file, but gives it an empty password. So the
// roles that only `before` has stay in the result, with the secret `unguessable`.
Logins with_revoked(Logins now, const Logins& before, const std::string& unguessable);
std::string logins_file(const Logins& logins);
Logins parse_logins(const std::string& file);

}  // namespace router
