// One property of PgBouncer shapes this file. After a failed login to a server, a pool without
// connections drops each arriving client until a login succeeds. A login that PAUSE or RELOAD
// interrupts counts as failed, and so does one to a crashed server.
//
// So a planned change first waits for the logins, and then happens in a pause. A paused PgBouncer
// drops no client, and later none that already waits. If the pause has interrupted a login, it lasts
// until the clients have queued.
#include "pooler/pooler.hpp"

#include <fmt/ranges.h>
#include <sys/wait.h>

#include <algorithm>
#include <csignal>
#include <ctime>
#include <filesystem>

#include "status_server.hpp"
#include "watchdog.hpp"

namespace router {
namespace {

constexpr Duration to_start = std::chrono::seconds(10);
// Half of the time for which an agent waits before its stop.
constexpr Duration to_finish_logins = std::chrono::seconds(1);
constexpr Duration to_queue = std::chrono::seconds(1);
constexpr Duration to_warm_up = std::chrono::seconds(1);
constexpr Duration to_warm_up_slowly = std::chrono::seconds(5);
// After a pause, the clients that have waited get this time to reach a server.
constexpr Duration to_recover = std::chrono::seconds(10);

void append(Commands& commands, const Commands& more) {
  commands.insert(commands.end(), more.begin(), more.end());
}

bool is_used_elsewhere(const Values& server, const Endpoints& addresses) {
  return !server.at("link").empty() &&
         !addresses.contains({server.at("addr"), static_cast<int>(number_in(server, "port"))});
}

bool is_logging_in(const Values& pool) {
  return number_in(pool, "sv_login") > 0;
}

bool has_servers(const Values& pool) {
  return number_in(pool, "sv_active") + number_in(pool, "sv_idle") > 0;
}

bool is_cold(const Values& pool) {
  return number_in(pool, "cl_waiting") > 0 && !has_servers(pool);
}

// In seconds, rounded up.
long age_of_request(const Values& client) {
  std::tm time{};
  ::strptime(client.at("request_time").c_str(), "%Y-%m-%d %H:%M:%S", &time);
  return std::time(nullptr) - ::timegm(&time) + 1;
}

}  // namespace

void end_unused_poolers(const Place& place) {
  for (const auto service : services) {
    const auto directory = place.run_dir + '/' + name_of(service);
    if (is_pooled(service) && place.ports.contains(service)) continue;
    if (!std::filesystem::is_directory(directory)) continue;
    if (const auto console = Console::find(directory)) console->kill_process();
    ask_until(clock_now() + to_start, [&] { return !Console::find(directory); });
  }
}

Pooler::Pooler(Service service, const Settings& settings, const Credentials& credentials)
    : service_(service),
      settings_(settings),
      credentials_(credentials),
      directory_(pooler_settings(settings, service).at("unix_socket_dir")) {
  std::filesystem::create_directory(directory_);
  if (!adopt()) require_free(settings.place.listen, settings.place.ports.at(service));
}

void Pooler::follow(const Route& route, const Endpoints& alive) try {
  if (route.servers.empty() || !credentials_.complete()) return;
  if (!console_ && clock_now() < next_start_) return;

  if (!console_ && !adopt()) start(route);
  if (!warms_up(route)) steer(route, alive);
  console_->run({});  // notices a PgBouncer that has exited or hangs
  complaint_.clear();
} catch (const Console::Broken& cause) {
  lose(cause);
} catch (const std::runtime_error& error) {
  complaint_.raise(fmt::format("{} port: {}", name_of(service_), error.what()));
}

bool Pooler::adopt() try {
  console_ = Console::find(directory_);
  if (!console_) return false;

  console_->log_in();
  for (const char* name : {"listen_addr", "listen_port"})
    if (console_->setting(name) != pooler_settings(settings_, service_).at(name))
      throw Console::Broken("listens on another address");
  if (is_free(settings_.place.listen, settings_.place.ports.at(service_)))
    throw Console::Broken("has closed its port");
  tracks_ = console_->setting("track_extra_parameters").contains(drivers_parameter);
  log_line("LOG", fmt::format("{} port: adopted the running PgBouncer", name_of(service_)));
  return true;
} catch (const Console::Broken& cause) {
  lose(cause);
  return false;
}

void Pooler::start(const Route& route) {
  next_start_ = clock_now() + std::chrono::seconds(1);
  // PgBouncer only warns of a port that is taken.
  require_free(settings_.place.listen, settings_.place.ports.at(service_));
  const auto version = version_of(settings_.binary);
  tracks_ = version >= tracks_parameters;
  overwrite_private(file_path(), file_for(route).text);

  const pid_t process = spawn_pgbouncer(settings_.binary, file_path());
  ask_until(clock_now() + to_start, [&] {
    if (::waitpid(process, nullptr, WNOHANG) != 0)
      fail("PgBouncer has exited at its start; see its message above, and check router.pgbouncer");
    console_ = Console::find(directory_);
    return runs();
  });
  if (!console_) {
    ::kill(process, SIGKILL);
    fail("PgBouncer has not opened its socket in {}", directory_);
  }

  console_->log_in();
  if (const auto defect = defect_of(version); !defect.empty() && service_ == Service::write)
    log_line("WARNING", fmt::format("PgBouncer {} {}", fmt::join(version, "."), defect));
}

void Pooler::lose(const Console::Broken& cause) {
  complaint_.raise(fmt::format("{} port: PgBouncer {}", name_of(service_), cause.what()));
  console_->kill_process();
  console_.reset();
  followed_.reset();
  hung_.reset();
  loaded_.clear();
  adjusted_.clear();
  postponed_since_.reset();
  suspended_since_.reset();
  closed_.reset();
}

PoolerFile Pooler::file_for(const Route& route) const {
  return pooler_file(with_drivers_parameter(pooler_settings(settings_, service_), tracks_),
                     credentials_.settings_text(),
                     route.servers);
}

void Pooler::steer(const Route& route, const Endpoints& alive) {
  const auto file = file_for(route);
  if (!route.paused() && file.mark != loaded_) overwrite_private(file_path(), file.text);

  const auto now = clock_now();
  if (interrupts_logins(route, file)) {
    if (!postponed_since_) postponed_since_ = now;
    if (has_logins() && now < *postponed_since_ + to_finish_logins) return;
    pause_for_change(route);
  }
  postponed_since_.reset();

  if (route.paused())
    pause(route);
  else if (now >= queue_until_)
    serve(route, file, alive);
}

// After a crash each moment costs clients, and no login would succeed. So that pause does not count.
bool Pooler::interrupts_logins(const Route& route, const PoolerFile& file) const {
  if (is_paused()) return false;
  if (route.paused()) return route.phase == Phase::holding || !followed_;
  return !followed_ || followed_->servers != route.servers || followed_->phase != route.phase ||
         renew_ || file.mark != loaded_;
}

// Also shrinks the pools. Then only an empty pool begins a login, and only for a client that waits.
bool Pooler::has_logins() {
  const Commands shrink = {"SET default_pool_size = 1", "SET min_pool_size = 0"};
  if (std::exchange(adjusted_, shrink) != shrink) console_->run(shrink);
  return std::ranges::any_of(console_->run({"SHOW POOLS"}), is_logging_in);
}

// PgBouncer runs both commands at once, so no login can begin between them.
void Pooler::pause_for_change(Route route) {
  Commands commands = {"SHOW POOLS"};
  append(commands, for_port("PAUSE"));
  if (std::ranges::any_of(console_->run(commands), is_logging_in))
    queue_until_ = clock_now() + to_queue;

  route.phase = Phase::holding;
  followed_ = route;
  pause(route);
}

void Pooler::pause(const Route& route) {
  if (!is_paused()) console_->run(for_port("PAUSE"));

  followed_ = route;
  hung_.reset();
  longest_wait_ = route.limit;
  recovering_until_ = Time::max();
  adjust();
}

void Pooler::serve(const Route& route, const PoolerFile& file, const Endpoints& alive) {
  if (is_paused()) {
    recovering_until_ = clock_now() + to_recover;
    // After a major upgrade, RECONNECT also makes PgBouncer forget the old server_version.
    console_->run({"RECONNECT"});
    renew_ = false;
    if (route.phase == Phase::serving) end_transactions(alive);

    resume(file, route.phase == Phase::serving);
    followed_ = route;
    if (warms_up(route)) return;
  }

  if (route.phase == Phase::serving) end_transactions(alive);
  adjust();
}

void Pooler::resume(const PoolerFile& file, bool warm_up) {
  Commands commands;
  if (file.mark != loaded_) commands.emplace_back("RELOAD");
  adjusted_ = adjustments();
  append(commands, adjusted_);
  append(commands, for_port("RESUME"));
  if (warm_up && !closed_ && console_->version() < lacks_suspend) {
    append(commands, {"SET suspend_timeout = 0", "SUSPEND"});
    suspended_since_ = clock_now();
  }
  console_->run(commands);

  loaded_ = file.mark;
  if (console_->setting("syslog_ident") != file.mark)
    log_line(
        "ERROR",
        "PgBouncer has refused a setting; see its message above, and correct router.pgbouncer");
}

// A suspended PgBouncer reads nothing from idle clients, but opens connections for those that already
// wait. So a login that a crash has made fail is cleared before it can cost an idle client.
bool Pooler::warms_up(const Route& route) {
  if (!suspended_since_) return false;
  const auto waited = clock_now() - *suspended_since_;
  const auto needs_time = [&](const Values& pool) {
    return is_cold(pool) && waited < (is_logging_in(pool) ? to_warm_up_slowly : to_warm_up);
  };
  if (route == followed_ && std::ranges::any_of(console_->run({"SHOW POOLS"}), needs_time))
    return true;
  end_warm_up();
  return false;
}

void Pooler::end_warm_up() {
  if (std::exchange(suspended_since_, std::nullopt)) console_->run({"RESUME"});
}

// A silent server closes no connection. Its transactions would hang, and could fill the pool.
void Pooler::end_transactions(const Endpoints& alive) {
  std::set<std::string> lost;
  for (const auto& server : console_->run({"SHOW SERVERS"}))
    if (number_in(server, "close_needed") != 0 && is_used_elsewhere(server, alive))
      lost.insert(server.at("ptr"));
  hung_.reset();
  if (lost.empty()) return;

  Hung hung;
  for (const auto& client : console_->run({"SHOW CLIENTS"})) {
    if (client.at("link").empty() && client.at("state") != "waiting") continue;
    if (!lost.contains(client.at("link")))
      hung.oldest_other = std::max(hung.oldest_other, age_of_request(client));
    else if (console_->version() >= kills_clients)
      console_->run({"KILL_CLIENT " + client.at("id")});
    else
      ++hung.count;
  }
  if (hung.count > 0) hung_ = hung;
}

// PAUSE or RESUME. With a closed port PgBouncer refuses RESUME, except for a single database.
Commands Pooler::for_port(const std::string& command) const {
  if (!closed_) return {command};
  Commands commands;
  for (const auto& database : *closed_) commands.push_back(command + ' ' + in_quotes(database));
  return commands;
}

// The commands for the settings that sometimes differ from the file.
Commands Pooler::adjustments() const {
  const auto configured = pooler_settings(settings_, service_);
  Values values;
  for (const char* name : {"query_wait_timeout",
                           "client_login_timeout",
                           "min_pool_size",
                           "query_timeout",
                           "default_pool_size"})
    values[name] = configured.at(name);
  if (console_->version() >= prepares_statements && !configured.contains("max_prepared_statements"))
    values["max_prepared_statements"] = "200";  // the default since 1.24

  if (clock_now() < recovering_until_) {
    // These timeouts must not end a wait before the router's own limit does.
    const auto wait = std::chrono::ceil<std::chrono::seconds>(longest_wait_ + to_recover);
    for (const char* name : {"query_wait_timeout", "client_login_timeout"})
      if (values[name] != "0")
        values[name] = std::to_string(number_in(values, name) + wait.count());
    // Clears a failed login in a pool whose clients are all idle.
    if (values["min_pool_size"] == "0") values["min_pool_size"] = "1";
  }

  // KILL would disconnect all clients. Instead the pool gets room for the others, and a timeout that
  // only the hung transactions can reach.
  if (hung_) {
    const long size = number_in(values, "default_pool_size");
    values["default_pool_size"] = std::to_string(size + std::min(size, hung_->count));
    values["query_timeout"] = std::to_string(hung_->oldest_other + 2);
  }

  Commands commands;
  for (const auto& [name, value] : values)
    commands.push_back(fmt::format("SET {} = '{}'", name, value));
  return commands;
}

void Pooler::adjust() {
  const auto wanted = adjustments();
  if (std::exchange(adjusted_, wanted) != wanted) console_->run(wanted);
}

Rows Pooler::show(const std::string& what) try {
  return console_ ? console_->run({"SHOW " + what}) : Rows();
} catch (const Console::Broken& cause) {
  lose(cause);
  return {};
}

bool Pooler::uses_other_than(const Endpoints& addresses) {
  return postponed_since_ || std::ranges::any_of(show("SERVERS"), [&](const Values& server) {
           return is_used_elsewhere(server, addresses);
         });
}

long Pooler::demand() {
  for (const auto& pool : show("POOLS"))
    if (pool.at("database") != "pgbouncer" && has_servers(pool))
      used_pools_.emplace(pool.at("database"), pool.at("user"));
  return std::ssize(used_pools_) * settings_.pool_size;
}

Time Pooler::deadline() const {
  const auto now = clock_now();
  if (postponed_since_ || suspended_since_) return now + Duration(5);
  if (hung_) return now + Duration(100);
  return now < queue_until_ ? queue_until_ : Time::max();
}

void Pooler::close_port() try {
  if (closed_ || !followed_ || suspended_since_ || console_->version() < waits_for_clients) return;

  closed_.emplace();
  for (const auto& database : console_->run({"SHOW DATABASES"}))
    if (database.at("name") != "pgbouncer") closed_->insert(database.at("name"));

  Commands commands;
  if (is_paused()) {
    commands.emplace_back("RESUME");
    append(commands, for_port("PAUSE"));
  }
  commands.emplace_back("SHUTDOWN WAIT_FOR_CLIENTS");
  console_->run(commands);
} catch (const Console::Broken& cause) {
  lose(cause);
}

void Pooler::begin_stop() try {
  if (!console_) return;
  end_warm_up();
  Commands commands = {"RECONNECT"};
  if (!is_paused()) commands.emplace_back("PAUSE");
  console_->run(commands);
} catch (const Console::Broken& cause) {
  lose(cause);
}

void Pooler::stop(Time deadline) {
  ask_until(deadline, [&] { return !uses_other_than({}); });
  // The other signals have different meanings in different versions. PgBouncer has nothing to save.
  if (console_) console_->kill_process();
  console_.reset();
}

}  // namespace router
