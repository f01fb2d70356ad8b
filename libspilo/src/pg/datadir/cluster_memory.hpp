// What the data directory stores about the cluster, in case the store loses all its keys.
#pragma once

#include "base/files.hpp"
#include "model/cluster_view.hpp"
#include "pg/base/options.hpp"

namespace spilo::pg {

// Reads the file of cluster_memory_file(). Returns nothing if the file was written for another data
// directory: a copy or a backup contains the file, too, but its content may be outdated. If
// the node's name or scope has changed since the file was written, returns only the names of the
// other members, because they may still have copies of the same data.
ClusterMemory read_cluster_memory(const PgOptions& options);
NewFile cluster_memory_file(const PgOptions& options, const ClusterMemory& memory);
// Whether the file exists, but was written for another data directory.
bool has_copied_memory(const std::string& data_dir);
// Removes the file, and the note of a fence. Call this for each new copy of the data, also for one from a
// backup: it can have these files from the time of the backup.
void forget_cluster_memory(const std::string& data_dir);

// The note of a fence has NodeView::fenced_in. While it exists, the agent writes no upstream into the
// server's configuration, except under the name agent/NAME, for which no commit waits.
inline constexpr std::string_view fence_note_name = "spilo.fence";
NewFile fence_note(const std::string& data_dir, std::uint64_t grant);
// Zero: there is no note, or it was written for another data directory.
std::uint64_t read_fence_note(const std::string& data_dir);
void remove_fence_note(const std::string& data_dir);

}  // namespace spilo::pg
