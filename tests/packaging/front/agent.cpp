// agent NODE_FILE: runs a node until it is the primary, and stops it.
#include <cstdio>
#include <spilo/agent.hpp>

int fail(const spilo::Failure& failure) {
  std::fprintf(stderr, "%s\n", failure.message.c_str());
  return 1;
}

int main(int argc, char** argv) {
  const auto limit = std::chrono::minutes(2);
  auto agent = spilo::Agent::open(argc > 1 ? argv[1] : "");
  if (!agent) return fail(agent.error());
  auto done = agent->start(limit, [](auto, auto role) { std::puts(to_text(role)); });
  if (done) done = agent->wait_for(spilo::Agent::Role::primary, limit);
  if (done) done = agent->stop(limit);
  return done ? 0 : fail(done.error());
}
