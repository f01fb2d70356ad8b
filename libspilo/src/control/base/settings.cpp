#include "control/base/settings.hpp"

#include <string_view>
#include <vector>

#include "config/config_file.hpp"
#include "config/store_settings.hpp"
#include "control/base/stop.hpp"

namespace spilo::control {
namespace {

// True if the URL has a namespace: "host:2379/sales" has one, "host:2379/" has none.
bool names_a_name_space(std::string_view url) {
  const auto scheme = url.find("://");
  const auto path = url.find('/', scheme == url.npos ? 0 : scheme + 3);
  return path != url.npos && url.find_first_not_of('/', path) != url.npos;
}

[[noreturn]] void stop_with(const std::vector<config::Problem>& problems, bool has_file) {
  std::string text = "The configuration can't be used:";
  for (const auto& problem : problems)
    if (problem.severity == config::Problem::Severity::error)
      text += "\n  " + config::to_text(problem);
  if (!has_file)
    text +=
        "\nThere is no configuration file. Name one with -c FILE (a node's own file will do), "
        "put it at ~/.config/spilo/spiloctl.yaml, give the store with -d URL, for example "
        "-d etcd3://10.0.0.1:2379, or look through one node with --node http://HOST:8008.";
  throw Stop(Exit::error, Reason::invalid_config, text);
}

}  // namespace

Settings read_settings(const Sources& sources, const config::Environment& variables) {
  const auto& file = sources.file;
  const auto& url = sources.store_url;
  Settings out;
  out.source = file.empty() ? "the configuration" : file;
  std::vector<std::string> files;
  if (!file.empty()) {
    if (const auto readable = config::check_config_file(file); !readable)
      throw Stop(Exit::error, reason_of(readable.error()), readable.error().detail());
    files.push_back(file);
  }

  const bool needs_no_store = !url.empty() || !sources.node_url.empty();
  auto loaded = config::load_ctl(files, variables);
  // With -d, DCS_URL or --node, the file's section about the store is not used, so ignore errors in
  // it.
  if (!loaded.config && needs_no_store) loaded = config::load_ctl(files, variables, false);
  if (!loaded.config) stop_with(loaded.problems, !file.empty());
  out.store = std::move(loaded.config->store);
  if (!url.empty()) {
    auto store = config::parse_store_url(url);
    if (store.has_error()) throw Stop(Exit::usage, store.error().detail());
    // The URL replaces the file's settings of the store, except `scope`. `namespace` is also kept
    // if the URL has none.
    store->scope = out.store.scope;
    const auto& kind = *config::store_of(*store);
    const bool is_opaque = kind.is_file || kind.added != nullptr;  // no namespace follows the slash
    if (is_opaque || !names_a_name_space(url)) store->name_space = out.store.name_space;
    out.store = std::move(*store);
  }
  out.node_url = sources.node_url;
  // The file's node may use another store than the URL names, with a cluster of the same name.
  if (url.empty()) out.own_node_url = loaded.config->node_url;
  const auto& ctl = loaded.config->ctl;
  out.user = ctl.username;
  out.password = ctl.password;
  out.former_password = ctl.former_password;
  out.tls.ca_file = ctl.tls.ca_file;
  out.tls.cert_file = ctl.tls.cert_file;
  out.tls.key_file = ctl.tls.key_file;
  out.tls.key_password = ctl.tls.key_password;
  out.tls.verify = ctl.tls.verify && !sources.insecure;
  return out;
}

}  // namespace spilo::control
