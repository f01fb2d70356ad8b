// Observes the data directory: whether it can be used, and what its files say about the data.
#pragma once

#include <string>

#include "copy/new_copy.hpp"
#include "model/node_view.hpp"
#include "pg/part.hpp"
#include "settings/configuration.hpp"
#include "wal/timelines.hpp"

namespace spilo::pg {

std::string home_of(const std::string& data_dir);  // NodeView::home

class DirectoryObserver : Part {
 public:
  DirectoryObserver(const Context& context,
                    const NewCopy& copy,
                    const Configuration& configuration,
                    Timelines& timelines)
      : Part(context), copy_(copy), configuration_(configuration), timelines_(timelines) {}

  // Sets NodeView::data_dir. Also corrects a mode of the directory that PostgreSQL would refuse.
  void look(NodeView& view);
  bool has_no_data();  // the data directory is missing, or has only files of the agent
  bool has_unfinished_first_copy() const;  // see NodeView::unfinished_first_copy

  // For a directory that has data.
  void look_at_volume(NodeView& view) const;
  void look_at_control_file(NodeView& view);
  void look_at_notes(NodeView& view);

 private:
  const NewCopy& copy_;
  const Configuration& configuration_;
  Timelines& timelines_;
};

}  // namespace spilo::pg
