// The page of memory that an agent shares with the guard of its data directory, and the rules by
// which both write it. It uses only plain types and lock-free atomics, because the guard program
// links no library.
#pragma once

#include <atomic>
#include <cstdint>
#include <ctime>

namespace spilo::guard {

constexpr std::uint64_t page_magic = 0x6472617567697073;  // "spiguard"
constexpr std::uint32_t page_layout = 1;
// Raise this number when the guard program learns something that the agent relies on. Agent and
// program can be of different versions during an upgrade, so this does not change the layout: each
// program accepts the page of each agent.
constexpr std::uint32_t program_revision = 3;
// The number of the page's descriptor in the guard process. An agent that takes over the guard
// opens the page through it.
constexpr int page_fd = 3;
constexpr std::size_t page_bytes = 4096;

// Special values of deadline_ns. Any other value is a time of CLOCK_BOOTTIME.
constexpr std::int64_t deadline_none = 0;     // nothing to guard
constexpr std::int64_t deadline_passed = -1;  // the guard is ending the server, or has ended it
constexpr std::int64_t deadline_at_once = 1;  // the deadline has passed at an unknown time
constexpr std::int64_t wake_never = INT64_MAX;

// Special values of `listener`. Any other value is a process id.
constexpr std::int32_t listener_untold = 0;  // the agent has not told it yet
constexpr std::int32_t listener_none = -1;

// Bits of `protection`: what the system has granted to the guard, so that it can act in time.
constexpr std::uint32_t has_locked_memory = 1;
constexpr std::uint32_t has_realtime = 2;
constexpr std::uint32_t has_oom_exemption = 4;

// The agent that owns a guard: its process id, and a counter that distinguishes two owners with the
// same id. The guard stores 0 when it is about to end; an agent must then start a new guard.
constexpr std::uint64_t owner_leaving = 0;
constexpr std::uint64_t make_owner(std::uint32_t count, std::uint32_t pid) noexcept {
  return (std::uint64_t{count} << 32) | pid;
}
constexpr std::uint32_t owner_count(std::uint64_t owner) noexcept {
  return static_cast<std::uint32_t>(owner >> 32);
}
constexpr int owner_pid(std::uint64_t owner) noexcept {
  return static_cast<int>(owner & 0xffffffffU);
}

struct GuardPage {
  // The first four members keep their places in every layout, so that a newer agent can take over
  // the deadline of an older guard.
  std::uint64_t magic;
  std::uint32_t layout;
  std::uint32_t reserved;
  // The agent stores the deadline. Once it has passed, the guard replaces it with deadline_passed,
  // by compare-and-swap. So a deadline that the agent has moved in time always wins.
  std::atomic<std::int64_t> deadline_ns;
  // The agent that owns the guard: see make_owner(). Changed by compare-and-swap only. When the
  // agent dies, the guard sets the process id to 0 and keeps the counter.
  std::atomic<std::uint64_t> owner;

  // When the guard will next look at the deadline without a signal. The agent sends a signal only
  // if a new deadline lies before this time. No deadline is missed: the guard stores this time, and
  // then reads the deadline once more. The agent stores the deadline, and then reads this time. All
  // these accesses are sequentially consistent, so at least one side sees the other's change.
  std::atomic<std::int64_t> wakes_at_ns;
  std::atomic<std::int32_t> guard_pid;  // 0 until the guard is ready
  std::atomic<std::uint32_t> protection;

  // What happened when the guard most recently ended a server. The guard writes these members
  // before it increments fired_count. So a reader that sees the new count sees the new values, too.
  std::atomic<std::int64_t> fired_deadline_ns;
  std::atomic<std::int64_t> fired_done_ns;
  std::atomic<std::int32_t> fired_killed;
  std::atomic<std::int32_t> fired_remaining;
  std::atomic<std::int32_t> fired_error;
  std::atomic<std::uint32_t> fired_count;

  // The working directory of the guarded server. If it was moved, it is no longer at the path that
  // the guard was started with. The agent stores the inode last and clears it first; 0 means
  // unknown.
  std::atomic<std::uint64_t> server_device;
  std::atomic<std::uint64_t> server_inode;
  std::atomic<std::int64_t> server_born_ns;

  // program_revision of the guard that runs. The first release leaves it 0.
  std::atomic<std::uint32_t> revision;

  // The postmaster that the agent has last seen listening: see Guard::note_listener().
  std::atomic<std::int32_t> listener;
};
static_assert(sizeof(GuardPage) <= page_bytes);
static_assert(std::atomic<std::int64_t>::is_always_lock_free);

inline std::int64_t boot_ns() noexcept {
  timespec now{};
  ::clock_gettime(CLOCK_BOOTTIME, &now);
  return std::int64_t{now.tv_sec} * 1'000'000'000 + now.tv_nsec;
}

}  // namespace spilo::guard
