#include "link.hpp"

#include <poll.h>
#include <sys/eventfd.h>
#include <yaml-cpp/yaml.h>

#include <algorithm>
#include <atomic>
#include <mutex>
#include <thread>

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
constexpr const char* digest_of_logins =
    "SELECT sha256(textsend(concat(array_agg(l ORDER BY username)))) FROM ({}) l";
constexpr const char* admitted_logins = "SELECT username, secret FROM spilo.logins()";
constexpr const char* refused_logins = "SELECT username, '' AS secret FROM spilo.refused_roles()";
// An agent of release 0.4 does not create this table, so it can appear while a link is open.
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

void read_announcement(const std::string& payload, Link::Report& report) try {
  const auto members = YAML::Load(payload);
  report.no_terminate = members["no_terminate"].as<bool>(false);
  const Duration limit(members["limit_ms"].as<std::int64_t>());
  report.seen.hold_limit = std::clamp<Duration>(limit, Duration(0), std::chrono::hours(1));
} catch (const YAML::Exception&) {
  report.seen.hold_limit.reset();
}

// The advisory locks of the protocol. Those with a higher first key name the stuck sessions.
constexpr int first_key = 1936746860;
enum class Lock { hold = 1, serving, present, active, unsurveyed, survey };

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
    bool expects_promotion = false;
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
        wait(orders_.member.leads() ? soon() : ask_primary_after);
      }
    }
  }

 private:
  using Status = Observation::Status;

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
    report_.seen.hold_limit.reset();
    report_.no_terminate = false;
    report_.survey = 0;
    unsurveyed_ = false;
    if (try_lock(Lock::serving, session)) observe(session);
    if (!orders_.closed) hold(session);
  }

  // Returns when the agent asks for a hold.
  void observe(Session& session) {
    static std::atomic<int> resumptions = 0;
    report_.resumption = ++resumptions;
    bool listening = false, active = false;
    std::optional<std::int64_t> earlier;
    report_.connection_limit =
        std::atol(session.query(proxy::connection_limit_sql).at(0).at(0).c_str());
    const auto question = fmt::format(
        "SELECT {}{}, {}", is_lock_free(Lock::hold), and_state, is_lock_free(Lock::survey));
    while (!orders_.closed) {
      refresh_logins(session);
      session.show_rotation(orders_.account);
      const auto row = session.query(question).at(0);
      if (is_notified(session) || row.at(0) != "t") return;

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

      // The leader's position must be older than those of the replicas. Otherwise the WAL that was
      // written between two observations would count as lag.
      const std::int64_t position = std::atoll(row.at(2).c_str());
      report_.seen.position = orders_.member.leads() ? earlier.value_or(position) : position;
      earlier = position;
      publish(standby ? Status::standby : active ? Status::primary : Status::resuming);

      const bool promoting = standby && orders_.member.part == Member::Part::leader;
      auto usual = between_questions(standby);
      if (is_asked_for_roles())
        usual = std::clamp(
            std::chrono::ceil<Duration>(earliest_logins_ - clock_now()), Duration(0), usual);
      wait(promoting || report_.survey != 0 ? soon() : usual, session.socket());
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

  // This router's sessions have their locks and channels again. Those of the other routers get a
  // moment to do the same.
  void become_active(Session& session) {
    const bool has_table = session.query(has_served_table).at(0).at(0) == "t";
    report_.overtaken = holders_of(Lock::active, session) > 0;
    report_.served = has_table ? ask_served(last_served, session) : "";
    take_lock(Lock::present, session);
    const auto deadline = clock_now() + for_other_routers;
    while (!report_.overtaken && holders_of(Lock::present, session) < orders_.routers &&
           clock_now() < deadline)
      wait(Duration(3));
    take_lock(Lock::active, session);
    if (has_table) ask_served(note_serving, session);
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
    is_notified(session);
    report_.routers = holders_of(Lock::present, session);
    if (!unsurveyed_) drop_names(session);
    bool active = true, serving = true;
    proxy::StuckSessions named;
    do {
      is_notified(session);
      publish(Status::stopping);
      wait(soon(), session.socket());
      const auto& drain = orders_.drain;
      if (drain.hold != report_.hold || !serving) continue;

      auto further = drain.stuck;
      std::erase_if(further, [&](const auto& entry) { return !named.insert(entry).second; });
      name_sessions(further, session);

      if (drain.idle && std::exchange(active, false)) release_locks(rows_of(Lock::active), session);
      if (drain.idle && drain.ready && std::exchange(serving, false))
        release_locks(rows_of(Lock::serving), session);
      if (!active && serving && !report_.quiet)
        report_.quiet = holders_of(Lock::active, session) == 0;
    } while (!orders_.closed && !session.is_true("SELECT " + is_lock_free(Lock::hold)));
  }

  bool is_notified(Session& session) {
    const auto payload = session.notification("spilo_hold");
    if (payload) read_announcement(*payload, report_);
    return payload.has_value();
  }

  bool is_asked_for_roles() const {
    return orders_.member.leads() && orders_.role_question != report_.role_question;
  }

  // PostgreSQL has no trigger for roles, so the router has to ask. Any client can make it ask, so a
  // pause limits the load on the server.
  void refresh_logins(Session& session) {
    if (!orders_.member.leads()) return report_.logins.reset();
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
    const auto* list = orders_.account.has_store ? admitted_logins : refused_logins;
    const auto digest = session.query(fmt::format(digest_of_logins, list)).at(0).at(0);
    if (report_.logins && digest == digest_) return;
    Logins logins;
    for (const auto& row : session.query(list)) logins[row.at(0)] = row.at(1);
    report_.logins = std::make_shared<const Logins>(std::move(logins));
    digest_ = digest;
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
        status == Status::stopping && !(drain.hold == report_.hold && drain.idle && drain.ready);
    if (changed || draining || before.seen.hold_limit != report_.seen.hold_limit ||
        before.logins != report_.logins || before.resumption != report_.resumption ||
        before.survey != report_.survey || before.role_question != report_.role_question)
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
  std::string digest_;
  bool unsurveyed_ = false;  // the session has that lock, and names no stuck session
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
  return shared_->report;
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

void Link::resume(int resumption, long routers) {
  const std::lock_guard lock(shared_->mutex);
  shared_->orders.routers = routers;
  if (std::exchange(shared_->orders.resumed, resumption) != resumption) shared_->wake();
}

}  // namespace router
