// The part of a node's member key that does not depend on its server.
#pragma once

#include "ha/facts.hpp"

namespace spilo::ha {

// Each writer of the key begins with this value.
inline Member member_with(const Identity& id) {
  Member me;
  me.name = id.node;
  me.conn_url = id.conn_url;
  me.api_url = id.api_url;
  me.proxy_url = id.proxy_url;
  me.version = id.version;
  me.tags = id.tags;
  me.zone = id.zone;
  me.level = id.level;
  return me;
}

}  // namespace spilo::ha
