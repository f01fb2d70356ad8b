#include "sample_config.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <cstring>

#include "config/installed_postgres.hpp"
#include "config/sample.hpp"

namespace spilod {

std::string own_host_name() {
  char host[256] = {};
  return ::gethostname(host, sizeof host - 1) == 0 && *host != '\0' ? host : "node1";
}

int write_sample_config(const std::string& path) {
  const auto installed = spilo::config::newest_installed_postgres();
  const auto bin_dir = installed.empty() ? "/usr/lib/postgresql/17/bin" : installed;
  return write_new_config(path, spilo::config::sample_config(own_host_name(), bin_dir));
}

int write_new_config(const std::string& path, const std::string& text) {
  // Never overwrite an existing file. Only the owner can read the new file, because it has passwords.
  const int fd = path.empty() ? STDOUT_FILENO
                              : ::open(path.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
  const bool written =
      fd >= 0 && ::write(fd, text.data(), text.size()) == static_cast<ssize_t>(text.size());
  if (written) return 0;
  std::fprintf(stderr, "spilod: can't write %s: %s\n", path.c_str(), std::strerror(errno));
  return 1;
}

}  // namespace spilod
