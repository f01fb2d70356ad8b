// Where the distributions of Linux put PostgreSQL, and how their packages are named.
#pragma once

#include <fmt/format.h>
#include <unistd.h>

#include <array>
#include <string>
#include <string_view>
#include <vector>

namespace spilo {

// A family of distributions. In a text, {} stands for a major version of PostgreSQL.
struct Distribution {
  std::string_view id;  // a word of ID or ID_LIKE in os-release
  std::string_view postgres_programs;
  std::string_view postgres_home;
  std::string_view ca_bundle;
  std::string_view install_command;
  std::string_view postgres_package;
  std::string_view etcd_package;
  std::string_view etcdctl_package;
};

// The first row applies if a machine shows no sign of another one.
inline constexpr std::array distributions{
    Distribution{.id = "debian",
                 .postgres_programs = "/usr/lib/postgresql/{}/bin",
                 .postgres_home = "/var/lib/postgresql",
                 .ca_bundle = "/etc/ssl/certs/ca-certificates.crt",
                 .install_command = "apt install",
                 .postgres_package = "postgresql",
                 .etcd_package = "etcd-server",
                 .etcdctl_package = "etcd-client"},
    // RHEL and its rebuilds, with the RPMs of the PostgreSQL project.
    Distribution{.id = "fedora",
                 .postgres_programs = "/usr/pgsql-{}/bin",
                 .postgres_home = "/var/lib/pgsql",
                 .ca_bundle = "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
                 .install_command = "dnf install",
                 .postgres_package = "postgresql{}-server",
                 .etcd_package = "etcd",
                 .etcdctl_package = "etcd"},
};

// Red Hat's own packages install only one version, and put its programs here.
inline constexpr const char* unversioned_postgres_programs = "/usr/bin";

// The directories that can have the programs of this major version.
inline std::vector<std::string> packaged_postgres_places(int major) {
  std::vector<std::string> out;
  out.reserve(distributions.size());
  for (const auto& one : distributions)
    out.push_back(fmt::format(fmt::runtime(one.postgres_programs), major));
  return out;
}

inline bool has_postgres_server(const std::string& directory) {
  return ::access((directory + "/postgres").c_str(), X_OK) == 0;
}

// The data directory of a cluster on this machine, in the home of the user postgres. An existing
// directory comes first, so a node keeps its place. `root` is the prefix of the machine's paths.
inline std::string usual_data_directory(const std::string& cluster, const std::string& root = {}) {
  const auto below = '/' + cluster;
  for (const auto& part : {below, std::string()})
    for (const auto& one : distributions)
      if (::access(fmt::format("{}{}{}", root, one.postgres_home, part).c_str(), F_OK) == 0)
        return std::string(one.postgres_home) + below;
  return std::string(distributions.front().postgres_home) + below;
}

// The file with the public CA certificates.
inline std::string_view system_ca_bundle() {
  for (const auto& one : distributions)
    if (::access(std::string(one.ca_bundle).c_str(), F_OK) == 0) return one.ca_bundle;
  return distributions.front().ca_bundle;
}

}  // namespace spilo
