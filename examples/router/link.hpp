// Observes one PostgreSQL server, and takes part in the holds of its agent. The protocol is in
// libspilo/src/pg/routers/README.md.
//
// Each link has a thread, so a silent server or a slow DNS lookup delays nothing else.
#pragma once

#include <algorithm>
#include <functional>
#include <memory>

#include "access.hpp"
#include "proxy/plan.hpp"
#include "settings.hpp"

namespace router {

class Link {
 public:
  struct Report {
    Observation seen;
    Endpoints addresses;  // of the server's host name
    Time answered{};
    Duration flush_wait{};      // for which a write of its WAL had hung by then
    long connection_limit = 0;  // for roles that are not superusers; 0: unknown
    long free_connections = 0;
    long shortages = 0;  // counts the observations with fewer free ones than reserve()
    long reserve() const { return std::clamp(connection_limit / 10, 1L, 16L); }
    std::string start;                    // of the server that has reached seen.position
    std::uint32_t timeline = 0;           // as the member has it
    int hold = 0;                         // counts the holds
    std::shared_ptr<const Roles> logins;  // only from the leader
    std::string router_key;               // see Upstream
    long role_question = 0;               // the last one before `logins` was read
    Endpoint address;                     // the one of `addresses` that has answered
    int survey = 0;  // the number of the running one, unique among all links; 0: none
    std::shared_ptr<const proxy::Handover> handover;  // that the last survey has announced
    // About the last hold:
    bool no_terminate = false;
    bool quiet = false;  // no router has ACTIVE
    long routers = 0;    // had PRESENT
    proxy::Leeway leeway;
    // About the last status `resuming`:
    int resumption = 0;      // its number, unique among all links
    bool overtaken = false;  // another router had ACTIVE before resume()
    std::string served;      // see Plan::served
    bool others_restore = false;
  };

  // `on_change` runs on the link's thread, and never after the destructor.
  Link(const Member& member, const Account& account, std::function<void()> on_change);
  Link(const Link&) = delete;
  Link& operator=(const Link&) = delete;
  ~Link();

  // For a router without a store: the time from which the server's next answer is late.
  Time overdue_at() const;
  // For the same: asks a standby often whether it was promoted.
  void expect_promotion(bool expects);

  // A new account applies to the next login.
  void update(const Member& member, const Account& account);
  Report report() const;
  // Tells the other routers and the agent how far this router has come in a hold.
  void confirm(const proxy::Progress::Drain& drain);
  // Answers a survey.
  void confirm(const proxy::Progress::Survey& survey);
  // Makes the leader's link read the roles soon, if the number is new.
  void ask_for_roles(long question);
  // Tells the agent and the other routers whether this one logs in for its sessions.
  void note_restores(bool restores);
  // Ends the status `resuming`, after a short wait for this number of routers. The wait for a router
  // that makes progress can last until `latest`.
  void resume(int resumption, long routers, Time latest);

 private:
  struct Shared;
  class Observer;
  std::shared_ptr<Shared> shared_;
};

using Reports = std::map<Endpoint, Link::Report>;

}  // namespace router
