// The part of a node's configuration whose types are not public.
#pragma once

#include "ha/facts.hpp"
#include "pg/base/options.hpp"
#include "spilo/config/config.hpp"

namespace spilo::config {

struct NodeOptions {
  ha::Identity identity;
  pg::PgOptions postgresql;
  bool operator==(const NodeOptions&) const = default;
};

}  // namespace spilo::config
