// Converts the options of a repository to settings of pgBackRest. Pure functions.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "backup/engine/options.hpp"
#include "backup/engine/plan.hpp"

namespace backup {

// Returns the repository's address, and only its own lines of pgBackRest's configuration.
Repository describe_repository(const RepositoryOptions& options, std::vector<FieldProblem>& errors);

// Sets `bucket` and `path` from a text such as s3://bucket/path or bucket/path.
void set_bucket_and_path(RepositoryOptions& options, std::string_view address);

std::string without_slashes(std::string_view text);  // at both ends

struct S3Service {
  std::string region;    // empty: Amazon's S3 is used, and the options don't tell the region
  std::string endpoint;  // host or host:port
  bool path_style = false;
};

// Completes the options with their defaults.
S3Service s3_service(const RepositoryOptions& options);

}  // namespace backup
