// The C interface to spilo::LeaderElection. A callback can close the handle while a call waits, so no
// function uses the handle after its call.
#include "boundary.hpp"
#include "spilo/election.hpp"
#include "stop_descriptor.hpp"

struct spilo_election : spilo::LeaderElection {
  // The clones share it.
  std::shared_ptr<spilo::c::StopDescriptor> holds = std::make_shared<spilo::c::StopDescriptor>();
};

namespace spilo::c {

static_assert(SPILO_EVENT_LOST == static_cast<int>(LeaderElection::Event::lost));

extern "C" {

int spilo_election_open(const char* store,
                        const char* name,
                        const char* self,
                        int64_t ttl_ms,
                        spilo_election** election,
                        char** error) {
  const auto open = [&] {
    auto& out = *given(election, "election");
    out = new spilo_election{value_of(LeaderElection::open(
        given(store, "store"), given(name, "name"), given(self, "self"), TimeLimit(ttl_ms)))};
  };
  return guarded(error, open, election);
}

void spilo_election_close(spilo_election* election) {
  delete election;
}

int spilo_election_on_leader(spilo_election* election,
                             spilo_on_leader on_leader,
                             void* context,
                             char** error) {
  const auto tell = [on_leader, context](const std::string& leader) {
    on_leader(context, leader.c_str());
  };
  return guarded(error, [&] {
    given(on_leader, "on_leader");
    value_of(given(election, "election")->on_leader(tell));
  });
}

int spilo_election_start(spilo_election* election,
                         spilo_on_event on_event,
                         void* context,
                         char** error) {
  const auto tell = [on_event, context](LeaderElection::Event event, std::uint64_t token) {
    if (on_event != nullptr) on_event(context, static_cast<int>(event), token);
  };
  return guarded(error, [&] { value_of(given(election, "election")->start(tell)); });
}

int spilo_election_wait_for_lock(spilo_election* election,
                                 int64_t limit_ms,
                                 uint64_t* token,
                                 char** error) {
  const auto wait = [&] {
    const auto held = value_of(given(election, "election")->wait_for_lock(TimeLimit(limit_ms)));
    if (token != nullptr) *token = held;
  };
  return guarded(error, wait, token);
}

int spilo_election_hold(
    spilo_election* election, int64_t limit_ms, uint64_t* token, int* descriptor, char** error) {
  const auto wait = [&] {
    auto& out = *given(descriptor, "descriptor");
    const auto holds = given(election, "election")->holds;
    const auto hold = value_of(election->hold(TimeLimit(limit_ms)));
    out = value_of(holds->open(hold.ended));
    if (token != nullptr) *token = hold.token;
  };
  if (descriptor != nullptr) *descriptor = -1;
  return guarded(error, wait, token);
}

uint64_t spilo_election_token(spilo_election* election) {
  return election != nullptr ? election->token() : 0;
}

int64_t spilo_election_time_left(spilo_election* election) {
  return election != nullptr ? election->time_left().count() : 0;
}

int spilo_election_leader(spilo_election* election, int64_t limit_ms, char** leader, char** error) {
  const auto ask = [&] {
    give_text(leader, value_of(given(election, "election")->leader(TimeLimit(limit_ms))));
  };
  return guarded(error, ask, leader);
}

int spilo_election_resign(spilo_election* election, int64_t limit_ms, char** error) {
  return guarded(error,
                 [&] { value_of(given(election, "election")->resign(TimeLimit(limit_ms))); });
}

int spilo_election_stop(spilo_election* election, int64_t limit_ms, char** error) {
  return guarded(error, [&] { value_of(given(election, "election")->stop(TimeLimit(limit_ms))); });
}

void spilo_election_cancel(spilo_election* election) {
  if (election != nullptr) election->cancel();
}

int spilo_election_clone(spilo_election* election, spilo_election** clone, char** error) {
  const auto make = [&] {
    auto& out = *given(clone, "clone");
    out = new spilo_election{given(election, "election")->clone(), election->holds};
  };
  return guarded(error, make, clone);
}

}  // extern "C"
}  // namespace spilo::c
