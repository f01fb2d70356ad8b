// Opens the store that the section `sqlite` configures.
#include <fmt/format.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>
#include <string>
#include <string_view>
#include <utility>

#include "../open_store/src/cluster_names.hpp"
#include "spilo/open_store.hpp"
#include "sqlite/src/sqlite_store.hpp"

namespace spilo::sqlite {
namespace {

// Leaves out the default name space. So the file is easy to read, and a program that uses
// SqliteStore with the cluster's name as its scope finds the same keys.
Scope scope_in_file(const config::StoreOptions& options) {
  auto out =
      with_single_slashes("/" + options.name_space + "/" + options.scope.str() + "/").substr(1);
  constexpr std::string_view usual = "service/";
  if (out.starts_with(usual)) out.erase(0, usual.size());
  while (out.ends_with('/')) out.pop_back();
  return Scope(out);
}

// Whether this process has a boot-time clock of its own, as in some containers. The file has the ends
// of all sessions on that clock.
bool clock_is_shifted() {
  std::ifstream offsets("/proc/self/timens_offsets");
  std::string clock;
  long long seconds = 0;
  long long nanoseconds = 0;
  while (offsets >> clock >> seconds >> nanoseconds)
    if ((clock == "boottime" || clock == "7") && (seconds != 0 || nanoseconds != 0)) return true;
  return false;
}

}  // namespace

Result<OpenedStore> open_store(boost::asio::any_io_executor executor,
                               Clock& clock,
                               const StoreRequest& request) {
  const auto path = request.options.own_settings.get_string("path");
  if (path.empty())
    return Error(errc::invalid_argument,
                 "sqlite: `path` must name the database file, for example "
                 "/var/lib/spilo/cluster.db");
  if (request.must_exist && ::access(path.c_str(), F_OK) != 0)
    return Error(errc::not_found,
                 fmt::format("sqlite: there is no file {}. The first node of the cluster creates "
                             "it when it starts; is the path right?",
                             path));
  std::error_code unknown_size;
  if (request.must_exist && std::filesystem::file_size(path, unknown_size) == 0)
    return Error(errc::not_found,
                 fmt::format("sqlite: the file {} is empty. The first node of the cluster fills it "
                             "when it starts; is the path right?",
                             path));
  if (clock_is_shifted())
    request.log.warning(
        "sqlite: this process runs in a time namespace with a shifted clock. All nodes must have "
        "the same offset. Otherwise they take each other's sessions for expired");
  Options options;
  options.file = path;
  options.scope = scope_in_file(request.options);
  options.log = request.log;
  OpenedStore out;
  out.description = "sqlite " + path;

  auto store = std::make_unique<SqliteStore>(std::move(executor), clock, std::move(options));
  out.clusters = std::bind_front(&SqliteStore::clusters, store.get());
  out.store = std::move(store);
  return out;
}

extern "C" const auto spilo_store_sqlite = &open_store;

}  // namespace spilo::sqlite
