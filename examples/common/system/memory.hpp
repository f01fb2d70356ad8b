// Keeps the resident memory of a daemon small.
#pragma once

namespace common {

// Frees memory that only the start needed: unused heap, and pages with code of programs and
// libraries that ran only during the start. These pages stay in the kernel's page cache, so the
// next access to such a page costs only a minor fault. They are half of the memory that the process
// seems to use.
void give_back_startup_memory() noexcept;

// Makes malloc return large free blocks to the system. By default it keeps more of them after each
// large allocation, such as those of a major upgrade. Call this before a second thread starts.
void keep_heap_small() noexcept;

}  // namespace common
