// Converts the checked document to typed values, with one function for each section. The schema has
// already reported values of a wrong type, so these functions ignore them. They report only
// settings that do not fit together.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "config/node_options.hpp"
#include "model/written_values.hpp"
#include "reporter.hpp"

namespace spilo::config {

// Gives access to the settings of one section. If the document lacks the section, all settings
// count as not set.
class Section {
 public:
  Section(const json::Value& document, std::string path);

  const std::string& path() const noexcept { return path_; }
  std::string path_of(std::string_view key) const;
  bool present() const noexcept { return value_ != nullptr; }
  const json::Value* self() const noexcept { return value_; }  // an object, or null
  const json::Value* find(std::string_view key) const noexcept;
  std::string text(std::string_view key, std::string_view otherwise = {}) const;  // numbers too
  bool flag(std::string_view key, bool otherwise) const noexcept;
  std::int64_t integer(std::string_view key, std::int64_t otherwise) const noexcept;
  std::vector<std::string> texts(std::string_view key) const;  // a list, or one text with commas
  json::Value object(std::string_view key) const;              // or null
  std::vector<std::pair<std::string, std::string>> pairs(
      std::string_view key) const;  // the members of an object

 private:
  const json::Value* value_ = nullptr;
  std::string path_;
};

// Resolves a relative path against the current directory. "" stays "".
std::string absolute_path(const std::string& path);
// Reports an error if this process can't read `file`. An empty `file` is ignored.
void check_readable(const std::string& path, const std::string& file, Reporter& report);

// Reads only the settings scope and namespace.
StoreOptions read_cluster_name(const json::Value& document, bool scope_required, Reporter& report);
StoreOptions read_store(const json::Value& document,
                        bool scope_required,
                        Reporter& report,
                        const std::vector<std::string>& own_stores = {});
RestOptions read_rest(const json::Value& document, Reporter& report);
pg::PgOptions read_postgresql(const json::Value& document, Reporter& report);
ha::Identity read_identity(const json::Value& document,
                           const pg::PgOptions& postgresql,
                           const RestOptions& rest,
                           Reporter& report);
std::vector<DirectoryMethod> read_replica_methods(const json::Value& document, Reporter& report);
DirectoryMethod read_bootstrap_method(const json::Value& document, Reporter& report);
WatchdogOptions read_watchdog(const json::Value& document, Reporter& report);
LogOptions read_log(const json::Value& document, Reporter& report);
CtlOptions read_ctl(const json::Value& document);

// Reads a number. If it is outside its bounds in the table of settings, this warns and returns the
// nearest allowed number.
std::int64_t read_bounded(const Section& section,
                          std::string_view key,
                          std::int64_t otherwise,
                          Reporter& report);
// Reads the address "host:port" in the setting `key`. `otherwise` is the port if the text has none;
// 0: the port is required.
std::optional<Address> read_address(const Section& section,
                                    std::string_view key,
                                    int otherwise,
                                    Reporter& report);

}  // namespace spilo::config
