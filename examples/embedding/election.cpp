// election STORE_URL: takes the lock, and prints its token.
#include <cstdio>
#include <spilo/election.hpp>

int fail(const spilo::Failure& failure) {
  std::fprintf(stderr, "%s\n", failure.message.c_str());
  return 1;
}

int main(int argc, char** argv) {
  auto election = spilo::LeaderElection::open(argc > 1 ? argv[1] : "", "jobs", "n1");
  if (!election) return fail(election.error());
  if (const auto started = election->start(); !started) return fail(started.error());
  const auto token = election->wait_for_lock(std::chrono::minutes(2));
  if (!token) return fail(token.error());
  std::printf("leading with token %s\n", std::to_string(*token).c_str());
}
