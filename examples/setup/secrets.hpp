// The passwords of a cluster, and hashes.
#pragma once

#include "setup/system.hpp"

namespace setup {

struct Passwords {
  std::string superuser;
  std::string replication;
  std::string router;
  std::string rest;
  std::string application;  // empty: not known, because no machine keeps it
  std::string proxy;        // may be empty for passwords_text()
  // During a rotation: the former passwords, by their keys in passwords.yml. Otherwise null.
  Value former = {};
};

// These use the format of the file passwords.yml.
std::string new_passwords_text();
std::string passwords_text(const Passwords& passwords);
Passwords parse_passwords(const std::string& text, const std::string& path);

// The cluster's own passwords: their keys in passwords.yml, and their sections in a node's file.
inline constexpr std::pair<const char*, const char*> own_passwords[] = {
    {"superuser", "postgresql.authentication.superuser"},
    {"replication", "postgresql.authentication.replication"},
    {"router", "postgresql.authentication.router"},
    {"proxy", "postgresql.authentication.proxy"},
    {"rest", "restapi.authentication"}};
// Gives them new values, and keeps the present ones as the former ones.
void begin_rotation(Passwords& passwords);

// Returns what PostgreSQL stores for this password. The same arguments give the same text.
std::string scram_secret(const std::string& password, const std::string& salt_source);
// In hexadecimal digits, as sha256sum prints it.
std::string sha256_text(std::string_view data);

}  // namespace setup
