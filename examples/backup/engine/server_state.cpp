#include "backup/engine/server_state.hpp"

#include <array>
#include <chrono>
#include <sstream>

#include "backup/engine/tools.hpp"

namespace backup {

using namespace common;

spilo::Result<ServerState> ask_server(const Server& server) {
  set_login(server);
  const auto answer = run(
      psql(server,
           local_target(server),
           "SELECT pg_is_in_recovery(), system_identifier, bytes_per_wal_segment, CASE WHEN "
           "pg_is_in_recovery() THEN '-' ELSE pg_walfile_name(pg_current_wal_lsn()) END, "
           "extract(epoch FROM last_archived_time)::bigint, (SELECT count(*) FROM "
           "pg_stat_progress_basebackup), current_setting('archive_mode'), "
           "(SELECT json_object_agg(name, setting ORDER BY name) FROM pg_settings WHERE name IN "
           "('shared_preload_libraries', 'dynamic_library_path') AND "
           "current_setting('shared_preload_libraries') <> '') FROM "
           "pg_control_system(), pg_control_init(), pg_stat_archiver"),
      std::chrono::seconds(10));
  std::array<std::string, 7> columns;
  std::istringstream line(answer.last_line());
  for (auto& column : columns) std::getline(line, column, '|');
  if (!answer.ok() || columns[3].empty())
    return spilo::Error(spilo::errc::unavailable, answer.words());

  ServerState out;
  out.primary = columns[0] == "f";
  out.system_id = columns[1];
  out.segment_size = std::stoull(columns[2]);
  out.timeline = columns[3].substr(0, 8);
  if (!columns[4].empty()) out.archived = std::stoll(columns[4]);
  out.gives_copy = columns[5] != "0";
  out.archives = columns[6] != "off";
  std::getline(line, out.libraries);
  return out;
}

bool has_stopped_leading(const std::string& leader,
                         const Server& server,
                         const spilo::Result<ServerState>& state) {
  const bool is_this_node = leader == server.name;
  if (state && state->primary) return !is_this_node;
  if (state && is_this_node) return true;

  // A server that is only busy must not lose a backup that has run for hours.
  const auto present = leader_of(server);
  return present ? *present != leader : is_this_node;
}

}  // namespace backup
