#include "config/sample.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <random>

#include "model/cluster_settings.hpp"
#include "os/distribution.hpp"
#include "store_settings.hpp"

namespace spilo::config {
namespace {

std::string sample_account(std::string_view user) {
  return fmt::format("{{username: {}, password: '{}'}}", user, random_password());
}

class Sample {
 public:
  Sample(const std::string& host, const std::string& bin_dir)
      : values_{
            {"scope", "demo"},
            {"name", host},
            {"restapi.listen", "0.0.0.0:8008"},
            {"restapi.connect_address", host + ":8008"},
            {"restapi.authentication", sample_account("spilo")},
            {"postgresql.listen", "0.0.0.0:5432"},
            {"postgresql.connect_address", host + ":5432"},
            {"postgresql.data_dir", usual_data_directory("demo")},
            {"postgresql.bin_dir", bin_dir},
            {"postgresql.authentication",
             "\n    superuser: " + sample_account("postgres") +
                 "\n    replication: " + sample_account("replicator")},
            {"postgresql.pg_hba",
             "\n  - local all all scram-sha-256"
             "\n  # samenet: this machine's subnets. Add lines for nodes and clients in other ones."
             "\n  - host all all samenet scram-sha-256"
             "\n  - host replication replicator samenet scram-sha-256"},
            {"bootstrap.dcs.postgresql", "{parameters: {max_connections: 100}}"},
            {"bootstrap.initdb", "[{encoding: UTF8}, data-checksums]"},
        } {}

  std::string text() {
    comment("", "A line such as \"#guard: true\" shows a default. Remove the # to set the key.");
    comment("",
            "The passwords are random. All nodes need the same ones, so copy this file to the "
            "other nodes.");
    out_ += "\n";
    section("");
    stores();
    for (const Key& key : keys_of(""))
      if (key.name == "backup") {
        out_ += "\n# needs the service spilo-backup\n#backup: {repository: /mnt/backups}\n";
      } else if (key.use == Use::unlisted && !keys_of(key.name).empty()) {
        out_ += fmt::format("\n{}:\n", key.name);
        section(key.name);
      }
    return std::move(out_);
  }

 private:
  void section(std::string_view name) {
    const std::string indent = name.empty() ? "" : "  ";
    const auto prefix = name.empty() ? std::string() : fmt::format("{}.", name);
    for (const Key& key : keys_of(name)) {
      const auto path = prefix + std::string(key.name);
      if (path == "bootstrap.dcs")
        cluster(key, path);
      else if (key.use == Use::used)
        setting(indent, path, key.initial, key.about);
    }
  }

  // Writes the section bootstrap.dcs, whose settings are in a table of their own
  // (cluster_settings).
  void cluster(const Key& key, const std::string& path) {
    comment("  ", key.about);
    out_ += fmt::format("  {}:\n", key.name);
    for (const auto& one : cluster_settings)
      if (one.listed) setting("    ", fmt::format("{}.{}", path, one.name), one.initial, one.about);
  }

  void stores() {
    out_ += "\n# the store: one of these sections\n";
    for (const auto& store : store_settings())
      out_ += fmt::format("{}{}: {}{}\n",
                          store.sections.front() == usual_store()->sections.front() ? "" : "#",
                          store.sections.front(),
                          store.example,
                          store.remark.empty() ? "" : fmt::format("  # {}", store.remark));
  }

  // Writes one setting with its value in this sample. Without such a value, the setting's default
  // is written as a comment. A setting without a default is left out.
  void setting(const std::string& indent,
               const std::string& path,
               std::string_view initial,
               std::string_view about) {
    const auto name = path.substr(path.rfind('.') + 1);
    const auto value = values_.find(path);
    const auto usual = default_value(initial);
    if (value == values_.end() && usual.empty()) return;
    comment(indent, about);
    if (value == values_.end())
      out_ += fmt::format("{}#{}: {}\n", indent, name, usual);
    else
      out_ += fmt::format(
          "{}{}:{}{}\n", indent, name, value->second.starts_with('\n') ? "" : " ", value->second);
  }

  void comment(const std::string& indent, std::string_view about) {
    constexpr std::size_t width = 96;
    std::string text(about);
    std::erase(text, '`');
    while (!text.empty()) {
      const auto end =
          text.size() <= width ? text.size() : std::min(text.rfind(' ', width), text.size());
      out_ += fmt::format("{}# {}\n", indent, text.substr(0, end));
      text.erase(0, end + 1);
    }
  }

  const std::map<std::string, std::string> values_;
  std::string out_;
};

}  // namespace

std::vector<std::string> store_sections(const json::Value& document) {
  std::vector<std::string> out;
  for (const auto& store : store_settings())
    out.insert(out.end(), store.sections.begin(), store.sections.end());

  auto plugin = Section(document, "").text("store_plugin");
  if (!plugin.empty() && store_named(plugin) == nullptr) out.push_back(std::move(plugin));
  return out;
}

std::string random_password() {
  std::random_device source("/dev/urandom");
  return fmt::format("{:08x}{:08x}{:08x}{:08x}", source(), source(), source(), source());
}

std::string sample_config(const std::string& host, const std::string& bin_dir) {
  return Sample(host, bin_dir).text();
}

}  // namespace spilo::config
