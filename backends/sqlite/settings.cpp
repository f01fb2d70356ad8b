// The section `sqlite` of a configuration.
#include <fmt/format.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <filesystem>

#include "config/store_settings.hpp"
#include "runtime/file_system.hpp"

namespace spilo::config::sqlite {
namespace {

constexpr std::string_view sections[] = {"sqlite"};
constexpr Key keys[] = {{"path", Kind::text, "required", "the file that all nodes share"}};

void read(const json::Value&, const Section& section, StoreOptions& options, Reporter& report) {
  const auto path = section.text("path");
  if (path.empty())
    report.error("sqlite.path",
                 "is not set; give the file that all nodes of this machine share, for example "
                 "/var/lib/spilo/store.db");
  else if (path == ":memory:")
    report.error("sqlite.path", "must be a file: the nodes are processes of their own");
  options.own_settings = json::Value::object().set("path", absolute_path(path));
}

void from_url(const std::string& place, StoreOptions& out) {
  out.own_settings.set("path", absolute_path(place));
}

void validate(const StoreOptions& options, Reporter& report) {
  const auto file = options.own_settings.get_string("path");
  const auto directory = std::filesystem::path(file).parent_path().string();
  if (::access(directory.c_str(), W_OK | X_OK) != 0)
    report.error("sqlite.path",
                 fmt::format("the directory {} can't be written by this user ({}): {}; create it "
                             "and give it to this user",
                             directory,
                             ::geteuid(),
                             std::strerror(errno)));
  const auto mounted = file_system_of(directory);
  if (is_shared_between_machines(mounted))
    report.error("sqlite.path",
                 fmt::format("{} is on a file system that several machines can use ({}), and "
                             "this store is for nodes on one machine; name a file on a local "
                             "disk, or use etcd3, consul or zookeeper",
                             file,
                             mounted.type));
  if (is_mounted_file(file))
    report.error("sqlite.path",
                 fmt::format("{} is mounted without its directory, so the nodes can't share its "
                             "-wal and -shm files; mount the directory instead",
                             file));
}

}  // namespace

StoreSettings settings() {
  return {.sections = sections,
          .keys = keys,
          .example = "{path: /var/lib/spilo/store.db}",
          .remark = "all nodes on this machine",
          .read = read,
          .from_url = from_url,
          .validate = validate,
          .is_file = true,
          .expires_leases = true};
}

}  // namespace spilo::config::sqlite
