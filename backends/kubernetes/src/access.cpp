#include "access.hpp"

#include <fmt/format.h>

#include <cstdlib>
#include <filesystem>
#include <sstream>
#include <utility>

#include "config/yaml.hpp"
#include "core/base64.hpp"
#include "files.hpp"
#include "model/json_parts.hpp"
#include "os/account.hpp"

namespace spilo::kubernetes {
namespace {

namespace fs = std::filesystem;

Error unusable(std::string why) {
  return Error(errc::invalid_argument, std::move(why));
}

// A context, a cluster or a user of a kubeconfig.
struct Named {
  json::Value settings;
  fs::path directory;  // of its file

  // Relative paths begin at the kubeconfig's directory.
  std::string file(std::string_view key) const {
    const auto path = settings.get_string(key);
    return path.empty() ? path : (directory / path).string();
  }
};

// Several files are merged: the first one that defines a name wins.
class Kubeconfig {
 public:
  Result<void> add(const std::string& path) {
    const auto text = text_of_file(path);
    if (!text) return text.error();
    auto document = config::parse_yaml(*text + "\n");
    if (!document) return document.error().in(path);
    std::error_code ignored;
    files_.push_back({std::move(document->value), fs::absolute(path, ignored).parent_path()});
    return {};
  }
  bool empty() const noexcept { return files_.empty(); }

  std::string current_context() const {
    for (const auto& file : files_)
      if (auto name = file.settings.get_string("current-context"); !name.empty()) return name;
    return {};
  }

  // `kind` is "context", "cluster" or "user".
  Result<Named> find(const std::string& kind, const std::string& name) const {
    for (const auto& file : files_) {
      for (const auto& item : json::items_of(file.settings.find(kind + "s"))) {
        if (item.get_string("name") != name) continue;
        const auto* settings = item.find(kind);
        return Named{settings != nullptr ? *settings : json::Value(), file.directory};
      }
    }
    return unusable(fmt::format("it has no {} named \"{}\"", kind, name));
  }

 private:
  std::vector<Named> files_;
};

Result<void> decode_into(std::string& out, const Named& from, std::string_view key) {
  auto text = from.settings.get_string(key);
  std::erase_if(text, [](char letter) { return letter == '\n' || letter == ' '; });
  auto decoded = from_base64(text);
  if (!decoded) return unusable(fmt::format("{} is not base64", key));
  out = std::move(*decoded);
  return {};
}

Result<void> read_cluster(const Named& cluster, Access& out) {
  auto server = net::Url::parse(cluster.settings.get_string("server"));
  if (!server) return server.error().in("server");
  if (!cluster.settings.get_string("proxy-url").empty())
    return unusable("proxy-url is not supported; use a context that reaches the server directly");
  out.server = std::move(*server);
  out.tls.ca_file = cluster.file("certificate-authority");
  out.tls.verify = !cluster.settings.get_bool("insecure-skip-tls-verify");
  out.tls.server_name = cluster.settings.get_string("tls-server-name");
  return decode_into(out.ca_data, cluster, "certificate-authority-data");
}

Result<void> read_plugin(const json::Value& exec,
                         const Named& user,
                         const Named& cluster,
                         CredentialPlugin& out) {
  const auto command = exec.get_string("command");
  if (command.empty()) return unusable("exec has no command");
  const bool in_path = !command.contains('/');
  out.command.push_back(in_path ? command : (user.directory / command).string());
  for (const auto& one : json::items_of(exec.find("args")))
    out.command.push_back(one.scalar_text());
  for (const auto& one : json::items_of(exec.find("env")))
    out.environment[one.get_string("name")] = one.get_string("value");
  out.install_hint = exec.get_string("installHint");
  auto spec = json::Value::object().set("interactive", false);
  if (exec.get_bool("provideClusterInfo")) spec.set("cluster", cluster.settings);
  auto info = json::Value::object();
  info.set("apiVersion", exec.get_string("apiVersion")).set("kind", "ExecCredential");
  out.environment["KUBERNETES_EXEC_INFO"] = json::dump(info.set("spec", std::move(spec)));
  return {};
}

Result<void> read_user(const Named& user, const Named& cluster, Access& out) {
  // Without `as`, the requests would have other rights than the kubeconfig intends.
  for (const char* key : {"auth-provider", "username", "as"})
    if (const auto* value = user.settings.find(key); value != nullptr && !value->is_null())
      return unusable(
          fmt::format("{} is not supported; use a token, a certificate or `exec`", key));
  out.tls.cert_file = user.file("client-certificate");
  out.tls.key_file = user.file("client-key");
  out.token = user.settings.get_string("token");
  out.token_file = user.file("tokenFile");
  if (auto done = decode_into(out.cert_data, user, "client-certificate-data"); !done) return done;
  if (auto done = decode_into(out.key_data, user, "client-key-data"); !done) return done;
  const auto* exec = user.settings.find("exec");
  if (exec == nullptr || exec->is_null()) return {};
  return read_plugin(*exec, user, cluster, out.plugin);
}

Result<Access> from_kubeconfig(const std::string& paths, std::string context_name) {
  Kubeconfig files;
  std::istringstream list(paths);
  for (std::string path; std::getline(list, path, ':');) {
    std::error_code ignored;
    if (!fs::exists(path, ignored)) continue;
    if (const auto added = files.add(path); !added) return added.error();
  }
  if (files.empty())
    return unusable("it does not exist; outside of a Pod, set KUBECONFIG or kubernetes.kubeconfig");
  if (context_name.empty()) context_name = files.current_context();
  if (context_name.empty()) return unusable("it has no current-context; set kubernetes.context");
  const auto context = files.find("context", context_name);
  if (!context) return context.error();
  const auto cluster = files.find("cluster", context->settings.get_string("cluster"));
  if (!cluster) return cluster.error();
  Access out;
  out.name_space = context->settings.get_string("namespace");
  if (const auto done = read_cluster(*cluster, out); !done) return done.error();
  const auto user_name = context->settings.get_string("user");
  if (user_name.empty()) return out;
  const auto user = files.find("user", user_name);
  if (!user) return user.error();
  if (const auto done = read_user(*user, *cluster, out); !done) return done.error();
  return out;
}

Result<Access> from_pod(const AccessSources& sources) {
  const bool ipv6 = sources.pod_host.contains(':');
  auto server = net::Url::parse(fmt::format("https://{}:{}",
                                            ipv6 ? "[" + sources.pod_host + "]" : sources.pod_host,
                                            sources.pod_port.empty() ? "443" : sources.pod_port));
  if (!server) return server.error().in("KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT");
  Access out;
  out.server = std::move(*server);
  out.tls.ca_file = sources.service_account + "/ca.crt";
  out.token_file = sources.service_account + "/token";
  if (const auto token = text_of_file(out.token_file); !token)
    return unusable(token.error().detail() +
                    "; give the Pod a service account, with automountServiceAccountToken");
  if (auto own = text_of_file(sources.service_account + "/namespace")) out.name_space = *own;
  return out;
}

}  // namespace

AccessSources AccessSources::of_this_process() {
  const auto variable = [](const char* name) {
    const char* value = std::getenv(name);
    return std::string(value != nullptr ? value : "");
  };
  AccessSources out;
  out.kubeconfig = variable("KUBECONFIG");
  out.home = assumed_account() != nullptr ? assumed_account()->home : variable("HOME");
  out.pod_host = variable("KUBERNETES_SERVICE_HOST");
  out.pod_port = variable("KUBERNETES_SERVICE_PORT");
  return out;
}

Result<Access> find_access(const AccessSources& sources) {
  if (sources.kubeconfig.empty() && !sources.pod_host.empty()) return from_pod(sources);
  const auto paths =
      sources.kubeconfig.empty() ? sources.home + "/.kube/config" : sources.kubeconfig;
  auto access = from_kubeconfig(paths, sources.context);
  if (!access) return access.error().in("the kubeconfig " + paths);
  return access;
}

}  // namespace spilo::kubernetes
