// spilo-rollout: the program of the chart's Jobs. README.md tells how it works.
#include <unistd.h>

#include <csignal>
#include <cstdlib>
#include <string_view>

#include "rollout/release.hpp"

namespace {

// The Job does not start the program again after a refusal.
enum Exit { done = 0, refused = 1, usage = 2, interrupted = 3 };

constexpr const char* help =
    "Usage: spilo-rollout check|apply FILE\n"
    "The Jobs of the Helm chart run this program before and after a change of the release.\n"
    "FILE names the cluster and its store, as for spiloctl. The variable ROLLOUT has the plan.\n";

}  // namespace

int main(int argc, char** argv) try {
  const std::string_view command = argc > 1 ? argv[1] : "";
  if (argc != 3 || (command != "check" && command != "apply")) {
    fmt::print(command == "--help" ? stdout : stderr, help);
    return command == "--help" ? done : usage;
  }

  // Process 1 of a container ignores a signal that has no handler.
  std::signal(SIGTERM, [](int) { ::_exit(interrupted); });
  std::signal(SIGPIPE, SIG_IGN);

  const char* text = std::getenv("ROLLOUT");
  auto plan = rollout::parse_plan(text != nullptr ? text : "");
  const auto client = spilo::Client::from_file(argv[2]);
  if (!client) throw rollout::Refusal(client.error().message);

  rollout::Release release(std::move(plan), *client);
  if (command == "check")
    rollout::check(release);
  else
    rollout::apply(release);
  return done;
} catch (const rollout::Refusal& refusal) {
  fmt::print(stderr, "error: {}\n", refusal.what());
  return refused;
} catch (const std::exception& error) {
  fmt::print(stderr, "error: {}\n", error.what());
  return interrupted;
}
