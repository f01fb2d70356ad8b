// Opens the store of a plug-in, and asks a plug-in about its settings.
#include <utility>

#include "../../open_store/src/cluster_names.hpp"
#include "config/store_settings.hpp"
#include "plugin_record.hpp"
#include "record_store.hpp"
#include "spilo/open_store.hpp"

namespace spilo::plugin {
namespace {

Async<std::set<std::string>> clusters_beside(PluginRecord* record,
                                             std::string prefix,
                                             TimePoint deadline) {
  const auto names = co_await record->list(prefix, deadline);
  if (!names) co_return names.error();

  std::set<std::string> out;
  for (const auto& name : *names) {
    if (!name.starts_with(prefix) || name.find('/', prefix.size()) != name.npos) continue;
    const auto stored = co_await record->get_other(name, Purpose::other, deadline);
    if (!stored) co_return stored.error();
    const auto copy = copy_of(*stored);
    if (!copy) continue;
    for (const auto& key : copy->state.keys)
      if (marks_a_cluster(key.first)) out.insert(name.substr(prefix.size()));
  }
  co_return out;
}

Result<OpenedStore> open_plugin(boost::asio::any_io_executor executor,
                                Clock& clock,
                                const StoreRequest& request) {
  const auto& options = request.options;
  auto record = std::make_unique<PluginRecord>(
      executor,
      clock,
      driver_of(*config::store_of(options)->added, options.own_settings),
      record_name(options.name_space, options.scope.str()));

  OpenedStore out;
  out.description = "plug-in " + options.own_section;  // the settings can contain secrets
  out.clusters =
      std::bind_front(clusters_beside, record.get(), record_name(options.name_space, ""));
  out.discard = std::bind_front(&PluginRecord::discard, record.get());
  const StoreOptions chosen{options.own_section, request.seed, request.must_exist, request.log};
  out.store = std::make_unique<RecordStore>(executor, clock, std::move(record), chosen);
  return out;
}

}  // namespace

extern "C" const auto spilo_store_plugins = &open_plugin;

extern "C" void spilo_validate_plugin(const config::StoreOptions& options,
                                      config::Reporter& report) {
  const auto driver = driver_of(*config::store_of(options)->added, options.own_settings);
  const auto answer = try_open(driver, std::chrono::seconds(30));
  if (!answer)
    return report.error(
        options.own_section,
        "the plug-in's `open` has not returned in 30 s; it must not connect or wait");
  if (answer->result == SPILO_STORE_OK) return;

  auto cause = answer->error.substr(0, answer->error.find_last_not_of(" \n") + 1);
  if (cause.empty()) cause = "it names no cause; see its documentation";
  if (answer->result == SPILO_STORE_UNAVAILABLE)
    report.warning(options.own_section, "the plug-in can't check these settings now: " + cause);
  else
    report.error(options.own_section, "the plug-in refuses these settings: " + cause);
}

}  // namespace spilo::plugin
