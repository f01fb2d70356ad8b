// Tests how the limits of control groups are read, with copies of the kernel's files.
#include "appliance/container/machine.hpp"
#include "common/system/resources.hpp"

#include <doctest/doctest.h>
#include <stdlib.h>

#include <filesystem>
#include <fstream>
#include <map>
#include <string>

using namespace appliance;
using namespace common;

namespace {

class Machine {
 public:
  explicit Machine(const std::map<std::string, std::string>& files) {
    char name[] = "/tmp/spilo-machine-XXXXXX";
    REQUIRE(::mkdtemp(name) != nullptr);
    root = name;
    write("/proc/meminfo", "MemTotal:       16777216 kB\nMemFree: 1 kB\n");
    for (const auto& [path, text] : files) write(path, text);
  }
  ~Machine() { std::filesystem::remove_all(root); }

  std::string root;

 private:
  void write(const std::string& path, const std::string& text) const {
    std::filesystem::create_directories(std::filesystem::path(root + path).parent_path());
    std::ofstream(root + path) << text;
  }
};

}  // namespace

TEST_CASE("appliance: memory and processors of the container") {
  const std::string groups = "/sys/fs/cgroup";
  const Machine none({{"/proc/self/cgroup", "0::/\n"}, {groups + "/memory.max", "max\n"}});
  CHECK(memory_mib(none.root) == 16384);

  const Machine second({{"/proc/self/cgroup", "0::/\n"},
                        {groups + "/memory.max", "524288000\n"},
                        {groups + "/cpu.max", "50000 100000\n"}});
  CHECK(memory_mib(second.root) == 500);
  CHECK(processors(second.root) == 1);

  // The limit of a parent group applies, too.
  const Machine nested({{"/proc/self/cgroup", "0::/pod/one\n"},
                        {groups + "/pod/memory.max", "1073741824\n"},
                        {groups + "/pod/one/memory.max", "max\n"}});
  CHECK(memory_mib(nested.root) == 1024);

  // /proc/self/cgroup shows the path of the group outside of the container. Inside, the files of
  // the group are in the top directory.
  const Machine first({{"/proc/self/cgroup", "5:memory:/docker/x\n3:cpu,cpuacct:/docker/x\n0::/\n"},
                       {groups + "/memory/memory.limit_in_bytes", "2147483648\n"},
                       {groups + "/cpu/cpu.cfs_quota_us", "100000\n"},
                       {groups + "/cpu/cpu.cfs_period_us", "100000\n"}});
  CHECK(memory_mib(first.root) == 2048);
  CHECK(processors(first.root) == 1);

  const Machine unlimited({{"/proc/self/cgroup", "5:memory:/\n"},
                           {groups + "/memory/memory.limit_in_bytes", "9223372036854771712\n"},
                           {groups + "/cpu/cpu.cfs_quota_us", "-1\n"}});
  CHECK(memory_mib(unlimited.root) == 16384);
}

TEST_CASE("appliance: the memory that is left in the container") {
  const std::string groups = "/sys/fs/cgroup";
  const Machine second(
      {{"/proc/self/cgroup", "0::/pod/one\n"},
       {groups + "/pod/memory.max", "104857600\n"},
       {groups + "/pod/memory.stat", "anon 10485760\nfile 83886080\nshmem 20971520\n"},
       {groups + "/pod/one/memory.max", "max\n"}});
  CHECK(memory_left_mib(second.root) == 70);

  const Machine first({{"/proc/self/cgroup", "5:memory:/\n"},
                       {groups + "/memory/memory.limit_in_bytes", "104857600\n"},
                       {groups + "/memory/memory.stat",
                        "shmem 1048576\ntotal_rss 10485760\ntotal_shmem 1048576\n"}});
  CHECK(memory_left_mib(first.root) == 89);

  const Machine unlimited({{"/proc/self/cgroup", "5:memory:/\n"},
                           {groups + "/memory/memory.limit_in_bytes", "9223372036854771712\n"}});
  CHECK_FALSE(memory_left_mib(unlimited.root));
}

TEST_CASE("appliance: a password file that can't be read gives one error") {
  spilo::config::Environment environment{{"PGPASSWORD_STANDBY_FILE", "/missing"}};
  CHECK(read_secret_files(environment).size() == 1);
  CHECK(environment["PGPASSWORD_STANDBY"] != "");
}
