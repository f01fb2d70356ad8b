// Observes the data directory: whether it can be used, and what its files say about the data.
#pragma once

#include <string>
#include <utility>

#include "base/programs.hpp"
#include "copy/new_copy.hpp"
#include "datadir/data_directory.hpp"
#include "datadir/places.hpp"
#include "model/node_view.hpp"
#include "server/postmaster.hpp"
#include "settings/configuration.hpp"
#include "wal/timelines.hpp"

namespace spilo::pg {

std::string home_of(const std::string& data_dir);  // NodeView::home

class DirectoryObserver {
 public:
  DirectoryObserver(const PgOptions& options,
                    const Places& places,
                    const DataDirectory& data,
                    const NewCopy& copy,
                    Programs& programs,
                    const Postmaster& postmaster,
                    const Configuration& configuration,
                    Timelines& timelines,
                    Logger log)
      : options_(options),
        places_(places),
        data_(data),
        copy_(copy),
        programs_(programs),
        postmaster_(postmaster),
        configuration_(configuration),
        timelines_(timelines),
        log_(std::move(log)) {}

  // Sets NodeView::data_dir. Also corrects a mode of the directory that PostgreSQL would refuse.
  void look(NodeView& view);
  bool has_no_data();  // the data directory is missing, or has only files of the agent
  bool has_unfinished_first_copy() const;  // see NodeView::unfinished_first_copy

  // For a directory that has data.
  void look_at_volume(NodeView& view) const;
  void look_at_control_file(NodeView& view);
  void look_at_notes(NodeView& view);

 private:
  const PgOptions& options_;
  const Places& places_;
  const DataDirectory& data_;
  const NewCopy& copy_;
  Programs& programs_;
  const Postmaster& postmaster_;
  const Configuration& configuration_;
  Timelines& timelines_;
  Logger log_;
};

}  // namespace spilo::pg
