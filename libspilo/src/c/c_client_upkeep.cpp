// The C interface to the rolling restart and to the doctor.
#include "client_handle.hpp"
#include "model/doctor.hpp"

namespace spilo::c {
extern "C" {

int spilo_client_rolling_restart(spilo_client* client,
                                 const char* const* options,
                                 spilo_on_phase on_phase,
                                 void* context,
                                 int64_t limit_ms,
                                 char** restarted,
                                 char** error) {
  const auto roll = [&] {
    auto read = with_options(RollingRestartOptions{.limit = TimeLimit(limit_ms)}, options);
    read.on_phase = phase_callback(on_phase, context);
    give_text(restarted,
              as_lines(value_of(given(client, "client")->rolling_restart(read)).restarted));
  };
  return guarded(error, roll, restarted);
}

int spilo_client_doctor(spilo_client* client, int64_t limit_ms, char** json, char** error) {
  const auto examine = [&] {
    std::vector<doctor::Finding> findings;
    for (const auto& one : value_of(given(client, "client")->doctor(TimeLimit(limit_ms))))
      findings.push_back(
          {one.code, static_cast<doctor::Level>(one.level), one.member, one.problem, one.fix});
    give_text(json, spilo::json::dump(doctor::findings_json(findings)));
  };
  return guarded(error, examine, json);
}

}  // extern "C"
}  // namespace spilo::c
