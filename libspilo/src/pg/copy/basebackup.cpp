#include <fmt/format.h>

#include <algorithm>
#include <boost/algorithm/string/replace.hpp>
#include <cstdlib>
#include <utility>

#include "base/files.hpp"
#include "copy/copier.hpp"
#include "model/codec.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

constexpr Duration copy_limit = std::chrono::hours(24 * 7);

// Turns the progress that pg_basebackup prints, such as "1234/5678 kB (21%), 0/1 tablespace", into
// a text with GB.
std::string copy_progress(std::string_view piece) {
  const auto unit = piece.rfind(" kB (");
  if (unit == std::string_view::npos) return {};
  const auto slash = piece.rfind('/', unit);
  if (slash == std::string_view::npos) return {};
  auto begin = slash;
  while (begin > 0 && piece[begin - 1] >= '0' && piece[begin - 1] <= '9') --begin;
  const auto gigabytes = [](std::string_view digits) {
    return std::strtod(std::string(digits).c_str(), nullptr) / (1024.0 * 1024.0);
  };
  return fmt::format("copying {:.1f} of {:.1f} GB",
                     gigabytes(piece.substr(begin, slash - begin)),
                     gigabytes(piece.substr(slash + 1, unit - slash - 1)));
}

// Returns a tablespace mapping as pg_basebackup expects it: "old=new". An equals sign inside a path
// gets a backslash.
std::string mapping_text(const Assignment& mapping) {
  return boost::replace_all_copy(mapping.first, "=", "\\=") + '=' +
         boost::replace_all_copy(mapping.second, "=", "\\=");
}

Assignment parse_mapping(std::string_view text) {
  Assignment out;
  auto* path = &out.first;
  for (std::size_t i = 0; i < text.size(); ++i) {
    if (text[i] == '\\' && i + 1 < text.size() && text[i + 1] == '=') {
      *path += text[++i];
    } else if (text[i] == '=' && path == &out.first) {
      path = &out.second;
    } else {
      *path += text[i];
    }
  }
  return out;
}

bool basebackup_refuses(std::string_view name) {
  for (const char* taken : {"pgdata",
                            "format",
                            "wal-method",
                            "xlog-method",
                            "gzip",
                            "version",
                            "dbname",
                            "host",
                            "port",
                            "username",
                            "password",
                            "no-sync",
                            "incremental",  // it makes no complete data directory
                            "target"})
    if (name == taken) return true;
  return false;
}

bool chooses_slot(const Assignment& option) {
  return option.first == "slot" || option.first == "no-slot" || option.first == "create-slot";
}

}  // namespace

std::string unreadable_file_cure(std::string_view output, const ha::Upstream& source) {
  // The programs quote an error of the server with its severity, but without its SQLSTATE.
  const auto quoted = output.rfind("ERROR:  could not ");
  if (quoted == output.npos) return {};
  output.remove_prefix(quoted);
  if (!output.substr(0, output.find('\n')).ends_with(": Permission denied")) return {};
  return fmt::format(
      "; on {}, move this file out of the data directory, or make it readable for PostgreSQL's "
      "user",
      source.name.str());
}

Async<std::vector<Assignment>> Copier::tablespace_places(ha::Upstream upstream) {
  std::vector<Assignment> out;  // location at the upstream, and location here
  for (const auto& [name, value] : options_.basebackup)
    if (name == "tablespace-mapping") out.push_back(parse_mapping(value));
  const auto params = others_.params_for(upstream, others_.rewind_account());
  auto opened = co_await Connection::open(clock_, params, clock_.now() + 5s);
  if (opened.has_error()) {
    // Copy without the list of tablespaces: the account may be allowed to copy, but not to log in
    // to a database. If the copy has the same problem, pg_basebackup reports it.
    log_.info("tablespaces of {}: {}", upstream.name.str(), opened.error().text());
    co_return out;
  }
  const auto connection = std::move(*opened);
  const auto rows = co_await connection->query(
      "SELECT pg_tablespace_location(oid) FROM pg_tablespace WHERE "
      "pg_tablespace_location(oid) LIKE '/%'",
      clock_.now() + 5s);
  if (rows.has_error()) co_return out;
  const auto wanted = std::exchange(out, std::vector<Assignment>());
  for (std::size_t row = 0; row < rows->size(); ++row) {
    const std::string location(rows->text(row, 0));
    const auto given = std::ranges::find(wanted, location, &Assignment::first);
    auto place = copy_.free_place(given != wanted.end() ? given->second : location);
    out.emplace_back(location, std::move(place));
  }
  co_return out;
}

Result<Command> Copier::basebackup_command(const ha::Upstream& upstream,
                                           const std::vector<Assignment>& tablespaces,
                                           bool has_slot) {
  Command command(programs_.path("pg_basebackup"));
  command.arg("--pgdata=" + places_.new_dir())
      .arg("-X")
      .arg("stream")
      .arg("--progress")
      .arg("--no-password");
  auto params = others_.params_for(upstream, options_.replication);
  params.set("dbname", "replication");
  const auto conninfo = others_.conninfo_for(command, params);
  if (conninfo.has_error()) return conninfo.error();
  command.arg("--dbname=" + *conninfo);
  std::vector<std::string> made_for_it;
  bool checkpoint_given = false;
  for (const auto& [name, value] : options_.basebackup) {
    if (basebackup_refuses(name)) {
      log_.warning("postgresql.basebackup.{} is not used: libspilo sets this option itself", name);
      continue;
    }
    if (name == "tablespace-mapping") continue;
    // This copy is a directory, not an archive. For a directory, only the server can compress the
    // data, and only for the transfer. This needs PostgreSQL 15.
    if (name == "compress" && (programs_.major() < 15 || !value.starts_with("server"))) {
      log_.warning(
          "postgresql.basebackup.compress is not used: this is only for server-side "
          "compression, such as server-lz4");
      continue;
    }
    checkpoint_given = checkpoint_given || name == "checkpoint";
    const auto given = name == "waldir" ? copy_.free_place(value) : value;
    if (name == "waldir") made_for_it.push_back(given);
    command.arg(given.empty() ? "--" + name : fmt::format("--{}={}", name, given));
  }
  if (const auto wal = made_for_it.empty() ? copy_.place_for_wal() : ""; !wal.empty()) {
    made_for_it.push_back(wal);
    command.arg("--waldir=" + wal);
  }
  if (!checkpoint_given) command.arg("--checkpoint=fast");
  // A temporary slot may exceed max_replication_slots. With --slot the member's slot would advance,
  // although the old data need its WAL if this copy fails.
  if (has_slot && std::ranges::none_of(options_.basebackup, chooses_slot)) command.arg("--no-slot");
  for (const auto& mapping : tablespaces) {
    made_for_it.push_back(mapping.second);
    if (mapping.first != mapping.second)
      command.arg("--tablespace-mapping=" + mapping_text(mapping));
  }
  command.env("LC_ALL", "C");
  const auto marked = copy_.mark_building(made_for_it);
  if (marked.has_error()) return marked.error();
  return command;
}

Async<void> Copier::basebackup(ha::Upstream upstream) {
  auto cleaned = co_await copy_.clean_leftovers();
  if (cleaned.has_error()) co_return cleaned.error();
  auto written = configuration_.write_passfile();
  if (written.has_error()) co_return written.error();
  const auto tablespaces = co_await tablespace_places(upstream);
  const auto slot = upstream.remote ? upstream.slot : codec::slot_name(options_.name);
  bool has_slot = configuration_.settings().use_slots && !slot.empty();
  if (has_slot) has_slot = co_await others_.slot_keeps_wal(upstream, slot);
  const auto command = basebackup_command(upstream, *tablespaces, has_slot);
  if (command.has_error()) co_return command.error();
  say_("copying from " + upstream.name.str() + ": waiting for its checkpoint");
  const auto told = co_await others_.setting_of(upstream, "checkpoint_timeout");
  const bool spread = !std::ranges::contains(command->argv, "--checkpoint=fast");
  const auto first =
      longest_checkpoint(told.has_value() ? *told : std::string(), spread) + stall_limit;
  Patience patience(clock_, first, stall_limit, copy_limit);
  const auto show = [this, &patience](std::string_view piece) {
    if (auto text = copy_progress(piece); !text.empty()) say_(std::move(text));
    patience.heard(piece);
  };
  const std::function<void(std::string_view)> on_output = show;
  const auto ask = [&patience](pid_t program) { return patience.more_time(program); };
  const std::function<TimePoint(pid_t)> more_time = ask;
  const auto limit = patience.deadline();
  const auto outcome = co_await run_program(clock_, *command, limit, on_output, more_time);
  if (outcome.has_error()) co_return outcome.error();
  if (outcome->ok()) co_return Result<void>{};
  // The program prints no SQLSTATE, so prefer the error of the agent's own connection.
  auto cure = unreadable_file_cure(outcome->output, upstream);
  if (cure.empty())
    cure = refused_login_cure(told.has_error() ? told.error().detail() : outcome->last_words());
  co_return Error(errc::command_failed,
                  fmt::format("pg_basebackup from {} ended with {}: {}{}",
                              upstream.name.str(),
                              outcome->how(),
                              outcome->last_words(),
                              cure),
                  outcome->symptom());
}

}  // namespace spilo::pg
