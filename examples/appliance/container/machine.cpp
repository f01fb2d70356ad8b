#include "appliance/container/machine.hpp"

#include <arpa/inet.h>
#include <fcntl.h>
#include <fmt/format.h>
#include <ifaddrs.h>
#include <net/if.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <array>
#include <filesystem>

#include "appliance/settings/variables.hpp"
#include "common/system/files.hpp"
#include "common/system/resources.hpp"

namespace appliance {
namespace {

using namespace common;
namespace fs = std::filesystem;

// Returns the first address that other machines can reach, preferably IPv4. Skips link-local IPv6
// addresses, which other machines cannot use without an interface name.
std::string first_address() {
  ifaddrs* all = nullptr;
  if (::getifaddrs(&all) != 0) return {};
  std::string out;
  for (const int family : {AF_INET, AF_INET6})
    for (const auto* at = all; at != nullptr && out.empty(); at = at->ifa_next) {
      if (at->ifa_addr == nullptr || at->ifa_addr->sa_family != family ||
          (at->ifa_flags & IFF_LOOPBACK) != 0 || (at->ifa_flags & IFF_UP) == 0)
        continue;
      const void* address = &reinterpret_cast<const sockaddr_in*>(at->ifa_addr)->sin_addr;
      if (family == AF_INET6) {
        const auto& six = reinterpret_cast<const sockaddr_in6*>(at->ifa_addr)->sin6_addr;
        if (IN6_IS_ADDR_LINKLOCAL(&six)) continue;
        address = &six;
      }
      std::array<char, INET6_ADDRSTRLEN> text{};
      if (::inet_ntop(family, address, text.data(), text.size()) != nullptr) out = text.data();
    }
  ::freeifaddrs(all);
  return out;
}

std::map<int, std::string> installed_engines() {
  std::map<int, std::string> out;
  std::error_code failed;
  for (const auto& entry : fs::directory_iterator("/usr/lib/postgresql", failed)) {
    const auto major = leading_number(entry.path().filename().string());
    const auto programs = (entry.path() / "bin").string();
    if (major && ::access((programs + "/postgres").c_str(), X_OK) == 0)
      out[static_cast<int>(*major)] = programs;
  }
  return out;
}

}  // namespace

Facts read_facts() {
  Facts out;
  std::array<char, 256> host{};
  if (::gethostname(host.data(), host.size() - 1) == 0) out.host_name = host.data();
  out.address = first_address();
  out.memory_mib = memory_mib();
  out.processors = processors();
  struct statvfs shared{};
  if (::statvfs("/dev/shm", &shared) == 0)
    out.shared_memory_mib = static_cast<std::int64_t>(
        (shared.f_blocks * shared.f_frsize + 1048575) >> 20);  // rounded up: 0 means "not known"
  out.engines = installed_engines();
  return out;
}

bool is_in_image(const std::string& directory) {
  struct statx place{};
  struct statx root{};
  return ::statx(AT_FDCWD, directory.c_str(), 0, STATX_MNT_ID, &place) == 0 &&
         ::statx(AT_FDCWD, "/", 0, STATX_MNT_ID, &root) == 0 &&
         (place.stx_mask & STATX_MNT_ID) != 0 && place.stx_mnt_id == root.stx_mnt_id;
}

std::vector<std::string> read_secret_files(spilo::config::Environment& environment) {
  std::vector<std::string> problems;
  const auto read = [&](const std::string& secret) {
    const auto name = secret + "_FILE";
    const auto given = environment.find(name);
    if (given == environment.end() || given->second.empty()) return;
    auto& value = environment[secret];
    if (!value.empty()) {
      problems.push_back(fmt::format("{}: stands beside {}; keep one of them", name, secret));
      return;
    }
    value = first_line(given->second);
    if (value.ends_with('\r')) value.pop_back();
    if (!value.empty()) return;
    problems.push_back(fmt::format("{}: can't read a password from {}", name, given->second));
    value = "unreadable";  // otherwise a second error would say that the password is not set
  };
  for (const auto& row : variables())
    if (row.type == Type::secret)
      for (const char* prefix : {"", "CLONE_"}) read(prefix + std::string(row.name));
  return problems;
}

}  // namespace appliance
