#include "settings/settings.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <boost/algorithm/string/replace.hpp>
#include <map>

#include "base/conninfo.hpp"
#include "base/files.hpp"
#include "base/foreign_bytes.hpp"
#include "core/comma_list.hpp"
#include "core/lines.hpp"
#include "model/postgresql_keys.hpp"
#include "model/recovery_parameters.hpp"
#include "model/shared_parameters.hpp"
#include "model/spelling.hpp"
#include "model/written_values.hpp"
#include "settings/consumer_settings.hpp"

namespace spilo::pg {
namespace {

// Old recovery parameters, which are not used. PostgreSQL 16 has removed promote_trigger_file, and
// PostgreSQL 12 the others.
constexpr std::array<std::string_view, 3> gone_recovery_parameters = {
    "standby_mode", "trigger_file", "promote_trigger_file"};

constexpr std::string_view target_advice =
    "set a recovery target in the file of a replica with the tags nofailover and nosync, which "
    "then pauses there, or in the recovery_conf of the bootstrap method that restores a backup";

// The server's parameters, merged from the store and the local file. Recovery settings and
// protected parameters are in separate maps.
struct Layers {
  std::map<std::string, std::string> plain;
  std::map<std::string, std::string> recovery;  // recovery settings that stand among the parameters
  std::map<std::string, json::Value> guarded;   // values of protected parameters from the store
  std::vector<std::string> own;                 // names in the local file
  std::map<std::string, std::string> target;    // see own_target()
};

struct Layer {
  std::string section;  // "parameters", "parameters_primary"
  const json::Value* values = nullptr;
  bool local = false;
};

// Returns the settings of a recovery target in this node's own file, if its tags allow a target.
std::map<std::string, std::string> own_target(const PgOptions& options) {
  std::map<std::string, std::string> out;
  if (!options.nofailover) return out;
  for (const auto* section : {&options.recovery_conf,
                              &options.parameters,
                              options.local_document.find("parameters_replica")}) {
    if (section == nullptr || !section->is_object()) continue;
    for (const auto& [name, value] : *section->as_object())
      if (const auto text = parameter_text(value);
          text && !text->empty() && describes_target(lower_case(name)))
        out[lower_case(name)] = *text;
  }
  return out;
}

void add_layer(Layers& into, const Layer& layer, std::vector<std::string>& warnings) {
  const auto* object = layer.values != nullptr ? layer.values->as_object() : nullptr;
  if (object == nullptr) return;
  const auto* origin = layer.local ? "the local file" : "the dynamic configuration";
  for (const auto& [given, value] : *object) {
    const auto name = lower_case(given);
    const auto drop = [&](std::string_view why) {
      warnings.push_back(
          fmt::format("postgresql.{}.{} of {} is not used: {}", layer.section, given, origin, why));
    };
    if (!is_parameter_name(name)) {
      drop(parameter_name_advice);
    } else if (const auto* own = node_parameter(name);
               own != nullptr && !(layer.local && own->counts_in_file)) {
      drop(own->instead);
    } else if (std::ranges::contains(gone_recovery_parameters, name)) {
      drop("PostgreSQL 12 and later do not know it");
    } else if (name.starts_with("recovery_target")) {
      if (!into.target.contains(name)) drop(target_advice);
    } else if (shared_parameter(name) != nullptr) {
      if (layer.local || layer.section != "parameters") {
        drop(
            "all nodes must agree on it, so set it in the parameters of the dynamic configuration");
      } else {
        into.guarded[name] = value;
      }
    } else if (const auto text = parameter_text(value)) {
      auto& values = is_recovery_parameter(name) ? into.recovery : into.plain;
      const auto before = values.find(name);
      if (layer.local && !std::ranges::contains(into.own, name) && before != values.end() &&
          before->second != *text)
        warnings.push_back(
            fmt::format("postgresql.parameters.{} of the dynamic configuration is not used: the "
                        "local file has another value",
                        given));
      values[name] = *text;
      if (layer.local) into.own.push_back(name);
    } else if (!value.is_null()) {
      drop(fmt::format("a {} is no value of a parameter", value.type_name()));
    }
  }
}

// Returns the value of a parameter that must be the same on all nodes.
std::string shared_value(Settings& settings,
                         const SharedParameter& parameter,
                         const Layers& layers) {
  std::string fallback(parameter.fallback);
  const auto given = layers.guarded.find(std::string(parameter.name));
  if (given == layers.guarded.end() || given->second.is_null()) return fallback;
  if (auto good = usable_value(parameter, given->second)) return std::move(*good);
  settings.warnings.push_back(fmt::format("postgresql.parameters.{}: {} is invalid, so {} is used",
                                          parameter.name,
                                          json::dump(given->second),
                                          fallback));
  return fallback;
}

// Sets wal_keep_size. If only wal_keep_segments is configured, it is converted: one segment is 16
// MB.
void fix_wal_keep(Settings& settings, Layers& layers) {
  const auto segments = layers.guarded.find("wal_keep_segments");
  if (segments != layers.guarded.end() && !layers.guarded.contains("wal_keep_size"))
    if (const auto count = usable_value(*shared_parameter(segments->first), segments->second))
      layers.guarded["wal_keep_size"] = json::Value(fmt::format("{}MB", std::stoll(*count) * 16));
  settings.parameters.emplace_back(
      "wal_keep_size", shared_value(settings, *shared_parameter("wal_keep_size"), layers));
}

std::vector<std::string> lines_of(const json::Value* value) {
  std::vector<std::string> out;
  const auto* array = value != nullptr ? value->as_array() : nullptr;
  if (array == nullptr) return out;
  for (const auto& item : *array)
    if (const auto* text = item.as_string()) out.push_back(*text);
  return out;
}

// Returns a switch of the section `postgresql`: from the local file if that has the key, otherwise
// from the store.
bool flag(const PgOptions& options, const json::Value* dynamic, std::string_view key, bool local) {
  if (options.local_document.find(key) != nullptr || dynamic == nullptr) return local;
  const auto* value = dynamic->find(key);
  return value != nullptr ? parse_switch(*value).value_or(local) : local;
}

// Divides the parameters into those for the command line and those for postgresql.conf.
void set_parameters(Settings& out, const PgOptions& options, Layers& layers, int major) {
  out.fixed.emplace_back("listen_addresses", options.listen);
  out.fixed.emplace_back("port", std::to_string(options.port));
  out.fixed.emplace_back("cluster_name", options.scope.str());
  for (auto parameter : shared_parameters()) {
    // PostgreSQL 19 needs twice the value for the same number of locks.
    if (major >= 19 && parameter.name == "max_locks_per_transaction") parameter.fallback = "128";
    if (!parameter.name.starts_with("wal_keep_"))
      out.fixed.emplace_back(std::string(parameter.name), shared_value(out, parameter, layers));
  }
  for (const auto& [name, value] : layers.plain) out.parameters.emplace_back(name, value);
  if (major >= 13) fix_wal_keep(out, layers);
  std::ranges::sort(out.parameters);
  out.own = std::move(layers.own);
  out.own_hba_file = layers.plain.contains("hba_file");
  out.own_ident_file = layers.plain.contains("ident_file");
}

void set_recovery(Settings& settings,
                  const PgOptions& options,
                  const json::Value* dynamic,
                  const Layers& layers,
                  const StandbyCluster* standby,
                  std::string_view role) {
  std::map<std::string, std::string> chosen;
  const auto take = [&](const json::Value* section) {
    const auto* object = section != nullptr ? section->as_object() : nullptr;
    if (object == nullptr) return false;
    for (const auto& [name, value] : *object)
      if (const auto text = parameter_text(value)) chosen[lower_case(name)] = *text;
    return true;
  };
  if (!layers.recovery.empty()) {
    chosen = layers.recovery;  // they replace the whole section, as in Patroni
  } else if (!take(&options.recovery_conf) && dynamic != nullptr) {
    take(dynamic->find("recovery_conf"));
  }
  if (standby != nullptr) {
    if (!standby->restore_command.empty()) chosen["restore_command"] = standby->restore_command;
    if (!standby->archive_cleanup_command.empty())
      chosen["archive_cleanup_command"] = standby->archive_cleanup_command;
    // The delay in `standby_cluster` applies only to the standby leader, as in Patroni.
    if (role == "standby_leader" && !standby->recovery_min_apply_delay.empty())
      chosen["recovery_min_apply_delay"] = standby->recovery_min_apply_delay;
  }
  for (const auto& [name, value] : chosen) {
    if (name.starts_with("recovery_target") && name != "recovery_target_timeline" &&
        !layers.target.contains(name))
      settings.warnings.push_back(
          fmt::format("postgresql.recovery_conf.{} is not used: {}", name, target_advice));
    if (!is_recovery_parameter(name) || name.starts_with("recovery_target") ||
        name.starts_with("primary_"))
      continue;
    settings.recovery.emplace_back(name, value);
  }
}

// The list of methods can be in the store and the section of a method in the local file, or the
// reverse. So merge both sections before reading the methods.
json::Value merged_section(const PgOptions& local, const json::Value* dynamic) {
  auto both = dynamic != nullptr ? *dynamic : json::Value::object();
  if (const auto* ours = local.local_document.as_object())
    for (const auto& [key, value] : *ours) both.set(key, value);
  return both;
}

std::string quoted(std::string_view text) {
  std::string out = "'";
  for (const char c : text) {
    // A line break would end the value and begin another setting. PostgreSQL reads \n and \r in
    // quotes as line breaks.
    if (c == '\n')
      out += "\\n";
    else if (c == '\r')
      out += "\\r";
    else if (c == '\'' || c == '\\')
      out.append(2, c);
    else
      out += c;
  }
  return out + "'";
}

}  // namespace

const std::string* Settings::fixed_value(std::string_view name) const noexcept {
  for (const auto& [key, value] : fixed)
    if (key == name) return &value;
  return nullptr;
}

const std::string* Settings::parameter(std::string_view name) const noexcept {
  for (const auto& [key, value] : parameters)
    if (key == name) return &value;
  return nullptr;
}

std::vector<DirectoryMethod> standby_methods(const PgOptions& local, const DynamicConfig& dynamic) {
  const auto* names = dynamic.document.find_path("standby_cluster.create_replica_methods");
  if (names == nullptr) return {};
  auto section = merged_section(local, dynamic.document.find("postgresql"));
  section.set("create_replica_methods", *names);
  return parse_replica_methods(section);
}

PgOptions with_dynamic(PgOptions local, const DynamicConfig& dynamic) {
  const auto* section = dynamic.document.find("postgresql");
  if (section == nullptr) return local;
  // If the local file has a key, the store's value of this key is ignored completely.
  const auto given = [&](std::string_view key) {
    const auto* value = local.local_document.find(key) == nullptr ? section->find(key) : nullptr;
    return value != nullptr && !value->is_null() ? value : nullptr;
  };
  if (local.callbacks.empty())
    if (const auto* value = given("callbacks")) local.callbacks = parse_callbacks(*value);
  if (local.basebackup.empty())
    if (const auto* value = given("basebackup")) local.basebackup = parse_command_options(*value);
  if (local.rewind_options.empty())
    if (const auto* value = given("rewind")) local.rewind_options = parse_command_options(*value);
  if (auto methods = parse_replica_methods(merged_section(local, section)); !methods.empty())
    local.replica_methods = std::move(methods);
  if (const auto* names = given("bin_name"); names != nullptr && names->is_object())
    for (const auto& [name, file] : *names->as_object())
      if (file.is_string()) local.bin_name[name] = *file.as_string();
  for (auto [key, text] : {std::pair("custom_conf", &local.custom_conf),
                           std::pair("bin_dir", &local.bin_dir),
                           std::pair("config_base_name", &local.config_base_name),
                           std::pair("krbsrvname", &local.krbsrvname),
                           std::pair("database", &local.database)})
    if (const auto* value = given(key); value != nullptr && value->is_string())
      *text = *value->as_string();
  for (auto [key, boolean] : {std::pair("use_unix_socket", &local.use_unix_socket),
                              std::pair("use_unix_socket_repl", &local.use_unix_socket_repl)})
    if (const auto* value = given(key)) *boolean = parse_switch(*value).value_or(*boolean);
  if (const auto* value = given("channel_binding"))
    local.local_document.set("channel_binding", *value);
  if (local.pre_promote.empty()) local.pre_promote = section->get_string("pre_promote");
  if (local.before_stop.empty()) local.before_stop = section->get_string("before_stop");
  if (const auto* value = given("pg_ctl_timeout"))
    if (const auto limit = parse_duration(*value); limit && *limit >= std::chrono::seconds(1))
      local.pg_ctl_timeout = *limit;
  return local;
}

Settings effective_settings(const PgOptions& options,
                            const DynamicConfig& dynamic,
                            int major,
                            std::string_view role) {
  Settings out;
  const auto* section = dynamic.document.find("postgresql");
  // Parameters for the current role are added to the common ones, and override them. But a list for
  // the role (pg_hba, pg_ident) replaces the common list.
  const auto of_role = [&](std::string_view key) { return fmt::format("{}_{}", key, role); };
  Layers layers;
  out.target = layers.target = own_target(options);
  const auto in_role = of_role("parameters");
  const auto in_store = [&](std::string_view key) {
    return section != nullptr ? section->find(key) : nullptr;
  };
  for (const auto& layer : {Layer{"parameters", in_store("parameters")},
                            Layer{"parameters", &options.parameters, true},
                            Layer{in_role, in_store(in_role)},
                            Layer{in_role, options.local_document.find(in_role), true}})
    add_layer(layers, layer, out.warnings);
  // A promoted server accepts commits before it has loaded the primary's parameters. So a standby
  // already has the primary's synchronous_commit, which has no effect during recovery.
  if (role != "primary") {
    const auto primary = effective_settings(options, dynamic, major, "primary");
    layers.plain.erase("synchronous_commit");
    if (const auto* value = primary.parameter("synchronous_commit"))
      layers.plain["synchronous_commit"] = *value;
  }
  // A replica that has lost its upstream tries to connect again at this interval. PostgreSQL's
  // default is 5 s.
  layers.plain.emplace("wal_retrieve_retry_interval", "500ms");
  const auto* standby = dynamic.standby_cluster ? &*dynamic.standby_cluster : nullptr;
  set_recovery(out, options, section, layers, standby, role);
  set_feedback(out, layers.plain, options, dynamic);
  limit_awaited_slots(out, layers.plain, options, dynamic, major);
  // On a replica the copies of logical slots are inactive. A timeout for inactive slots would
  // invalidate them.
  const bool copies_age = major >= 18 && !dynamic.logical_slots.empty();
  if (copies_age && role != "primary") layers.plain["idle_replication_slot_timeout"] = "0";
  set_parameters(out, options, layers, major);
  const auto lines = [&](const std::string& key, const std::vector<std::string>& local) {
    auto found = lines_of(options.local_document.find(of_role(key)));
    if (found.empty()) found = lines_of(in_store(of_role(key)));
    if (found.empty()) found = local;
    return found.empty() ? lines_of(in_store(key)) : found;
  };
  out.pg_hba = lines("pg_hba", options.pg_hba);
  out.pg_ident = lines("pg_ident", options.pg_ident);
  for (const char* key : {"parameters", "pg_hba", "pg_ident"})
    for (const char* name : {"primary", "replica", "standby_leader"}) {
      const auto full = fmt::format("{}_{}", key, name);
      out.depends_on_role =
          out.depends_on_role || options.local_document.find(full) != nullptr || in_store(full);
    }
  // Leave out warnings about parameters, because those were added above.
  for (const auto& adjusted : adjusted_settings(dynamic.document))
    if (!adjusted.path.starts_with("postgresql.parameters"))
      out.warnings.push_back(fmt::format("{}: {}", adjusted.path, adjusted.message));
  out.depends_on_role = out.depends_on_role || copies_age ||
                        (standby != nullptr && !standby->recovery_min_apply_delay.empty());
  out.use_slots = dynamic.use_slots;
  out.use_pg_rewind = flag(options, section, "use_pg_rewind", options.use_pg_rewind);
  out.copy_on_rewind_failure = flag(options,
                                    section,
                                    "remove_data_directory_on_rewind_failure",
                                    options.remove_data_directory_on_rewind_failure);
  out.copy_on_diverged_timelines = flag(options,
                                        section,
                                        "remove_data_directory_on_diverged_timelines",
                                        options.remove_data_directory_on_diverged_timelines);
  return out;
}

const std::vector<Assignment>& standby_targets() {
  static const std::vector<Assignment> targets = {{"recovery_target_timeline", "latest"},
                                                  {"recovery_target", ""},
                                                  {"recovery_target_name", ""},
                                                  {"recovery_target_time", ""},
                                                  {"recovery_target_xid", ""},
                                                  {"recovery_target_lsn", ""}};
  return targets;
}

bool describes_target(std::string_view name) {
  return name.starts_with("recovery_target") && is_recovery_parameter(name) &&
         name != "recovery_target_timeline" && name != "recovery_target_action";
}

std::string conf_line(std::string_view name, std::string_view value) {
  return fmt::format("{} = {}\n", name, quoted(std::string_view(original_bytes(value))));
}

std::string included_conf(const PgOptions& options) {
  return options.custom_conf.empty() ? options.config_base_name + ".base.conf"
                                     : options.custom_conf;
}

std::string render_postgresql_conf(const Settings& settings,
                                   std::string_view included_file,
                                   const std::optional<Following>& following,
                                   std::string_view hba_file,
                                   std::string_view ident_file) {
  std::string out(written_by_agent);
  if (!settings.complete) out += fmt::format("include {}\n\n", quoted(included_file));
  const auto line = [&](std::string_view name, std::string_view value) {
    out += conf_line(name, value);
  };
  // These parameters are also on the postmaster's command line, which overrides this file. But an
  // operator who starts the server by hand during a pause uses only the file.
  for (const auto& [name, value] : settings.fixed) line(name, value);
  for (const auto& [name, value] : settings.parameters) line(name, value);
  if (!settings.own_hba_file) line("hba_file", hba_file);
  if (!settings.own_ident_file) line("ident_file", ident_file);
  std::map<std::string, std::string> recovery(settings.recovery.begin(), settings.recovery.end());
  if (!recovery.empty() || following) out += "\n# recovery.conf\n";
  if (!following) {
    // A primary ignores recovery settings. They are for later: if this server loses the leadership,
    // pg_rewind reads restore_command from this file.
    for (const auto& [name, value] : recovery) line(name, value);
    return out;
  }
  for (const auto& [name, value] : standby_targets()) recovery[name] = value;
  recovery["primary_conninfo"] = following->conninfo;
  recovery["primary_slot_name"] = following->slot;
  if (!following->mark.empty()) recovery["application_name"] = following->mark;
  for (const auto& [name, value] : recovery) line(name, value);
  return out;
}

std::string render_lines(const std::vector<std::string>& lines) {
  std::string out(written_by_agent);
  for (const auto& line : lines) out += line + "\n";
  return out;
}

std::string without_recovery_parameters(std::string_view auto_conf,
                                        std::string_view also,
                                        bool keeps_target) {
  std::string out;
  for (const auto line : split_lines(auto_conf)) {
    const auto begin = line.find_first_not_of(" \t");
    const auto name =
        begin == std::string_view::npos
            ? std::string()
            : lower_case(line.substr(begin, line.find_first_of(" \t='", begin) - begin));
    const bool stays = keeps_target && describes_target(name);
    if ((is_recovery_parameter(name) && !stays) || (!also.empty() && name == also)) continue;
    out += line;
    out += '\n';
  }
  return out;
}

void drop_parameter(Settings& settings, std::string_view name) {
  const auto same = [&](const Assignment& entry) { return entry.first == name; };
  std::erase_if(settings.parameters, same);
  std::erase_if(settings.recovery, same);
}

std::vector<std::string> postmaster_arguments(const Settings& settings,
                                              int major,
                                              const ServerPlace& place,
                                              const std::vector<Assignment>& raised) {
  std::vector<std::string> out = {
      "-D", from_root(place.data_dir), "--config-file=" + from_root(place.config_file)};
  // Included files and postgresql.auto.conf might have been copied from another node, with that
  // node's paths. The command line overrides them.
  out.push_back("--data_directory=" + from_root(place.data_dir));
  const auto given = [&](std::string_view name, const std::string& fallback) {
    const auto* own = settings.parameter(name);
    out.push_back(fmt::format("--{}={}", name, from_root(own != nullptr ? *own : fallback)));
  };
  given("hba_file", place.hba_file);
  given("ident_file", place.ident_file);
  // Disable promote_trigger_file. A standby that finds such a file would promote itself, even
  // without the leader lock.
  if (major < 16) out.emplace_back("--promote_trigger_file=");
  // A switchover and an upgrade rely on a clean stop that sends all WAL to the replicas.
  if (major >= 19) out.emplace_back("--wal_sender_shutdown_timeout=-1");
  for (const auto& [name, value] : settings.fixed) {
    std::string used = value;
    for (const auto& [other, higher] : raised)
      if (other == name) used = higher;
    out.push_back(fmt::format("--{}={}", name, used));
  }
  return out;
}

std::string primary_conninfo(const PgOptions& options,
                             const ConnectParams& upstream,
                             const std::string& passfile,
                             int major) {
  const auto& account = options.replication;
  const auto given = [&](std::string_view key, const std::string& fallback) {
    const auto* found = upstream.find(key);
    return found != nullptr && !found->empty() ? *found : fallback;
  };
  std::vector<Assignment> pairs;
  const auto add = [&](std::string key, const std::string& value) {
    if (!value.empty()) pairs.emplace_back(std::move(key), value);
  };
  add("dbname", given("dbname", options.database));
  add("user", account.username);
  add("passfile", passfile);
  add("host", given("host", ""));
  add("port", given("port", "5432"));
  add("sslmode", account.sslmode.empty() ? "prefer" : account.sslmode);
  add("sslcert", account.sslcert);
  add("sslkey", account.sslkey);
  add("sslpassword", account.sslpassword);  // a passfile has no place for it
  add("sslrootcert", account.sslrootcert);
  add("sslcrl", account.sslcrl);
  if (major >= 14) add("sslcrldir", account.sslcrldir);
  add("application_name", given("application_name", options.name.str()));
  add("krbsrvname", options.krbsrvname);
  add("gssencmode", account.gssencmode.empty() ? "prefer" : account.gssencmode);
  add("channel_binding",
      account.channel_binding.empty()
          ? options.local_document.get_string("channel_binding", "prefer")
          : account.channel_binding);
  if (given("host", "").contains(','))
    add("target_session_attrs", given("target_session_attrs", "read-write"));
  if (major >= 17)
    add("sslnegotiation", account.sslnegotiation.empty() ? "postgres" : account.sslnegotiation);
  // PostgreSQL applies wal_receiver_timeout only while it streams, not while it connects or changes
  // to a new timeline.
  for (const auto& [key, value] : keepalive_options) add(key, value);
  return conninfo_text(pairs);
}

std::string with_present_account(const std::string& conninfo,
                                 const PgOptions& options,
                                 const std::string& passfile,
                                 int major) {
  ConnectParams upstream;
  std::vector<Assignment> chosen_host;  // see host_first()
  for (const auto& [key, value] : conninfo_pairs(conninfo)) {
    if (upstream.find(key) == nullptr)
      upstream.set(key, value);
    else if (key == "host" || key == "port")
      chosen_host.emplace_back(key, value);
  }
  const auto* named = upstream.find("passfile");
  if (named == nullptr || *named != passfile) return conninfo;

  auto renewed = primary_conninfo(options, upstream, passfile, major);
  if (!chosen_host.empty()) renewed += " " + conninfo_text(chosen_host);

  // Each change of the text restarts the WAL receiver, so only the account is a reason for one.
  const auto account_in = [](const std::string& text) {
    std::map<std::string, std::string> account;
    for (const auto& [key, value] : conninfo_pairs(text))
      if (key == "user" || key.starts_with("ssl") || key == "krbsrvname" || key == "gssencmode" ||
          key == "channel_binding")
        account[key] = value;
    return account;
  };
  return account_in(renewed) == account_in(conninfo) ? conninfo : renewed;
}

std::string passfile_text(const PgOptions& options) {
  std::string out;
  const auto escaped = [](const std::string& text) {
    return boost::replace_all_copy(boost::replace_all_copy(text, "\\", "\\\\"), ":", "\\:");
  };
  for (const auto* account : {&options.replication, &options.rewind, &options.superuser}) {
    if (account->username.empty() || account->password.empty()) continue;
    out += fmt::format("*:*:*:{}:{}\n", escaped(account->username), escaped(account->password));
  }
  return out;
}

Duration longest_checkpoint(std::string_view timeout, bool spread) {
  // The default value of PostgreSQL's checkpoint_timeout, and the highest allowed one.
  constexpr Duration usual = std::chrono::minutes(5);
  constexpr Duration allowed = std::chrono::hours(24);
  const auto told = parse_duration(json::Value(std::string(timeout)));
  const auto one = told && *told > Duration{} ? *told : spread ? allowed : usual;
  // Each checkpoint takes at most checkpoint_timeout. But if another one has just begun, ours has
  // to wait for its end, so allow twice that time.
  return 2 * one;
}

std::string nearest_allowed(std::string_view messages, std::string_view name) {
  // The message is "1 kB is outside the valid range for parameter "work_mem" (64 .. 2147483647)".
  // Since PostgreSQL 16 the limits have units, too.
  const auto middle = fmt::format(" is outside the valid range for parameter \"{}\" (", name);
  const auto at = messages.find(middle);
  if (at == messages.npos) return {};
  const auto begins = messages.substr(0, at).find_last_of("\n:");
  const auto given = messages.substr(begins == messages.npos ? 0 : begins + 1, at - begins - 1);
  const auto range = messages.substr(at + middle.size());
  const auto dots = range.find(" .. ");
  const auto end = range.find(')');
  if (dots == range.npos || end == range.npos || end < dots) return {};
  const auto low = range.substr(0, dots);
  const auto high = range.substr(dots + 4, end - dots - 4);
  // The value and both limits are in the parameter's own unit, for example 8 kB. So the result
  // needs no unit: PostgreSQL also reads a plain number in the parameter's own unit.
  const auto number = [](std::string_view text) {
    return std::strtod(std::string(text).c_str(), nullptr);
  };
  const auto nearest = number(given) < number(low) ? low : high;
  return std::string(nearest.substr(0, nearest.find(' ')));
}

std::string complaint_about(std::string_view messages, std::string_view name) {
  const auto at = messages.find(fmt::format("parameter \"{}\"", name));
  if (at == messages.npos) return {};
  const auto before = messages.substr(0, at).rfind('\n');
  auto line = messages.substr(before == messages.npos ? 0 : before + 1);
  line = line.substr(0, line.find('\n'));
  const auto level = line.find(":  ");
  if (level != line.npos) line.remove_prefix(level + 3);
  // Leave out the name of the file. The agent writes this file, so the user can't correct the value
  // there.
  return std::string(line.substr(0, line.find(" in file ")));
}

std::vector<std::string> blamed_parameters(std::string_view messages,
                                           const std::vector<Assignment>& known) {
  std::vector<std::string> out;
  for (const auto& [name, value] : known) {
    const auto quoted_name = fmt::format("parameter \"{}\"", name);
    if (messages.contains(quoted_name)) out.push_back(name);
  }
  return out;
}

}  // namespace spilo::pg
