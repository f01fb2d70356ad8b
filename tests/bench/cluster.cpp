#include "cluster.hpp"

#include <dirent.h>
#include <fmt/format.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <fstream>

#include "bench.hpp"
#include "support/end_postgres.hpp"
#include "support/postgres.hpp"

namespace bench {

using namespace std::chrono_literals;

namespace {

constexpr const char* superuser_password = "seKret-of-postgres";
constexpr const char* replication_password = "seKret-of-replicator";

// Returns the guard processes of the server with this data directory.
std::vector<pid_t> guards_of(const std::string& data_dir) {
  std::vector<pid_t> out;
  DIR* proc = ::opendir("/proc");
  if (proc == nullptr) return out;
  const std::string wanted = std::string("spilo-guard\0", 12) + data_dir + '\0';
  while (const dirent* entry = ::readdir(proc)) {
    const pid_t pid = std::atoi(entry->d_name);
    if (pid > 0 && slurp(fmt::format("/proc/{}/cmdline", pid)).starts_with(wanted))
      out.push_back(pid);
  }
  ::closedir(proc);
  return out;
}

// Lets the TCP sockets of a frozen child process drop all packets: they require a higher TTL than
// any sender uses. Unlike a firewall rule, this concerns no other process, and ends with this one.
void drop_packets_for(pid_t pid) {
  const int process = static_cast<int>(::syscall(SYS_pidfd_open, pid, 0));
  if (process < 0) return;
  const int highest_ttl = 255;

  bool refused = false;
  std::error_code ended;
  for (const auto& entry :
       std::filesystem::directory_iterator(fmt::format("/proc/{}/fd", pid), ended)) {
    if (!entry.is_socket(ended)) continue;
    const int socket = static_cast<int>(
        ::syscall(SYS_pidfd_getfd, process, std::stoi(entry.path().filename()), 0));
    if (socket < 0) {
      refused = refused || errno == EPERM || errno == ENOSYS;
      continue;
    }
    ::setsockopt(socket, IPPROTO_IP, IP_MINTTL, &highest_ttl, sizeof highest_ttl);
    ::close(socket);
  }
  ::close(process);
  if (refused) throw Failure("the condition `silent` needs pidfd_getfd: leave it out here");
}

}  // namespace

Cluster::Cluster(const std::string& programs,
                 const std::string& directory,
                 const std::string& store,
                 Settings settings,
                 Parameters parameters)
    : programs_(programs),
      directory_(directory),
      settings_(settings),
      parameters_(std::move(parameters)) {
  parameters_.insert({{"max_connections", "50"}, {"shared_buffers", "16MB"}});
  std::filesystem::create_directories(directory_);
  store_ = start_store(store, directory_);
  for (std::size_t n = 0; n < nodes_.size(); ++n) {
    auto& node = nodes_[n];
    node.name = fmt::format("n{}", n + 1);
    node.directory = directory_ + "/" + node.name;
    node.data_dir = node.directory + "/data";
    node.rest_port = spilo::test::free_port();
    node.pg_port = spilo::test::free_port();
    std::filesystem::create_directories(node.directory);
    std::ofstream(node.directory + ".yml") << yaml(node);
    std::filesystem::permissions(node.directory + ".yml", std::filesystem::perms::owner_read);
    node.agent = std::make_unique<spilo::test::Process>(
        std::vector<std::string>{programs_ + "/spilod", node.directory + ".yml"},
        node.directory + ".log");
  }
  // If the constructor throws, the destructor does not run, so end the nodes here.
  try {
    settle();
    // For one ttl after its start, an agent needs more time to take the lock. Wait until this time
    // is over; see repair().
    rest(std::chrono::seconds(settings_.ttl));
  } catch (const Failure& failure) {
    const auto text = std::string(failure.what()) + "\n" + logs();
    for (auto& node : nodes_) end(node);
    throw Failure(text);
  } catch (...) {
    for (auto& node : nodes_) end(node);
    throw;
  }
}

Cluster::~Cluster() {
  for (auto& node : nodes_) end(node);
}

void Cluster::end(Node& node) const {
  if (node.agent) node.agent->end(SIGKILL);
  for (const auto pid : guards_of(node.data_dir)) ::kill(pid, SIGKILL);
  spilo::test::end_postgres(node.data_dir);
}

std::string Cluster::yaml(const Node& node) const {
  std::string parameters;
  for (const auto& [name, value] : parameters_)
    parameters += fmt::format("\n        {}: '{}'", name, value);

  return fmt::format(
      R"(scope: bench
name: {name}
restapi: {{listen: '127.0.0.1:{rest}', connect_address: '127.0.0.1:{rest}'}}
{store}
bootstrap:
  dcs:
    ttl: {ttl}
    loop_wait: {loop_wait}
    retry_timeout: {retry_timeout}
    primary_start_timeout: 0
    synchronous_mode: '{mode}'
    synchronous_mode_strict: {strict}
    postgresql:
      use_pg_rewind: true
      parameters:{parameters}
  initdb: [{{encoding: UTF8}}, {{locale: C}}, data-checksums]
postgresql:
  listen: 127.0.0.1:{pg}
  connect_address: 127.0.0.1:{pg}
  data_dir: {data}
  bin_dir: '{bin}'
  authentication:
    superuser: {{username: postgres, password: {superuser}}}
    replication: {{username: replicator, password: {replication}}}
  parameters:
    unix_socket_directories: {directory}
    autovacuum: {autovacuum}
    log_directory: {directory}
    log_filename: {name}-server.log
  pg_hba:
  - host all all 127.0.0.1/32 scram-sha-256
  - host replication replicator 127.0.0.1/32 scram-sha-256
  - local all all scram-sha-256
)",
      fmt::arg("name", node.name),
      fmt::arg("parameters", parameters),
      fmt::arg("rest", node.rest_port),
      fmt::arg("store", store_->yaml()),
      fmt::arg("mode", settings_.mode == "strict" ? "on" : settings_.mode),
      fmt::arg("strict", settings_.mode == "strict"),
      fmt::arg("ttl", settings_.ttl),
      fmt::arg("loop_wait", settings_.loop_wait),
      fmt::arg("retry_timeout", settings_.retry_timeout),
      fmt::arg("autovacuum", settings_.autovacuum ? "on" : "off"),
      fmt::arg("pg", node.pg_port),
      fmt::arg("data", node.data_dir),
      fmt::arg("bin", spilo::test::programs_directory()),
      fmt::arg("superuser", superuser_password),
      fmt::arg("replication", replication_password),
      fmt::arg("directory", node.directory));
}

std::string Cluster::conninfo(int node) const {
  return fmt::format("host=127.0.0.1 port={} user=postgres password={} dbname=postgres",
                     at(node).pg_port,
                     superuser_password);
}
std::vector<std::string> Cluster::conninfos() const {
  std::vector<std::string> out;
  for (int n = 0; n < 3; ++n) out.push_back(conninfo(n));
  return out;
}

std::vector<std::string> Cluster::log_files() const {
  std::vector<std::string> out;
  for (const auto& node : nodes_) {
    out.push_back(node.directory + ".log");
    out.push_back(fmt::format("{}/{}-server.log", node.directory, node.name));
  }
  return out;
}

std::string Cluster::logs() const {
  std::string out;
  for (const auto& node : nodes_) {
    auto text = slurp(node.directory + ".log");
    if (text.size() > 3000) text.erase(0, text.size() - 3000);
    out += fmt::format("---- end of {}.log\n{}\n", node.directory, text);
  }
  return out;
}

int Cluster::leader() {
  int found = -1;
  await("a node leads", 180s, [&] {
    for (int n = 0; n < 3 && found < 0; ++n) {
      const auto answer = rest_.ask("GET", at(n).rest_port, "/primary");
      if (answer && answer->status() == 200) found = n;
    }
    return found >= 0;
  });
  return found;
}

void Cluster::reconfigure(Settings settings) {
  if (settings == settings_) return;
  const auto body = fmt::format(R"({{"ttl": {}, "loop_wait": {}, "retry_timeout": {}, )"
                                R"("synchronous_mode": "{}", "synchronous_mode_strict": {}}})",
                                settings.ttl,
                                settings.loop_wait,
                                settings.retry_timeout,
                                settings.mode == "strict" ? "on" : settings.mode,
                                settings.mode == "strict");
  const auto answer = rest_.ask("PATCH", at(leader()).rest_port, "/config", body, 60s);
  if (!answer || !answer->ok()) throw Failure("PATCH /config has failed");

  rest(std::chrono::seconds(std::exchange(settings_, settings).ttl));
  settle();
}

void Cluster::settle() {
  await_whole();
  sql(conninfo(leader()), "checkpoint");
}

void Cluster::await_whole() {
  await("two replicas stream from a leader", 180s, [&] {
    rest(20ms);  // each question costs the measured nodes CPU
    int leaders = 0;
    int streaming = 0;
    for (const auto& node : nodes_) {
      if (!node.agent->running()) throw Failure(node.name + " has ended: " + node.agent->log());
      const auto status = rest_.get(node.rest_port, "/patroni");
      if (status.get_string("state") != "running") continue;
      if (status.get_string("role") == "primary")
        ++leaders;
      else if (status.get_string("replication_state") == "streaming")
        ++streaming;
    }
    return leaders == 1 && streaming == 2;
  });
  const int voters = settings_.mode == "off" ? 0 : settings_.mode == "quorum" ? 2 : 1;
  await("the synchronous standbys are chosen", 180s, [&] {
    return voters == std::ranges::count_if(nodes_, [&](const Node& node) {
             const auto status = rest_.get(node.rest_port, "/patroni");
             return status.get_bool("sync_standby") || status.get_bool("quorum_standby");
           });
  });
}

void Cluster::switch_over(int leader) {
  const auto body = fmt::format("{{\"leader\": \"{}\"}}", at(leader).name);
  std::string refused;
  const auto accepted = [&] {
    const auto answer = rest_.ask("POST", at(leader).rest_port, "/switchover", body, 60s);
    if (!answer) throw Failure("POST /switchover had no answer");
    if (answer->status() == 200) return true;
    // The switchover has begun, but is not complete yet. The measurement waits for the new primary
    // anyway.
    if (answer->body().find("operation may still be in progress") != std::string::npos) return true;
    refused = fmt::format("POST /switchover: {} {}. {}",
                          answer->status(),
                          answer->body(),
                          answer->header("X-Spilo-Reason"));
    // The leader refuses if no candidate answers in time, which can happen on a busy machine. In
    // this case the switchover has not begun, so try again.
    if (answer->status() != 412) throw Failure(refused);
    return false;
  };
  const auto give_up = std::chrono::steady_clock::now() + 180s;
  while (!accepted()) {
    if (std::chrono::steady_clock::now() >= give_up) throw Failure(refused);
    rest(100ms);
  }
}

void Cluster::kill_postmaster(int node) const {
  const auto pid = postmaster_of(at(node).data_dir);
  if (pid <= 0 || ::kill(pid, SIGKILL) != 0)
    throw Failure(at(node).name + " has no postmaster to kill");
}

void Cluster::signal_agent(int node, int signal) const {
  at(node).agent->signal(signal);
}

void Cluster::signal_node(int node, int signal) const {
  const auto postmaster = postmaster_of(at(node).data_dir);
  const auto companions = agent_and_guard(node);
  const auto server = processes_in(at(node).data_dir);
  for (const auto pid : companions) ::kill(pid, signal);
  if (postmaster > 0) ::kill(postmaster, signal);
  for (const auto pid : server) ::kill(pid, signal);
}

void Cluster::silence_node(int node) const {
  signal_node(node, SIGSTOP);
  drop_packets_for(at(node).agent->pid());
  for (const auto pid : processes_in(at(node).data_dir)) drop_packets_for(pid);
}

void Cluster::end_node(int node) {
  for (const auto pid : processes_in(at(node).data_dir)) ::kill(pid, SIGKILL);
  end(nodes_[static_cast<std::size_t>(node)]);
}

void Cluster::restart_agent(int node) {
  at(node).agent->end(SIGKILL);
  at(node).agent->start();
}

void Cluster::repair(int node, bool ended) {
  auto& agent = *nodes_[static_cast<std::size_t>(node)].agent;
  if (!ended) signal_node(node, SIGCONT);
  if (ended) {
    await("the agent of " + at(node).name + " ends", 60s, [&] { return !agent.running(); });
    agent.start();
  }
  settle();
  // An agent that has just started might have forgotten a failsafe promise. So for one ttl it asks
  // all members before it takes the lock. Wait until this is over, because it would make the next
  // failover slower.
  if (ended) rest(std::chrono::seconds(settings_.ttl));
}

std::vector<pid_t> Cluster::agent_and_guard(int node) const {
  std::vector<pid_t> out = guards_of(at(node).data_dir);
  out.insert(out.begin(), at(node).agent->pid());
  return out;
}

}  // namespace bench
