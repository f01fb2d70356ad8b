// The C functions of a client that give an order to a member or a site, or schedule one.
#include "client_handle.hpp"

namespace spilo::c {
namespace {

Client::Time date_of_ms(int64_t at_ms) {
  if (at_ms < 0 || at_ms > date_in_ms(Client::Time::max()))
    refuse("`at_ms` is out of range; give the milliseconds since 1970");
  return Client::Time(std::chrono::milliseconds(at_ms));
}

RestartOptions restart_options(const char* const* options, int64_t limit_ms) {
  return with_options(RestartOptions{.limit = TimeLimit(limit_ms)}, options);
}

StandbySource standby_source(const char* const* options) {
  StandbySource out;
  const std::map<std::string, std::string*> fields = {{"host", &out.host},
                                                      {"port", &out.port},
                                                      {"restore_command", &out.restore_command},
                                                      {"primary_slot_name", &out.primary_slot_name},
                                                      {"discard", &out.discard}};
  read_options(options, [&](const std::string& name, const std::string& value) {
    if (!fields.contains(name)) return false;
    *fields.at(name) = value;
    return true;
  });
  return out;
}

}  // namespace

extern "C" {

int spilo_client_schedule_switchover(spilo_client* client,
                                     int64_t at_ms,
                                     const char* leader,
                                     const char* candidate,
                                     int64_t limit_ms,
                                     char** error) {
  return guarded(error, [&] {
    const HandoverOptions options{.leader = or_empty(leader), .limit = TimeLimit(limit_ms)};
    value_of(given(client, "client")
                 ->schedule_switchover(date_of_ms(at_ms), or_empty(candidate), options));
  });
}

int spilo_client_flush_switchover(spilo_client* client, int64_t limit_ms, char** error) {
  return guarded(error,
                 [&] { value_of(given(client, "client")->flush_switchover(TimeLimit(limit_ms))); });
}

int spilo_client_restart_with(spilo_client* client,
                              const char* member,
                              const char* const* options,
                              spilo_on_phase on_phase,
                              void* context,
                              int64_t limit_ms,
                              char** error) {
  return guarded(error, [&] {
    auto read = restart_options(options, limit_ms);
    read.on_phase = phase_callback(on_phase, context);
    value_of(given(client, "client")->restart(given(member, "member"), read));
  });
}

int spilo_client_schedule_restart(spilo_client* client,
                                  int64_t at_ms,
                                  const char* member,
                                  const char* const* options,
                                  int64_t limit_ms,
                                  char** error) {
  return guarded(error, [&] {
    const auto read = restart_options(options, limit_ms);
    value_of(given(client, "client")
                 ->schedule_restart(date_of_ms(at_ms), given(member, "member"), read));
  });
}

int spilo_client_flush_restart(spilo_client* client,
                               const char* member,
                               int64_t limit_ms,
                               char** error) {
  return guarded(error, [&] {
    value_of(given(client, "client")->flush_restart(given(member, "member"), TimeLimit(limit_ms)));
  });
}

int spilo_client_remove_member(
    spilo_client* client, const char* member, int64_t limit_ms, char** warnings, char** error) {
  const auto remove = [&] {
    const auto* name = given(member, "member");
    give_text(
        warnings,
        as_lines(value_of(given(client, "client")->remove_member(name, TimeLimit(limit_ms)))));
  };
  return guarded(error, remove, warnings);
}

int spilo_client_reload(spilo_client* client, const char* member, int64_t limit_ms, char** error) {
  return guarded(error, [&] {
    value_of(given(client, "client")->reload(given(member, "member"), TimeLimit(limit_ms)));
  });
}

int spilo_client_reinit(spilo_client* client,
                        const char* member,
                        unsigned flags,
                        spilo_on_phase on_phase,
                        void* context,
                        int64_t limit_ms,
                        char** error) {
  return guarded(error, [&] {
    if ((flags & ~unsigned{SPILO_REINIT_FORCE | SPILO_REINIT_FROM_LEADER}) != 0)
      refuse("this release knows only the flags SPILO_REINIT_FORCE and SPILO_REINIT_FROM_LEADER");
    const ReinitOptions options{.force = (flags & SPILO_REINIT_FORCE) != 0,
                                .from_leader = (flags & SPILO_REINIT_FROM_LEADER) != 0,
                                .on_phase = phase_callback(on_phase, context),
                                .limit = TimeLimit(limit_ms)};
    value_of(given(client, "client")->reinit(given(member, "member"), options));
  });
}

int spilo_client_demote_cluster(spilo_client* client,
                                const char* const* source,
                                unsigned flags,
                                spilo_on_phase on_phase,
                                void* context,
                                int64_t limit_ms,
                                char** error) {
  return guarded(error, [&] {
    const SiteOptions options{
        accepts_loss(flags), phase_callback(on_phase, context), TimeLimit(limit_ms)};
    value_of(given(client, "client")->demote_cluster(standby_source(source), options));
  });
}

int spilo_client_promote_cluster(spilo_client* client,
                                 unsigned flags,
                                 spilo_on_phase on_phase,
                                 void* context,
                                 int64_t limit_ms,
                                 char** error) {
  return guarded(error, [&] {
    const SiteOptions options{
        accepts_loss(flags), phase_callback(on_phase, context), TimeLimit(limit_ms)};
    value_of(given(client, "client")->promote_cluster(options));
  });
}

int spilo_client_remove(spilo_client* client, const char* leader, int64_t limit_ms, char** error) {
  return guarded(error, [&] {
    value_of(given(client, "client")->remove(or_empty(leader), TimeLimit(limit_ms)));
  });
}

}  // extern "C"
}  // namespace spilo::c
