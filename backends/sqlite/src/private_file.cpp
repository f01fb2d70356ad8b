#include "private_file.hpp"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cstdlib>

namespace spilo::sqlite {

// Neither way opens `path`, because close() would drop this process's locks on that file.
void create_private_file(const std::string& path, const std::string& model) {
  struct stat seen{};
  if (::lstat(path.c_str(), &seen) == 0) return;

  // The owner can replace each file in its directory, so root changes an owner only by descriptor.
  if (::geteuid() == 0 && ::stat(model.c_str(), &seen) == 0 && seen.st_uid != 0) {
    auto draft = path + ".XXXXXX";
    if (const int file = ::mkostemp(draft.data(), O_CLOEXEC); file >= 0) {
      const bool given = ::fchown(file, seen.st_uid, seen.st_gid) == 0;
      ::close(file);
      const bool linked = given && ::link(draft.c_str(), path.c_str()) == 0;
      ::unlink(draft.c_str());
      if (linked) return;
    }
  }
  ::mknod(path.c_str(), S_IFREG | 0600, 0);
}

}  // namespace spilo::sqlite
