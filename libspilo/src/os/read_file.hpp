// Reads a whole file.
#pragma once

#include <boost/system/result.hpp>
#include <cstdint>
#include <string>
#include <system_error>

namespace spilo {

// Also for pipes and the files of /proc, which tell no size. The error is that of the system call, or
// EFBIG if the file has more than `most_bytes`.
boost::system::result<std::string, std::error_code> read_whole_file(
    const std::string& path, std::size_t most_bytes = SIZE_MAX);

}  // namespace spilo
