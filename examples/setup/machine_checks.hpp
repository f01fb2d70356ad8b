// Checks whether this machine can run a bundle. The checks change nothing.
#pragma once

#include "setup/bundle.hpp"

namespace setup {

// The address, the packages and the ports.
void check_machine(Objections& out, const Bundle& bundle, const std::string& directory);
// The version of etcd, and the source address of this machine's connections. A machine that is
// already installed gets only warnings, because it must still be able to renew its certificate.
void check_fitness(Objections& out,
                   const Bundle& bundle,
                   bool is_first_installation,
                   bool allow_old_etcd);
// Whether this version of etcd can go on alone with its data, by --force-new-cluster.
void check_etcd_can_shrink(Objections& out, bool allow_old_etcd);
// Lets agent, router and backup service judge the node's file, as the user postgres. The
// installation does not replace the files in `kept`.
void check_node(Objections& out,
                const Bundle& bundle,
                bool is_first_installation,
                const Words& kept);

}  // namespace setup
