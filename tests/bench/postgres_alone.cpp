#include "postgres_alone.hpp"

#include <fmt/format.h>
#include <poll.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>

#include "bench.hpp"
#include "support/postgres.hpp"

namespace bench {

using namespace std::chrono_literals;

namespace {

constexpr const char* password = "seKret-of-postgres";

void set_upstream(PGconn* connection, const std::string& conninfo) {
  ask(connection, fmt::format("alter system set primary_conninfo = '{}'", conninfo));
  ask(connection, "select pg_reload_conf()");
}

}  // namespace

PostgresAlone::PostgresAlone(const std::string& directory, bool synchronous, Parameters parameters)
    : directory_(directory), synchronous_(synchronous), parameters_(std::move(parameters)) {
  std::filesystem::create_directories(directory_);
  std::ofstream(directory_ + "/password") << password;
  for (std::size_t n = 0; n < servers_.size(); ++n) {
    servers_[n].data_dir = fmt::format("{}/pg{}", directory_, n + 1);
    servers_[n].port = spilo::test::free_port();
  }
  auto& first = servers_[0];
  run_program({spilo::test::programs_directory() + "/initdb",
               "-D",
               first.data_dir,
               "-U",
               "postgres",
               "-E",
               "UTF8",
               "--locale=C",
               "--data-checksums",
               "-A",
               "scram-sha-256",
               "--pwfile=" + directory_ + "/password"},
              directory_ + "/initdb.log");
  configure(first);
  start(first);
  await_answers(0);
  rebuild();
}

PostgresAlone::~PostgresAlone() {
  for (auto& server : servers_) end(server);
}

std::string PostgresAlone::conninfo(int node) const {
  return fmt::format("host=127.0.0.1 port={} user=postgres password={} dbname=postgres",
                     servers_[static_cast<std::size_t>(node)].port,
                     password);
}

std::vector<std::string> PostgresAlone::conninfos() const {
  std::vector<std::string> out;
  for (int n = 0; n < 3; ++n) out.push_back(conninfo(n));
  return out;
}

// These settings must be the same as in the measured cluster.
void PostgresAlone::configure(const Server& server) const {
  std::ofstream file(server.data_dir + "/postgresql.auto.conf");
  file << "listen_addresses = '127.0.0.1'\nport = " << server.port
       << "\nunix_socket_directories = ''\nshared_buffers = 16MB\nmax_connections = 50\n"
          "wal_level = replica\nwal_log_hints = on\nhot_standby = on\nmax_wal_senders = 10\n"
          "wal_keep_size = 128MB\nwal_retrieve_retry_interval = 500ms\n"
       << (synchronous_ ? "synchronous_standby_names = 'ANY 1 (*)'\n" : "");
  for (const auto& [name, value] : parameters_) file << name << " = '" << value << "'\n";
}

void PostgresAlone::start(Server& server) {
  server.process = std::make_unique<spilo::test::Process>(
      std::vector<std::string>{
          spilo::test::programs_directory() + "/postgres", "-D", server.data_dir},
      server.data_dir + ".log");
}

void PostgresAlone::await_answers(int node) {
  auto& server = servers_[static_cast<std::size_t>(node)];
  await("PostgreSQL answers; see " + server.data_dir + ".log", 180s, [&] {
    if (!server.process->running()) throw Failure("PostgreSQL ended: " + server.process->log());
    return PQping(conninfo(node).c_str()) == PQPING_OK;
  });
}

void PostgresAlone::end(Server& server) {
  if (server.process) server.process->end(SIGQUIT);
  server.process.reset();
  // The children of a killed postmaster end by themselves, but not immediately. So kill them, too.
  for (const auto pid : processes_in(server.data_dir)) ::kill(pid, SIGKILL);
}

void PostgresAlone::rebuild() {
  for (int n = 0; n < 3; ++n) {
    if (n == primary_) continue;
    auto& server = servers_[static_cast<std::size_t>(n)];
    end(server);
    std::filesystem::remove_all(server.data_dir);
    run_program({spilo::test::programs_directory() + "/pg_basebackup",
                 "-D",
                 server.data_dir,
                 "-d",
                 conninfo(primary_),
                 "-X",
                 "stream",
                 "-c",
                 "fast",
                 "--no-sync"},
                server.data_dir + ".log");
    start_standby(server);
  }
  await_standbys();
}

void PostgresAlone::rejoin(int node, bool crashed) {
  auto& server = servers_[static_cast<std::size_t>(node)];
  end(server);
  if (crashed) {
    sql(conninfo(primary_), "checkpoint");
    run_program({spilo::test::programs_directory() + "/pg_rewind",
                 "-D",
                 server.data_dir,
                 "--restore-target-wal",
                 "--source-server=" + conninfo(primary_)},
                server.data_dir + ".log");
  }
  start_standby(server);
  await_standbys();
}

void PostgresAlone::start_standby(Server& server) {
  configure(server);
  std::ofstream(server.data_dir + "/postgresql.auto.conf", std::ios::app)
      << "primary_conninfo = '" << conninfo(primary_) << "'\n";
  std::ofstream standby_signal(server.data_dir + "/standby.signal");
  start(server);
}

void PostgresAlone::await_standbys() {
  await("both standbys stream", 180s, [&] {
    return sql(conninfo(primary_),
               "select count(*) from pg_stat_replication where state = 'streaming'") == "2";
  });
  for (int n = 0; n < 3; ++n) await_answers(n);
}

void PostgresAlone::promote_after(int signal, bool wait_for_end) {
  const int candidate = (primary_ + 1) % 3;
  auto& old = servers_[static_cast<std::size_t>(primary_)];
  sql(conninfo(primary_), "checkpoint");
  const auto standby = connect_to(conninfo(candidate));
  const auto other = connect_to(conninfo((primary_ + 2) % 3));
  const int ended = static_cast<int>(::syscall(SYS_pidfd_open, old.process->pid(), 0));
  old.process->signal(signal);
  // A fast shutdown ends only when each connected standby has confirmed all WAL.
  pollfd waiting{ended, POLLIN, 0};
  const bool good = !wait_for_end || ::poll(&waiting, 1, 180'000) == 1;
  ::close(ended);
  if (!good) throw Failure("PostgreSQL did not stop within three minutes");
  if (synchronous_) set_upstream(other.get(), conninfo(candidate));
  promote(candidate, standby.get());
}

void PostgresAlone::promote(int node, PGconn* connection) {
  ask(connection, "select pg_promote(false)");
  // A standby that has just lost its connection sleeps for wal_retrieve_retry_interval, and might
  // notice the promotion only afterwards. A reload wakes it up, so that the measured time does not
  // include this pause.
  await("the standby is promoted", 180s, [&] {
    if (ask(connection, "select pg_is_in_recovery()") == "f") return true;
    servers_[static_cast<std::size_t>(node)].process->signal(SIGHUP);
    return false;
  });
  primary_ = node;
}

void PostgresAlone::fail_over(bool diverges) {
  const std::array nodes = {(primary_ + 1) % 3, (primary_ + 2) % 3};
  const std::array standbys = {connect_to(conninfo(nodes[0])), connect_to(conninfo(nodes[1]))};
  const auto& data_dir = servers_[static_cast<std::size_t>(primary_)].data_dir;
  if (diverges) withhold_last_wal(data_dir);
  for (const auto pid : processes_in(data_dir)) ::kill(pid, SIGKILL);
  for (const auto& standby : standbys) set_upstream(standby.get(), "");
  std::array<std::uint64_t, 2> ends{};
  for (std::size_t n = 0; n < 2; ++n)
    await("the standby receives no WAL", 180s, [&] {
      const auto end =
          ask(standbys[n].get(),
              "select pg_last_wal_receive_lsn() - '0/0' from pg_stat_activity "
              "where wait_event in ('RecoveryRetrieveRetryInterval', 'RestoreCommand') "
              "and current_setting('primary_conninfo') = ''");
      ends[n] = std::strtoull(end.c_str(), nullptr, 10);
      return !end.empty();
    });
  const std::size_t best = ends[1] > ends[0] ? 1 : 0;
  promote(nodes[best], standbys[best].get());
  set_upstream(standbys[1 - best].get(), conninfo(primary_));
}

void PostgresAlone::switch_over() {
  promote_after(SIGINT, true);
}
void PostgresAlone::kill_and_promote() {
  promote_after(SIGKILL, false);
}

}  // namespace bench
