#pragma once

#include <sys/types.h>

#include "pg/base/command.hpp"

namespace spilo::pg {

// Like the public start_program(), but the program also inherits `lock`, unless that is -1.
Result<pid_t> start_program(const Command& command, int output, int lock);

}  // namespace spilo::pg
