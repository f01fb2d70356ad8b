#include "diagnose/fitness.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <atomic>
#include <set>
#include <utility>

#include "base/disk_work.hpp"
#include "model/fitness.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

// A server that has just started is busy with its stream, and commits may wait for that.
constexpr Duration before_first_round = 2s;
constexpr Duration between_rounds = 15s;
// A visit costs about 20 ms of CPU. A round exceeds this number only for new databases, and slowly.
constexpr int visits_in_round = 8;
constexpr Duration between_further_visits = 200ms;
// No commit tells that a locale was removed from the machine.
constexpr Duration between_idle_visits = 1h;
// A login that waits for a lock keeps its connection slot even after its client has gone.
constexpr Duration longest_visit = 24h;
// With many databases, a request accepts the visits of the request before.
constexpr Duration recent_visit = 1min;
// The lacks become a part of the member key, whose size the store limits.
constexpr std::size_t most_lacks = 10;
constexpr std::size_t longest_lack = 300;

// Something that may be missing, and the databases, slots or settings that need it.
using UsersOfLack = std::map<std::string, std::set<std::string>>;

// The libraries to look for. The thread that searches them may outlive the agent's objects.
struct LibraryHunt {
  void run() {
    for (const auto& [path, libraries] : by_path) {
      search.path = path;
      for (const auto& [name, users] : libraries)
        if (!has_library(name, search)) {
          const auto shown = name.starts_with("$libdir/") ? name.substr(name.find('/') + 1) : name;
          missing["the library " + shown].insert(users.begin(), users.end());
        }
    }
    complete = true;
  }

  LibrarySearch search;
  std::map<std::string, UsersOfLack> by_path;  // by dynamic_library_path
  UsersOfLack missing;
  std::atomic<bool> complete = false;
};

// Any user who may create a database chooses its name.
std::string as_one_line(std::string text) {
  std::ranges::replace_if(
      text, [](unsigned char letter) { return letter < ' ' || letter == 0x7f; }, '?');
  return text.size() > longest_lack ? text.substr(0, longest_lack) + "..." : text;
}

std::vector<std::string> phrases_of_lacks(const UsersOfLack& missing) {
  std::vector<std::string> out;
  for (const auto& [what, users] : missing) {
    if (out.size() == most_lacks) {
      out.push_back(fmt::format("{} further libraries or locales", missing.size() - most_lacks));
      break;
    }
    const auto others = users.size() > 1 ? fmt::format(" and {} more", users.size() - 1) : "";
    out.push_back(as_one_line(fmt::format("{} ({}{})", what, *users.begin(), others)));
  }
  return out;
}

}  // namespace

void Fitness::look_after(const NodeView& view,
                         const PostmasterFile& file,
                         const std::string& loaded_at) {
  if (server_.pid != file.pid) next_round_ = clock_.now() + before_first_round;
  server_ = file;
  is_replica_ = view.role == NodeView::Role::replica;
  state_ = fmt::format("{} {} {}", file.pid, view.replayed_timestamp, loaded_at);
  if (is_replica_ && clock_.now() >= next_round_) start_round();
}

boost::asio::awaitable<std::string> Fitness::check(TimePoint deadline) {
  if (server_.pid == 0 || background_.closed()) co_return "PostgreSQL has not answered yet";
  const auto asked_at = asked_at_ = clock_.now();
  const auto ended = std::make_shared<Signal>(background_.executor());
  std::erase_if(waiters_, [](const auto& waiter) { return waiter.expired(); });
  waiters_.push_back(ended);

  start_round();
  co_await pause_until(clock_, deadline, *ended);
  co_return incompleteness(asked_at);
}

std::set<std::string> Fitness::unknown_to_module() const {
  std::set<std::string> out;
  for (const auto& [oid, database] : databases_)
    for (const auto& name : database.needs.unknown_to_module) out.insert(as_one_line(name));
  return out;
}

std::string Fitness::incompleteness(TimePoint asked_at) const {
  if (!listing_.problem.empty()) return as_one_line(listing_.problem);
  if (runs_ && concluded_at_ < asked_at) return "a database or a disk does not answer";

  std::size_t unread = 0;
  for (const auto& [oid, database] : databases_) {
    if (!database.reading.problem.empty())
      return as_one_line(
          fmt::format("database {}: {}", database.listed.name, database.reading.problem));
    const auto tried_at = database.reading.tried_at;
    if (tried_at == TimePoint{} || tried_at + recent_visit < asked_at) ++unread;
  }
  if (unread == 0) return {};
  return fmt::format("the agent still reads {} of {} databases", unread, databases_.size());
}

void Fitness::start_round() {
  if (runs_ || background_.closed()) return;
  runs_ = true;
  began_at_ = clock_.now();
  next_round_ = began_at_ + between_rounds;
  login_ = login_for_requirements(session_.params(server_, true));
  background_.spawn(run_rounds(), "check of libraries and locales");
}

Async<void> Fitness::run_rounds() {
  for (bool again = true; again;) {
    const auto asked_at = asked_at_;
    co_await visit_databases();
    co_await conclude();
    again = asked_at != asked_at_ && !background_.closed();
  }

  runs_ = false;
  for (const auto& waiter : std::exchange(waiters_, {}))
    if (const auto signal = waiter.lock()) signal->notify();
  co_return Result<void>{};
}

bool Fitness::is_urgent(const Reading& reading) const {
  return reading.tried_at < asked_at_ || (is_replica_ && reading.tried_at == TimePoint{});
}

bool Fitness::is_outdated(const Reading& reading) const {
  if (!is_replica_ || reading.tried_at >= began_at_) return false;
  return (reading.state != state_ && !reading.denied) ||
         clock_.now() >= reading.tried_at + between_idle_visits;
}

// Returns the due database with the oldest visit, after this number of visits in the round. Null:
// none is due. A round begins with a database that lacks a locale, to notice a repair soon. It visits
// only one of them, because each such visit writes an error to the server's log.
Fitness::Database* Fitness::next_database(int visits) {
  const auto place = [visits](const Database& one) {
    return std::pair(visits > 0 || one.needs.missing_locales.empty(), one.reading.tried_at);
  };
  Database* next = nullptr;
  for (auto& [oid, database] : databases_) {
    const auto& reading = database.reading;
    const int most_visits = database.needs.missing_locales.empty() ? visits_in_round : 1;
    const bool due = is_urgent(reading) || (visits < most_visits && is_outdated(reading));
    if (due && (next == nullptr || place(database) < place(*next))) next = &database;
  }
  return next;
}

boost::asio::awaitable<void> Fitness::visit_databases() {
  auto next_conclusion = clock_.now() + 500ms;
  for (int visits = 0; !background_.closed(); ++visits) {
    if (is_urgent(listing_) || is_outdated(listing_)) {
      const auto listed = co_await list_databases();
      if (listed.has_error()) co_return;
    }

    auto* database = next_database(visits);
    if (database == nullptr) co_return;
    if (visits >= visits_in_round && database->reading.tried_at >= asked_at_)
      co_await sleep_until(clock_, clock_.now() + between_further_visits);
    const auto visited = co_await visit(database, nullptr);
    if (visited.has_error() && visited.error().is(errc::unavailable)) co_return;

    if (clock_.now() < next_conclusion) continue;
    co_await conclude();
    next_conclusion = clock_.now() + 500ms;
  }
}

Async<void> Fitness::list_databases() {
  const auto state = state_;
  listing_.tried_at = clock_.now();
  const auto deadline = clock_.now() + longest_visit;
  auto opened = co_await Connection::open(clock_, login_, deadline);
  Result<ServerRequirements> server = Error(errc::unavailable);
  if (opened.has_value())
    server = co_await ask_server_requirements(opened->get(), deadline);
  else
    server = opened.error();
  listing_.problem = server.has_error() ? server.error().text() : std::string();
  if (server.has_error()) co_return server.error();

  listing_.state = state;
  search_ = std::move(server->search);
  libraries_ = std::move(server->libraries);
  auto before = std::exchange(databases_, {});
  Database* current = nullptr;
  for (auto& listed : server->databases) {
    auto& database = databases_[listed.oid] = std::move(before[listed.oid]);
    database.listed = std::move(listed);
    if (database.listed.is_current) current = &database;
  }

  if (current != nullptr) co_await visit(current, std::move(*opened));
  co_return Result<void>{};
}

// `connection`: null, or a session in that database.
Async<void> Fitness::visit(Database* database, std::unique_ptr<Connection> connection) {
  const auto state = state_;
  const auto deadline = clock_.now() + longest_visit;
  database->reading.tried_at = clock_.now();
  if (!connection) {
    auto login = login_;
    login.set("dbname", database->listed.name);
    auto opened = co_await Connection::open(clock_, login, deadline);
    if (opened.has_error()) {
      note_refusal(*database, opened.error());
      co_return opened.error();
    }
    connection = std::move(*opened);
    database->reading.denied = false;
  }

  auto needs = co_await ask_database_requirements(connection.get(), deadline);
  database->reading.problem = needs.has_error() ? needs.error().text() : std::string();
  if (needs.has_error()) co_return needs.error();

  // The operator has installed a locale. Other databases may have lacked the same one.
  if (needs->missing_locales.size() < database->needs.missing_locales.size())
    for (auto& [oid, other] : databases_)
      if (&other != database && !other.needs.missing_locales.empty()) other.reading = {};
  // No commit tells of such a repair, so a database that lacks a locale stays due.
  database->reading.state = needs->missing_locales.empty() ? state : std::string();
  database->needs = std::move(*needs);
  co_return Result<void>{};
}

void Fitness::note_refusal(Database& database, const Error& error) {
  const auto sqlstate = sqlstate_in(error.detail());
  auto& reading = database.reading;
  reading.state.clear();
  reading.problem.clear();
  if (is_missing_locale(sqlstate, error.detail()))
    database.needs.missing_locales = {database.listed.locale};
  else if (sqlstate != "3D000")  // the database was just dropped or renamed
    reading.problem = error.text();
  reading.denied = error.is(errc::denied);
}

// Looks for the files of the libraries, and sets `lacks_`.
boost::asio::awaitable<void> Fitness::conclude() {
  if (search_.libdir.empty() || background_.closed()) co_return;
  const auto hunt = std::make_shared<LibraryHunt>();
  hunt->search = search_;
  for (const auto& [name, user] : libraries_) hunt->by_path[search_.path][name].insert(user);
  for (const auto& slot : dynamic_.logical_slots)
    hunt->by_path[search_.path][slot.plugin].insert("slot " + slot.name);
  for (const auto& [oid, database] : databases_) {
    const auto user = "database " + database.listed.name;
    const auto& needs = database.needs;
    for (const auto& name : needs.libraries) hunt->by_path[needs.library_path][name].insert(user);
    for (const auto& name : needs.missing_locales) hunt->missing["the locale " + name].insert(user);
  }

  if (!hunt->by_path.empty()) {
    const auto work = start_disk_work(background_.executor(), [hunt] { hunt->run(); });
    if (!work) co_return;
    co_await wait_for(work);
    if (!hunt->complete || background_.closed()) co_return;
  }

  concluded_at_ = clock_.now();
  auto lacks = phrases_of_lacks(hunt->missing);
  if (lacks == lacks_) co_return;
  if (lacks.empty())
    log_.info("this node no longer lacks a library or a locale");
  else
    log_.warning("this node lacks {}", list_of_lacks(lacks));
  lacks_ = std::move(lacks);
  background_.changed();
}

}  // namespace spilo::pg
