// What the worker tells the proxy, and what the proxy answers. The proxy knows no store and no agent,
// so the routes can come from any source.
#pragma once

#include <map>
#include <memory>

#include "proxy/reason.hpp"
#include "router/access.hpp"
#include "settings.hpp"

namespace router::proxy {

class Tls;

// The connections that a server has for clients. Three further ones stay free for routers that log in
// later: without its own session, a router can neither serve nor take part in a hold.
// These two also run in a client's session, with its search_path. So each name is qualified.
inline constexpr const char* connection_limit_sql =
    "SELECT pg_catalog.current_setting('max_connections')::pg_catalog.int4 OPERATOR(pg_catalog.-) 3"
    " OPERATOR(pg_catalog.-) "
    "pg_catalog.current_setting('superuser_reserved_connections')::pg_catalog.int4"
    " OPERATOR(pg_catalog.-) coalesce(pg_catalog.current_setting('reserved_connections', "
    "true)::pg_catalog.int4, 0)";

inline constexpr const char* connections_sql =
    "SELECT pg_catalog.sum(pg_catalog.pg_stat_get_db_numbackends(oid)) FROM pg_catalog.pg_database";

// What decides whether a request may pass a hold.
struct Leeway {
  Time began{};
  Duration drain{}, longest{};  // the agent's usual wait, and its longest; 0: not announced
  bool stalled = false;         // a router has STALLED
  bool settled = false;         // no router has had BUSY, so no further request passes
  std::set<int> blockers;       // the processes whose advisory lock another one waits for
  Time blockers_read{};
  bool operator==(const Leeway&) const = default;
};

// A switchover that the primary's agent has announced.
struct Handover {
  Endpoints candidates;
  std::set<std::string> unfit_roles, unfit_databases;  // their sessions get no spares
};

// An answer of the store that shows no leader. Of any `needed` of the voters, one has each synchronous
// commit that was acknowledged before `asked`. 0: the cluster has no such commits.
struct Leaderless {
  Time asked{};
  int needed = 0;
  Endpoints voters{};
  bool operator==(const Leaderless&) const = default;
};

struct Upstream {
  Endpoint address;            // numeric
  bool alive = false;          // it has answered lately
  bool stalled = false;        // it or its disk has hung for so long that its agent may kill it
  std::string start{};         // as SessionState::server_start()
  std::uint64_t position = 0;  // that its WAL has reached
  std::uint32_t timeline = 0;  // as the store has it; 0: unknown
  long free = 0, used = 0;     // connections for clients
  long reserve = 0;            // with fewer free ones, idle sessions sleep
  long shortages = 0;          // counts the observations with fewer
  std::string router_key{};    // signs the clients' names; empty: the server's module has none
  // During a hold of this server:
  int hold = 0;               // its number; 0: there is none
  bool quiet = false;         // no router has an active client on the server
  bool no_terminate = false;  // a session that can't move calls the stop off
  Leeway leeway{};
  // The number of the survey that runs on this server; 0: there is none.
  int survey = 0;
  std::shared_ptr<const Handover> handover{};  // each announcement has an object of its own
  bool operator==(const Upstream&) const = default;
};

// What a session must do about the server that it is on.
enum class Order {
  go,
  wait,     // begin no transaction: no primary answers
  drain,    // begin no transaction: the server is about to stop
  leave,    // move if possible: the reads go to other servers
  abandon,  // leave at once: the server is lost, or is not the primary any more
};

struct Plan {
  enum class Door {
    unopened,  // the router has not reached a leader yet
    open,
    handed_over,  // a newer worker accepts the clients
    shut,
  };

  Routes routes;
  std::map<Endpoint, Upstream> servers;
  // Not 0: a primary is ready, and waits for the sessions with locks or LISTEN. Counts such waits.
  int resuming = 0;
  bool overtaken = false;  // clients of another router went on before those sessions were back
  // The last server on which a router had let clients run by then, as SessionState::server_start()
  // names it. Empty if no router has noted one.
  std::string served;
  bool others_restore = false;  // another router still brings sessions to the primary
  Door door = Door::unopened;
  bool closing = false;  // each session ends at its next safe point

  std::shared_ptr<const Roles> logins;
  long role_question = 0;           // `logins` was read after this Progress::role_question
  bool logins_are_refused = false;  // the router knows no secrets, and admits all other roles
  std::shared_ptr<const AccessRules> access;
  bool needs_certificate = false;  // of each client on TCP
  std::vector<std::string> load_balancers;
  bool logs_logins = false;
  std::shared_ptr<const Tls> tls;
  int max_clients = 0, pool_size = 0;

  // For fresh reads:
  Account account;
  Duration max_staleness{}, wait_for_leader{}, wait_for_replay{};
  std::optional<Leaderless> leaderless;

  const Route& route(Service service) const { return reads(service) ? routes.read : routes.write; }
  bool leads_to_primary(Service service) const { return route(service) == routes.write; }
  const Upstream& server(const Endpoint& endpoint) const;
  // None if the role is refused. Empty if only the server can check the password.
  std::optional<std::string> secret_of(const std::string& role) const;
  Order order_for(Service service, const Endpoint& endpoint) const;
  // True if a session that is on the right server has nothing to do or to report.
  bool is_calm() const;
  bool operator==(const Plan&) const = default;
};

using StuckSessions = std::map<int, Reason>;  // by the process id on the server

struct Progress {
  // For a server with a hold.
  struct Drain {
    int hold = 0;
    bool idle = true;      // no session is active
    bool ready = true;     // the server may stop
    bool settled = false;  // no session will become active
    bool busy = false;     // a transaction is open that was not long when the hold began
    bool stalled = false;  // such a transaction may be waiting for a held request
    bool works = false;    // the router asks the agent for more time
    StuckSessions stuck;
    bool operator==(const Drain&) const = default;
  };

  struct Survey {
    int number = 0;
    StuckSessions stuck;
    bool operator==(const Survey&) const = default;
  };

  std::map<Endpoint, Drain> drains;
  std::map<Endpoint, Survey> surveys;  // only those that have ended
  int resumed = 0;                     // the last Plan::resuming that is done
  long role_question = 0;              // counts the logins that need a newer Plan::logins
  bool restores = false;               // sessions are on their way to the primary, and advance
  bool opens_spares = false;
  bool asks_store = false;  // reads wait for a newer Plan::leaderless
  Endpoints used;
  bool operator==(const Progress&) const = default;
};

struct Counts {
  struct Port {
    long active = 0, waiting = 0, servers = 0, transactions = 0, moved = 0, sleeping = 0;
  };
  struct Reads {
    static constexpr std::array bounds = {0.0005, 0.002, 0.01, 0.1, 1.0};  // in seconds
    std::array<long, bounds.size() + 1> waits{};
    double seconds = 0;
    std::map<Endpoint, long> by_server;
    Endpoints late;
  };
  std::map<Service, Port> ports;
  Reads reads;
  std::array<long, reason_texts.size()> closed{};
  static constexpr std::array outcome_labels = {"repeated", "rolled_back", "committed", "unknown"};
  std::array<long, outcome_labels.size()> interrupted{};
  std::array<long, replay_texts.size()> replays{};
};

}  // namespace router::proxy
