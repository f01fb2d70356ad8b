// Puts the WAL of an existing data directory into the directory that PGWAL names.
#pragma once

#include <string>

namespace appliance {

// Does nothing if pg_wal is a link already. Returns the reason why the WAL stays where it is, or an
// empty text. The data directory is complete at each moment, and a call after a crash starts over.
std::string move_wal(const std::string& data_dir, const std::string& wal_dir);

}  // namespace appliance
