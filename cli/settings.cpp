#include "cli/settings.hpp"

#include <fmt/format.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <string_view>
#include <vector>

extern char** environ;

namespace spilo::cli {
namespace {

config::Environment environment() {
  config::Environment out;
  for (char** entry = environ; entry && *entry; ++entry) {
    const std::string text = *entry;
    const auto equals = text.find('=');
    if (equals != text.npos) out.emplace(text.substr(0, equals), text.substr(equals + 1));
  }
  return out;
}

std::string variable(const config::Environment& environment, const char* name) {
  const auto found = environment.find(name);
  return found == environment.end() ? std::string() : found->second;
}

// Returns the path of the configuration file: the one given with -c or in the environment, which
// must be readable, or else the first readable one of the default paths. Empty if there is none.
std::string config_file(const GlobalOptions& options, const config::Environment& environment) {
  std::string file = options.config_file;
  // For variables and default paths, spiloctl's own name comes first and Patroni's second. With
  // --compat it is the other way round.
  using Pair = std::array<const char*, 2>;
  const auto in_order = [&](Pair names) {
    if (options.compat) std::swap(names[0], names[1]);
    return names;
  };
  for (const char* name : in_order({"SPILOCTL_CONFIG_FILE", "PATRONICTL_CONFIG_FILE"}))
    if (file.empty()) file = variable(environment, name);
  if (!file.empty()) {
    if (::access(file.c_str(), R_OK) == 0) return file;
    throw Stop(Exit::error,
               fmt::format("The configuration file {} can't be read: {}{}",
                           file,
                           std::strerror(errno),
                           errno == EACCES ? ". Run this as its owner, for example with sudo -u "
                                             "postgres"
                                           : ""));
  }
  const std::string home = variable(environment, "HOME");
  for (const char* usual :
       in_order({"/.config/spilo/spiloctl.yaml", "/.config/patroni/patronictl.yaml"}))
    if (!home.empty() && ::access((home + usual).c_str(), R_OK) == 0) return home + usual;
  return {};
}

// True if the URL has a namespace: "host:2379/sales" has one, "host:2379/" has none.
bool names_a_name_space(std::string_view url) {
  if (url.starts_with("sqlite:")) return false;  // the rest of the URL is a file's path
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
  throw Stop(Exit::error, text);
}

}  // namespace

Settings load_settings(const App& app) {
  const auto& options = app.options();
  const auto variables = environment();
  Settings out;
  const std::string file = config_file(options, variables);
  out.source = file.empty() ? "the configuration" : file;
  std::vector<std::string> files;
  if (!file.empty()) files.push_back(file);

  std::string url = options.dcs_url;
  if (url.empty()) url = variable(variables, "DCS_URL");
  const bool needs_no_store = !url.empty() || !options.node_url.empty();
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
    if (!names_a_name_space(url)) store->name_space = out.store.name_space;
    out.store = std::move(*store);
  }
  out.node_url = options.node_url;
  // The file's node may use another store than the URL names, with a cluster of the same name.
  if (url.empty()) out.own_node_url = loaded.config->node_url;
  const auto& ctl = loaded.config->ctl;
  out.user = ctl.username;
  out.password = ctl.password;
  out.tls.ca_file = ctl.tls.ca_file;
  out.tls.cert_file = ctl.tls.cert_file;
  out.tls.key_file = ctl.tls.key_file;
  out.tls.key_password = ctl.tls.key_password;
  out.tls.verify = ctl.tls.verify && !options.insecure;
  return out;
}

}  // namespace spilo::cli
