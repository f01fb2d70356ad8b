// The tables of the commands `list`, `topology` and `history`. The first two are made from the JSON
// document that GET /cluster returns. Pure functions.
#pragma once

#include <string>

#include "cli/render.hpp"
#include "model/cluster_view.hpp"
#include "spilo/core/json.hpp"

namespace spilo::cli {

struct ListOptions {
  Format format = Format::pretty;
  bool extended = false;  // show the optional columns even when they are empty
  WallTime now{};         // for the age of backups; zero: they are not shown
};

// `initialize` is the value of the key with this name in the store: the system identifier. The
// title shows it. If the value is empty, the title shows "initializing", and without the key
// "uninitialized".
Table members_table(const json::Value& document,
                    const std::optional<std::string>& initialize,
                    const ListOptions& options);

// The lines below the table: refused settings, backups, maintenance mode, members with commits that
// the leader lacks, and a scheduled switchover. Empty if there are none.
std::string service_info(const json::Value& document, WallTime now = {});

// Returns members_table() as text. In the formats `pretty` and `topology`, service_info() follows
// below the table.
std::string render_members(const json::Value& document,
                           const std::optional<std::string>& initialize,
                           const ListOptions& options);

// The members in the order of `topology`, each with the member that it follows as `upstream`.
json::Array topology_rows(const json::Value& document);

// The table of the command `history`: TL, LSN, Reason, Timestamp, New Leader.
Table history_table(const std::vector<HistoryLine>& lines);

}  // namespace spilo::cli
