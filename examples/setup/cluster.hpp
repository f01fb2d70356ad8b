// The description of a cluster, its rules, and the changes of its machines. Pure functions.
#pragma once

#include "setup/system.hpp"

namespace setup {

constexpr int postgres_port = 5432;
constexpr int rest_port = 8008;
constexpr int etcd_client_port = 2379;
constexpr int etcd_peer_port = 2380;
constexpr int router_write_port = 6432;
constexpr int router_read_port = 6433;
constexpr int router_session_port = 6434;
constexpr int router_session_read_port = 6435;
constexpr int router_status_port = 8009;

struct Machine {
  std::string name;
  std::string address;
  bool postgres = true;
  bool etcd = false;
  bool joins = false;     // it came later, so it must never found an etcd cluster
  std::string zone = {};  // empty: none
  bool operator==(const Machine&) const = default;

  bool is_application() const { return !postgres && !etcd; }
};

// The steps of a change to a new CA. Each step works beside machines that have the step before.
enum class CaStep {
  none = 0,
  trust_both = 1,
  new_certificates = 2,
  trust_new = 3,
};

struct Cluster {
  std::string name;
  std::vector<Machine> machines;
  std::string store;       // the section in the user's settings; empty: etcd on these machines
  std::string name_space;  // in the store; empty: the default
  std::string role = "app";
  std::string database = "app";
  Words clients;  // networks
  Words names;    // further names in the certificates of the database machines
  std::string repository;
  // The first members of etcd, as NAME=URL. They never change, because etcd derives its cluster's
  // ID from them.
  Words founders;
  Words retired;              // addresses of former members of etcd
  std::int64_t revision = 0;  // grows with each change of a bundle
  CaStep ca_step = CaStep::none;
  Words former_cas;      // their certificates, from before the last change of the CA
  bool rebuilt = false;  // from one machine, so the other machines' own settings may be missing
  bool pooling = false;  // the nodes' routers run PgBouncer, unless the user's settings differ
  bool silence_timeout =
      false;  // the cluster's first configuration has a shorter one than libspilo's
  bool no_silence_timeout = false;
  // The user's access rules come before the generated ones for applications. Up to release 0.4 they
  // came last, and an existing cluster changes that only with the operator's consent.
  bool user_rules_first = true;
  bool operator==(const Cluster&) const = default;

  // With a flag such as &Machine::etcd, only the machines that have it.
  Words addresses(bool Machine::* flag = nullptr) const;
};

// Reads NAME=ADDRESS or NAME=ADDRESS@ZONE.
Machine parse_machine(const std::string& text);
// Gives etcd three members, in as many zones as possible, unless the user has a store.
void place_etcd(Cluster& cluster);
// Returns false if the cluster has this machine already.
bool add_machine(Cluster& cluster, Machine machine);
// Reads NAME or NAME=ADDRESS, each also with @ZONE, and returns the name.
std::string replace_machine(Cluster& cluster, const std::string& text);
// Reads NAME=ZONE. An empty zone removes the machine's zone.
void move_machine(Cluster& cluster, const std::string& text);
void remove_machine(Cluster& cluster, const std::string& name);
void check_cluster(const Cluster& cluster);

std::string cluster_text(const Cluster& cluster);
Cluster parse_cluster(const std::string& text, const std::string& path);

std::string peer_url(const std::string& address);
std::string client_url(const std::string& address);

}  // namespace setup
