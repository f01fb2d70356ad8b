#include "service_wire.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "consul_wire.hpp"
#include "core/code_point.hpp"
#include "model/json_parts.hpp"
#include "spilo/core/json.hpp"

namespace spilo::consul::wire {
namespace {

constexpr std::size_t name_length_max = 230;

}  // namespace

std::string service_name(std::string_view scope) {
  std::string out;
  while (!scope.empty() && out.size() < name_length_max) {
    const auto point = take_code_point(scope);
    if (point >= 'A' && point <= 'Z') {
      out += static_cast<char>(point - 'A' + 'a');
    } else if ((point >= 'a' && point <= 'z') || (point >= '0' && point <= '9') || point == '-') {
      out += static_cast<char>(point);
    } else if (point == '.' || point == '_' || point == ' ') {
      out += '-';
    } else {
      out += fmt::format("u{:04}", static_cast<std::uint32_t>(point));
    }
  }
  return out.substr(0, name_length_max);
}

std::string service_id(const RegistrationOptions& options) {
  return options.scope.str() + "/" + options.node.str();
}

Result<std::string> service_request(const RegistrationOptions& options,
                                    const ServedNode& node,
                                    bool passing) {
  const auto scheme = node.conn_url.find("://");
  const auto server =
      net::Url::parse(scheme == std::string::npos ? "" : "http" + node.conn_url.substr(scheme));
  if (server.has_error())
    return Error(errc::invalid_argument,
                 fmt::format("the connection address \"{}\" has no host", node.conn_url));
  const auto api = net::Url::parse(node.api_url);
  if (api.has_error()) return api.error().in("the address of the REST interface");
  std::string role = node.role;
  std::ranges::replace(role, '_', '-');
  auto tags = json::Value::array();
  for (const auto& tag : options.tags) tags.push(tag);
  tags.push(role);
  if (role == "primary") tags.push("master");
  auto check = json::Value::object();
  check.set("HTTP", api->origin() + "/" + role)
      .set("Interval", options.check_interval)
      .set("DeregisterCriticalServiceAfter", duration_text(5 * node.ttl));
  if (passing) check.set("Status", "passing");
  if (!options.check_tls_server_name.empty())
    check.set("TLSServerName", options.check_tls_server_name);
  auto request = json::Value::object();
  request.set("ID", service_id(options))
      .set("Name", service_name(options.scope.str()))
      .set("Address", server->host())
      .set("Port", static_cast<int>(server->port()))
      .set("Tags", std::move(tags))
      .set("Check", std::move(check))
      .set("EnableTagOverride", true);
  return json::dump(request);
}

std::string check_id(const RegistrationOptions& options) {
  return "service:" + service_id(options);
}

std::string bridge_id(const RegistrationOptions& options) {
  return "next-agent:" + service_id(options);
}

std::string bridge_request(const RegistrationOptions& options, Duration ttl) {
  auto request = json::Value::object();
  request.set("ID", bridge_id(options))
      .set("Name", "The node's next agent starts in time")
      .set("ServiceID", service_id(options))
      .set("TTL", duration_text(ttl))
      .set("Status", "passing")
      .set("DeregisterCriticalServiceAfter", duration_text(5 * ttl));
  return json::dump(request);
}

std::string check_status(std::string_view checks, const std::string& id) {
  const auto document = json::parse_or_null(checks);
  const auto* check = document.find(id);
  return check != nullptr ? check->get_string("Status") : "";
}

bool has_other_role(std::string_view service, std::string role) {
  const auto document = json::parse_or_null(service);
  const auto has = [&](std::string_view name) {
    return std::ranges::contains(json::items_of(document.find("Tags")), json::Value(name));
  };
  std::ranges::replace(role, '_', '-');
  return !has(role) && (has("primary") || has("replica") || has("standby-leader"));
}

}  // namespace spilo::consul::wire
