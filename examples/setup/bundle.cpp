#include "setup/bundle.hpp"

#include <cstdlib>

#include "setup/etcd_files.hpp"
#include "setup/node_file.hpp"
#include "setup/secrets.hpp"

namespace setup {
namespace {

constexpr const char* manifest_path = "/bundle.yml";
// For former CAs and for an application's machine. Earlier releases can install the other bundles.
constexpr int bundle_format = 2;

File read_listed_file(const std::string& directory, const Value& entry) {
  const auto path = text_at(entry, "path");
  if (!path.starts_with("/etc/") || path.contains(".."))
    fail("{}{} lists '{}', which is not below /etc", directory, manifest_path, path);

  auto content = read_if_present(directory + path);
  if (!content || sha256_text(*content) != text_at(entry, "sha256"))
    fail(
        "{}{} is missing or changed. Copy the whole bundle again, without a conversion of line "
        "ends. Your own settings go into settings.yml",
        directory,
        path);

  const auto mode = std::strtoul(text_at(entry, "mode").c_str(), nullptr, 8);
  return {path, std::move(*content), text_at(entry, "owner"), static_cast<mode_t>(mode)};
}

}  // namespace

Files bundle_files(const Bundle& bundle) {
  Files out;
  Value entries;
  for (const auto& file : bundle.files) {
    out.push_back({file.path, file.content});
    entries.push(Value()
                     .set("path", file.path)
                     .set("owner", file.owner)
                     .set("mode", fmt::format("{:04o}", file.mode))
                     .set("sha256", sha256_text(file.content)));
  }

  const bool is_new = !bundle.former_authorities.empty() || bundle.machine.is_application();
  auto manifest = Value()
                      .set("format", is_new ? bundle_format : 1)
                      .set("cluster", bundle.cluster)
                      .set("authority", bundle.authority)
                      .set("revision", bundle.revision)
                      .set("name", bundle.machine.name)
                      .set("address", bundle.machine.address)
                      .set("postgres", bundle.machine.postgres)
                      .set("etcd", bundle.machine.etcd)
                      .set("joins", bundle.machine.joins)
                      .set("nodes", list_of(bundle.nodes))
                      .set("members", list_of(bundle.members))
                      .set("retired", list_of(bundle.retired))
                      .set("connection", bundle.connection)
                      .set("units", list_of(bundle.units))
                      .set("files", entries);
  if (!bundle.former_authorities.empty())
    manifest.set("former_authorities", list_of(bundle.former_authorities))
        .set("keeps_certificate", bundle.keeps_certificate)
        .set("rebuilt", bundle.rebuilt);
  out.push_back(
      {manifest_path,
       yaml_text("Install this directory with `sudo spilo-setup install DIRECTORY`.", manifest)});
  return out;
}

Bundle read_bundle(const std::string& directory) {
  const auto path = directory + manifest_path;
  const auto text = read_if_present(path);
  if (!text)
    fail("{} does not exist. Name a copy of this machine's bundle, such as demo/bundles/n1", path);

  const auto manifest = parse_mapping(*text, path);
  if (manifest.get_int("format") > bundle_format)
    fail("{} is from a newer spilo-setup. Upgrade the package spilo on this machine", path);
  const auto* entries = manifest.find("files");
  if (entries == nullptr || !entries->is_array())
    fail("{} is incomplete. Copy the whole bundle again", path);

  Bundle out{.cluster = text_at(manifest, "cluster"),
             .authority = text_at(manifest, "authority"),
             .revision = manifest.get_int("revision").value_or(0),
             .machine = {text_at(manifest, "name"),
                         text_at(manifest, "address"),
                         manifest.get_bool("postgres"),
                         manifest.get_bool("etcd"),
                         manifest.get_bool("joins")},
             .nodes = words_at(manifest, "nodes"),
             .members = words_at(manifest, "members"),
             .retired = words_at(manifest, "retired"),
             .connection = text_at(manifest, "connection"),
             .units = words_at(manifest, "units"),
             .former_authorities = words_at(manifest, "former_authorities"),
             .keeps_certificate = manifest.get_bool("keeps_certificate"),
             .rebuilt = manifest.get_bool("rebuilt")};
  for (const auto& entry : *entries->as_array())
    out.files.push_back(read_listed_file(directory, entry));
  return out;
}

Credentials credentials_in(const std::string& directory, const Machine& machine) {
  if (machine.etcd) return {directory + etcd_ca, directory + etcd_certificate};
  return {directory + node_ca, directory + node_certificate};
}

std::string agent_unit(const Machine& machine) {
  return fmt::format("spilod@{}.service", machine.name);
}

std::string router_unit(const Machine& machine) {
  return fmt::format("spilo-router@{}.service", machine.name);
}

std::string backup_unit(const Machine& machine) {
  return fmt::format("spilo-backup@{}.service", machine.name);
}

}  // namespace setup
