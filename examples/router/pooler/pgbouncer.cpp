#include "pooler/pgbouncer.hpp"

#include <fcntl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cstdio>
#include <system_error>

#include "os/spawn.hpp"
#include "system.hpp"

namespace router {

Version parse_version(const std::string& text) {
  int first = 0, second = 0, third = 0;
  if (std::sscanf(text.c_str(), "PgBouncer %d.%d.%d", &first, &second, &third) < 2) return {};
  return {first, second, third};
}

Version version_of(const std::string& binary) {
  int ends[2];
  if (::pipe2(ends, O_CLOEXEC | O_NONBLOCK) != 0) fail("pipe: {}", last_system_error());
  const FileDescriptor input(ends[0]), output(ends[1]);
  const pid_t process = spawn_pgbouncer(binary, "--version", output.get());
  TEMP_FAILURE_RETRY(::waitpid(process, nullptr, 0));

  char text[64] = {};
  const auto version =
      ::read(input.get(), text, sizeof text - 1) > 0 ? parse_version(text) : Version();
  if (version < oldest_version)
    fail("{} is not PgBouncer 1.18 or later; check router.pgbouncer_binary", binary);
  return version;
}

std::string_view defect_of(const Version& version) {
  if (version < prepares_statements)
    return "does not support named prepared statements in transaction mode; use the session port, "
           "or install PgBouncer 1.24 or later";
  // PgBouncer's pull request 1504.
  if (version >= Version{1, 25, 1} && version < Version{1, 26})
    return "can lose the SCRAM keys of a role, so that its clients fail after a switchover; "
           "install PgBouncer 1.26.1 or later";
  return {};
}

pid_t spawn_pgbouncer(std::string binary, std::string argument, int output) {
  spilo::Spawn order;
  order.argv = {binary, std::move(argument)};
  order.environment = {"TZ=UTC"};  // the router reads the times in SHOW CLIENTS
  order.descriptors = {output, STDERR_FILENO};
  order.own_session = true;
  const auto [process, error] = spilo::spawn(std::move(order));
  if (error != 0) fail("{} can't be started: {}", binary, std::generic_category().message(error));
  return process;
}

}  // namespace router
