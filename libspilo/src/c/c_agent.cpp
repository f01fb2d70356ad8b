// The C interface to spilo::Agent. A callback can close the handle while a call waits, so no function
// uses the handle after its call.
#include "boundary.hpp"
#include "spilo/agent.hpp"

struct spilo_agent : spilo::Agent {};

namespace spilo::c {

static_assert(SPILO_ROLE_PRIMARY == static_cast<int>(Agent::Role::primary));
static_assert(SPILO_LOG_CRITICAL == static_cast<int>(Agent::Severity::critical));
static_assert(SPILO_SERVER_HUNG == static_cast<int>(Agent::ServerState::hung));

namespace {

class OwnedStatus : public spilo_status {
 public:
  explicit OwnedStatus(Agent::Status all) : spilo_status{}, all_(std::move(all)) {
    role = static_cast<int>(all_.role);
    server = static_cast<int>(all_.server);
    streaming = all_.streaming;
    lag = all_.lag;
    store_answers = all_.store_answers;
    store_problem = all_.store_problem.c_str();
    leader = all_.leader.c_str();
    rule = all_.rule.c_str();
    sentence = all_.sentence.c_str();
    needs_operator = all_.needs_operator;
  }

 private:
  Agent::Status all_;
};

Agent::User user_of(const char* name, const char* const* keep) {
  Agent::User user{.name = or_empty(name)};
  for (; keep != nullptr && *keep != nullptr; ++keep) user.keep.emplace_back(*keep);
  return user;
}

}  // namespace

extern "C" {

int spilo_agent_open(const char* path, spilo_agent** agent, char** error) {
  return spilo_agent_open_as(path, nullptr, nullptr, agent, error);
}

int spilo_agent_open_as(const char* path,
                        const char* user,
                        const char* const* keep,
                        spilo_agent** agent,
                        char** error) {
  const auto open = [&] {
    auto& out = *given(agent, "agent");
    out = new spilo_agent{value_of(Agent::open(given(path, "path"), user_of(user, keep)))};
  };
  return guarded(error, open, agent);
}

int spilo_agent_from_text(const char* configuration, spilo_agent** agent, char** error) {
  return spilo_agent_from_text_as(configuration, nullptr, nullptr, agent, error);
}

int spilo_agent_from_text_as(const char* configuration,
                             const char* user,
                             const char* const* keep,
                             spilo_agent** agent,
                             char** error) {
  const auto open = [&] {
    auto& out = *given(agent, "agent");
    given(configuration, "configuration");
    out = new spilo_agent{value_of(Agent::from_text(configuration, user_of(user, keep)))};
  };
  return guarded(error, open, agent);
}

int spilo_agent_on_log(spilo_agent* agent, spilo_on_log on_log, void* context, char** error) {
  const auto tell = [on_log, context](Agent::Severity severity, const std::string& message) {
    on_log(context, static_cast<int>(severity), message.c_str());
  };
  return guarded(error, [&] {
    given(on_log, "on_log");
    value_of(given(agent, "agent")->on_log(tell));
  });
}

int spilo_agent_before_demotion(spilo_agent* agent,
                                spilo_on_demotion on_demotion,
                                void* context,
                                int64_t patience_ms,
                                char** error) {
  const auto tell = [on_demotion, context](const std::string& reason) {
    on_demotion(context, reason.c_str());
  };
  return guarded(error, [&] {
    given(on_demotion, "on_demotion");
    value_of(given(agent, "agent")->before_demotion(tell, TimeLimit(patience_ms)));
  });
}

void spilo_agent_close(spilo_agent* agent) {
  delete agent;
}

int spilo_agent_start(
    spilo_agent* agent, spilo_on_role on_role, void* context, int64_t limit_ms, char** error) {
  const auto tell = [on_role, context](Agent::Role from, Agent::Role to) {
    if (on_role != nullptr) on_role(context, static_cast<int>(from), static_cast<int>(to));
  };
  return guarded(error, [&] { value_of(given(agent, "agent")->start(TimeLimit(limit_ms), tell)); });
}

int spilo_agent_role(spilo_agent* agent) {
  return static_cast<int>(agent != nullptr ? agent->role() : Agent::Role::none);
}

int spilo_agent_status(spilo_agent* agent, spilo_status** status, char** error) {
  const auto read = [&] {
    auto& out = *given(status, "status");
    out = new OwnedStatus(given(agent, "agent")->status());
  };
  return guarded(error, read, status);
}

void spilo_status_free(spilo_status* status) {
  delete static_cast<OwnedStatus*>(status);
}

int spilo_agent_may_write(spilo_agent* agent) {
  return agent != nullptr && agent->may_write();
}

uint64_t spilo_agent_token(spilo_agent* agent) {
  return agent != nullptr ? agent->token() : 0;
}

int spilo_agent_wait_for(spilo_agent* agent, int role, int64_t limit_ms, char** error) {
  return guarded(error, [&] {
    if (role < SPILO_ROLE_NONE || role > SPILO_ROLE_PRIMARY)
      refuse("the argument `role` must be one of SPILO_ROLE_*");
    value_of(given(agent, "agent")->wait_for(static_cast<Agent::Role>(role), TimeLimit(limit_ms)));
  });
}

int spilo_agent_wait(spilo_agent* agent, int64_t limit_ms, char** error) {
  return guarded(error, [&] { value_of(given(agent, "agent")->wait(TimeLimit(limit_ms))); });
}

int spilo_agent_reload(spilo_agent* agent, int64_t limit_ms, char** error) {
  return guarded(error, [&] { value_of(given(agent, "agent")->reload(TimeLimit(limit_ms))); });
}

int spilo_agent_reload_text(spilo_agent* agent,
                            const char* configuration,
                            int64_t limit_ms,
                            char** error) {
  return guarded(error, [&] {
    given(configuration, "configuration");
    value_of(given(agent, "agent")->reload_text(configuration, TimeLimit(limit_ms)));
  });
}

int spilo_agent_set_tags(spilo_agent* agent, const char* tags, int64_t limit_ms, char** error) {
  return guarded(error, [&] {
    given(tags, "tags");
    value_of(given(agent, "agent")->set_tags(tags, TimeLimit(limit_ms)));
  });
}

int spilo_agent_stop(spilo_agent* agent, int64_t limit_ms, char** error) {
  return guarded(error, [&] { value_of(given(agent, "agent")->stop(TimeLimit(limit_ms))); });
}

int spilo_agent_detach(spilo_agent* agent, int64_t limit_ms, char** error) {
  return guarded(error, [&] { value_of(given(agent, "agent")->detach(TimeLimit(limit_ms))); });
}

void spilo_agent_cancel(spilo_agent* agent) {
  if (agent != nullptr) agent->cancel();
}

int spilo_agent_clone(spilo_agent* agent, spilo_agent** clone, char** error) {
  const auto make = [&] {
    auto& out = *given(clone, "clone");
    out = new spilo_agent{given(agent, "agent")->clone()};
  };
  return guarded(error, make, clone);
}

}  // extern "C"
}  // namespace spilo::c
