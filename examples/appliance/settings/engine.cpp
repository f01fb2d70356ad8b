#include <fmt/format.h>

#include <utility>

#include "appliance/settings/steps.hpp"
#include "appliance/settings/variables.hpp"
#include "common/postgres/sizing.hpp"

namespace appliance {

using namespace common;
using namespace spilo;

namespace {

const std::string by_memory = "memory of the container";
const std::string by_processors = "processors of the container";

// Marks the clusters that were created with these defaults.
constexpr const char* defaults_key = "x-image-defaults";

// Timing and replication have the library's defaults.
const std::pair<const char*, json::Value> cluster_defaults[] = {
    {defaults_key, 2},
    {"postgresql.parameters.password_encryption", "scram-sha-256"},
    {"postgresql.parameters.wal_compression", "on"},
    // Enough for 15 nodes: a replica needs two of each while it copies the leader.
    {"postgresql.parameters.max_wal_senders", 32},
    {"postgresql.parameters.max_replication_slots", 32},
    {"postgresql.parameters.tcp_keepalives_idle", 900},
    {"postgresql.parameters.tcp_keepalives_interval", 100},
    {"postgresql.parameters.autovacuum_max_workers", 5},
    {"postgresql.parameters.autovacuum_vacuum_scale_factor", 0.05},
    {"postgresql.parameters.autovacuum_analyze_scale_factor", 0.02},
    {"postgresql.parameters.log_checkpoints", "on"},
    {"postgresql.parameters.log_autovacuum_min_duration", 0},
};

}  // namespace

std::string cluster_defaults_as_markdown() {
  std::string out = "| setting | value |\n|---|---|\n";
  for (const auto& [key, setting] : cluster_defaults)
    out += fmt::format(
        "| `{}` | {} |\n", key, setting.is_string() ? *setting.as_string() : json::dump(setting));
  return out;
}

void set_engine_defaults(Draft& draft) {
  const auto root = draft.path("PGROOT");
  draft.out.run_dir = draft.path("RW_DIR");
  draft.set("postgresql.data_dir", draft.path("PGDATA", root + "/data"), draft.source("PGDATA"));
  draft.set("postgresql.pgpass", draft.out.run_dir + "/pgpass", draft.source("RW_DIR"));
  draft.set(
      "postgresql.parameters.unix_socket_directories", draft.out.run_dir, draft.source("RW_DIR"));
  draft.set("postgresql.use_unix_socket", true, by_default);
  draft.set("postgresql.use_unix_socket_repl", true, by_default);
  if (const auto* script = draft.given("CALLBACK_SCRIPT"))
    for (const char* event : {"on_start", "on_stop", "on_role_change"})
      draft.set(fmt::format("postgresql.callbacks.{}", event), *script, "CALLBACK_SCRIPT");

  for (const auto& [key, setting] : cluster_defaults)
    draft.set(fmt::format("bootstrap.dcs.{}", key), setting, by_default);
}

bool has_present_defaults(const Draft& draft) {
  const auto& settings = draft.facts.cluster_settings;
  return settings.is_null() ? draft.facts.data_major == 0 : settings.find(defaults_key) != nullptr;
}

// Earlier images have written these values into each new cluster. With each of them, PostgreSQL logs
// successful statements with their values and passwords.
void keep_values_out_of_log(Draft& draft) {
  const auto* stored = draft.facts.cluster_settings.find_path("postgresql.parameters");
  if (stored == nullptr || has_present_defaults(draft)) return;

  const struct {
    const char* name;
    const char* former;
    const char* off;
  } parameters[] = {{"log_min_duration_statement", "500", "-1"},
                    {"log_temp_files", "0", "-1"},
                    {"log_lock_waits", "on", "off"}};
  for (const auto& [name, former, off] : parameters)
    if (const auto* value = stored->find(name); value != nullptr && value->scalar_text() == former)
      draft.derive("postgresql", name, off, "replaces the default of an earlier image");
}

void choose_engine(Draft& draft) {
  const auto& engines = draft.facts.engines;
  const auto offered = [&] {
    std::string out;
    for (const auto& [major, directory] : engines)
      out += fmt::format("{}{}", out.empty() ? "" : ", ", major);
    return out.empty() ? std::string("none") : out;
  };
  const auto wanted = number_of(draft.value("PGVERSION"));
  if (draft.given("PGVERSION") != nullptr && !wanted)
    return draft.error(
        "PGVERSION",
        fmt::format("must be a major version such as 15, but is \"{}\"", draft.value("PGVERSION")));
  if (draft.facts.data_major != 0 && engines.contains(draft.facts.data_major)) {
    if (wanted && *wanted != draft.facts.data_major)
      draft.warning(
          "PGVERSION",
          fmt::format("is {}, but the data directory belongs to PostgreSQL {}, which is used",
                      *wanted,
                      draft.facts.data_major));
    return draft.set(
        "postgresql.bin_dir", engines.at(draft.facts.data_major), "version of the data");
  }
  if (draft.find("postgresql.bin_dir") != nullptr) return;
  if (draft.facts.data_major != 0)
    return draft.error(draft.source_of("postgresql.data_dir", "PGDATA"),
                       fmt::format("holds data of PostgreSQL {}, but this image has {}",
                                   draft.facts.data_major,
                                   offered()));
  if (wanted && !engines.contains(static_cast<int>(*wanted)))
    return draft.error("PGVERSION",
                       fmt::format("is {}, but this image has {}", *wanted, offered()));
  if (engines.empty())
    return draft.error("PGVERSION",
                       "can't be chosen: PostgreSQL is not installed below /usr/lib/postgresql");
  if (wanted)
    draft.set("postgresql.bin_dir", engines.at(static_cast<int>(*wanted)), "PGVERSION");
  else
    draft.set("postgresql.bin_dir", engines.rbegin()->second, "newest version in the image");
}

std::map<int, std::string> usable_engines(const Draft& draft) {
  const auto chosen = draft.text("postgresql.bin_dir");
  for (const auto& [major, programs] : draft.facts.engines)
    if (programs == chosen) return draft.facts.engines;
  return {};
}

// A node without data does not know the version of the server that it copies. pg_basebackup copies
// older servers, too, but no newer ones.
void choose_copy_program(Draft& draft) {
  const auto engines = usable_engines(draft);
  const char* key = "postgresql.bin_name.pg_basebackup";
  if (engines.size() > 1 && draft.find(key) == nullptr)
    draft.set(key, engines.rbegin()->second + "/pg_basebackup", "newest version in the image");
}

void set_memory(Draft& draft) {
  const auto derive = [&](const std::vector<SizedParameter>& parameters, const std::string& from) {
    for (const auto& [section, name, value] : parameters) draft.derive(section, name, value, from);
  };
  const bool kubernetes = draft.given("KUBERNETES_SERVICE_HOST") != nullptr;
  derive(parameters_for_memory(draft.facts.memory_mib, kubernetes ? 5 : 4), by_memory);
  derive(parameters_for_processors(draft.facts.processors), by_processors);
  // A Pod sees the huge pages of its machine, but gets a bus error if it uses them without a request.
  draft.derive("bootstrap.dcs.postgresql", "huge_pages", kubernetes ? "off" : "try", by_default);
}

// Reports a /dev/shm that is too small. Docker and Kubernetes give a container only 64 MB of shared
// memory. PostgreSQL's own message would only be "No space left on device".
void check_shared_memory(Draft& draft) {
  const auto size = draft.facts.shared_memory_mib;
  const auto* kind = draft.parameter("dynamic_shared_memory_type");
  if (size == 0 || size >= 128 || (kind != nullptr && kind->scalar_text() != "posix")) return;
  const auto sentence = fmt::format(
      "has {} MB, which is too little for {}; give it 256 MB (docker run --shm-size=256m)",
      size,
      size < 16 ? "PostgreSQL" : "large parallel queries");
  if (size < 16)
    draft.error("/dev/shm", sentence);
  else
    draft.warning("/dev/shm", sentence);
}

// Switches archive_mode off if there is no archive_command. Clusters of the Spilo image have
// archive_mode on, and without a command PostgreSQL would keep all WAL until the volume is full.
void set_archiving(Draft& draft) {
  if (draft.parameter("archive_command") != nullptr ||
      draft.parameter("archive_library") != nullptr)
    return;
  if (switched_on(draft.parameter("archive_mode")))
    draft.warning("SPILO_CONFIGURATION", "archive_mode has no effect without archive_command");
  draft.set("postgresql.parameters.archive_mode", "off", "no archive_command");
}

// complete_initdb() and set_clone() pass the directory on, too.
void set_wal_directory(Draft& draft) {
  if (draft.given("PGWAL") == nullptr) return;
  const auto& wal_dir = draft.out.wal_dir = draft.path("PGWAL");
  const auto data_dir = draft.text("postgresql.data_dir");
  if ((wal_dir + "/").starts_with(data_dir + "/") || data_dir.starts_with(wal_dir + "/"))
    return draft.error("PGWAL", "must be outside of the data directory, and not above it");

  // The user's options for pg_basebackup can be a list, or keys with values.
  const auto* own = draft.find("postgresql.basebackup");
  if (own == nullptr || own->is_object()) {
    draft.set("postgresql.basebackup.waldir", wal_dir, "PGWAL");
  } else if (own->is_array()) {
    auto options = *own;
    options.push(json::Value::object().set("waldir", wal_dir));
    draft.set("postgresql.basebackup", std::move(options), "PGWAL");
  }

  if (!draft.out.backups.own.address.empty())
    draft.set("postgresql.backup.waldir", wal_dir, "PGWAL");
  if (!draft.out.backups.source.address.empty())
    draft.set("bootstrap.clone.waldir", wal_dir, "PGWAL");
}

}  // namespace appliance
