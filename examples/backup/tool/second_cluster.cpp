#include "backup/tool/second_cluster.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <netinet/in.h>
#include <poll.h>
#include <signal.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <filesystem>
#include <optional>
#include <random>
#include <stdexcept>

#include "backup/engine/tools.hpp"
#include "backup/tool/launchers.hpp"
#include "common/postgres/data_directory.hpp"
#include "common/system/failure.hpp"
#include "common/system/files.hpp"
#include "common/system/lookup.hpp"
#include "config/node_options.hpp"
#include "config/sources.hpp"
#include "config/yaml.hpp"
#include "os/file_descriptor.hpp"
#include "pg/base/files.hpp"
#include "pg/server/postmaster.hpp"

namespace backup {
namespace {

using namespace common;
using namespace std::chrono_literals;
namespace fs = std::filesystem;
namespace json = spilo::json;

constexpr const char* made_marker = "/made-by-spilo-backup";

// ---- before the restore

// Binds a port of 127.0.0.1 for a moment, and returns it. 0 asks for any free port.
int unused_port(int port) {
  const spilo::FileDescriptor socket(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
  const int yes = 1;
  ::setsockopt(socket.get(), SOL_SOCKET, SO_REUSEADDR, &yes, sizeof yes);
  sockaddr_in address{
      AF_INET, htons(static_cast<std::uint16_t>(port)), {htonl(INADDR_LOOPBACK)}, {}};
  socklen_t size = sizeof address;
  auto* generic = reinterpret_cast<sockaddr*>(&address);
  if (::bind(socket.get(), generic, size) != 0 || ::getsockname(socket.get(), generic, &size) != 0)
    fail("port {}: {}; choose another one with --port", port, std::strerror(errno));
  return ntohs(address.sin_port);
}

void check_request(const NodeBackups& node, const SecondCluster& second) {
  check_target(second.target);

  // The path becomes a part of restore_command, and of the socket's name with its 107 bytes.
  const auto& path = second.directory;
  const auto is_plain = [](unsigned char letter) {
    return std::isalnum(letter) || std::strchr("/._-", letter) != nullptr;
  };
  if (path.size() > 90 || !std::ranges::all_of(path, is_plain))
    fail("{}: choose a path of at most 90 letters, digits and /._-", path);
  if ((path + "/").starts_with(fs::weakly_canonical(node.plan.server.data_dir).string() + "/"))
    fail("{}: choose a directory outside of the node's data_dir", path);

  if (second.port == node.config.node->postgresql.port)
    fail("the node itself needs this port; choose another one with --port");
  unused_port(second.port);
}

void make_directory(const std::string& path) {
  if (::mkdir(path.c_str(), 0700) != 0)
    fail(
        "can't create {}: {}; name a new directory, or remove an earlier restore with "
        "`spilo-backup discard`",
        path,
        std::strerror(errno));
  write_or_throw(path + made_marker, "");
}

// A recovery reaches its target only if the archive has a later commit. So this function commits an empty
// transaction on the first cluster's primary, and waits until it is archived.
bool archive_newest_wal(const Server& server) {
  set_login(server);
  const auto ask = [&](const std::string& target, const std::string& query) {
    const auto answer = run(psql(server, target, query), 20s);
    return answer.ok() ? answer.last_line() : std::string();
  };
  auto target = local_target(server);
  if (ask(target, "SELECT pg_is_in_recovery()") != "f") {
    const auto address = run(spiloctl(server.node_file, {"dsn"}), 20s);
    if (!address.ok()) return false;
    target += " " + address.last_line();
  }
  const auto file =
      ask(target,
          "BEGIN; SET LOCAL synchronous_commit = local; SELECT txid_current(); COMMIT; "
          "SELECT pg_walfile_name(pg_switch_wal())");
  if (!is_segment(file)) return false;

  // The server itself polls, which costs no login. It ends the wait even if this command is killed.
  const auto waiting = fmt::format(
      "SET statement_timeout = '1min'; DO $$BEGIN "
      "WHILE pg_stat_file('pg_wal/archive_status/{}.ready', true)::text IS NOT NULL LOOP "
      "PERFORM pg_sleep(0.005); END LOOP; END$$",
      file);
  return run(psql(server, target, waiting), 80s).ok();
}

// ---- the restore

// Returns the directory of the binaries for the restored data.
std::string write_launchers(const NodeBackups& node,
                            const SecondCluster& second,
                            const Recovery& recovery) {
  const int from = std::stoi(recovery.plan().route.backup.version), to = second.upgrade_to;
  if (to != 0 && to <= from)
    fail("the backup belongs to PostgreSQL {}; choose a newer version", from);
  if (to != 0)
    write_launcher(second.directory, to, postgres_of(node.config.node->postgresql, to), false);
  return write_launcher(second.directory, from, recovery.program("postgres"), to == 0);
}

// Recovers the data in DIRECTORY/restored, from where the agent takes them. Returns the directory of
// their binaries.
std::string recover_data(const NodeBackups& node, const SecondCluster& second) {
  std::optional<Recovery> recovery;
  std::string bin_dir;
  try {
    recovery.emplace(node, second.directory, second.target, Recovery::Use::copy);
    bin_dir = write_launchers(node, second, *recovery);
    recovery->copy_backup();
  } catch (const std::exception&) {
    recovery.reset();
    fs::remove_all(second.directory);
    throw;
  }
  try {
    const auto result = recovery->replay();
    recovery->stop();
    fmt::print("{}\n", result);
    return bin_dir;
  } catch (const std::runtime_error& problem) {
    fail("{}. Before another attempt, run `spilo-backup discard {}`",
         problem.what(),
         second.directory);
  }
}

// A second cluster needs the parameters without which the data could not be recovered or dumped. A
// rehearsal needs all, except for those that belong to the first cluster's machines.
bool inherits(const SecondCluster& second, std::string_view name) {
  if (second.upgrade_to == 0)
    return starts_with_any(name,
                           {"shared_preload_libraries",
                            "dynamic_library_path",
                            "max_prepared_transactions",
                            "max_locks_per_transaction",
                            "max_connections",
                            "max_replication_slots"});
  return !name.ends_with("_directory") && !name.ends_with("_command") &&
         !starts_with_any(name,
                          {"archive_",
                           "ssl",
                           "unix_socket_",
                           "hba_file",
                           "ident_file",
                           "huge_page",
                           "shared_buffers",
                           "synchronous_standby_names",
                           "synchronized_standby_slots"});
}

json::Value inherited_parameters(const NodeBackups& node, const SecondCluster& second) {
  const auto shown = run(spiloctl(node.plan.server.node_file, {"show-config"}), 20s);
  const auto cluster = spilo::config::parse_yaml(shown.output);
  const auto& own = node.config.document;
  const auto saved = saved_cluster_settings(second.directory + "/restored");
  const auto* dynamic = shown.ok() && cluster ? &cluster->value
                        : saved.is_object()   ? &saved
                                              : own.find_path("bootstrap.dcs");

  auto out = json::Value::object();
  for (const auto* source : {dynamic, &own}) {
    const auto* all = source == nullptr ? nullptr : source->find_path("postgresql.parameters");
    if (all == nullptr || !all->is_object()) continue;
    for (const auto& [name, value] : *all->as_object())
      if (inherits(second, name)) out.set(name, value);
  }
  return out;
}

// The second node gets none of the first one's callbacks, slots or watchdog.
json::Value second_node(const NodeBackups& node,
                        const SecondCluster& second,
                        const std::string& bin_dir) {
  std::random_device chance("/dev/urandom");
  auto out = spilo::config::parse_yaml(fmt::format(R"(
scope: restored
name: restored
sqlite: {{path: {0}/store.db}}
restapi:
  listen: 127.0.0.1:{2}
  connect_address: 127.0.0.1:{2}
  authentication: {{username: spilo, password: '{3:08x}{4:08x}{5:08x}{6:08x}'}}
watchdog: {{mode: 'off'}}
log: {{level: WARNING}}
bootstrap:
  dcs: {{ttl: 120}}
  method: restore
  restore: {{command: mv -T {0}/restored {0}/data, no_params: true}}
postgresql:
  listen: 127.0.0.1:{1}
  data_dir: {0}/data
  use_unix_socket: true
  use_unix_socket_repl: true
  pg_hba: ['local all,replication all trust', 'host all all 127.0.0.1/32 md5']
  parameters:
    unix_socket_directories: {0}
    archive_mode: 'off'
    shared_buffers: 128MB
    ssl: 'off'
)",
                                                   second.directory,
                                                   second.port,
                                                   unused_port(0),
                                                   chance(),
                                                   chance(),
                                                   chance(),
                                                   chance()))
                 .value()
                 .value;

  const auto& options = node.config.node->postgresql;
  const auto copy = [&](const std::string& key, const std::string& value) {
    if (!value.empty()) spilo::config::set_path(out, "postgresql." + key, value);
  };
  copy("bin_dir", bin_dir);
  for (const auto& [name, file] : options.bin_name) copy("bin_name." + name, file);
  copy("bin_name.postgres", launcher_name);
  copy("authentication.superuser.username", node.plan.server.user);
  copy("authentication.superuser.password", options.superuser.password);
  copy("authentication.replication.username", options.replication.username);
  copy("authentication.replication.password", options.replication.password);
  spilo::config::set_path(
      out, "bootstrap.dcs.postgresql.parameters", inherited_parameters(node, second));
  return out;
}

// This file wins over all others, and has the first cluster's ALTER SYSTEM. A subscription of the second
// cluster would consume changes that the first one needs. The other settings can name its files.
void isolate(const std::string& directory) {
  const auto file = directory + "/restored/postgresql.auto.conf";
  write_or_throw(file,
                 fmt::format("{1}\narchive_mode = 'off'\nmax_logical_replication_workers = 0\n"
                             "log_directory = 'log'\nexternal_pid_file = '{0}/postgres.pid'\n"
                             "unix_socket_directories = '{0}'\n",
                             directory,
                             read_text(file)));
}

// ---- the second cluster's agent

// Variables such as PATRONI_POSTGRESQL_DATA_DIR describe the first node, and would win over the file.
void forget_node_variables() {
  for (const auto& [name, value] : read_environment())
    if (name.starts_with("PATRONI_") || name.starts_with("PG") ||
        (name.starts_with("SPILO_") && name != "SPILO_GUARD_PATH"))
      ::unsetenv(name.c_str());
}

pid_t start_agent(const std::string& directory) {
  const spilo::FileDescriptor nothing(::open("/dev/null", O_RDONLY | O_CLOEXEC));
  const spilo::FileDescriptor log(
      ::open((directory + "/spilod.log").c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600));
  const pid_t agent =
      start_process({"spilod", directory + "/node.yml"},
                    {.input = nothing.get(), .output = log.get(), .own_session = true});
  if (agent < 0) fail("fork: {}", std::strerror(errno));
  write_or_throw(directory + "/spilod.pid", std::to_string(agent));
  return agent;
}

void stop_agent(const std::string& directory) {
  const pid_t agent = std::atoi(first_line(directory + "/spilod.pid").c_str());
  const auto is_agent = [&] {
    return read_text(fmt::format("/proc/{}/cmdline", agent)) ==
           fmt::format("spilod{0}{1}/node.yml{0}", '\0', directory);
  };
  if (!is_agent() || ::kill(agent, SIGTERM) != 0) return;
  while (is_agent()) ::poll(nullptr, 0, 100);
}

// Shows the agent's warnings meanwhile. The agent moves the data of a failed recovery aside.
bool becomes_leader(const std::string& directory, pid_t agent) {
  const auto set_aside = [](const std::string& name) {
    return name.starts_with("data.failed-") || name.starts_with("data.found-");
  };
  auto pause = 10ms;
  for (std::size_t shown = 0;;) {
    const bool gave_up = std::ranges::any_of(spilo::pg::names_in(directory), set_aside);
    const bool ended = wait_for(agent, pause).has_value();
    const auto log = read_text(directory + "/spilod.log");
    fmt::print(stderr, "{}", log.substr(std::min(shown, log.size())));
    shown = log.size();

    if (gave_up || ended) return false;
    const auto server = spilo::pg::read_postmaster_file(directory + "/data");
    if (!server || server->status != "ready" || fs::exists(directory + "/data.creating")) continue;
    if (run(spiloctl(directory + "/node.yml", {"dsn"}), 20s).ok()) return true;
    pause = std::min(pause * 2, 500ms);
  }
}

std::string full_path(const std::string& directory) {
  return fs::weakly_canonical(fs::absolute(directory) / "x").parent_path();
}

}  // namespace

SecondCluster start_second_cluster(const NodeBackups& node, SecondCluster second) {
  const auto& directory = second.directory = full_path(second.directory);
  check_request(node, second);
  make_directory(directory);
  fs::current_path("/");  // after `sudo -u`, this user may not be able to read the present one

  if (!archive_newest_wal(node.plan.server))
    fmt::print(stderr,
               "warning: no primary has archived its newest WAL for this restore, so the archive "
               "may lack the last minutes\n");
  const auto bin_dir = recover_data(node, second);
  isolate(directory);
  write_or_throw(
      directory + "/node.yml",
      spilo::config::dump_yaml(second_node(node, second, bin_dir), spilo::config::KeyOrder::as_is));

  forget_node_variables();
  if (!becomes_leader(directory, start_agent(directory))) {
    stop_agent(directory);
    fail(
        "the second cluster does not start, see {0}/data.log. Before another attempt, "
        "run `spilo-backup discard {0}`",
        directory);
  }
  return second;
}

std::string second_cluster_commands(const NodeBackups& node, const SecondCluster& second) {
  return fmt::format(
      "  connect: psql -h {0} -p {1} -U {2} postgres\n"
      "  remove:  spilo-backup discard {0}",
      second.directory,
      second.port,
      node.plan.server.user);
}

void discard_second_cluster(const std::string& directory) {
  const auto path = full_path(directory);
  if (!fs::exists(path + made_marker))
    fail("{} was not made by `spilo-backup restore`, so it stays", path);

  stop_agent(path);
  std::error_code gone;
  for (const auto& data : {path + "/data", path + "/restored"}) {
    const auto server = first_line(data + "/postmaster.pid");
    if (fs::equivalent("/proc/" + server + "/cwd", data, gone))
      fail("PostgreSQL still runs in {} as process {}; stop it or its agent first", path, server);
  }
  fs::remove_all(path);
}

}  // namespace backup
