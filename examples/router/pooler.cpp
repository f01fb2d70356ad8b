// One property of PgBouncer shapes this file. After a failed login to a server, a pool without
// connections drops each arriving client until a login succeeds. A login that PAUSE or RELOAD
// interrupts counts as failed, and so does one to a crashed server.
#include "pooler.hpp"

#include <spawn.h>
#include <sys/wait.h>

#include <algorithm>
#include <csignal>
#include <ctime>
#include <filesystem>

#include "status_server.hpp"
#include "watchdog.hpp"

namespace router {
namespace {

constexpr int oldest_version = 118;
constexpr int prepares_statements = 121;
constexpr int kills_clients = 124;

constexpr Duration to_start = std::chrono::seconds(10);
constexpr Duration to_finish_logins{100};
constexpr Duration to_warm_up = std::chrono::seconds(1);
// After a pause, the clients that have waited get this time to reach a server.
constexpr Duration to_recover = std::chrono::seconds(10);

// The process gets a session of its own, so that Ctrl-C does not reach it, and none of our
// descriptors and variables.
pid_t spawn_pgbouncer(std::string binary, std::string file) {
  posix_spawn_file_actions_t actions;
  ::posix_spawn_file_actions_init(&actions);
  ::posix_spawn_file_actions_addclosefrom_np(&actions, 3);
  posix_spawnattr_t attributes;
  ::posix_spawnattr_init(&attributes);
  ::posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSID);

  char zone[] = "TZ=UTC";  // see age_of_request()
  char* variables[] = {zone, nullptr};
  char* arguments[] = {binary.data(), file.data(), nullptr};
  pid_t process = 0;
  const int error =
      ::posix_spawn(&process, binary.c_str(), &actions, &attributes, arguments, variables);
  ::posix_spawnattr_destroy(&attributes);
  ::posix_spawn_file_actions_destroy(&actions);

  if (error != 0) fail("{} can't be started: {}", binary, std::generic_category().message(error));
  return process;
}

bool is_used_elsewhere(const Values& server, const Endpoints& addresses) {
  return !server.at("link").empty() &&
         !addresses.contains({server.at("addr"), static_cast<int>(number_in(server, "port"))});
}

bool is_logging_in(const Values& pool) {
  return number_in(pool, "sv_login") > 0;
}

bool is_cold(const Values& pool) {
  return number_in(pool, "cl_waiting") > 0 &&
         number_in(pool, "sv_active") + number_in(pool, "sv_idle") == 0;
}

// In seconds, rounded up.
long age_of_request(const Values& client) {
  std::tm time{};
  ::strptime(client.at("request_time").c_str(), "%Y-%m-%d %H:%M:%S", &time);
  return std::time(nullptr) - ::timegm(&time) + 1;
}

}  // namespace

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

  const auto file = pooler_file(
      pooler_settings(settings_, service_), credentials_.settings_text(), route.servers);
  if (!console_ && !adopt()) start(file);
  if (route.paused())
    pause(route);
  else
    serve(route, file, alive);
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
  log_line("LOG", fmt::format("{} port: adopted the running PgBouncer", name_of(service_)));
  return true;
} catch (const Console::Broken& cause) {
  lose(cause);
  return false;
}

void Pooler::start(const PoolerFile& file) {
  next_start_ = clock_now() + std::chrono::seconds(1);
  // PgBouncer only warns of a port that is taken.
  require_free(settings_.place.listen, settings_.place.ports.at(service_));
  overwrite_private(file_path(), file.text);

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
  if (console_->version() < oldest_version) throw Console::Broken("is older than 1.18");
  if (console_->version() < prepares_statements && service_ == Service::write)
    log_line("WARNING",
             fmt::format("PgBouncer 1.{} does not support named prepared statements in transaction "
                         "mode; switch them off in the driver, or install PgBouncer 1.24 or later",
                         console_->version() % 100));
}

void Pooler::lose(const Console::Broken& cause) {
  complaint_.raise(fmt::format("{} port: PgBouncer {}", name_of(service_), cause.what()));
  console_->kill_process();
  console_.reset();
  followed_.reset();
  hung_.reset();
  loaded_.clear();
  adjusted_.clear();
}

void Pooler::pause(const Route& route) {
  // After a crash each moment costs clients, and no login would succeed.
  const bool was_paused = followed_ && followed_->paused();
  if (!was_paused && (route.phase == Phase::holding || !followed_)) finish_logins();
  if (!was_paused) console_->run({"PAUSE"});

  followed_ = route;
  hung_.reset();
  longest_wait_ = route.limit;
  recovering_until_ = Time::max();
  adjust();
}

void Pooler::serve(const Route& route, const PoolerFile& file, const Endpoints& alive) {
  const bool was_paused = may_be_paused();
  const bool moves =
      was_paused || followed_->servers != route.servers || followed_->phase != route.phase;
  if (moves) recovering_until_ = clock_now() + to_recover;

  if (moves || renew_ || file.mark != loaded_) {
    if (file.mark != loaded_) overwrite_private(file_path(), file.text);
    if (!was_paused) finish_logins();
    // After a major upgrade, RECONNECT makes PgBouncer forget the old server_version.
    if (was_paused) console_->run({"RECONNECT"});
    if (was_paused && route.phase == Phase::serving) end_transactions(alive);
    reload(file, moves && route.phase == Phase::serving);
  }

  followed_ = route;
  if (route.phase == Phase::serving) end_transactions(alive);
  adjust();
}

// Loads the file, and ends a pause. A suspended PgBouncer reads nothing from idle clients, but opens
// connections for those that already wait. So the warm-up clears a failed login before it can cost a
// client.
void Pooler::reload(const PoolerFile& file, bool warm_up) {
  std::vector<std::string> commands = {"SHOW POOLS"};
  if (file.mark != loaded_) commands.emplace_back("RELOAD");
  if (std::exchange(renew_, false)) commands.emplace_back("RECONNECT");
  adjusted_ = adjustments();
  commands.insert(commands.end(), adjusted_.begin(), adjusted_.end());
  if (!followed_) commands.emplace_back("PAUSE");  // otherwise RESUME can log an error
  if (may_be_paused()) commands.emplace_back("RESUME");
  if (warm_up) commands.emplace_back("SUSPEND");

  const bool interrupted = std::ranges::any_of(console_->run(commands), is_logging_in);
  if (interrupted && !warm_up) console_->run({"SUSPEND"});
  if (interrupted || warm_up) {
    ask_until(clock_now() + to_warm_up,
              [&] { return std::ranges::none_of(console_->run({"SHOW POOLS"}), is_cold); });
    console_->run({"RESUME"});
  }

  loaded_ = file.mark;
  if (console_->setting("syslog_ident") != file.mark)
    log_line(
        "ERROR",
        "PgBouncer has refused a setting; see its message above, and correct router.pgbouncer");
}

// A pool that has reached its size begins no further login.
void Pooler::finish_logins() {
  adjusted_ = {"SET default_pool_size = 1"};
  console_->run(adjusted_);
  ask_until(clock_now() + to_finish_logins,
            [&] { return std::ranges::none_of(console_->run({"SHOW POOLS"}), is_logging_in); });
}

// A silent server closes no connection. Its transactions would hang, and could fill the pool.
void Pooler::end_transactions(const Endpoints& alive) {
  std::set<std::string> lost, databases;
  for (const auto& server : console_->run({"SHOW SERVERS"}))
    if (number_in(server, "close_needed") != 0 && is_used_elsewhere(server, alive)) {
      lost.insert(server.at("ptr"));
      databases.insert(server.at("database"));
    }
  hung_.reset();
  if (lost.empty()) return;

  // No timeout fits sessions: an idle one looks like a running query, and can stay for ever.
  if (service_ == Service::session && console_->version() < kills_clients)
    return disconnect_clients(databases);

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

// KILL is refused during a pause, and itself pauses its database.
void Pooler::disconnect_clients(const std::set<std::string>& databases) {
  std::vector<std::string> commands;
  if (may_be_paused()) commands.emplace_back("RESUME");
  for (const auto& database : databases)
    for (const char* command : {"KILL ", "RESUME "})
      commands.push_back(command + in_quotes(database));
  if (may_be_paused()) commands.emplace_back("PAUSE");
  console_->run(commands);
}

// The commands for the settings that sometimes differ from the file.
std::vector<std::string> Pooler::adjustments() const {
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

  std::vector<std::string> commands;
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
  return std::ranges::any_of(
      show("SERVERS"), [&](const Values& server) { return is_used_elsewhere(server, addresses); });
}

void Pooler::begin_stop() try {
  if (console_) console_->run({"SET server_fast_close = 1", "RECONNECT", "PAUSE"});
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
