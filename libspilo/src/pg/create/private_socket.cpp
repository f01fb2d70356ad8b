#include "create/private_socket.hpp"

#include <fmt/format.h>

#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <filesystem>

#include "base/files.hpp"

namespace spilo::pg {

PrivateSocket::~PrivateSocket() {
  if (directory_.empty()) return;
  session_.use_private_socket({});
  std::error_code ignored;
  std::filesystem::remove_all(directory_, ignored);
}

Result<std::vector<std::string>> PrivateSocket::open(const std::string& data_dir) {
  // /tmp can be read-only in a container or a systemd unit. The path of a socket has at most 107
  // bytes, and a comma would split it.
  const char* given = std::getenv("TMPDIR");
  const std::string places[] = {given != nullptr ? given : "", "/tmp", parent_of(data_dir)};
  for (auto path : places) {
    if (!path.starts_with('/') || path.size() > 70 || path.contains(',')) continue;
    path += "/spilo-XXXXXX";
    if (::mkdtemp(path.data()) == nullptr) continue;
    directory_ = path;
    break;
  }
  if (directory_.empty())
    return Error(errc::command_failed,
                 fmt::format("make a directory in TMPDIR, /tmp or beside data_dir: {}",
                             std::strerror(errno)));

  const auto hba = directory_ + "/pg_hba.conf";
  const auto written = write_file(hba, "local all all trust\nlocal replication all trust\n", 0600);
  if (written.has_error()) return written.error();
  session_.use_private_socket(directory_);
  return std::vector<std::string>{
      "--listen_addresses=", "--unix_socket_directories=" + directory_, "--hba_file=" + hba};
}

}  // namespace spilo::pg
