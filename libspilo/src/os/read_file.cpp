#include "read_file.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <cerrno>

#include "file_descriptor.hpp"

namespace spilo {

boost::system::result<std::string, std::error_code> read_whole_file(const std::string& path,
                                                                    std::size_t most_bytes) {
  const FileDescriptor file(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  std::string out;
  for (char block[16384]; file;) {
    const auto count = TEMP_FAILURE_RETRY(::read(file.get(), block, sizeof block));
    if (count == 0) return out;
    if (count < 0) break;
    out.append(block, static_cast<std::size_t>(count));
    if (out.size() > most_bytes) return std::make_error_code(std::errc::file_too_large);
  }
  return std::error_code(errno, std::generic_category());
}

}  // namespace spilo
