// The parameters on which the consumers of logical slots depend.
#pragma once

#include <filesystem>
#include <map>
#include <string>

#include "model/sync_names.hpp"
#include "pg/settings/settings.hpp"

namespace spilo::pg {

constexpr const char* awaited_parameter = "synchronized_standby_slots";

// Sets hot_standby_feedback in `parameters` as far as the copies of logical slots need it.
// `out` must have its recovery settings already.
void set_feedback(Settings& out,
                  std::map<std::string, std::string>& parameters,
                  const PgOptions& options,
                  const DynamicConfig& dynamic);

// Removes the slots from a configured synchronized_standby_slots for which this server must not
// wait, and sets Settings::awaited.
void limit_awaited_slots(Settings& out,
                         std::map<std::string, std::string>& parameters,
                         const PgOptions& options,
                         const DynamicConfig& dynamic,
                         int major);

// The value of synchronized_standby_slots while commits wait for `names`. `version` is as
// NodeView::server_version.
std::string awaited_slots(const Settings& settings, const SyncNames& names, int version);

// Whether a listed slot has a plugin that PostgreSQL does not admit by default.
bool has_further_plugins(const DynamicConfig& dynamic);
// Adds these plugins to the default of output_plugin_libraries, if this version has the parameter.
// A value of the user stays, also one in `included`, the file that postgresql.conf includes.
void admit_plugins(Settings& settings,
                   const DynamicConfig& dynamic,
                   int version,
                   const std::filesystem::path& included);

}  // namespace spilo::pg
