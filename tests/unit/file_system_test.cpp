#include "runtime/file_system.hpp"

#include <doctest/doctest.h>

#include <filesystem>
#include <fstream>

#include "os/replace_file.hpp"
#include "support/child.hpp"

using namespace spilo;

TEST_CASE("file systems that several machines can have mounted") {
  for (const char* type : {"nfs", "nfs4", "cifs", "9p", "ceph", "ocfs2", "gfs2", "fuse.sshfs"})
    CHECK_MESSAGE(is_shared_between_machines({type, "x"}), type);
  CHECK(is_shared_between_machines({"fuse.unknown", "user@host:/path"}));
  CHECK(is_shared_between_machines({"fuse", "https://host/path"}));
  for (const char* type : {"ext4", "xfs", "btrfs", "zfs", "tmpfs", "overlay", "fuseblk", ""})
    CHECK_FALSE_MESSAGE(is_shared_between_machines({type, "/dev/sda1"}), type);
  CHECK_FALSE(is_shared_between_machines({"fuse.mergerfs", "/a:/b"}));
  CHECK(file_system_of("/proc").type == "proc");
  CHECK(file_system_of("/no/such/path").type.empty());
}

TEST_CASE("replace_file: a file is replaced whole, or stays as it is") {
  namespace fs = std::filesystem;
  const test::TempDir dir;
  const std::string path = dir / "file", other = dir / "other";
  const auto content = [](const std::string& name) {
    std::ifstream in(name);
    return std::string(std::istreambuf_iterator<char>(in), {});
  };
  REQUIRE(!replace_file(other, "other"));
  CHECK(fs::status(other).permissions() == fs::perms(0600));

  fs::create_symlink(other, path + ".tmp");
  REQUIRE(!replace_file(path, "first", {.mode = 0644, .waits_for_disk = false}));
  CHECK(content(path) == "first");
  CHECK(content(other) == "other");
  CHECK(fs::status(path).permissions() == fs::perms(0644));

  fs::create_directory(path + ".tmp");
  CHECK(replace_file(path, "second") == std::errc::file_exists);
  CHECK(content(path) == "first");

  const std::string folder = dir / "folder";
  fs::create_directory(folder);
  CHECK(replace_file(folder, "text") == std::errc::is_a_directory);
  CHECK(!fs::exists(folder + ".tmp"));
}
