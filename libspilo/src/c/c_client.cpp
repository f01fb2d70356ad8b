// The C interface to spilo::Client.
#include <memory>
#include <mutex>
#include <optional>
#include <vector>

#include "client_handle.hpp"

struct spilo_watch : spilo::Client::Watch {};
struct spilo_changes : spilo::Client::Changes {};

namespace spilo::c {
namespace {

static_assert(SPILO_MEMBER_QUORUM_STANDBY == static_cast<int>(Client::Role::quorum_standby));

// A spilo_state with the memory that it points to.
class OwnedState : public spilo_state {
 public:
  explicit OwnedState(Client::State state) : spilo_state{}, state_(std::move(state)) {
    for (const auto& one : state_.members) {
      auto& tags = lists_.emplace_back();
      for (const auto& [name, value] : one.tags) {
        tags.push_back(name.c_str());
        tags.push_back(value.c_str());
      }
      tags.push_back(nullptr);
      auto& unfit = lists_.emplace_back();
      for (const auto& lack : one.unfit) unfit.push_back(lack.c_str());
      unfit.push_back(nullptr);

      const auto* row = rows_.add({.name = one.name.c_str(),
                                   .host = one.host.c_str(),
                                   .port = one.port,
                                   .role = static_cast<int>(one.role),
                                   .state = one.state.c_str(),
                                   .api_url = one.api_url.c_str(),
                                   .timeline = one.timeline,
                                   .lag = one.lag,
                                   .pending_restart = one.pending_restart,
                                   .tags = tags.data(),
                                   .restart_at_ms = date_in_ms(one.scheduled_restart),
                                   .site = one.site.c_str(),
                                   .unfit = unfit.data()});
      if (one.name == state_.leader) leader = row;
    }

    members = rows_.data();
    member_count = rows_.size();
    paused = state_.paused;
    const auto& scheduled = state_.scheduled_switchover;
    switchover_at_ms = scheduled ? date_in_ms(scheduled->at) : 0;
    switchover_candidate = scheduled ? scheduled->candidate.c_str() : "";
  }
  OwnedState(const OwnedState&) = delete;
  OwnedState& operator=(const OwnedState&) = delete;

 private:
  Client::State state_;
  Rows<spilo_member> rows_;
  std::deque<std::vector<const char*>> lists_;
};

void tell_change(spilo_on_change on_change, void* context, const Expected<Client::State>& seen) {
  std::optional<OwnedState> state;
  char* error = nullptr;
  const int code = guarded(&error, [&] { state.emplace(value_of(seen)); });
  on_change(context, code, state ? &*state : nullptr, error);
  spilo_free(error);
}

bool set_client_option(ClientOptions& options, const std::string& name, const std::string& value) {
  if (name == "store_tls") {
    options.store_tls = option_is_on(name, value);
    return true;
  }
  static constexpr std::pair<const char*, std::string Access::*> fields[] = {
      {"user", &Access::user},
      {"password", &Access::password},
      {"ca_file", &Access::ca_file},
      {"cert_file", &Access::cert_file},
      {"key_file", &Access::key_file},
      {"key_password", &Access::key_password}};
  for (const auto& [word, field] : fields) {
    const bool of_store = name == std::string("store.") + word;
    if (!of_store && name != std::string("members.") + word) continue;
    (of_store ? options.store : options.members).*field = value;
    return true;
  }
  return false;
}

bool set_wait_option(WaitOptions& options, const std::string& name, const std::string& value) {
  if (name == "leader") {
    options.leader = option_is_on(name, value);
  } else if (name == "member" || name == "state") {
    (name == "member" ? options.member : options.state) = value;
  } else if (name == "members") {
    const auto number = exact_number<int>(value);
    if (!number) refuse("`members` must be a whole number");
    options.members = *number;
  } else {
    return false;
  }
  return true;
}

HandoverOptions handover_options(const char* leader,
                                 spilo_on_phase on_phase,
                                 void* context,
                                 int64_t limit_ms) {
  return {.leader = or_empty(leader),
          .on_phase = phase_callback(on_phase, context),
          .limit = TimeLimit(limit_ms)};
}

}  // namespace

extern "C" {

int spilo_client_from_file(const char* path,
                           const char* cluster,
                           spilo_client** client,
                           char** error) {
  const auto open = [&] {
    auto& out = *given(client, "client");
    out = new spilo_client{value_of(Client::from_file(given(path, "path"), or_empty(cluster)))};
  };
  return guarded(error, open, client);
}

int spilo_client_from_url(const char* url,
                          const char* cluster,
                          const char* const* options,
                          spilo_client** client,
                          char** error) {
  const auto open = [&] {
    auto& out = *given(client, "client");
    ClientOptions read;
    read_options(options, std::bind_front(set_client_option, std::ref(read)));
    out = new spilo_client{
        value_of(Client::from_url(given(url, "url"), given(cluster, "cluster"), read))};
  };
  return guarded(error, open, client);
}

void spilo_client_close(spilo_client* client) {
  delete client;
}

void spilo_client_cancel(spilo_client* client) {
  if (client != nullptr) client->cancel();
}

int spilo_client_clone(spilo_client* client, spilo_client** clone, char** error) {
  const auto make = [&] {
    auto& out = *given(clone, "clone");
    out = new spilo_client{given(client, "client")->clone()};
  };
  return guarded(error, make, clone);
}

int spilo_client_for_cluster(spilo_client* client,
                             const char* cluster,
                             spilo_client** other,
                             char** error) {
  const auto make = [&] {
    auto& out = *given(other, "other");
    out = new spilo_client{given(client, "client")->for_cluster(given(cluster, "cluster"))};
  };
  return guarded(error, make, other);
}

int spilo_client_cluster(spilo_client* client, char** name, char** error) {
  const auto read = [&] { give_text(name, given(client, "client")->cluster()); };
  return guarded(error, read, name);
}

int spilo_client_state(spilo_client* client, int64_t limit_ms, spilo_state** state, char** error) {
  const auto read = [&] {
    auto& out = *given(state, "state");
    out = new OwnedState(value_of(given(client, "client")->state(TimeLimit(limit_ms))));
  };
  return guarded(error, read, state);
}

int spilo_client_wait(spilo_client* client,
                      const char* const* options,
                      int64_t limit_ms,
                      spilo_state** state,
                      char** error) {
  const auto await = [&] {
    auto& out = *given(state, "state");
    WaitOptions wanted{.limit = TimeLimit(limit_ms)};
    read_options(options, std::bind_front(set_wait_option, std::ref(wanted)));
    out = new OwnedState(value_of(given(client, "client")->wait(wanted)));
  };
  return guarded(error, await, state);
}

void spilo_state_free(spilo_state* state) {
  delete static_cast<OwnedState*>(state);
}

int spilo_client_watch(spilo_client* client,
                       spilo_on_change on_change,
                       void* context,
                       spilo_watch** watch,
                       char** error) {
  const auto begin = [&] {
    given(on_change, "on_change");
    auto& out = *given(watch, "watch");
    auto handle = std::make_unique<spilo_watch>();
    // The first callback can close the watch, so it waits until the program has the handle.
    const auto gate = std::make_shared<std::mutex>();
    const std::lock_guard closed(*gate);
    const auto tell = [gate, on_change, context](const Expected<Client::State>& seen) {
      {
        const std::lock_guard passed(*gate);
      }
      tell_change(on_change, context, seen);
    };
    static_cast<Client::Watch&>(*handle) = value_of(given(client, "client")->watch(tell));
    out = handle.release();
  };
  return guarded(error, begin, watch);
}

void spilo_watch_close(spilo_watch* watch) {
  delete watch;
}

int spilo_changes_open(spilo_changes** changes, char** error) {
  const auto open = [&] {
    auto& out = *given(changes, "changes");
    out = new spilo_changes{value_of(Client::Changes::open())};
  };
  return guarded(error, open, changes);
}

void spilo_changes_close(spilo_changes* changes) {
  delete changes;
}

int spilo_changes_descriptor(spilo_changes* changes) {
  return changes != nullptr ? changes->descriptor() : -1;
}

int spilo_changes_next(spilo_changes* changes, uint64_t* tag, spilo_state** state, char** error) {
  const auto take = [&] {
    auto& out = *given(state, "state");
    auto change = given(changes, "changes")->next();
    if (!change) return;

    if (tag != nullptr) *tag = change->tag;
    out = new OwnedState(value_of(std::move(change->state)));
  };
  return guarded(error, take, tag, state);
}

int spilo_client_watch_into(
    spilo_client* client, spilo_changes* changes, uint64_t tag, spilo_watch** watch, char** error) {
  const auto begin = [&] {
    auto& out = *given(watch, "watch");
    out = new spilo_watch{
        value_of(given(client, "client")->watch_into(*given(changes, "changes"), tag))};
  };
  return guarded(error, begin, watch);
}

int spilo_client_risks(spilo_client* client,
                       const char* candidate,
                       int64_t limit_ms,
                       char** commits,
                       char** slots,
                       char** error) {
  const auto ask = [&] {
    const auto risks = value_of(
        given(client, "client")->risks(given(candidate, "candidate"), TimeLimit(limit_ms)));
    give_text(commits, risks.commits);
    give_text(slots, as_lines(risks.slots));
  };
  const int code = guarded(error, ask, commits, slots);
  if (code != SPILO_OK && commits != nullptr) spilo_free(std::exchange(*commits, nullptr));
  return code;
}

int spilo_client_switchover(spilo_client* client,
                            const char* leader,
                            const char* candidate,
                            spilo_on_phase on_phase,
                            void* context,
                            int64_t limit_ms,
                            char** new_leader,
                            char** error) {
  return spilo_client_switchover_with(
      client, leader, candidate, nullptr, on_phase, context, limit_ms, new_leader, error);
}

int spilo_client_switchover_with(spilo_client* client,
                                 const char* leader,
                                 const char* candidate,
                                 const char* const* options,
                                 spilo_on_phase on_phase,
                                 void* context,
                                 int64_t limit_ms,
                                 char** new_leader,
                                 char** error) {
  const auto hand_over = [&] {
    const auto wanted =
        with_options(handover_options(leader, on_phase, context, limit_ms), options);
    give_text(new_leader,
              value_of(given(client, "client")->switchover(or_empty(candidate), wanted)));
  };
  return guarded(error, hand_over, new_leader);
}

int spilo_client_failover(spilo_client* client,
                          const char* leader,
                          const char* candidate,
                          unsigned flags,
                          spilo_on_phase on_phase,
                          void* context,
                          int64_t limit_ms,
                          char** error) {
  return guarded(error, [&] {
    auto options = handover_options(leader, on_phase, context, limit_ms);
    options.accept_loss = accepts_loss(flags);
    value_of(given(client, "client")->failover(given(candidate, "candidate"), options));
  });
}

int spilo_client_restart(spilo_client* client, const char* member, int64_t limit_ms, char** error) {
  return guarded(error, [&] {
    value_of(given(client, "client")->restart(given(member, "member"), TimeLimit(limit_ms)));
  });
}

int spilo_client_pause(spilo_client* client, int64_t limit_ms, char** error) {
  return guarded(error, [&] { value_of(given(client, "client")->pause(TimeLimit(limit_ms))); });
}

int spilo_client_resume(spilo_client* client, int64_t limit_ms, char** error) {
  return guarded(error, [&] { value_of(given(client, "client")->resume(TimeLimit(limit_ms))); });
}

int spilo_client_config(spilo_client* client, int64_t limit_ms, char** json, char** error) {
  const auto read = [&] {
    give_text(json, value_of(given(client, "client")->config(TimeLimit(limit_ms))));
  };
  return guarded(error, read, json);
}

int spilo_client_patch_config(
    spilo_client* client, const char* json, int64_t limit_ms, char** warnings, char** error) {
  const auto patch = [&] {
    const auto said =
        value_of(given(client, "client")->patch_config(given(json, "json"), TimeLimit(limit_ms)));
    give_text(warnings, as_lines(said));
  };
  return guarded(error, patch, warnings);
}

int spilo_client_replace_config(
    spilo_client* client, const char* json, int64_t limit_ms, char** warnings, char** error) {
  const auto replace = [&] {
    const auto said =
        value_of(given(client, "client")->replace_config(given(json, "json"), TimeLimit(limit_ms)));
    give_text(warnings, as_lines(said));
  };
  return guarded(error, replace, warnings);
}

int spilo_client_check_upgrade(
    spilo_client* client, int to, int64_t limit_ms, char** notes, char** error) {
  const auto check = [&] {
    give_text(notes,
              as_lines(value_of(given(client, "client")->check_upgrade(to, TimeLimit(limit_ms)))));
  };
  return guarded(error, check, notes);
}

int spilo_client_upgrade(spilo_client* client,
                         int to,
                         spilo_on_phase on_phase,
                         void* context,
                         int64_t limit_ms,
                         char** notes,
                         char** error) {
  return spilo_client_upgrade_with(client, to, nullptr, on_phase, context, limit_ms, notes, error);
}

int spilo_client_upgrade_with(spilo_client* client,
                              int to,
                              const char* const* options,
                              spilo_on_phase on_phase,
                              void* context,
                              int64_t limit_ms,
                              char** notes,
                              char** error) {
  const auto upgrade = [&] {
    UpgradeOptions read{.on_phase = phase_callback(on_phase, context),
                        .limit = TimeLimit(limit_ms)};
    read_options(options, [&](const std::string& name, const std::string& value) {
      if (name != "keep") return read_work_option(read.work, name, value);
      read.keep = value;
      return true;
    });
    give_text(notes, as_lines(value_of(given(client, "client")->upgrade(to, read)).notes));
  };
  return guarded(error, upgrade, notes);
}

int spilo_client_abort_upgrade(spilo_client* client, int64_t limit_ms, char** error) {
  return guarded(error,
                 [&] { value_of(given(client, "client")->abort_upgrade(TimeLimit(limit_ms))); });
}

int spilo_client_rollback_upgrade(spilo_client* client,
                                  unsigned flags,
                                  spilo_on_phase on_phase,
                                  void* context,
                                  int64_t limit_ms,
                                  char** error) {
  return guarded(error, [&] {
    const RollbackOptions options{
        (flags & SPILO_ACCEPT_LOSS) != 0, phase_callback(on_phase, context), TimeLimit(limit_ms)};
    value_of(given(client, "client")->rollback_upgrade(options));
  });
}

int spilo_client_finalize_upgrade(spilo_client* client, int64_t limit_ms, char** error) {
  return guarded(error,
                 [&] { value_of(given(client, "client")->finalize_upgrade(TimeLimit(limit_ms))); });
}

}  // extern "C"
}  // namespace spilo::c
