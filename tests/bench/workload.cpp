#include "workload.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <filesystem>
#include <fstream>

#include "support/postgres.hpp"

namespace bench {

using namespace std::chrono_literals;

Parameters Workload::parameters(const std::string& directory, const WorkloadSize& size) {
  std::filesystem::create_directories(directory + "/archive");
  return {{"shared_buffers", fmt::format("{}MB", std::min(1024, 32 * size.scale))},
          {"max_connections", std::to_string(size.sessions + 50)},
          {"wal_level", "logical"},
          {"log_line_prefix", "%m "},
          {"archive_mode", "on"},
          {"archive_command",
           fmt::format("[ -e {0}/slow-archive ] && sleep 1; cp %p {0}/archive/$$ && mv "
                       "{0}/archive/$$ {0}/archive/%f",
                       directory)},
          {"restore_command",
           fmt::format("[ -e {0}/slow-restore ] && sleep 0.5; cp {0}/archive/%f %p 2>/dev/null",
                       directory)}};
}

Workload::Workload(std::string directory,
                   WorkloadSize size,
                   std::vector<std::string> nodes,
                   int primary)
    : directory_(std::move(directory)),
      size_(size),
      primary_(nodes.at(static_cast<std::size_t>(primary))),
      standbys_(std::move(nodes)) {
  std::erase(standbys_, primary_);
}

Workload::~Workload() {
  for (const char* mark : {"/slow-archive", "/slow-restore"}) ::unlink((directory_ + mark).c_str());
}

void Workload::await_on_standbys(const std::string& condition) const {
  for (const auto& standby : standbys_) {
    const auto session = connect_to(standby);
    await(condition, 30min, [&] { return ask(session.get(), "select " + condition) == "t"; });
  }
}

void Workload::load_data() {
  run_program({spilo::test::programs_directory() + "/pgbench",
               "-iq",
               fmt::format("-s{}", size_.scale),
               primary_},
              directory_ + "/pgbench.log");
  sql(primary_, "create table conflict as select 1 as n");
  await_on_standbys("to_regclass('conflict') is not null");
}

void Workload::prune_archive() const {
  const auto old = std::filesystem::file_time_type::clock::now() - 3min - size_.seconds * 1s;
  for (const auto& file : std::filesystem::directory_iterator(directory_ + "/archive"))
    if (file.path().filename().string().size() == 24 && file.last_write_time() < old)
      std::filesystem::remove(file);
}

void Workload::start_pgbench(std::vector<std::string> arguments) {
  arguments.insert(arguments.begin(),
                   {spilo::test::programs_directory() + "/pgbench", "-n", "-T1000000"});
  arguments.push_back(primary_);
  pgbench_ =
      std::make_unique<spilo::test::Process>(std::move(arguments), directory_ + "/pgbench.log");
}

void Workload::write() {
  start_pgbench({"-c8", "-Mprepared", fmt::format("-R{}", size_.rate)});
  rest(size_.seconds * 1s);
  if (!still_writes()) throw Failure("pgbench has ended: " + pgbench_->log());
}

void Workload::saturate() {
  start_pgbench({"-c32", "-j2"});
}

void Workload::write_beside_sessions() {
  for (int n = 0; n < size_.sessions; ++n) sessions_.push_back(connect_to(primary_));
  // A page has 61 rows. This changes half of the pages, but no more than those of scale 40.
  sql(primary_,
      fmt::format("update pgbench_accounts set abalance = 0 where aid = any (array(select "
                  "generate_series(1, {}, 122)))",
                  std::min(size_.scale, 40) * 100'000));
  write();
}

void Workload::block_replay() {
  for (const auto& standby : standbys_) {
    sessions_.push_back(connect_to(standby));
    ask(sessions_.back().get(), "begin isolation level repeatable read; select 1");
  }

  const auto session = connect_to(primary_);
  for (const auto& standby : standbys_)
    await("a query holds up the replay", 60s, [&] {
      ask(session.get(), "update conflict set n = n + 1");
      ask(session.get(), "vacuum conflict");
      return !sql(standby,
                  "select 1 from pg_stat_activity where wait_event = 'RecoveryConflictSnapshot'")
                  .empty();
    });
  write();
}

void Workload::stall_consumer() {
  auto* consumer = sessions_.emplace_back(connect_to(primary_ + " replication=database")).get();
  ask(consumer, "CREATE_REPLICATION_SLOT stalled TEMPORARY LOGICAL test_decoding");
  ask(consumer, "START_REPLICATION SLOT stalled LOGICAL 0/0");
  write();
}

void Workload::slow_down_archive() {
  const std::ofstream mark(directory_ + "/slow-archive");
  for (int segment = 0; segment < 8; ++segment)
    sql(primary_, "update conflict set n = n + 1; select pg_switch_wal()");
}

void Workload::slow_down_restore() {
  const std::ofstream mark(directory_ + "/slow-restore");
}

}  // namespace bench
