// The directory of a cluster on the operator's machine. It has the sources (description, settings,
// passwords, CA and certificates), and the bundles and client files that are generated from them.
#pragma once

#include <map>

#include "setup/bundle.hpp"
#include "setup/secrets.hpp"

namespace setup {

constexpr int default_certificate_days = 5 * 365;
constexpr const char* settings_source = "/settings.yml";
constexpr const char* passwords_source = "/passwords.yml";

std::string machine_settings_source(const std::string& machine);

// A command changes `cluster`, orders certificates, and then calls save().
class Directory {
 public:
  // Waits until no other command uses the directory.
  static Directory open(const std::string& path);
  // `settings_file` may be empty. If the directory has the same cluster already, opens it.
  static Directory create(const std::string& path,
                          Cluster cluster,
                          const std::string& settings_file);

  // For a cluster that runs already. `sources` are its passwords and settings, by their file names.
  // The directory begins a change to a new CA.
  static Directory rebuild(const std::string& path,
                           Cluster cluster,
                           std::map<std::string, std::string> sources);

  // Refuses to skip a step. Step 1 after step 3 begins another change.
  void change_ca(CaStep step);
  // Begins a rotation of the passwords, unless one is under way. `finishes`: ends it instead.
  void rotate(bool finishes);
  // The machine gets a new key and certificate.
  void renew(const std::string& machine);
  // Checks everything, and prints the changes and the next steps. Then makes the changes, unless
  // this is a dry run.
  void save(bool dry_run);

  Cluster cluster;
  int certificate_days = default_certificate_days;

 private:
  explicit Directory(std::string path);

  std::optional<std::string> source(const std::string& name) const;
  std::string required_source(const std::string& name) const;
  void issue_ca();
  std::string trusted_cas() const;
  Files changed_sources() const;
  void issue_certificates();
  Value settings_in(const std::string& name) const;
  std::map<std::string, Value> all_settings() const;  // by the path of their file
  std::string connection() const;
  Passwords passwords() const;
  Value node_of(const Machine& machine) const;
  Value first_node() const;
  Value app_router_of_nodes() const;
  Bundle bundle_of(const Machine& machine) const;
  Files generate(const std::vector<Bundle>& bundles) const;
  void print_next_steps() const;
  void print_ca_steps() const;
  void print_rotation_steps() const;
  void print_addresses() const;

  std::string path_;
  bool is_new_ = false;
  std::optional<std::string> former_cross_site_;  // what suited the machines before this command
  std::size_t former_databases_ = 0;
  Words renewals_;
  std::map<std::string, std::string> new_sources_;  // by their path in the directory
};

}  // namespace setup
