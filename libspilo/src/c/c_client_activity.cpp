// The C interface to events and sessions.
#include "client_handle.hpp"
#include "spilo/core/json.hpp"

namespace spilo::c {
namespace {

json::Value event_json(const Client::Event& one) {
  return json::Object{{"time_ms", date_in_ms(one.time)},
                      {"kind", one.kind},
                      {"what", one.what},
                      {"old_value", one.old_value},
                      {"new_value", one.new_value},
                      {"outcome", one.outcome},
                      {"user", one.user},
                      {"login", one.login},
                      {"address", one.address},
                      {"node", one.node},
                      {"reason", one.reason}};
}

json::Value session_json(const Client::Session& one) {
  return json::Object{{"member", one.member},
                      {"pid", one.pid},
                      {"user", one.user},
                      {"database", one.database},
                      {"application", one.application},
                      {"client", one.client},
                      {"port", one.port},
                      {"router", one.router},
                      {"state", one.state},
                      {"statement", one.statement},
                      {"transaction_seconds", one.transaction_seconds},
                      {"waits_for", one.waits_for},
                      {"blocked_by", json::Array(one.blocked_by.begin(), one.blocked_by.end())}};
}

}  // namespace

extern "C" {

int spilo_client_with_reason(spilo_client* client,
                             const char* reason,
                             spilo_client** other,
                             char** error) {
  const auto make = [&] {
    auto& out = *given(other, "other");
    out = new spilo_client{given(client, "client")->with_reason(given(reason, "reason"))};
  };
  return guarded(error, make, other);
}

int spilo_client_events(spilo_client* client, int64_t limit_ms, char** json, char** error) {
  const auto read = [&] {
    auto rows = spilo::json::Value::array();
    for (const auto& one : value_of(given(client, "client")->events(TimeLimit(limit_ms))))
      rows.push(event_json(one));
    give_text(json, spilo::json::dump(rows));
  };
  return guarded(error, read, json);
}

int spilo_client_sessions(spilo_client* client, int64_t limit_ms, char** json, char** error) {
  const auto ask = [&] {
    const auto found = value_of(given(client, "client")->sessions(TimeLimit(limit_ms)));
    auto rows = spilo::json::Value::array();
    for (const auto& one : found.sessions) rows.push(session_json(one));
    auto document = spilo::json::Value::object();
    document.set("sessions", std::move(rows));
    document.set("notes", spilo::json::Array(found.notes.begin(), found.notes.end()));
    give_text(json, spilo::json::dump(document));
  };
  return guarded(error, ask, json);
}

}  // extern "C"
}  // namespace spilo::c
