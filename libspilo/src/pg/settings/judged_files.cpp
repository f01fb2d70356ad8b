// Keeps a copy of the configuration that PostgreSQL accepted last. If a changed file is invalid, a
// running server keeps its old configuration. But it could not start again with that file. The
// agent then starts it with the accepted configuration.
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <filesystem>

#include "base/answer_due.hpp"
#include "base/files.hpp"
#include "base/foreign_bytes.hpp"
#include "base/library_search.hpp"
#include "base/warn_of.hpp"
#include "core/comma_list.hpp"
#include "model/postgresql_keys.hpp"
#include "model/recovery_parameters.hpp"
#include "settings/configuration.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

constexpr std::string_view aside = ".aside";

// Queries for errors in the configuration files. The query for parameters ignores those that only
// wait for a restart. PostgreSQL reports an error for some lines of pg_hba.conf although it has
// loaded them, for example for hostssl while ssl is off. Such a line has a type, and the query for
// pg_hba.conf ignores it.
constexpr const char* parameters_question = R"(
SELECT to_char(pg_postmaster_start_time(), 'YYYY-MM-DD HH24:MI:SS.US'), current_setting('hba_file'),
  current_setting('ident_file'), 
  (SELECT setting FROM pg_config WHERE name = 'PKGLIBDIR' AND
    current_setting('dynamic_library_path') = '$libdir'),
  (SELECT setting FROM pg_file_settings WHERE name = 'shared_preload_libraries'
    ORDER BY seqno DESC LIMIT 1),
  (SELECT json_object_agg(name, current_setting(name)) FROM pg_settings
    WHERE source IN ('configuration file', 'command line')),
  (SELECT string_agg(format('line %s of %s%s: %s', sourceline, sourcefile, ' (' || name || ')',
      error), '; ') FROM pg_file_settings f WHERE error IS NOT NULL AND sourcefile IS NOT NULL
    AND NOT EXISTS (SELECT FROM pg_settings s WHERE s.name = f.name AND s.pending_restart)))";
// Queries what PostgreSQL would do with its files at a reload. If it finds a syntax error or an
// unknown parameter, it applies nothing. It always reads postgresql.auto.conf, after all others.
constexpr const char* reload_question = R"(
SELECT bool_or(applied),
  string_agg(format('line %s of %s%s: %s', sourceline, sourcefile, ' (' || name || ')', error), '; ')
    FILTER (WHERE error IS NOT NULL),
  json_agg(json_build_array(name, setting) ORDER BY seqno)
    FILTER (WHERE error IS NULL AND sourcefile NOT LIKE '%/postgresql.auto.conf'),
  current_setting('config_file'),
  string_agg(format('<%s>', sourceline), '')
    FILTER (WHERE error IS NOT NULL AND sourcefile LIKE '%/postgresql.auto.conf')
FROM pg_file_settings)";
constexpr const char* hba_question =
    "SELECT line_number, error FROM pg_hba_file_rules WHERE error IS NOT NULL AND type IS NULL";
constexpr const char* ident_question =
    "SELECT line_number, error FROM pg_ident_file_mappings WHERE error IS NOT NULL";

// PostgreSQL quotes the words that it refuses. A line with options, such as ldapbindpasswd=…, can
// contain a secret, and each client of the REST interface sees the complaint.
std::string_view without_secrets(std::string_view error, std::string_view file, int line) {
  for (int skipped = 1; skipped < line; ++skipped) file.remove_prefix(file.find('\n') + 1);
  if (!file.substr(0, file.find('\n')).contains('=')) return error;
  error = error.substr(0, error.find_first_of("\":"));
  return error.substr(0, error.find_last_not_of(' ') + 1);
}

// Returns a text such as "entry 4: invalid connection type". It does not show the line itself.
std::string complaints_of(const Result<Rows>& answer, std::string_view file, bool configured) {
  if (answer.has_error()) return answer.error().detail();
  std::string out;
  for (std::size_t row = 0; row < answer->size(); ++row) {
    const int line = std::atoi(std::string(answer->text(row, 0)).c_str());
    out += fmt::format("{}{} {}: {}",
                       out.empty() ? "" : "; ",
                       configured ? "entry" : "line",
                       configured ? line - rendered_header_lines : line,
                       without_secrets(answer->text(row, 1), file, line));
  }
  return out;
}

// Whether only a start shows that a new value of this parameter is valid. After a reload, a running
// server that can't use the new value keeps the old one.
bool proven_by_start(std::string_view name) {
  return name.starts_with("ssl") || name == "log_directory" || name == "log_filename";
}

bool may_return(std::string_view name, std::string_view value) {
  return node_parameter(name) == nullptr && !is_recovery_parameter(name) &&
         name != sync_parameter && name != awaited_parameter && name != "promote_trigger_file" &&
         value != "(disabled)";  // shown for archive_command while archive_mode is off
}

// Returns the names of the libraries in `list` that PostgreSQL would not find.
std::string missing_libraries(std::string_view list, const std::string& directory) {
  std::string out;
  if (directory.empty()) return out;
  for (const auto& name : split_list(list, " \""))
    if (!has_library(name, {.libdir = directory})) out += (out.empty() ? "" : ", ") + name;
  return out;
}

// Turns the lines in `numbers`, such as "<3><7>", into comments. If the last line has a syntax error and no line break,
// PostgreSQL can name the line before it. So such a text only gets its line break, and the next call disables the right line.
std::string with_lines_disabled(std::string_view text, std::string_view numbers) {
  if (!text.ends_with('\n')) return std::string(text) + '\n';
  std::string out;
  for (int number = 1; !text.empty(); ++number) {
    const auto length = text.find('\n') + 1;
    if (numbers.contains(fmt::format("<{}>", number))) out += "# refused by PostgreSQL: ";
    out += text.substr(0, length);
    text.remove_prefix(length);
  }
  return out;
}

}  // namespace

Async<void> Configuration::save_judged(NewFile file) {
  // Write nothing if no server runs. The data directory may have been moved away or emptied.
  bool runs = false;
  DiskWriter::Files files = [&] {
    std::vector<NewFile> out;
    runs = postmaster_.live().has_value();
    if (runs) out.push_back(file);
    return Result<std::vector<NewFile>>(std::move(out));
  };
  const auto saved = co_await writer_.write(std::move(files), TimePoint::max());
  warn_of(log_, saved);
  if (!runs) co_return Error(errc::unavailable, "PostgreSQL is not running");
  co_return saved;
}

void Configuration::refuse(const std::string& what, std::string why) {
  if (refusals_.note(what, std::move(why))) background_.changed();
}

void Configuration::tell_refused(const std::string& lines) {
  refuse("its files",
         lines.empty()
             ? ""
             : "PostgreSQL refuses settings in its files, and keeps their previous values: " +
                   lines + "; correct them before the next restart, and run `spiloctl reload`");
}

Async<void> Configuration::leave_out_refused(TimePoint deadline) {
  const auto writes = writes_;
  const auto auto_conf = places_.data_dir() + "/postgresql.auto.conf";
  const auto checked = read_file(auto_conf);
  const auto answer = co_await session_.ask(reload_question, deadline);
  if (answer.has_error()) co_return answer.error();
  // A server that another program has started can use a configuration file of its own.
  std::error_code unknown;
  const bool refused =
      !answer->is_true(0, 0) && std::filesystem::equivalent(answer->text(0, 3), path(), unknown);
  left_out_ = refused ? answer->text(0, 1) : "";
  if (left_out_.empty()) co_return Result<void>{};
  tell_refused(left_out_);
  // pg_file_settings shows no line of a file after its first syntax error. So a file that is built from
  // this view would lack the upstream and the synchronous standbys.
  if (left_out_.contains(fmt::format(" of {}: syntax error", answer->text(0, 3))))
    co_return Result<void>{};
  std::string text(written_by_agent);
  // A refused line may have been a wrong change of a parameter. So the accepted values come first.
  const auto accepted = accepted_.parameters();
  const auto* known = accepted.find("parameters");
  if (known != nullptr && known->is_object())
    for (const auto& [name, value] : *known->as_object())
      text += conf_line(name, value.scalar_text());
  const auto lines = parse_server_json(answer->text(0, 2));
  if (lines.has_error()) co_return lines.error();
  if (!lines->is_array()) co_return Result<void>{};
  for (const auto& line : *lines->as_array())
    text += conf_line((*line.as_array())[0].scalar_text(), (*line.as_array())[1].scalar_text());
  DiskWriter::Files files = [&] {
    std::vector<NewFile> out;
    struct stat info{};
    // If the files were written again meanwhile, that caller checks them, too.
    if (writes == writes_ && ::stat(path().c_str(), &info) == 0)
      out.push_back({path(), text, info.st_mode & 0777});
    // No other file can take the place of postgresql.auto.conf. The line numbers are valid only if this file is unchanged.
    const auto numbers = answer->text(0, 4);
    const auto present = read_file(auto_conf);
    if (!numbers.empty() && checked.has_value() && present.has_value() && *checked == *present &&
        ::stat(auto_conf.c_str(), &info) == 0)
      out.push_back({auto_conf, with_lines_disabled(*present, numbers), info.st_mode & 0777});
    return Result<std::vector<NewFile>>(std::move(out));
  };
  co_return co_await writer_.write(std::move(files), deadline);
}

Async<void> Configuration::load_files(pid_t server, TimePoint deadline) {
  // A server that accepts no new sessions can still read its files, and may have to be promoted.
  const auto soon = std::min<TimePoint>(deadline, clock_.now() + 2s);
  // A change of postgresql.auto.conf can show the next refused line in it.
  const auto auto_conf = [this] {
    const auto text = read_file(places_.data_dir() + "/postgresql.auto.conf");
    return text.has_value() ? *text : std::string();
  };
  std::string first;  // the refused lines in files that the agent does not correct
  for (int round = 0; round < 5; ++round) {
    const auto before = auto_conf();
    const auto checked = co_await leave_out_refused(soon);
    if (checked.has_error())
      log_.debug("check the configuration files: {}", checked.error().text());
    if (checked.has_error() || left_out_.empty()) break;
    if (auto_conf() != before) continue;
    if (!first.empty()) break;
    // After a syntax error PostgreSQL does not look for unknown parameters. So check the rewritten postgresql.conf, too.
    first = left_out_;
  }
  if (!first.empty()) left_out_ = first;
  if (!postmaster_.signal(server, SIGHUP))
    co_return Error(errc::unavailable, "the postmaster is gone");
  co_return Result<void>{};
}

// `text`: the content of the file at `path`. `answer`: the lines in it that PostgreSQL refuses.
std::optional<NewFile> Configuration::judge_rules(const std::string& what,
                                                  const std::string& path,
                                                  const std::string& text,
                                                  const Result<Rows>& answer) {
  const bool hba = what == "pg_hba";
  const auto& lines = hba ? settings_.pg_hba : settings_.pg_ident;
  const bool own_file = hba ? settings_.own_hba_file : settings_.own_ident_file;
  const bool configured = !own_file && !lines.empty();
  const auto wanted = configured ? render_lines(lines) : text;
  const bool is_wanted = text == wanted;
  const auto complaints = complaints_of(answer, text, configured && is_wanted);
  if (complaints.empty()) {
    // The file might have earlier lines, which the agent has put back because PostgreSQL refused
    // the configured ones. Then the refusal goes on, so do not report its end.
    if (is_wanted) refuse(what, "");
    return NewFile{accepted_.path(what), text, 0600};
  }
  const auto known = read_file(accepted_.path(what));
  const bool put_back = configured && is_wanted && known.has_value() && *known != text;
  refuse(what,
         fmt::format("PostgreSQL refuses {}, {}. The last lines that it accepted stay in use; "
                     "correct the refused lines",
                     configured ? "postgresql." + what : path,
                     complaints));
  if (!put_back) return {};
  return NewFile{path, *known, 0600};
}

Async<void> Configuration::judge(bool complain) {
  const auto deadline = answer_due(clock_, options_, 5s);
  auto taken = co_await session_.take(deadline);
  if (taken.has_error()) co_return taken.error();
  auto connection = std::move(*taken);
  const auto rows = co_await connection->query(parameters_question, deadline);
  if (rows.has_error()) {
    session_.give_back(std::move(connection));
    co_return rows.error().in("look at the configuration files");
  }
  const std::string started(rows->text(0, 0));
  const auto before = accepted_.parameters();
  const bool same_start = before.get_string("started") == started;
  const auto* known = before.find("parameters");
  auto parameters = json::Value::object();
  const auto found = parse_server_json(rows->text(0, 5));
  if (found.has_error()) co_return found.error().in("look at the configuration files");
  if (found->is_object())
    for (const auto& [name, value] : *found->as_object()) {
      const bool kept = same_start && known != nullptr && proven_by_start(name);
      const auto text = kept ? known->get_string(name) : value.scalar_text();
      if (may_return(name, text) && (!kept || known->find(name) != nullptr))
        parameters.set(name, text);
    }
  auto document = json::Value::object();
  document.set("node", options_.name.str()).set("started", started);
  document.set("parameters", std::move(parameters));
  NewFile accepted{accepted_.path("json"), json::dump(document), 0600};
  co_await save_judged(std::move(accepted));
  if (!complain) {
    session_.give_back(std::move(connection));
    co_return Result<void>{};
  }
  std::string complaints(rows->text(0, 6));
  if (!complaints.contains(left_out_))
    complaints = left_out_ + (complaints.empty() ? "" : "; ") + complaints;
  tell_refused(complaints);
  const auto missing = missing_libraries(rows->text(0, 4), std::string(rows->text(0, 3)));
  refuse("shared_preload_libraries",
         missing.empty() ? ""
                         : fmt::format("shared_preload_libraries has {}, which is not installed in "
                                       "{}: at its next start PostgreSQL gets the previous list",
                                       missing,
                                       rows->text(0, 3)));
  struct Rules {
    const char* what;
    const char* question;
    std::string path;
  };
  std::vector<Rules> files;
  files.push_back({"pg_hba", hba_question, std::string(rows->text(0, 1))});
  if (programs_.major() >= 15)
    files.push_back({"pg_ident", ident_question, std::string(rows->text(0, 2))});
  for (const auto& file : files) {
    if (file.path == accepted_.path(file.what)) continue;
    const auto text = read_file(file.path);
    const auto answer = co_await connection->query(file.question, deadline);
    // Without an answer in time, for example because the agent was suspended, it is not known
    // whether PostgreSQL refuses anything. So let the next observation ask again.
    const bool timed_out = !connection->usable() || connection->sqlstate() == "57014";
    if (answer.has_error() && timed_out) {
      judged_at_.clear();
      session_.give_back(std::move(connection));
      co_return answer.error().in("look at the configuration files");
    }
    if (text.has_error() || (answer.has_error() && connection->sqlstate() == "42501")) continue;
    auto judged = judge_rules(file.what, file.path, *text, answer);
    if (!judged) continue;
    const bool put_back = judged->path == file.path;
    const auto saved = co_await save_judged(std::move(*judged));
    // If the earlier lines could not be put back, the refused ones are still in the file.
    if (put_back && saved.has_value()) refused_lines_[file.what] = *text;
  }
  session_.give_back(std::move(connection));
  co_return Result<void>{};
}

std::optional<Settings> Configuration::accepted_settings() const {
  const auto known = accepted_.parameters();
  const auto* parameters = known.find("parameters");
  if (parameters == nullptr || !parameters->is_object()) return {};
  Settings out = settings_;
  out.complete = true;
  out.pg_hba.clear();
  out.pg_ident.clear();
  std::erase_if(out.parameters, [](const Assignment& one) {
    return node_parameter(one.first) == nullptr && one.first != sync_parameter &&
           one.first != awaited_parameter;
  });
  for (const auto& [name, value] : *parameters->as_object()) {
    const auto fixed = std::ranges::find(out.fixed, name, &Assignment::first);
    auto& place =
        fixed != out.fixed.end() ? fixed->second : out.parameters.emplace_back(name, "").second;
    place = value.scalar_text();
  }
  // A copy of another member's data also has that member's accepted parameters, and so have the data
  // after pg_rewind. Paths in them, such as unix_socket_directories, may be valid only there.
  if (known.get_string("node") != options_.name.str())
    for (const auto& name : settings_.own)
      if (const auto* value = settings_.parameter(name);
          value != nullptr && value->starts_with('/')) {
        drop_parameter(out, name);
        out.parameters.emplace_back(name, *value);
      }
  if (const auto hba = std::ranges::find(out.parameters, "hba_file", &Assignment::first);
      hba != out.parameters.end() && exists(accepted_.path("pg_hba")))
    hba->second = accepted_.path("pg_hba");
  return out;
}

// The files that set_files_aside() moves away. An administrator may have edited them, so
// put_back_files() restores them unchanged.
std::vector<std::string> Configuration::files_set_aside() const {
  return {place().hba_file, places_.data_dir() + "/postgresql.auto.conf"};
}

void Configuration::put_back_files() const {
  for (const auto& path : files_set_aside()) {
    const auto kept = path + std::string(aside);
    if (exists(kept) && std::rename(kept.c_str(), path.c_str()) != 0)
      log_.error("rename {} to {}: {}", kept, path, std::strerror(errno));
  }
}

Async<void> Configuration::set_files_aside() {
  const auto hba = read_file(accepted_.path("pg_hba"));
  std::vector<NewFile> rules;
  for (const auto& path : files_set_aside()) {
    const bool has_rules = path == place().hba_file;
    if (has_rules && (hba.has_error() || settings_.own_hba_file)) continue;
    if (exists(path) && std::rename(path.c_str(), (path + std::string(aside)).c_str()) != 0)
      co_return file_error("rename", path);
    if (has_rules) rules.push_back({path, *hba, 0600});
  }
  const auto written = co_await writer_.write(std::move(rules), TimePoint::max());
  warn_of(log_, written);
  co_return Result<void>{};
}

void Configuration::judge_once(pid_t server, const std::string& loaded_at) {
  if (judged_of_ == server && judged_at_ == loaded_at) return;
  put_back_files();  // an earlier agent may have left them aside
  judged_of_ = server;
  judged_at_ = loaded_at;
  background_.spawn(judge(true), "look at the configuration files");
}

}  // namespace spilo::pg
