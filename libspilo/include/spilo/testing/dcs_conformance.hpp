// Defines the behaviour of dcs::Store in code, as named cases. Every adapter must pass them,
// whether it belongs to libspilo or is your own.
//
// To test an adapter, implement Subject for it and call run_and_print(subject, stdout), which
// returns the number of failed cases. The suite needs no test framework. It uses only the subject's
// clock and the subject's executor, so it runs with real servers on an io_context, and also with a
// simulator in virtual time. Everything happens on one thread, inside Subject::run_until().
//
// With a real store the suite takes about twelve times the lowest ttl. Cases that only wait run at
// the same time, each in a scope of its own. Cases that break the server, or count the descriptors
// of the process, run alone afterwards.
#pragma once

#include <boost/asio/awaitable.hpp>
#include <cstdio>
#include <functional>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "spilo/core/ids.hpp"
#include "spilo/core/time.hpp"
#include "spilo/ports/clock.hpp"
#include "spilo/ports/dcs.hpp"

namespace spilo::testing::dcs_conformance {

// Faults of the server behind the store. If the subject can't cause a fault, the cases that need it
// are skipped.
enum class Fault {
  freeze_server,   // the server neither answers nor refuses anything, until it is thawed
  cut_answers,     // requests reach the server and take effect, but their answers are lost
  restart_server,  // the server stops, and comes back with its stored data
  kill_leader,     // the leader of several servers dies, and the others continue
  // The leader of several servers is suspended until another server leads. When the old leader
  // wakes up, it can't reach the other servers.
  oust_leader,
};
std::string_view to_text(Fault fault) noexcept;

// The store under test. All functions are called on the thread that called run_case() or run_all().
class Subject {
 public:
  virtual ~Subject() = default;

  virtual std::string name() const = 0;  // "sqlite", for the report
  virtual Clock& clock() = 0;
  // Starts `work` on the executor of the clients, and runs this executor until `work` has
  // completed. Rethrows an exception of `work`. Called once for each case or group of cases, and
  // never from inside itself.
  virtual void run_until(boost::asio::awaitable<void> work) = 0;
  // Creates a client of the store under test. The client has a session of its own, and its keys are
  // below `scope`. The suite calls this function inside run_until(), and uses the client only until
  // run_until() returns. The subject owns the client, and may destroy it after that.
  virtual dcs::Store& make_client(Scope scope) = 0;

  // The lowest ttl that the store grants without changing it. It must be at least 1 s, because the
  // suite observes the time before a session expires.
  virtual Duration ttl() const = 0;
  // The client's valid_until is the end of its lease by the client's own calculation. The store
  // deletes the keys of an expired session at most this long after valid_until.
  virtual Duration expiry_slack() const = 0;
  // A client that waits for a change gets another client's change within this time.
  virtual Duration wake_within() const { return std::chrono::seconds(1); }
  // After kill_leader(), the remaining servers answer again within this time.
  virtual Duration takeover_within() const { return std::chrono::seconds(10); }
  // How late any expected event can be because the machine is busy with other work. The suite waits
  // for this time only before it reports a failure, so a long time does no harm. Zero in a
  // simulator.
  virtual Duration patience() const { return std::chrono::seconds(20); }
  // False if a value can't contain NUL bytes.
  virtual bool keeps_nul() const { return true; }
  // From now on the client must not renew its session by itself. This function is needed only for
  // stores whose client library renews sessions (ZooKeeper). With all other stores, the suite just
  // stops calling renew().
  virtual void silence(dcs::Store& client) { static_cast<void>(client); }

  // Returns the reason if the subject can't cause this fault. Returns nothing if it can. Then it
  // must implement the functions below for this fault. Each of these functions returns when the
  // fault has begun or ended. The suite ends each fault that it has begun, also after a failed
  // case. It might call the function that ends a fault twice.
  virtual std::optional<std::string> why_not(Fault fault) const;
  virtual boost::asio::awaitable<void> freeze_server();
  virtual boost::asio::awaitable<void> thaw_server();
  virtual boost::asio::awaitable<void> cut_answers(bool cut);
  virtual boost::asio::awaitable<void> restart_server();
  // kill_leader() returns when the leader is dead, even if no other server leads yet.
  // revive_leader() starts the dead server again. It does nothing if no server is dead.
  virtual boost::asio::awaitable<void> kill_leader();
  virtual boost::asio::awaitable<void> revive_leader();
  // Suspends the leader, and returns when another server leads.
  virtual boost::asio::awaitable<void> oust_leader();
  // Wakes up the suspended leader. It can't reach the other servers, so it does not know that
  // another server leads now. Clients that were made before the suspension reach only this server.
  // Clients that are made later reach only the others.
  virtual boost::asio::awaitable<void> wake_ousted_leader();
  // Ends oust_leader() and wake_ousted_leader(): all servers and clients can reach each other
  // again. Does nothing if there is no such fault.
  virtual boost::asio::awaitable<void> reunite();
};

class Bench;  // the tools of a case; internal

class Case {
 public:
  using Run = boost::asio::awaitable<void> (*)(Bench& bench);
  // `beside_others`: the case can run at the same time as other cases, because each has its own
  // scope. `alone`: no other case may run meanwhile.
  enum class Company { beside_others, alone };

  std::string_view name;      // "absent_wins_once"
  std::string_view sentence;  // what the case proves
  Company company = Company::beside_others;
  std::optional<Fault> needs;
  Run run = nullptr;
};
std::span<const Case> cases() noexcept;

enum class Verdict { passed, failed, skipped };

class Outcome {
 public:
  std::string name;
  std::string sentence;
  Verdict verdict = Verdict::failed;
  // For a failed case: the expected and the actual result. For a skipped case: the reason. For a
  // passed case: how often it was repeated, if the machine was so busy that a session expired
  // before the case could renew it.
  std::string text;
  Duration took{};  // by the subject's clock
};

Outcome run_case(Subject& subject, const Case& one);
// Runs the cases whose name begins with `only`, or all cases if `only` is empty. Calls `report` at
// the end of each case.
std::vector<Outcome> run_all(Subject& subject,
                             std::function<void(const Outcome&)> report = {},
                             std::string_view only = {});
// Returns a line such as "passed   1.02 s  absent_wins_once: of many …". If the outcome has a text,
// it follows on a second line.
std::string to_text(const Outcome& outcome);
// Prints a line for each case and a summary. Returns the number of failed cases.
int run_and_print(Subject& subject, std::FILE* out, std::string_view only = {});

}  // namespace spilo::testing::dcs_conformance
