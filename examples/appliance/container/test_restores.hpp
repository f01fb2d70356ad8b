// Restores the newest backup as a test, with the code of spilo-backup.
#pragma once

#include <string>

#include "backup/engine/plan.hpp"

namespace appliance {

// Starts the process that follows the schedule, if the node has a repository. Only a replica
// restores, so a schedule that the user has not asked for begins when the cluster has two members.
void keep_testing_restores(const backup::Backups& plan, bool is_asked_for, bool json);

// Restores at once. Returns an error message, or an empty text.
std::string test_restore(const backup::Backups& plan);

}  // namespace appliance
