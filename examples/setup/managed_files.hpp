// Writes generated files, and tells by their checksums which ones a person has edited since.
#pragma once

#include <map>

#include "setup/system.hpp"

namespace setup {

using Files = std::vector<File>;
using Checksums = std::map<std::string, std::string>;  // path -> SHA-256 of the generated content

Checksums checksums_of(const Files& files);
Value checksums_document(const Checksums& checksums);
Checksums checksums_in(const Value* document);

struct FilePlan {
  Files writes;
  Words deletions;  // unedited, and no longer wanted
  Words edited;     // the generated content has not changed since
  Files conflicts;  // edited, and the generated content has changed, too
  Words foreign;    // in the way, and never written by this program
};

// Changes nothing. `written` has the checksums of the last run.
FilePlan plan_files(const std::string& root, const Files& wanted, const Checksums& written);
void print_plan(const std::string& root, const FilePlan& plan);
void apply_plan(const std::string& root, const FilePlan& plan);

}  // namespace setup
