// A paused PgBouncer never resumes by itself. So the router consists of two processes: a worker,
// and its parent, which replaces a worker that dies or hangs. The worker goes on without its parent,
// until a new router takes its place.
#pragma once

#include <functional>
#include <string>

#include "routing.hpp"

namespace router {

// Runs `work` in a child process until it returns, and passes signals on. Calls `reload` on SIGHUP,
// so that the next worker inherits the new settings. Returns the exit status. Call it before any
// thread starts.
int run_watched(const std::string& run_dir,
                const std::function<void()>& work,
                const std::function<void()>& reload);

// The worker calls this when its signal handlers are installed. An earlier failure ends the router.
void show_started();
// The worker calls this at least every two seconds.
void show_progress();
// Repeats a question, for changes that nothing announces, such as those inside PgBouncer.
void ask_until(Time deadline, const std::function<bool()>& reached);

}  // namespace router
