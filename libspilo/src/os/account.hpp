// Lets one thread of a root process act as another user.
//
// Linux keeps the IDs, groups and capabilities for each thread. The threads and programs that this
// thread starts inherit them. So its files, its signals and its logins over a Unix socket are those
// of that user, and the other threads of the process stay as they are.
#pragma once

#include <string>
#include <vector>

#include "spilo/core/error.hpp"

namespace spilo {

struct Account {
  std::string home;
  std::vector<std::string> own;   // the variables that describe the user, as "NAME=value"
  std::vector<std::string> kept;  // the variables that programs inherit; "LC_*" is a prefix
};

// Gives the calling thread the identity of this user for good. Does nothing if the process has it
// already. After an error, the thread must do no further work. `keep`: see Account::kept.
Result<void> assume_account(const std::string& user, std::vector<std::string> keep);

// Null unless assume_account() has changed the identity of the calling thread itself.
const Account* assumed_account() noexcept;

// The variables that a program of the calling thread may inherit, as "NAME=value".
std::vector<std::string> inheritable_variables();

}  // namespace spilo
