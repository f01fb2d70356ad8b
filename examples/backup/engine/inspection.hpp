// Checks that the repository has each file of a backup. pgBackRest does not check this, and its
// locks are local to a node. So another node, or a mount that was away for a moment, can leave
// holes in a backup that counts as complete. The check reads no data.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "backup/engine/catalog.hpp"

namespace backup {

struct Inspection {
  std::string missing_file;                // the first one; empty: the backup is whole
  std::vector<std::string> damaged_files;  // they have pages with wrong checksums
};

// `manifest` is the backup's file backup.manifest, and `listing` has the names below its directory.
Inspection compare_with_manifest(std::string_view manifest, std::string_view listing);

spilo::Result<Inspection> inspect_backup(const Backups& plan, const Backup& backup);

// Notes the result in the repository, if it differs from that in `backup`. All nodes then see it in
// the catalog.
void annotate_backup(const Backups& plan, const Backup& backup, const Inspection& found);

// These functions return a message, or an empty text if the backup has no such problem.
std::string missing_file_problem(const Backup& backup, const Inspection& found);
std::string damaged_page_problem(const Backup& backup, const Inspection& found);

}  // namespace backup
