#include "bench.hpp"

#include <dirent.h>
#include <libpq-fe.h>
#include <unistd.h>

#include <cstdlib>
#include <fstream>
#include <memory>
#include <sstream>
#include <thread>

#include "support/child.hpp"

namespace bench {

volatile sig_atomic_t stop_asked = 0;

void rest(std::chrono::milliseconds time) {
  const auto end = std::chrono::steady_clock::now() + time;
  do {
    if (stop_asked != 0) throw Interrupted();
    const auto left = end - std::chrono::steady_clock::now();
    std::this_thread::sleep_for(
        std::min<std::chrono::nanoseconds>(left, std::chrono::milliseconds(100)));
  } while (std::chrono::steady_clock::now() < end);
}

std::string slurp(const std::string& path) {
  std::ifstream in(path);
  std::ostringstream text;
  text << in.rdbuf();  // a stream iterator would throw on a file of a process that has just ended
  return text.str();
}

void run_program(std::vector<std::string> command, const std::string& log_file) {
  const auto name = command.front();
  spilo::test::Process process(std::move(command), log_file);
  await(name + " ends", std::chrono::minutes(30), [&] { return !process.running(); });
  if (process.status() != 0) throw Failure(name + " failed: " + process.log());
}

Connection connect_to(const std::string& conninfo) {
  Connection connection(PQconnectdb((conninfo + " connect_timeout=60").c_str()), PQfinish);
  if (PQstatus(connection.get()) != CONNECTION_OK) throw Failure(PQerrorMessage(connection.get()));
  return connection;
}

std::string ask(PGconn* connection, const std::string& statement) {
  const std::unique_ptr<PGresult, void (*)(PGresult*)> result(PQexec(connection, statement.c_str()),
                                                              PQclear);
  if (PQresultStatus(result.get()) == PGRES_FATAL_ERROR)
    throw Failure(statement + ": " + PQerrorMessage(connection));
  return PQntuples(result.get()) == 0 ? "" : PQgetvalue(result.get(), 0, 0);
}

std::string sql(const std::string& conninfo, const std::string& statement) {
  return ask(connect_to(conninfo).get(), statement);
}

std::vector<pid_t> processes_in(const std::string& directory) {
  std::vector<pid_t> out;
  DIR* proc = ::opendir("/proc");
  if (proc == nullptr) return out;
  char target[4096];
  while (const dirent* entry = ::readdir(proc)) {
    const pid_t pid = std::atoi(entry->d_name);
    if (pid <= 0) continue;
    const auto link = "/proc/" + std::to_string(pid) + "/cwd";
    const auto size = ::readlink(link.c_str(), target, sizeof target);
    if (size > 0 && std::string_view(target, static_cast<std::size_t>(size)) == directory)
      out.push_back(pid);
  }
  ::closedir(proc);
  return out;
}

void withhold_last_wal(const std::string& data_dir) {
  auto senders = processes_in(data_dir);
  std::erase_if(senders, [](pid_t pid) {
    return slurp("/proc/" + std::to_string(pid) + "/cmdline").find("walsender") ==
           std::string::npos;
  });

  for (const auto pid : senders) ::kill(pid, SIGSTOP);
  rest(std::chrono::milliseconds(10));
}

pid_t postmaster_of(const std::string& data_dir) {
  return std::atoi(slurp(data_dir + "/postmaster.pid").c_str());
}

}  // namespace bench
