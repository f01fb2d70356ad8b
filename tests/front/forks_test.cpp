// Tests which descriptors a child of fork() keeps.
#include "os/forks.hpp"

#include <doctest/doctest.h>
#include <fcntl.h>
#include <sys/wait.h>

#include "os/file_descriptor.hpp"

using namespace spilo;

namespace {

bool child_has_directory(int fd) {
  watch_forks();
  const pid_t child = ::fork();
  if (child == 0) ::_exit(::faccessat(fd, ".", F_OK, 0));

  int status = 0;
  REQUIRE(::waitpid(child, &status, 0) == child);
  return status == 0;
}

}  // namespace

TEST_CASE("forks: the program can use the number of a withheld descriptor again") {
  const FileDescriptor withheld(open_withheld_directory("/"));
  CHECK_FALSE(child_has_directory(withheld.get()));

  const FileDescriptor own(::open("/", O_RDONLY | O_CLOEXEC));
  REQUIRE(::dup2(own.get(), withheld.get()) == withheld.get());
  CHECK(child_has_directory(withheld.get()));
}

TEST_CASE("forks: a descriptor that a child has got before its mark is not used") {
  int attempts = 0;
  const FileDescriptor withheld(open_withheld([&] {
    const int fd = ::open("/", O_RDONLY | O_CLOEXEC);
    if (++attempts == 1) CHECK(child_has_directory(fd));
    return fd;
  }));
  CHECK(attempts == 2);
  CHECK_FALSE(child_has_directory(withheld.get()));
}
