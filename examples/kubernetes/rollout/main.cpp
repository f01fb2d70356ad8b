// spilo-rollout: the chart's own program. README.md tells how it works.
#include <unistd.h>

#include <csignal>
#include <cstdlib>
#include <initializer_list>
#include <string_view>

#include "common/system/rest_login.hpp"
#include "rollout/release.hpp"
#include "rollout/watch.hpp"

namespace {

// The Job does not start the program again after a refusal.
enum Exit { done = 0, refused = 1, usage = 2, interrupted = 3 };

constexpr const char* help =
    "Usage: spilo-rollout check|apply FILE\n"
    "       spilo-rollout watch CLUSTER MACHINE\n"
    "The Jobs of the Helm chart run this program before and after a change of the release.\n"
    "FILE names the cluster and its store, as for spiloctl. The variable ROLLOUT has the plan.\n"
    "`watch` evicts the routers on other machines if these machines fall silent.\n";

// Returns the first of these variables that is set, or null.
const char* first_variable(std::initializer_list<const char*> names) {
  for (const char* name : names)
    if (const char* value = std::getenv(name); value != nullptr && *value != '\0') return value;
  return nullptr;
}

// Gives the client the login that the nodes derive, unless the user has chosen one.
void derive_rest_login() {
  const char* password = first_variable(
      {"SPILO_SUPERUSER_PASSWORD", "PATRONI_SUPERUSER_PASSWORD", "PGPASSWORD_SUPERUSER"});
  if (password == nullptr ||
      first_variable({"SPILO_RESTAPI_USERNAME", "PATRONI_RESTAPI_USERNAME"}) != nullptr)
    return;
  ::setenv("SPILO_RESTAPI_USERNAME", common::rest_user, 1);
  ::setenv("SPILO_RESTAPI_PASSWORD", common::rest_password(password).c_str(), 1);
}

}  // namespace

int main(int argc, char** argv) try {
  const std::string_view command = argc > 1 ? argv[1] : "";
  if (command == "watch" ? argc != 4 : argc != 3 || (command != "check" && command != "apply")) {
    fmt::print(command == "--help" ? stdout : stderr, help);
    return command == "--help" ? done : usage;
  }

  // Process 1 of a container ignores a signal that has no handler.
  std::signal(SIGTERM, [](int) { ::_exit(interrupted); });
  std::signal(SIGPIPE, SIG_IGN);
  if (command == "watch") rollout::watch_routers(argv[2], argv[3]);

  const char* text = std::getenv("ROLLOUT");
  auto plan = rollout::parse_plan(text != nullptr ? text : "");
  derive_rest_login();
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
