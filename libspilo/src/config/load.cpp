#include "spilo/config/load.hpp"

#include <fmt/format.h>
#include <unistd.h>

#include "address.hpp"
#include "archiving.hpp"
#include "client_certificate.hpp"
#include "config/node_options.hpp"
#include "example_passwords.hpp"
#include "model/spelling.hpp"
#include "odd_texts.hpp"
#include "own_tags.hpp"
#include "readers.hpp"
#include "schema.hpp"
#include "sources.hpp"

namespace spilo::config {
namespace {

void check_ports(const Config& config, Reporter& report) {
  if (config.restapi.listen.port != 0 && config.restapi.listen.port == config.node->postgresql.port)
    report.error("restapi.listen",
                 fmt::format("must not use port {}, which postgresql.listen uses; give it another",
                             config.node->postgresql.port));
}

// Patroni, too, ignores a section `citus` without a group.
void check_citus(const json::Value& document, const Environment& environment, Reporter& report) {
  constexpr auto refusal =
      "Citus is not supported: all its groups share one scope, so their nodes would form one "
      "cluster here. Keep Patroni for Citus, or remove this setting and give each group its own "
      "scope";
  const Section citus(document, "citus");
  if (citus.find("group") != nullptr)
    report.error("citus.group", refusal);
  else if (citus.present())
    report.warning("citus", "is not supported and has no effect");

  for (const char* name : {"PATRONI_CITUS_GROUP", "SPILO_CITUS_GROUP"})
    if (environment.contains(name) && !environment.at(name).empty()) report.error(name, refusal);
}

void check_passwords(const Config& config, Reporter& report) {
  for (const auto& path : example_passwords_in(config.document))
    report.warning(path,
                   "is the publicly known password of an example; replace it on all nodes. If "
                   "PostgreSQL has the role already, change its password there first");
}

// Without ctl.certfile, this node uses its REST interface's certificate for requests to other
// nodes. They accept the certificate only if it is valid for clients, too.
void check_node_certificate(const Config& config, Reporter& report) {
  const auto& rest = config.restapi;
  if (rest.verify_client == VerifyClient::none || !rest.tls() || !config.ctl.tls.cert_file.empty())
    return;
  if (const auto why = why_not_for_clients(rest.certfile, rest.cafile); !why.empty())
    report.warning("ctl.certfile",
                   fmt::format("is not set, but restapi.verify_client asks the other nodes for a "
                               "certificate, and restapi.certfile can't serve as one ({}): "
                               "switchovers and failovers will fail; set ctl.certfile and "
                               "ctl.keyfile",
                               why));
}

// If spiloctl has no client certificate of its own, it uses the node's certificate. This works only
// on the node's machine, and only if spiloctl can read the key.
void borrow_server_certificate(const Section& restapi, TlsFiles& client) {
  const auto cert_file = absolute_path(restapi.text("certfile"));
  const auto key_file = absolute_path(restapi.text("keyfile"));
  const bool asked = lower_case(restapi.text("verify_client", "none")) != "none";
  const bool readable = ::access((key_file.empty() ? cert_file : key_file).c_str(), R_OK) == 0;
  if (!asked || !client.cert_file.empty() || cert_file.empty() || !readable) return;
  client.cert_file = cert_file;
  client.key_file = key_file;
  client.key_password = restapi.text("keyfile_password");
}

// spiloctl needs no node, so a mistake in `restapi` is not reported.
std::string node_url_of(const json::Value& document) {
  Reporter unreported;
  auto rest = read_rest(document, unreported);
  auto& address = rest.connect_address;
  if (address.port == 0) return {};
  if (is_wildcard(address.host)) address.host = "127.0.0.1";
  return fmt::format("{}://{}", rest.tls() ? "https" : "http", to_text(address));
}

}  // namespace

Loaded load(const std::vector<std::string>& paths, const Environment& environment) {
  return load(paths, environment, {});
}

Loaded load(const std::vector<std::string>& paths,
            const Environment& environment,
            const std::vector<std::string>& own_stores) {
  Reporter report;
  Config config;
  config.document = gather(paths, environment, Purpose::node, report, own_stores);
  // If a file could not be read, the document is empty. Then report only the unreadable file, not
  // each missing setting.
  const bool empty = config.document.as_object()->empty();
  const bool no_source = paths.empty() && !environment.contains("SPILO_CONFIGURATION");
  if (empty && !report.failed())
    report.error("",
                 no_source ? "there is no configuration: name a file, or set SPILO_SCOPE, "
                             "SPILO_NAME and so on"
                           : "the configuration is empty");
  if (!empty) {
    check_schema(config.document, report, own_stores);
    check_texts(config.document, report);
    check_citus(config.document, environment, report);
    expand_backup_section(config.document, report);
    config.store = read_store(config.document, true, report, own_stores);
    config.restapi = read_rest(config.document, report);
    config.node->postgresql = read_postgresql(config.document, report);
    config.node->identity =
        read_identity(config.document, config.node->postgresql, config.restapi, report);
    pass_tags_to_server(config);
    config.guard = Section(config.document, "").flag("guard", true);
    config.watchdog = read_watchdog(config.document, report);
    config.log = read_log(config.document, report);
    config.ctl = read_ctl(config.document);
    check_ports(config, report);
    check_passwords(config, report);
    check_node_certificate(config, report);
  }
  Loaded out;
  if (!report.failed()) out.config = std::move(config);
  out.problems = report.take();
  return out;
}

LoadedCtl load_ctl(const std::vector<std::string>& paths,
                   const Environment& environment,
                   bool needs_store) {
  Reporter report;
  const auto document = gather(paths, environment, Purpose::ctl, report);
  CtlConfig config;
  if (!report.failed()) {
    config.store = needs_store ? read_store(document, false, report)
                               : read_cluster_name(document, false, report);
    config.ctl = read_ctl(document);
    config.node_url = node_url_of(document);
    borrow_server_certificate(Section(document, "restapi"), config.ctl.tls);
  }
  LoadedCtl out;
  if (!report.failed()) out.config = std::move(config);
  out.problems = report.take();
  return out;
}

FromVariables read_variables(const Environment& environment) {
  Reporter report;
  FromVariables out;
  out.document = json::Value::object();
  apply_environment(out.document, environment, report);
  check_citus(out.document, environment, report);
  for (const auto& [path, place] : report.places()) out.variable.emplace(path, place.file);
  out.problems = report.take();
  return out;
}

}  // namespace spilo::config
