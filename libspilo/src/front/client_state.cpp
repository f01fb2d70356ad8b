// Turns the values of spilo::control into those of spilo::Client.
#include <fmt/format.h>

#include <algorithm>

#include "client_impl.hpp"
#include "control/base/as_failure.hpp"
#include "model/cluster_document.hpp"
#include "model/codec.hpp"
#include "model/fitness.hpp"

namespace spilo::front {
namespace {

Client::Role client_role(std::string_view role) {
  if (role == "leader") return Client::Role::leader;
  if (role == "standby_leader") return Client::Role::standby_leader;
  if (role == "sync_standby") return Client::Role::sync_standby;
  if (role == "quorum_standby") return Client::Role::quorum_standby;
  return Client::Role::replica;
}

std::map<std::string, std::string> client_tags(const json::Value* tags) {
  std::map<std::string, std::string> out;
  if (tags == nullptr || !tags->is_object()) return out;
  for (const auto& [name, value] : *tags->as_object())
    out[name] = value.is_string() ? *value.as_string() : json::dump(value);
  return out;
}

Client::Member client_member(const json::Value& row) {
  const auto* restart = row.find_path("scheduled_restart.schedule");
  return {.name = row.get_string("name"),
          .role = client_role(row.get_string("role")),
          .state = row.get_string("state"),
          .host = row.get_string("host"),
          .port = static_cast<int>(row.get_int("port").value_or(0)),
          .api_url = row.get_string("api_url"),
          .timeline = row.get_int("timeline").value_or(0),
          .lag = row.get_int("lag").value_or(-1),
          .pending_restart = row.get_bool("pending_restart"),
          .tags = client_tags(row.find("tags")),
          .scheduled_restart = parse_client_time(restart != nullptr ? restart->scalar_text() : ""),
          .site = row.get_string("site"),
          .unfit = lacks_in(row.find("unfit"))};
}

}  // namespace

Failure failure_of(const control::Report& report) {
  return control::as_failure(report);
}

Failure failure_of(const control::Stop& stop) {
  return control::as_failure(stop);
}

Expected<void> outcome_of(const control::Report& report) {
  if (report.code != control::Exit::done) return failure_of(report);
  return {};
}

Client::Time client_time(WallTime time) {
  constexpr auto last = std::chrono::floor<WallTime::duration>(Client::Time::max());
  return std::clamp(time, WallTime(), last);
}

std::optional<Client::Time> parse_client_time(std::string_view text) {
  const auto time = codec::parse_wall_time(text);
  if (!time) return std::nullopt;
  return client_time(*time);
}

Expected<Client::State> state_of(const ClusterView& view,
                                 const Scope& cluster,
                                 const std::string& where) {
  const auto document = cluster_document(view, cluster);
  Client::State out;
  out.leader = control::holder(view);
  out.paused = document.get_bool("pause");
  if (view.failover.requested() && view.failover.scheduled_at)
    out.scheduled_switchover = {client_time(*view.failover.scheduled_at),
                                view.failover.candidate.str()};
  for (const auto& row : *document.find("members")->as_array())
    out.members.push_back(client_member(row));
  std::ranges::sort(out.members, {}, &Client::Member::name);
  if (out.members.empty() && !view.initialize && view.config_version == dcs::Version{})
    return Failure{Code::not_found,
                   fmt::format("{} has no cluster {}: check the name and the namespace, or start "
                               "its first node",
                               where,
                               cluster.str()),
                   Reason::no_cluster};
  return out;
}

}  // namespace spilo::front
