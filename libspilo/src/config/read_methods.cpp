// Reads the user's own methods to create a data directory: for a replica in place of pg_basebackup,
// for a new cluster in place of initdb.
#include <fmt/format.h>

#include "model/recovery_parameters.hpp"
#include "readers.hpp"

namespace spilo::config {

std::vector<DirectoryMethod> read_replica_methods(const json::Value& document, Reporter& report) {
  const Section section(document, "postgresql");
  if (!section.present()) return {};
  const std::string_view named_by = section.find("create_replica_methods") != nullptr
                                        ? "create_replica_methods"
                                        : "create_replica_method";
  auto methods = parse_replica_methods(*section.self());
  for (const auto& method : methods)
    if (method.name != "basebackup" && section.find(method.name) == nullptr)
      report.warning(
          section.path_of(method.name),
          fmt::format("is not set in this file, although {} names this method. If the cluster's "
                      "configuration does not set it either, the program {} runs without options",
                      section.path_of(named_by),
                      method.name));
  return methods;
}

DirectoryMethod read_bootstrap_method(const json::Value& document, Reporter& report) {
  const Section section(document, "bootstrap");
  const auto name = section.text("method", "initdb");
  if (name == "initdb" || !section.present()) return {};
  auto method = parse_directory_method(*section.self(), name);
  // Only warn: the agent of an existing cluster does not use this method, and must still start.
  for (const auto& mistake : recovery_mistakes(method))
    report.warning(mistake.path, mistake.message);
  if (!method.command.empty()) return method;
  report.warning(section.path_of(fmt::format("{}.command", name)),
                 fmt::format("is not set, but {} names this method: a new cluster is made by "
                             "initdb, and is empty",
                             section.path_of("method")));
  return {};
}

}  // namespace spilo::config
