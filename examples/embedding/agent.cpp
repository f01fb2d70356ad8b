// agent NODE_FILE: runs a node until SIGTERM, and prints its roles.
#include <csignal>
#include <cstdio>
#include <spilo/agent.hpp>

using namespace std::chrono_literals;
volatile std::sig_atomic_t ending = 0;

int fail(const spilo::Failure& failure) {
  std::fprintf(stderr, "%s\n", failure.message.c_str());
  return 1;
}

int main(int argc, char** argv) {
  std::setvbuf(stdout, nullptr, _IOLBF, 0);
  std::signal(SIGTERM, [](int) { ending = 1; });

  auto agent = spilo::Agent::open(argc > 1 ? argv[1] : "");
  if (!agent) return fail(agent.error());

  // After a timeout the agent keeps waiting for its store.
  const auto started = agent->start(1s, [](auto, auto role) { std::puts(to_text(role)); });
  if (!started && started.error().code != spilo::Code::timed_out) return fail(started.error());

  while (!ending) {
    const auto ended = agent->wait(200ms);
    if (!ended && ended.error().code != spilo::Code::timed_out) return fail(ended.error());
  }

  const auto stopped = agent->stop(2min);
  return stopped ? 0 : fail(stopped.error());
}
