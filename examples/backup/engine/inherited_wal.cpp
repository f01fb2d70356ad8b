#include "backup/engine/inherited_wal.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <cstdint>
#include <cstdio>
#include <fstream>
#include <functional>
#include <set>

#include "backup/engine/archive.hpp"
#include "backup/engine/tools.hpp"
#include "common/system/files.hpp"

namespace backup {
namespace {

using namespace common;
namespace fs = std::filesystem;

// PostgreSQL's own status files are empty. It keeps the content when it renames one.
constexpr std::string_view inherited_mark = "inherited\n";

std::string status_of(const fs::path& file, const char* ending) {
  return file.parent_path() / "archive_status" / (file.filename().string() + ending);
}

// True if the server has replayed this whole segment on its way along `forks`. A recycled file has
// the position of its former name in its header.
bool precedes_a_fork(const fs::path& file, const std::vector<Fork>& forks) {
  std::uint64_t position = 0;
  std::uint32_t size = 0;
  std::ifstream header(file, std::ios::binary);
  header.seekg(8).read(reinterpret_cast<char*>(&position), sizeof position);
  header.seekg(32).read(reinterpret_cast<char*>(&size), sizeof size);
  if (!header || size == 0) return false;

  const auto number = position / size;
  const auto fork =
      std::ranges::find_if(forks, [&](const Fork& one) { return number < one.lsn / size; });
  return fork != forks.end() && name_of_segment(fork->parent, number, size) == file.filename();
}

std::vector<int> repositories_in(const std::string& config) {
  constexpr int most_repositories = 256;  // of pgBackRest
  const auto text = read_text(config);
  std::vector out{1};
  for (int number = 2; number <= most_repositories; ++number)
    if (text.contains(fmt::format("\nrepo{}-path=", number))) out.push_back(number);
  return out;
}

}  // namespace

InheritedWal::InheritedWal(const fs::path& history) : wal_(history.parent_path()) {
  const auto forks = parse_forks(read_text(history));
  // The checkpoint after the promotion removes old segments. The newest ones matter most.
  std::set<std::string, std::greater<>> names;
  std::error_code failure;
  for (const auto& entry : fs::directory_iterator(wal_, failure))
    names.insert(entry.path().filename());

  for (const auto& name : names) {
    const bool is_of_ancestor = std::ranges::contains(forks, timeline_of(name), &Fork::parent);
    if (name.ends_with(".history") ? is_of_ancestor
                                   : is_segment(name) && precedes_a_fork(wal_ / name, forks))
      mark(name);
  }
}

void InheritedWal::mark(const std::string& name) {
  const auto done = status_of(wal_ / name, ".done"), ready = status_of(wal_ / name, ".ready");
  std::error_code failure;
  if (!fs::exists(ready, failure) && read_text(done) != inherited_mark) {
    std::rename(done.c_str(), ready.c_str());
    std::ofstream(ready) << inherited_mark;
  }
  if (is_marked(wal_ / name)) waiting_.push_back(name);
}

bool InheritedWal::is_marked(const fs::path& file) {
  return read_text(status_of(file, ".ready")) == inherited_mark;
}

void InheritedWal::release_archived(const std::string& config) {
  if (waiting_.empty()) return;
  std::set<std::string> needed;
  for (const int repository : repositories_in(config)) {
    const auto catalog = read_catalog(config, "its password", repository);
    if (!catalog) return;
    if (catalog->backups.empty()) continue;

    // The name of a history file sorts before the segments of its timeline.
    auto names = waiting_;
    std::erase_if(names, [&](const auto& name) { return name < catalog->backups[0].first_wal; });
    const auto missing = missing_in_archive(config, catalog->archive, names, repository);
    if (!missing) return;
    needed.insert(missing->begin(), missing->end());
  }

  std::erase_if(waiting_, [&](const std::string& name) {
    if (needed.contains(name)) return false;
    std::rename(status_of(wal_ / name, ".ready").c_str(), status_of(wal_ / name, ".done").c_str());
    return true;
  });
}

}  // namespace backup
