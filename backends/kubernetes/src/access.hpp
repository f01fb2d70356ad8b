// Finds Kubernetes' API server and the credentials for it: those of the Pod, or those in a
// kubeconfig.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "net/http.hpp"
#include "spilo/core/error.hpp"

namespace spilo::kubernetes {

// A program that prints credentials: `exec` in a kubeconfig.
struct CredentialPlugin {
  std::vector<std::string> command;                // empty: there is none
  std::map<std::string, std::string> environment;  // added to that of this process
  std::string install_hint;                        // shown if the program is missing
};

struct Access {
  net::Url server;  // its path is put before the paths of the API
  net::TlsOptions tls;
  // Certificates as PEM text. Each one replaces the file of the same purpose in `tls`.
  std::string ca_data;
  std::string cert_data;
  std::string key_data;
  std::string token;
  std::string token_file;  // replaces `token`; read again each minute, and after a refusal
  CredentialPlugin plugin;
  std::string name_space;  // that of the kubeconfig's context or of the Pod; may be empty
};

struct AccessSources {
  std::string kubeconfig;  // files with colons between them, as in the variable KUBECONFIG
  std::string context;     // empty: the kubeconfig's current context
  std::string home;        // the variable HOME
  std::string pod_host;    // the variable KUBERNETES_SERVICE_HOST; empty outside of a Pod
  std::string pod_port;    // the variable KUBERNETES_SERVICE_PORT
  std::string service_account = "/var/run/secrets/kubernetes.io/serviceaccount";

  static AccessSources of_this_process();
};

// Uses the Pod's service account, unless `kubeconfig` is set or this is no Pod. The default
// kubeconfig is ~/.kube/config. Reads only files. Fails with errc::invalid_argument.
Result<Access> find_access(const AccessSources& sources);

}  // namespace spilo::kubernetes
