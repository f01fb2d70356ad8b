// Everything that the status page shows, as one document. web/overview.d.ts describes it.
#pragma once

#include <vector>

#include "report.hpp"
#include "runtime/status_board.hpp"

namespace spilo::page {

// `status` is that of the node that serves the page.
json::Value overview_json(const PublicStatus& status, std::vector<Report> reports, WallTime now);

}  // namespace spilo::page
