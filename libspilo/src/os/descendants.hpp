// Finds processes through /proc. It allocates no memory, so the child of a fork() can use it.
#pragma once

#include <sys/types.h>

namespace spilo {

// Sends the signal to the other processes in the session of `leader`, and to all descendants of
// that session. The process group `spared` gets none. A process that starts or loses its parent
// meanwhile can be missed.
void signal_descendants(pid_t leader, int signal, pid_t spared) noexcept;

}  // namespace spilo
