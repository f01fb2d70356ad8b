#include "link.hpp"

#include <poll.h>
#include <sys/eventfd.h>
#include <yaml-cpp/yaml.h>

#include <algorithm>
#include <atomic>
#include <mutex>
#include <thread>

#include "client_list.hpp"
#include "role_reader.hpp"
#include "session.hpp"
#include "system.hpp"

namespace router {
namespace {

// A role with CREATEDB could have made a database of this name, with a list of logins of its own.
constexpr const char* is_trusted =
    "SELECT rolsuper FROM pg_database JOIN pg_roles r ON r.oid = datdba "
    "WHERE datname = current_database()";
constexpr const char* and_state =
    ", pg_is_in_recovery(), CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() "
    "ELSE pg_current_wal_flush_lsn() END - '0/0'";
constexpr const char* server_start = "encode(timestamptz_send(pg_postmaster_start_time()), 'hex')";
constexpr const char* router_key = "current_setting('spilo.router_key', true)";
constexpr const char* flush_wait = "current_setting('spilo.flush_wait', true)";
// The agent creates this table, so it can appear while a link is open.
constexpr const char* has_served_table =
    "SELECT has_table_privilege(to_regclass('spilo.served'), 'UPDATE')";
constexpr const char* last_served =
    "SELECT encode(timestamptz_send(server_start), 'hex') FROM spilo.served";
constexpr const char* note_serving =
    "UPDATE spilo.served SET server_start = pg_postmaster_start_time() "
    "WHERE server_start IS DISTINCT FROM pg_postmaster_start_time()";

// A standby can't notify, so it is asked for a hold more often than the primary.
constexpr Duration ask_primary_after{1000};
constexpr Duration ask_standby_after{500};
// Without a store that announces a failover, a standby's promotion is the first sign of one. So
// the router notices a silent leader before the standbys can replace it, and then asks them often.
constexpr Duration ask_without_store_after{500};
constexpr Duration ask_for_promotion_after{100};
// A planned restart is shorter, and needs no warning.
constexpr Duration complain_after = std::chrono::seconds(3);

constexpr Duration for_other_routers = std::chrono::seconds(1);
constexpr Duration between_stamps{200};
// Most holds are over before this time, and need no statement for WORKING or for blockers.
constexpr Duration usual_drain{20};

void read_announcement(const std::string& payload, Link::Report& report) try {
  const auto members = YAML::Load(payload);
  report.no_terminate = members["no_terminate"].as<bool>(false);
  const Duration limit(members["limit_ms"].as<std::int64_t>());
  report.seen.hold_limit = std::clamp<Duration>(limit, Duration(0), std::chrono::hours(1));
  const auto time_of = [&](const char* name) {
    return std::clamp(
        Duration(members[name].as<std::int64_t>(0)), Duration(0), *report.seen.hold_limit);
  };
  report.leeway.drain = time_of("drain_ms");
  report.leeway.longest = time_of("longest_drain_ms");
} catch (const YAML::Exception&) {
  report.seen.hold_limit.reset();
}

// A spare would count against a CONNECTION LIMIT, and a login trigger can't write on a standby.
constexpr const char* find_unfit_for_spares =
    "SELECT true, rolname FROM pg_roles WHERE rolconnlimit >= 0 UNION ALL "
    "SELECT false, datname FROM pg_database d "
    "WHERE datconnlimit >= 0 OR to_json(d) ->> 'dathasloginevt' = 'true'";

std::shared_ptr<const proxy::Handover> read_handover(const std::string& payload,
                                                     Session& session) try {
  proxy::Handover handover;
  for (const auto& server : YAML::Load(payload))
    handover.candidates.insert({server["host"].as<std::string>(), server["port"].as<int>()});
  if (handover.candidates.empty()) return nullptr;
  for (const auto& row : session.query(find_unfit_for_spares))
    (row.at(0) == "t" ? handover.unfit_roles : handover.unfit_databases).insert(row.at(1));
  return std::make_shared<const proxy::Handover>(std::move(handover));
} catch (const YAML::Exception&) {
  return nullptr;
}

// The advisory locks of the protocol. Those with a higher first key name the stuck sessions.
constexpr int first_key = 1936746860;
enum class Lock {
  hold = 1,
  serving,
  present,
  active,
  unsurveyed,
  survey,
  clients,
  unlisted,
  busy,
  stalled
};
// The second key of WORKING is the server's time, so the lock of a frozen router counts only for 1 s.
constexpr int working_key = first_key - 1;
constexpr const char* tenths_now =
    "((extract(epoch FROM clock_timestamp()) * 10)::int8 % 1000000000)::int";

constexpr const char* with_locks =
    "WITH l AS MATERIALIZED (SELECT pid, database, classid, objid, objsubid, granted, "
    "datname = current_database() AND objsubid = 2 AS ours "
    "FROM pg_locks JOIN pg_database d ON d.oid = database WHERE locktype = 'advisory') ";
constexpr const char* find_blockers =
    "SELECT DISTINCT pid FROM l WHERE granted AND NOT ours AND (database, classid, objid, "
    "objsubid) "
    "IN (SELECT database, classid, objid, objsubid FROM l WHERE NOT granted)";

std::string shared_call(std::string_view function, Lock lock) {
  return fmt::format("pg_{}_shared({}, {})", function, first_key, static_cast<int>(lock));
}

// An expression that is true unless the agent has the lock, or waits for it.
std::string is_lock_free(Lock lock) {
  return shared_call("try_advisory_xact_lock", lock);
}

bool try_lock(Lock lock, Session& session) {
  return session.is_true("SELECT " + shared_call("try_advisory_lock", lock));
}

void take_lock(Lock lock, Session& session) {
  session.query("SELECT " + shared_call("advisory_lock", lock));
}

std::string rows_of(Lock lock) {
  return fmt::format("classid = {} AND objid = {}", first_key, static_cast<int>(lock));
}

// PostgreSQL would log the release of a lock that the session lacks.
void release_locks(const std::string& rows, Session& session) {
  session.query(
      "SELECT pg_advisory_unlock_shared(classid::int, objid::int) FROM pg_locks "
      "WHERE pid = pg_backend_pid() AND locktype = 'advisory' AND " +
      rows);
}

long holders_of(Lock lock, Session& session) {
  const auto count = session.query(
      "SELECT count(*) FROM pg_locks JOIN pg_database d ON d.oid = database WHERE datname = "
      "current_database() AND locktype = 'advisory' AND objsubid = 2 AND " +
      rows_of(lock));
  return std::atol(count.at(0).at(0).c_str());
}

// With `unless_present`, only the routers without PRESENT count.
bool do_others_work(bool unless_present, Session& session) {
  return session.is_true(fmt::format(
      "{} SELECT EXISTS (SELECT FROM l WHERE ours AND classid = {} AND pid <> pg_backend_pid() "
      "AND ({} - objid::int8 + 1000000000) % 1000000000 < 10 "
      "AND NOT ({} AND pid IN (SELECT pid FROM l WHERE ours AND {})))",
      with_locks,
      working_key,
      tenths_now,
      unless_present,
      rows_of(Lock::present)));
}

// Takes or releases the lock, if `has` differs from `wanted`.
void keep_lock(Lock lock, bool wanted, bool& has, Session& session) {
  if (std::exchange(has, wanted) == wanted) return;
  session.query("SELECT " + shared_call(wanted ? "advisory_lock" : "advisory_unlock", lock));
}

void name_sessions(const proxy::StuckSessions& stuck, Session& session) {
  std::string statements;
  for (const auto& [process, reason] : stuck)
    statements += fmt::format("SELECT pg_advisory_lock_shared({}, {});",
                              first_key + 1 + static_cast<int>(reason),
                              process);
  if (!statements.empty()) session.query(statements);
}

void drop_names(Session& session) {
  release_locks(fmt::format("classid > {}", first_key), session);
}

}  // namespace

struct Link::Shared {
  struct Orders {
    Member member;
    Account account;
    proxy::Progress::Drain drain;
    proxy::Progress::Survey survey;
    int resumed = 0;
    long routers = 0, role_question = 0;
    Time latest_resumption{};
    bool restores = false, expects_promotion = false;
    bool closed = false;
  };

  void wake() const { ::eventfd_write(alarm.get(), 1); }

  const FileDescriptor alarm{::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)};
  std::function<void()> on_change;
  std::mutex mutex;  // for the members below
  Orders orders;
  Report report;
};

class Link::Observer {
 public:
  explicit Observer(std::shared_ptr<Shared> shared) : shared_(std::move(shared)) {}

  void run() {
    for (wait(Duration(0)); !orders_.closed;) {
      try {
        attend();
      } catch (const std::exception& error) {
        publish(Status::unreachable);
        if (clock_now() - report_.answered > complain_after) complain(error.what());
        if (hands_over_ && report_.seen.hold_limit)
          leave_old_primary_alone();
        else
          wait(orders_.member.leads() ? soon() : ask_primary_after);
      }
    }
  }

 private:
  using Status = Observation::Status;

  // After a handover it returns as a standby. Each login that it refuses slows its shutdown.
  void leave_old_primary_alone() {
    const auto until = clock_now() + ask_primary_after;
    for (auto now = clock_now(); now < until && !orders_.closed; now = clock_now())
      wait(std::chrono::ceil<Duration>(until - now));
  }

  // One session, until a hold has ended. The agent's session also ends when its server shuts down,
  // so only a new login shows that the server goes on.
  void attend() {
    if (auto found = resolve(orders_.member.endpoint); !found.empty())
      report_.addresses = std::move(found);
    publish(report_.seen.status);  // the addresses keep the reads of an adopted PgBouncer alive

    Session session(
        orders_.member.endpoint, orders_.account, [this] { publish(Status::unreachable); });
    if (!session.is_true(is_trusted))
      fail("the database spilo_router does not belong to a superuser");
    about_server_.clear();

    report_.address = {session.address(), orders_.member.endpoint.port};
    report_.router_key = session.query(fmt::format("SELECT {}", router_key)).at(0).at(0);
    roles_.begin_session();
    report_.seen.hold_limit.reset();
    report_.no_terminate = false;
    report_.survey = 0;
    report_.handover.reset();
    hands_over_ = false;
    report_.leeway = {};
    report_.others_restore = false;
    unsurveyed_ = busy_ = false;
    stamp_.clear();
    unlisted_ = has_named_ = false;
    listed_.clear();
    if (try_lock(Lock::serving, session)) observe(session);
    if (!orders_.closed) hold(session);
  }

  // Returns when the agent asks for a hold.
  void observe(Session& session) {
    static std::atomic<int> resumptions = 0;
    report_.resumption = ++resumptions;
    keep_lock(Lock::busy, true, busy_, session);
    bool listening = false, active = false;
    std::optional<std::int64_t> earlier;
    report_.connection_limit =
        std::atol(session.query(proxy::connection_limit_sql).at(0).at(0).c_str());
    const auto question = fmt::format("SELECT {}{}, {}, {}, ({}), {}, {}, {}",
                                      is_lock_free(Lock::hold),
                                      and_state,
                                      is_lock_free(Lock::survey),
                                      is_lock_free(Lock::clients),
                                      proxy::connections_sql,
                                      server_start,
                                      router_key,
                                      flush_wait);
    while (!orders_.closed) {
      show_work(restores(), session);
      refresh_logins(session);
      if (report_.others_restore) report_.others_restore = do_others_work(false, session);
      session.show_rotation(orders_.account);
      const auto row = session.query(question).at(0);
      report_.router_key = row.at(7);
      report_.flush_wait = Duration(std::atol(row.at(8).c_str()));
      const auto handover = report_.handover;
      if (is_notified(session) || row.at(0) != "t") return;
      if (report_.handover != handover) continue;  // a hold may have begun during its query

      const bool standby = row.at(1) == "t";
      if (!standby && !std::exchange(listening, true)) {
        session.query("LISTEN spilo_hold; LISTEN spilo_survey");
        continue;  // a hold may have begun before this
      }
      if (!standby && !active && orders_.resumed == report_.resumption) {
        become_active(session);
        active = true;
        continue;  // the same
      }
      if (!standby && follow_survey(session, row.at(3) != "t")) continue;  // the same
      if (list_clients(session, row.at(4) != "t")) continue;               // the same

      // The leader's position must be older than those of the replicas. Otherwise the WAL that was
      // written between two observations would count as lag.
      const std::int64_t position = std::atoll(row.at(2).c_str());
      report_.seen.position = orders_.member.leads() ? earlier.value_or(position) : position;
      earlier = position;
      report_.start = row.at(6);
      report_.free_connections = report_.connection_limit - std::atol(row.at(5).c_str());
      if (report_.free_connections < report_.reserve()) ++report_.shortages;
      publish(standby ? Status::standby : active ? Status::primary : Status::resuming);

      const bool promoting = standby && orders_.member.part == Member::Part::leader;
      auto usual = between_questions(standby);
      if (is_asked_for_roles())
        usual = std::clamp(
            std::chrono::ceil<Duration>(earliest_logins_ - clock_now()), Duration(0), usual);
      const bool moves = report_.others_restore || !stamp_.empty();
      if (promoting)
        await_promotion(session);
      else
        wait(moves || report_.survey != 0 ? soon() : usual, session.socket());
    }
  }

  // Asks only for the role, because all routers share the server's CPUs with the promotion.
  void await_promotion(Session& session) {
    const auto until = clock_now() + ask_standby_after;
    for (bool goes_on = true; goes_on;) {
      const auto changed = last_change_;
      wait(soon(), session.socket());
      goes_on = last_change_ == changed && clock_now() < until &&
                session.is_true("SELECT pg_is_in_recovery()");
    }
  }

  // Returns true if it has sent a statement.
  bool follow_survey(Session& session, bool asked) {
    static std::atomic<int> surveys = 0;
    if (!asked) {
      report_.survey = 0;
      // In this order, the next survey gets either the last answer or a new one, but no empty one.
      if (unsurveyed_ || !try_lock(Lock::unsurveyed, session)) return false;
      drop_names(session);
      unsurveyed_ = true;
      return true;
    }

    if (report_.survey == 0) report_.survey = ++surveys;
    if (!unsurveyed_ || orders_.survey.number != report_.survey) return false;
    name_sessions(orders_.survey.stuck, session);
    release_locks(rows_of(Lock::unsurveyed), session);
    unsurveyed_ = false;
    return true;
  }

  bool restores() const { return orders_.restores && orders_.member.leads(); }

  // Renews or releases WORKING.
  void show_work(bool works, Session& session) {
    if (works ? !stamp_.empty() && clock_now() < next_stamp_ : stamp_.empty()) return;
    const auto take =
        fmt::format("SELECT t, pg_advisory_lock_shared({}, t) FROM (SELECT {} AS t) s",
                    working_key,
                    tenths_now);
    const auto earlier = std::exchange(stamp_, works ? session.query(take).at(0).at(0) : "");
    if (!earlier.empty())
      session.query(fmt::format("SELECT pg_advisory_unlock_shared({}, {})", working_key, earlier));
    next_stamp_ = clock_now() + between_stamps;
  }

  // Names the clients for as long as the agent asks. Returns true if it has sent a statement.
  bool list_clients(Session& session, bool asked) {
    if (!asked) {
      if (unlisted_ || !try_lock(Lock::unlisted, session)) return false;
      if (std::exchange(has_named_, false))
        release_locks(fmt::format("classid < {}", 8 << 24), session);
      listed_.clear();
      return unlisted_ = true;
    }

    // A sleeping session has no server, so the leader lists it. Its count is taken once.
    auto statements = unlisted_ && orders_.member.leads() ? statement_for_sleepers() : "";
    for (const auto& keys : locks_of_clients(orders_.member.endpoint))
      if (listed_.insert(keys).second)
        statements +=
            fmt::format("SELECT pg_try_advisory_lock_shared({}, '{}');", keys.first, keys.second);
    if (statements.empty() && !unlisted_) return false;
    has_named_ |= !statements.empty();
    try {
      if (!statements.empty()) session.query(statements);
    } catch (const std::runtime_error&) {
      // A full lock table must not end this session, and must get its room back.
      if (!session.idle()) throw;
      release_locks(fmt::format("classid < {}", 8 << 24), session);
      listed_.clear();
      return false;
    }
    if (std::exchange(unlisted_, false)) release_locks(rows_of(Lock::unlisted), session);
    return true;
  }

  // This router's sessions have their locks and channels again. Those of the other routers get a
  // moment to do the same, and more time while their router makes progress.
  void become_active(Session& session) {
    const bool has_table = session.query(has_served_table).at(0).at(0) == "t";
    report_.overtaken = holders_of(Lock::active, session) > 0;
    report_.served = has_table ? ask_served(last_served, session) : "";
    take_lock(Lock::present, session);
    if (!report_.overtaken) await_routers(session);
    take_lock(Lock::active, session);
    if (has_table) ask_served(note_serving, session);
    report_.others_restore = true;  // until observe() has looked
  }

  void await_routers(Session& session) {
    for (auto deadline = clock_now() + for_other_routers; !orders_.closed && clock_now() < deadline;
         wait(soon())) {
      if (do_others_work(true, session))
        deadline = std::max(deadline,
                            std::min(clock_now() + for_other_routers, orders_.latest_resumption));
      else if (holders_of(Lock::present, session) >= orders_.routers)
        return;
      show_work(restores(), session);
      publish(Status::resuming);
    }
  }

  // A locked or damaged table closes the sessions with locks or LISTEN, but holds no other client.
  static std::string ask_served(const char* statement, Session& session) try {
    const auto rows = session.query(statement);
    return rows.empty() ? "unknown" : rows[0].at(0);
  } catch (const std::runtime_error& error) {
    if (!session.idle()) throw;
    log_line("WARNING", fmt::format("the table spilo.served can't be used: {}", error.what()));
    return "unknown";
  }

  // PRESENT stays until the session ends, so that a slower router still counts this one.
  void hold(Session& session) {
    ++report_.hold;
    report_.quiet = false;
    report_.leeway.began = clock_now();
    is_notified(session);
    report_.routers = holders_of(Lock::present, session);
    if (!unsurveyed_) drop_names(session);
    bool active = true, serving = true, stalled = false;
    proxy::StuckSessions named;
    do {
      is_notified(session);
      publish(Status::stopping);
      // Each holder of a lock waits for one round.
      const bool passes = !report_.leeway.settled && !report_.leeway.blockers.empty();
      wait(passes ? Duration(5) : soon(), session.socket());
      const auto& drain = orders_.drain;
      if (drain.hold != report_.hold || !serving) continue;

      auto further = drain.stuck;
      std::erase_if(further, [&](const auto& entry) { return !named.insert(entry).second; });
      name_sessions(further, session);

      // After the last transaction, WORKING stays for the remaining steps, and expires by itself.
      const bool slow = clock_now() >= report_.leeway.began + usual_drain;
      if (drain.works ? slow : !drain.idle) show_work(drain.works, session);
      keep_lock(Lock::stalled, drain.stalled, stalled, session);
      if (!report_.leeway.settled) follow_leeway(drain.busy, slow, session);

      if (drain.idle && drain.settled && std::exchange(active, false))
        release_locks(rows_of(Lock::active), session);
      if (!active && drain.idle && drain.ready && std::exchange(serving, false))
        release_locks(rows_of(Lock::serving), session);
      if (!active && serving && !report_.quiet)
        report_.quiet = holders_of(Lock::active, session) == 0;
    } while (!orders_.closed && !session.is_true("SELECT " + is_lock_free(Lock::hold)));
  }

  // A transaction of one router can wait for a request that another router holds. So each router can
  // let requests pass until none has BUSY.
  void follow_leeway(bool busy, bool slow, Session& session) {
    auto& leeway = report_.leeway;
    keep_lock(Lock::busy, busy, busy_, session);
    leeway.settled = !busy && holders_of(Lock::busy, session) == 0;
    if (leeway.settled || !slow || leeway.longest == Duration(0)) return;

    leeway.stalled = holders_of(Lock::stalled, session) > 0;
    const auto now = clock_now();
    leeway.blockers.clear();
    for (const auto& row : session.query(std::string(with_locks) + find_blockers))
      leeway.blockers.insert(std::atoi(row.at(0).c_str()));
    if (!leeway.blockers.empty()) leeway.blockers_read = now;
  }

  // Returns true if a hold is announced.
  bool is_notified(Session& session) {
    const auto payloads = session.take_notifications();
    if (const auto found = payloads.find("spilo_survey"); found != payloads.end()) {
      report_.handover = read_handover(found->second, session);
      hands_over_ = !found->second.empty();
    }
    const auto found = payloads.find("spilo_hold");
    if (found != payloads.end()) read_announcement(found->second, report_);
    return found != payloads.end();
  }

  bool is_asked_for_roles() const {
    return orders_.member.leads() && orders_.role_question != report_.role_question;
  }

  // PostgreSQL has no trigger for roles, so the router has to ask. Any client can make it ask, so a
  // pause limits the load on the server.
  void refresh_logins(Session& session) {
    if (!orders_.member.leads()) {
      roles_ = {};
      return report_.logins.reset();
    }
    const auto began = clock_now();
    if (began < (is_asked_for_roles() ? earliest_logins_ : next_logins_)) return;

    read_logins(session);
    report_.role_question = orders_.role_question;
    const auto now = clock_now();
    next_logins_ = began + ask_primary_after;
    earliest_logins_ =
        now + std::clamp<Time::duration>(4 * (now - began), Duration(20), ask_primary_after);
  }

  void read_logins(Session& session) try {
    report_.logins = roles_.read(session, orders_.account.has_store);
    about_logins_.clear();
  } catch (const std::runtime_error& error) {
    if (!session.idle()) throw;
    about_logins_.raise(fmt::format("the roles can't be read: {}", error.what()));
  }

  void publish(Status status) {
    const bool changed = std::exchange(report_.seen.status, status) != status;
    if (changed) last_change_ = clock_now();
    if (status != Status::unreachable) report_.answered = clock_now();

    const std::lock_guard lock(shared_->mutex);
    const auto before = std::exchange(shared_->report, report_);
    if (shared_->orders.closed) return;
    // Each call during a drain makes the router look for remaining transactions.
    const auto& drain = shared_->orders.drain;
    const bool draining =
        status == Status::stopping &&
        !(drain.hold == report_.hold && drain.idle && drain.settled && drain.ready);
    if (changed || draining || before.seen.hold_limit != report_.seen.hold_limit ||
        before.others_restore != report_.others_restore || before.logins != report_.logins ||
        before.resumption != report_.resumption || before.survey != report_.survey ||
        before.role_question != report_.role_question || before.shortages != report_.shortages ||
        before.handover != report_.handover || before.router_key != report_.router_key)
      shared_->on_change();
  }

  void complain(std::string_view cause) {
    const bool never = report_.answered == Time();
    const auto hint = fmt::format(
        "; each node needs postgresql.authentication.{}, and pg_hba must admit that role",
        orders_.account.has_store ? "router" : "proxy");
    about_server_.raise(fmt::format(
        "{} is unreachable: {}{}", describe({orders_.member.endpoint}), cause, never ? hint : ""));
  }

  Duration between_questions(bool standby) const {
    if (orders_.account.has_store) return standby ? ask_standby_after : ask_primary_after;
    return standby && orders_.expects_promotion ? ask_for_promotion_after : ask_without_store_after;
  }

  // While clients wait, asking adds a twentieth to their wait.
  Duration soon() const {
    const auto waited = std::chrono::duration_cast<Duration>(clock_now() - last_change_);
    return std::clamp(waited / 20, Duration(5), Duration(400));
  }

  // Waits until the time has passed, the socket has input or the orders have changed.
  void wait(Duration limit, int socket = -1) {
    pollfd sources[] = {{.fd = shared_->alarm.get(), .events = POLLIN},
                        {.fd = socket, .events = POLLIN}};
    ::poll(sources, 2, static_cast<int>(limit.count()));
    if (eventfd_t count = 0; ::eventfd_read(shared_->alarm.get(), &count) == 0)
      last_change_ = clock_now();

    const std::lock_guard lock(shared_->mutex);
    orders_ = shared_->orders;
  }

  std::shared_ptr<Shared> shared_;
  Shared::Orders orders_;
  Report report_;
  Time last_change_ = clock_now();
  Time next_logins_{}, earliest_logins_{};
  RoleReader roles_;
  bool hands_over_ = false;  // the last survey has announced a handover
  bool unsurveyed_ = false;  // the session has that lock, and names no stuck session
  bool busy_ = false;        // the session has that lock
  std::string stamp_;        // the second key of the session's lock WORKING; empty: it has none
  Time next_stamp_{};
  bool unlisted_ = false;   // the session has that lock
  bool has_named_ = false;  // the session may have locks of ADDRESS
  ClientLocks listed_;
  Complaint about_server_, about_logins_;
};

Link::Link(const Member& member, const Account& account, std::function<void()> on_change)
    : shared_(std::make_shared<Shared>()) {
  shared_->on_change = std::move(on_change);
  update(member, account);
  // The destructor can't wait for the thread, because a DNS lookup can't be interrupted.
  std::thread([shared = shared_] { Observer(shared).run(); }).detach();
}

Link::~Link() {
  const std::lock_guard lock(shared_->mutex);
  shared_->orders.closed = true;
  shared_->wake();
}

void Link::update(const Member& member, const Account& account) {
  const std::lock_guard lock(shared_->mutex);
  shared_->orders.account = account;
  if (std::exchange(shared_->orders.member, member) != member) shared_->wake();
}

Time Link::overdue_at() const {
  const std::lock_guard lock(shared_->mutex);
  return shared_->report.answered + ask_without_store_after + ask_for_promotion_after;
}

void Link::expect_promotion(bool expects) {
  const std::lock_guard lock(shared_->mutex);
  if (!std::exchange(shared_->orders.expects_promotion, expects) && expects) shared_->wake();
}

Link::Report Link::report() const {
  const std::lock_guard lock(shared_->mutex);
  auto report = shared_->report;
  report.timeline = shared_->orders.member.timeline;
  return report;
}

void Link::confirm(const proxy::Progress::Drain& drain) {
  const std::lock_guard lock(shared_->mutex);
  if (std::exchange(shared_->orders.drain, drain) != drain) shared_->wake();
}

void Link::confirm(const proxy::Progress::Survey& survey) {
  const std::lock_guard lock(shared_->mutex);
  if (std::exchange(shared_->orders.survey, survey) != survey) shared_->wake();
}

void Link::ask_for_roles(long question) {
  const std::lock_guard lock(shared_->mutex);
  if (std::exchange(shared_->orders.role_question, question) != question) shared_->wake();
}

void Link::note_restores(bool restores) {
  const std::lock_guard lock(shared_->mutex);
  if (std::exchange(shared_->orders.restores, restores) != restores) shared_->wake();
}

void Link::resume(int resumption, long routers, Time latest) {
  const std::lock_guard lock(shared_->mutex);
  shared_->orders.routers = routers;
  shared_->orders.latest_resumption = latest;
  if (std::exchange(shared_->orders.resumed, resumption) != resumption) shared_->wake();
}

}  // namespace router
