#include "backup/engine/repository_use.hpp"

#include <fmt/format.h>
#include <poll.h>

#include <cstdlib>
#include <ctime>
#include <functional>
#include <utility>

#include "backup/engine/repository_id.hpp"
#include "backup/engine/tools.hpp"
#include "common/system/failure.hpp"
#include "common/system/files.hpp"

namespace backup {
namespace {

using namespace common;
using namespace std::chrono_literals;

constexpr const char* use_file = "/in-use";  // has the seconds since 1970, and the leader's name

bool put_beside_wal(const Server& server, const std::string& name, const std::string& text) {
  const auto config = own_conf(server.run_dir);
  const auto file = server.run_dir + name;
  return archiving_obstacle(config, server.data_dir).empty() && write_private(file, text) &&
         run(pgbackrest(config, {"--no-archive-async", "archive-push", file}), 10s).ok();
}

}  // namespace

void note_repository_use(const Backups& plan) {
  put_beside_wal(
      plan.server, use_file, fmt::format("{} {}\n", std::time(nullptr), plan.server.name));
}

void note_contested_timeline(const Backups& plan, Timeline timeline) {
  put_beside_wal(
      plan.server, fmt::format("/{}{:08X}", contested_prefix, timeline), plan.server.name + "\n");
}

bool note_libraries(const Backups& plan, const std::string& parameters) {
  const auto name = fmt::format("/{}{:x}", libraries_prefix, std::hash<std::string>()(parameters));
  return put_beside_wal(plan.server, name, parameters + "\n");
}

std::vector<spilo::json::Value> noted_libraries(const std::string& config, const Archive& archive) {
  std::vector<spilo::json::Value> out;
  for (const auto& path : archive.library_notes) {
    const auto got = run(pgbackrest(config, {"repo-get", path}), 2min);
    if (auto parameters = spilo::json::parse(got.last_line()); got.ok() && parameters)
      out.push_back(std::move(*parameters));
    else
      fmt::print(stderr, "warning: {} can't be read: {}\n", path, got.words());
  }
  return out;
}

RepositoryUse::RepositoryUse(std::string config, const std::string& archive, std::string address)
    : config_(std::move(config)),
      path_(fmt::format("archive/{}/{}{}", stanza, archive, use_file)),
      address_(std::move(address)),
      first_(read()) {}

std::string RepositoryUse::read() const {
  constexpr int missing_status = 1;
  const auto got = run(pgbackrest(config_, {"--ignore-missing", "repo-get", path_}), 2min);
  if (got.status == missing_status) return {};
  if (!got.ok()) fail("{} can't be read: {}", address_, got.words());
  return got.last_line();
}

void RepositoryUse::require_unchanged() const {
  const auto now = read();
  if (now == first_) return;
  fail(
      "another cluster still uses {}: its leader {} has just written there. Later restores of that "
      "cluster would return the data of this one. For a drill, restore a second cluster or a "
      "clone, or use a copy of the repository. To replace that cluster, stop all its nodes first",
      address_,
      one_line(now.substr(now.find(' ') + 1)));
}

void RepositoryUse::require_unused() const {
  constexpr std::int64_t clock_difference = 15min / 1s;
  if (std::atoll(first_.c_str()) + clock_difference < std::time(nullptr)) return;

  constexpr auto patience = repository_use_pace + 15s;
  fmt::print("checking for {} s that no other cluster uses {}\n", patience.count(), address_);
  const auto end = std::chrono::steady_clock::now() + patience;
  while (std::chrono::steady_clock::now() < end) {
    ::poll(nullptr, 0, 1000);
    require_unchanged();
  }
}

}  // namespace backup
