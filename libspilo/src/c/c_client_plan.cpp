// The C interface to the dry runs.
#include "client_handle.hpp"
#include "model/plan_json.hpp"

namespace spilo::c {
namespace {

Expected<Plan> plan_of(const Client& client,
                       const std::string& operation,
                       const char* const* options,
                       TimeLimit limit) {
  if (operation == "rolling_restart")
    return client.plan_rolling_restart(
        with_options(RollingRestartOptions{.limit = limit}, options));

  std::string target;
  if (operation == "restart") {
    RestartOptions wanted{.limit = limit};
    read_options(options, [&](const std::string& name, const std::string& value) {
      if (name != "member") return read_option(wanted, name, value);
      target = value;
      return true;
    });
    return client.plan_restart(target, wanted);
  }

  if (operation != "switchover" && operation != "failover")
    refuse("`operation` must be switchover, failover, restart or rolling_restart");
  HandoverOptions wanted{.limit = limit};
  read_options(options, [&](const std::string& name, const std::string& value) {
    if (name != "leader" && name != "candidate") return read_option(wanted, name, value);
    (name == "leader" ? wanted.leader : target) = value;
    return true;
  });
  return operation == "switchover" ? client.plan_switchover(target, wanted)
                                   : client.plan_failover(target, wanted);
}

}  // namespace

extern "C" int spilo_client_plan(spilo_client* client,
                                 const char* operation,
                                 const char* const* options,
                                 int64_t limit_ms,
                                 char** json,
                                 char** error) {
  const auto ask = [&] {
    const auto plan = value_of(plan_of(
        *given(client, "client"), given(operation, "operation"), options, TimeLimit(limit_ms)));
    give_text(json, spilo::json::dump(plan_json(plan)));
  };
  return guarded(error, ask, json);
}

}  // namespace spilo::c
