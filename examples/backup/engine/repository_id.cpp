#include "backup/engine/repository_id.hpp"

#include <fmt/format.h>

#include <chrono>
#include <functional>
#include <random>

#include "backup/engine/tools.hpp"
#include "common/postgres/data_directory.hpp"
#include "common/system/files.hpp"
#include "config/yaml.hpp"
#include "os/replace_file.hpp"

namespace backup {
namespace {

using namespace common;
using namespace std::chrono_literals;

constexpr const char* id_file = "repository-id";     // in the repository; never encrypted
constexpr const char* id_key = "backup_repository";  // in the cluster's configuration
// pgBackRest has no command that writes a file of our choice into a bucket. So there the identifier is
// in the name of an empty stanza, unless an earlier release has written the file.
constexpr std::string_view id_stanza = "id-";

std::string setting_in(const std::string& settings, std::string_view name) {
  const auto line = settings.find(fmt::format("\n{}=", name));
  if (line == settings.npos) return {};
  const auto value = line + name.size() + 2;
  return settings.substr(value, settings.find('\n', value) - value);
}

// Returns an empty text for a bucket.
std::string directory_in(const std::string& settings) {
  return setting_in(settings, "repo1-type").empty() ? setting_in(settings, "repo1-path") : "";
}

std::string foreign_repository_advice() {
  return fmt::format(
      "Check its mount and its settings. To change the repository on purpose, configure the new "
      "one on all nodes, and run `{}`",
      forget_repository_command());
}

}  // namespace

spilo::Result<std::string> read_repository_id(const std::string& config) {
  constexpr int missing_status = 1;
  const auto read =
      run(pgbackrest(config, {"--raw", "--ignore-missing", "repo-get", id_file}), 2min);
  if (read.ok()) return read.last_line();
  if (read.status != missing_status) return spilo::Error(spilo::errc::command_failed, read.words());
  if (!directory_in(read_text(config)).empty()) return std::string();

  const auto filter = fmt::format("--filter=^{}", id_stanza);
  const auto listed = run(pgbackrest(config, {filter, "--sort=desc", "repo-ls", "archive"}), 2min);
  if (!listed.ok()) return spilo::Error(spilo::errc::command_failed, listed.words());
  const auto name = listed.last_line();
  return name.starts_with(id_stanza) ? name.substr(id_stanza.size()) : std::string();
}

std::string repository_id_in(const spilo::json::Value& configuration) {
  const auto* id = configuration.find(id_key);
  return id == nullptr || id->is_null() ? std::string() : id->scalar_text();
}

std::string saved_repository_id(const std::string& data_dir) {
  return repository_id_in(saved_cluster_settings(data_dir));
}

spilo::Result<std::string> stored_repository_id(const Server& server) {
  const auto shown = run(spiloctl(server.node_file, {"show-config"}), 20s);
  const auto parsed = spilo::config::parse_yaml(shown.output);
  if (shown.ok() && parsed) return repository_id_in(parsed->value);
  return spilo::Error(spilo::errc::unavailable, "`spiloctl show-config` fails: " + shown.words());
}

spilo::Result<std::string> create_repository_id(const Server& server) {
  const auto config = own_conf(server.run_dir);
  std::random_device chance("/dev/urandom");
  auto id = fmt::format("{:08x}-{:08x}-{:08x}", chance(), chance(), chance());
  if (const auto directory = directory_in(read_text(config)); !directory.empty()) {
    const auto file = fmt::format("{}/{}", directory, id_file);
    const auto failure = spilo::replace_file(file, id + "\n", {.mode = 0640});
    if (!failure) return id;
    return spilo::Error(spilo::errc::command_failed, file + ": " + failure.message());
  }

  const auto written = run({"pgbackrest",
                            "--config=" + config,
                            fmt::format("--stanza={}{}", id_stanza, id),
                            "--pg1-path=" + server.data_dir,
                            "--no-online",
                            "stanza-create"},
                           2min);
  if (written.ok()) return id;
  return spilo::Error(spilo::errc::command_failed, written.words());
}

spilo::Result<void> store_repository_id(const Server& server, const std::string& id) {
  const auto setting = fmt::format("{}={}", id_key, id);
  const auto edited =
      run({"spiloctl", "-c", server.node_file, "edit-config", "--force", "-q", "-s", setting}, 30s);
  if (edited.ok()) return {};
  return spilo::Error(spilo::errc::unavailable, "`spiloctl edit-config` fails: " + edited.words());
}

std::string forget_repository_command() {
  return fmt::format("spiloctl edit-config --force -s {}=null", id_key);
}

std::string foreign_repository_problem(const Backups& plan) {
  return fmt::format(
      "{} on {} is not the repository of this cluster, so this node makes no backups, and keeps "
      "its WAL while it leads. {}",
      plan.own.address,
      plan.server.name,
      foreign_repository_advice());
}

std::string archiving_obstacle(const std::string& config, const std::string& data_dir) {
  const auto expected = saved_repository_id(data_dir);
  if (expected.empty()) return {};

  // A mount can change at any time, but a bucket changes only with the configuration. So a bucket
  // is asked once, and not for each WAL file.
  const auto settings = read_text(config);
  const bool is_bucket = !setting_in(settings, "repo1-type").empty();
  const auto note_file = config + ".checked";
  const auto note = fmt::format("{} {:x}", expected, std::hash<std::string>()(settings));
  if (is_bucket ? read_text(note_file) == note
                : first_line(setting_in(settings, "repo1-path") + "/" + id_file) == expected)
    return {};

  const auto found = read_repository_id(config);
  if (!found) return "the repository can't be read: " + found.error().detail();
  if (*found != expected)
    return "this node's repository is not the repository of this cluster, so the node keeps its "
           "WAL. " +
           foreign_repository_advice();
  if (is_bucket) write_private(note_file, note);
  return {};
}

}  // namespace backup
