// Lets the local server load libspilo's server module: see libspilo/module/README.md.
#pragma once

#include <string>
#include <vector>

#include "base/disk_writer.hpp"
#include "base/programs.hpp"
#include "datadir/places.hpp"
#include "model/node_view.hpp"
#include "spilo/core/log.hpp"

namespace spilo::pg {

// The path of the installed module for this major version. The error names the cure.
Result<std::string> find_module(int major);

class ServerModule {
 public:
  ServerModule(const Places& places,
               const Programs& programs,
               Clock& clock,
               const Background& background,
               Logger log)
      : places_(places), programs_(programs), writer_(clock, background), log_(std::move(log)) {}

  // Chooses the files for the next start, and writes the private copy.
  boost::asio::awaitable<void> prepare(TimePoint deadline);
  // Adds the argument that loads the chosen file, if there is one.
  std::vector<std::string> added_to(std::vector<std::string> arguments) const;
  // Call this with the messages of a refused start. True: PostgreSQL can't load the chosen file, and
  // the next start gets another file, or none.
  bool choose_other(const std::string& messages);
  // For a server that has answered without the module: adds the reason, or a pending restart.
  void report(NodeView& view);

 private:
  void read_installed();

  const Places& places_;
  const Programs& programs_;
  DiskWriter writer_;
  Logger log_;

  // The module stays in memory, so that an update of the package can't give this agent a newer one.
  int major_ = 0;  // of `content_`; 0: no file was read
  std::string content_;
  std::string installed_;
  std::vector<std::string> files_;  // for the next start, the preferred one last
  std::string missing_;             // why no file was read
  std::string refusal_;             // why PostgreSQL has loaded none of them at its last start
};

}  // namespace spilo::pg
