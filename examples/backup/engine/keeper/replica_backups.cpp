#include "backup/engine/keeper/replica_backups.hpp"

#include <fmt/format.h>

#include <sstream>

#include "backup/engine/tools.hpp"
#include "common/postgres/tls.hpp"
#include "common/system/files.hpp"

namespace backup {
namespace {

using namespace common;
using namespace std::chrono_literals;

constexpr const char* backup_tls_file = "/backup-tls.pem";

// Returns the leader's data directory, run directory and certificate, each from a new line on. The
// run directory is the default one beside its data, or else the same as on this node.
std::string leader_query(const Server& server) {
  return fmt::format(
      "SELECT concat_ws(chr(10), data, run, pem) FROM current_setting('data_directory') data, "
      "unnest(ARRAY[data || '.pgbackrest', $run${}$run$]) WITH ORDINALITY places(run, rank), "
      "pg_read_file(run || '{}', 0, 100000, true) pem WHERE pem IS NOT NULL ORDER BY rank LIMIT 1",
      server.run_dir,
      backup_tls_file);
}

}  // namespace

std::optional<std::string> chosen_replica(const Server& server) {
  const auto all = members(server);
  if (all.as_array() == nullptr) return {};
  std::string out;
  for (const auto& member : *all.as_array()) {
    // A backup waits until its replica has replayed the start, which a delayed one does too late.
    const auto* tags = member.find("Tags");
    if (member.get_string("State") != "streaming" ||
        (tags != nullptr && tags->get_bool("nofailover")))
      continue;
    if (const auto name = member.get_string("Member"); out.empty() || name < out) out = name;
  }
  return out;
}

// The leader's certificate and key are read through PostgreSQL, so only a client with the
// superuser's password gets them.
spilo::Result<Words> leader_options(const Server& server) {
  const auto address = run(spiloctl(server.node_file, {"dsn"}), 20s);
  const auto where = one_line(address.output);  // host=… port=…
  const auto space = where.find(" port=");
  if (!address.ok() || !where.starts_with("host=") || space == where.npos)
    return spilo::Error(spilo::errc::unavailable, "the leader's address is not known");

  const auto file = server.run_dir + "/leader-tls.pem";
  const auto given =
      run(psql(server, where + " dbname=postgres connect_timeout=5", leader_query(server)), 20s);
  if (!given.ok())
    return spilo::Error(spilo::errc::command_failed,
                        "the leader can't be asked for its certificate: " + given.words());
  std::istringstream lines(given.output);
  std::string data_dir, run_dir, certificate;
  std::getline(std::getline(std::getline(lines, data_dir), run_dir), certificate, '\0');
  if (certificate.empty() || !write_private(file, certificate))
    return spilo::Error(spilo::errc::unavailable,
                        "the leader has no certificate for backups from a replica; check that its "
                        "backup service runs, with the same settings");

  // With its own configuration, the leader also takes its own lock for this backup.
  Words out{"--backup-standby",
            "--pg2-host-config=" + own_conf(run_dir),
            "--pg2-host=" + where.substr(5, space - 5),
            "--pg2-host-type=tls",
            fmt::format("--pg2-host-port={}", server.backup_port),
            "--pg2-host-ca-file=" + file,
            "--pg2-host-cert-file=" + file,
            "--pg2-host-key-file=" + file,
            "--pg2-path=" + data_dir,
            "--pg2-port=" + where.substr(space + 6),
            "--pg2-user=" + server.user};
  if (!server.socket_dir.empty()) out.push_back("--pg2-socket-path=" + server.socket_dir);
  return out;
}

void BackupServer::keep_running(bool is_needed) {
  if (!is_needed) {
    start_at_ = {};
    return command_.reset();
  }
  if (const auto ended = command_ ? command_->wait(0ms) : std::nullopt) {
    log_.say("error: ", "pgBackRest's server has ended: " + ended->words());
    command_.reset();
  }
  const auto now = std::chrono::steady_clock::now();
  if (command_ || now < start_at_) return;
  start_at_ = now + 30s;

  // pgBackRest compares the leader's address with the DNS names in the certificate, even if it is an
  // IP address. The certificate is valid for ten years, because it is not renewed while this node leads.
  const auto file = server_.run_dir + backup_tls_file;
  const auto [certificate, key] =
      make_certificate({"spilo-backup", "DNS:" + server_.address, 3650}, std::time(nullptr));
  if (certificate.empty() || !write_private(file, certificate + key)) return;
  command_.emplace(Words{"pgbackrest",
                         "--config=" + own_conf(server_.run_dir),
                         "--tls-server-address=" + server_.backup_host,
                         fmt::format("--tls-server-port={}", server_.backup_port),
                         "--tls-server-ca-file=" + file,
                         "--tls-server-cert-file=" + file,
                         "--tls-server-key-file=" + file,
                         fmt::format("--tls-server-auth=spilo-backup={}", stanza),
                         "server"});
}

}  // namespace backup
