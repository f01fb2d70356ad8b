// agent NODE_FILE: runs a node until SIGTERM, and prints its roles.
#include <csignal>
#include <cstdio>
#include <spilo/agent.hpp>

using namespace std::chrono_literals;
volatile std::sig_atomic_t ending = 0;

int main(int argc, char** argv) {
  std::setvbuf(stdout, nullptr, _IOLBF, 0);
  std::signal(SIGTERM, [](int) { ending = 1; });
  auto agent = spilo::Agent::open(argc > 1 ? argv[1] : "");
  if (agent) (void)agent->start(0s, [](auto, auto role) { std::puts(to_text(role)); });
  while (agent && !ending && agent->wait(200ms).error().code == spilo::Code::timed_out) continue;
  const auto ended = agent ? agent->stop(2min) : agent.error();  // also why start() has failed
  if (!ended) std::fprintf(stderr, "%s\n", ended.error().message.c_str());
  return ended ? 0 : 1;
}
