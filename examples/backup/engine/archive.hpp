// Lists the WAL archive of a repository, and chooses the backup and the timeline for a recovery.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "backup/engine/catalog.hpp"

namespace backup {

using Timeline = std::uint32_t;

// One line of a history file.
struct Fork {
  Timeline parent = 0;
  std::uint64_t lsn = 0;  // at which the next timeline has left `parent`
  bool rollback = false;  // a recovery has stopped at a target, and abandoned the later WAL
};

struct Archive {
  struct History {
    std::int64_t archived = 0;  // seconds since 1970; a timeline begins shortly before
    std::vector<Fork> forks;
    std::string path = {};     // in the repository
    std::int64_t data_id = 0;  // as in Backup
  };
  // Names of 24 digits. A partial segment is among them only if the archive ends with it.
  std::set<std::string> segments;
  // A promoted standby archives the end of the former timeline as SEGMENT.partial. The next timeline's
  // first segment has the same WAL, but arrives minutes later.
  std::set<std::string> partial;  // without that ending, and only if the whole segment is missing
  std::map<std::string, std::int64_t> archived;  // the time of each segment's file
  std::map<Timeline, History> histories;
  std::set<Timeline> contested;  // see note_contested_timeline()
  // The path of the first history file for each Backup::data_id, also for those of other versions.
  std::map<std::int64_t, std::string> first_histories;
  std::vector<std::string> library_notes;  // their paths; see note_libraries()
};

// Begins the name of a file that ends with a timeline.
inline constexpr std::string_view contested_prefix = "contested-";
inline constexpr std::string_view libraries_prefix = "libraries-";

// Returns the timeline with which the name of a segment or of a history file begins, or 0.
Timeline timeline_of(std::string_view name);
bool is_segment(std::string_view name);
// A segment's number counts from the start of the WAL. `size` is that of each segment.
std::uint64_t number_of_segment(std::string_view name, std::uint64_t size);
std::string name_of_segment(Timeline timeline, std::uint64_t number, std::uint64_t size);
std::vector<Fork> parse_forks(std::string_view history);

// Lists the files for the data with this major version and system identifier, but reads none: each
// `forks` is empty.
spilo::Result<Archive> list_archive(const std::string& config,
                                    const std::string& version,
                                    const std::string& system_id);
// Also reads the history of each timeline that has WAL or is `wanted`.
spilo::Result<Archive> read_archive(const std::string& config,
                                    const Backup& backup,
                                    Timeline wanted = 0);
spilo::Result<std::vector<Fork>> read_forks(const std::string& config, const std::string& path);

// Returns those of the segments and history files in `names` that a repository lacks. `directory` is
// Catalog::archive. Unlike list_archive(), this function lists only the directories of these files.
spilo::Result<std::vector<std::string>> missing_in_archive(const std::string& config,
                                                           const std::string& directory,
                                                           std::vector<std::string> names,
                                                           int repository = 1);

// Returns the newest segment of this timeline, or an empty text.
std::string last_segment(const Archive& archive, Timeline timeline);

// Returns a segment that shows that the archive continues after the missing segment `name`, or an
// empty text. `route` has the timeline that the recovery follows, and its ancestors.
std::string segment_after(const Archive& archive,
                          const std::set<Timeline>& route,
                          const std::string& name);

struct Route {
  Backup backup;
  Timeline timeline = 0;
};

// Chooses the newest of `backups` from which a recovery reaches the timeline. Without `wanted`, this
// is the timeline that was current at `time`, or the newest one that has WAL. `backups`: those that
// were complete at `time`, the oldest first; at least one.
spilo::Result<Route> choose_route(const std::vector<Backup>& backups,
                                  const Archive& archive,
                                  std::optional<spilo::WallTime> time,
                                  Timeline wanted = 0);

}  // namespace backup
