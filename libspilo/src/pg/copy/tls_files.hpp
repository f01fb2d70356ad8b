// Keeps this node's certificates and keys in the data directory through pg_rewind and a new copy.
// Both replace them with another node's, and clients that verify the host name would then refuse
// this server.
#pragma once

#include <string>
#include <vector>

#include "pg/part.hpp"
#include "settings/configuration.hpp"

namespace spilo::pg {

class TlsFiles : Part {
 public:
  TlsFiles(const Context& context, const Configuration& configuration)
      : Part(context), configuration_(configuration) {}

  // Call this before the data are replaced. The copy outlasts the agent. If an earlier copy was not
  // put back yet, that copy stays, because the data directory may have another node's files.
  Result<void> keep();
  // Call this after the data were replaced, and before each start. Does nothing without a copy, or
  // while the data directory has no data.
  Result<void> put_back();

 private:
  std::vector<std::string> configured_paths() const;
  std::string kept() const;

  const Configuration& configuration_;
  // pg_rewind removes the file with the copy if that file must be inside the data directory.
  std::string in_memory_;
};

}  // namespace spilo::pg
