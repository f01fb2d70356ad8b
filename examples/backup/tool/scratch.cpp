#include "backup/tool/scratch.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <poll.h>
#include <sys/file.h>
#include <sys/stat.h>

#include <cerrno>
#include <cstring>
#include <filesystem>
#include <stdexcept>
#include <utility>

#include "common/system/failure.hpp"
#include "pg/base/files.hpp"

namespace backup {
namespace {

using namespace common;

constexpr const char* scratch_marker = "scratch-of-spilo-backup";

}  // namespace

Scratch::Scratch(std::string path) : path_(std::move(path)) {
  const auto failure = [&](const char* verb) {
    return std::runtime_error(fmt::format("can't {} {}: {}", verb, path_, std::strerror(errno)));
  };
  if (::mkdir(path_.c_str(), 0700) != 0 && errno != EEXIST) throw failure("create");
  if (!is_at(path_) && !spilo::pg::names_in(path_).empty())
    fail("{} has files that spilo-backup did not make; move them away", path_);
  if (::chmod(path_.c_str(), 0700) != 0) throw failure("use");

  // All children inherit the lock. So it also tells whether those of a killed command have ended.
  const auto marker = path_ + "/" + scratch_marker;
  lock_.reset(::open(marker.c_str(), O_RDONLY | O_CREAT, 0600));
  if (!lock_) throw failure("write to");
  spilo::pg::sync_directory(path_);
  int tenths = 100;
  while (::flock(lock_.get(), LOCK_EX | LOCK_NB) != 0 && --tenths > 0) ::poll(nullptr, 0, 100);
  struct stat locked{};
  if (tenths == 0 || ::fstat(lock_.get(), &locked) != 0 || locked.st_nlink == 0)
    fail("another spilo-backup uses {}; try again when it has ended", path_);
}

bool Scratch::is_at(const std::string& path) {
  return spilo::pg::exists(path + "/" + scratch_marker);
}

void Scratch::clear(const std::string& kept) const {
  for (const auto& name : spilo::pg::names_in(path_))
    if (name != scratch_marker && name != kept) std::filesystem::remove_all(path_ + "/" + name);
}

void Scratch::remove() const {
  clear();  // the marker goes last
  std::filesystem::remove_all(path_);
}

}  // namespace backup
