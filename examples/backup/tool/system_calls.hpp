// Keeps a process and all its children from making a system call.
#pragma once

#include <cstdint>

namespace backup {

// The call with this number then does nothing, and sets errno to `error`. With 0, the call reports a
// success. Returns false, and sets errno, if the kernel refuses the seccomp filter.
bool replace_system_call(std::uint32_t number, std::uint32_t error);

}  // namespace backup
