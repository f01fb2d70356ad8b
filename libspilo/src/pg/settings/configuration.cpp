#include "settings/configuration.hpp"

#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <utility>

#include "base/answer_due.hpp"
#include "base/conninfo.hpp"
#include "base/files.hpp"
#include "datadir/cluster_memory.hpp"
#include "datadir/method_files.hpp"
#include "model/logical_consumers.hpp"
#include "model/spelling.hpp"
#include "pg/base/command.hpp"
#include "pg/datadir/control_file.hpp"
#include "settings/conf_lines.hpp"
#include "wal/restore_calls.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

// Returns the value of a setting in a configuration file that an agent has written with
// conf_line(). Empty: the file does not have this setting.
std::string value_in_file(const std::string& path, std::string_view name) {
  const auto text = read_file(path);
  const auto line = fmt::format("\n{} = '", name);
  const auto found = text.has_value() ? text->rfind(line) : std::string::npos;
  std::string out;
  if (found == std::string::npos) return out;
  for (auto at = found + line.size(); at + 1 < text->size() && text->compare(at, 2, "'\n") != 0;
       ++at) {
    const bool escapes = (*text)[at] == '\\';
    if (escapes || (*text)[at] == '\'') ++at;
    const char letter = (*text)[at];
    out += escapes && letter == 'n' ? '\n' : escapes && letter == 'r' ? '\r' : letter;
  }
  return out;
}

// Whether this line sets a recovery target that differs from a standby's.
bool sets_target(const ConfLines::Line& line) {
  for (const auto& [target, usual] : standby_targets())
    if (line.name == target && line.value != usual) return true;
  return false;
}

bool sets_end(const ConfLines::Line& line) {
  return describes_target(line.name) && sets_target(line);
}

bool includes_sync_names(const ConfLines& file) {
  return std::ranges::any_of(file.lines, [](const ConfLines::Line& line) {
    return line.included && line.name == sync_parameter;
  });
}

void put_sync_names(Settings& settings, const SyncNames& names) {
  drop_parameter(settings, sync_parameter);
  settings.parameters.emplace_back(sync_parameter, to_text(names));
}

// Admits the agent's accounts, but only from this machine: other machines need a rule of the user.
// The method md5 also accepts SCRAM passwords.
std::string first_hba(const PgOptions& options) {
  std::string out;
  for (const auto& line : options.bootstrap_pg_hba) out += line + "\n";
  const auto add = [&out](std::string_view database, const Credentials& account) {
    const auto user = account.username.empty() ? "all" : sql_identifier(account.username);
    out += fmt::format("local {0} {1} {2}\nhost {0} {1} samehost md5\n",
                       database,
                       user,
                       account.password.empty() ? "peer" : "md5");
  };
  add("all", options.superuser);
  if (!options.rewind.username.empty()) add("all", options.rewind);
  add("replication", options.replication);
  return out;
}

}  // namespace

Configuration::Configuration(const Context& context)
    : Part(context),
      config_dir_(options_.config_dir.empty() ? places_.given_data_dir() : options_.config_dir),
      accepted_(places_.data_dir()),
      refusals_(log_) {}

void Configuration::apply(std::string_view role) {
  settings_ = effective_settings(options_, dynamic_, programs_.major(), role);
  if (dynamic_.standby_cluster || role == "primary") {
    last_site_command_ = role == "primary" ? "" : restore_command();
    // Without `host`, a replica with the tag nostream also has the role standby_leader. That replica must
    // leave the other site's archive after promote-cluster.
    // Its own promotion gets the command from regain_site_restore_command().
    site_restore_command_ = role == "standby_leader" && !options_.nostream ? restore_command() : "";
  } else if (!site_restore_command_.empty()) {
    // With a delay, the replay would not reach the archive's newer timelines before the promotion.
    std::erase_if(settings_.recovery, [](auto& one) {
      return one.first == "restore_command" || one.first == "recovery_min_apply_delay";
    });
    settings_.recovery.emplace_back("restore_command", site_restore_command_);
  }
  refused_parameters_.clear();
  place_sync_names();
  for (const auto& warning : settings_.warnings)
    if (!std::ranges::contains(told_warnings_, warning)) log_.warning("{}", warning);
  told_warnings_ = settings_.warnings;
}

bool Configuration::keeps_site_restore_command() const {
  return !dynamic_.standby_cluster && !site_restore_command_.empty();
}

bool Configuration::drop_site_restore_command() {
  return !dynamic_.standby_cluster && !std::exchange(site_restore_command_, {}).empty();
}

bool Configuration::regain_site_restore_command() {
  if (dynamic_.standby_cluster || site_restore_command_ == last_site_command_) return false;
  site_restore_command_ = last_site_command_;
  return true;
}

std::string Configuration::path() const {
  return fmt::format("{}/{}.conf", config_dir_, options_.config_base_name);
}

std::string Configuration::base_path() const {
  return fmt::format("{}/{}.base.conf", config_dir_, options_.config_base_name);
}

bool Configuration::is_outside() const {
  return !(without_links(config_dir_) + "/").starts_with(places_.data_dir() + "/");
}

ServerPlace Configuration::place() const {
  return {places_.data_dir(), path(), config_dir_ + "/pg_hba.conf", config_dir_ + "/pg_ident.conf"};
}

Result<void> Configuration::write_passfile() const {
  return write_file(places_.passfile(), passfile_text(options_), 0600);
}

Async<void> Configuration::write_beside(std::optional<Following> following,
                                        TimePoint deadline,
                                        Settings* instead) {
  DiskWriter::Files files = [this, &following, instead] {
    ++writes_;
    // The caller may have chosen its upstream before the fence. No commit waits for a fetch of WAL.
    const bool confirms =
        following && !following->conninfo.empty() &&
        application_name_in(following->conninfo) != "agent/" + options_.name.str();
    if (confirms && read_fence_note(places_.data_dir()) != 0)
      following = Following{.had_upstream = true};
    if (instead != nullptr) swap(*instead);
    auto out = files_for(following);
    if (instead != nullptr) swap(*instead);
    return out;
  };
  auto written = co_await writer_.write(std::move(files), deadline);
  if (following) following->mark.clear();
  if (written.has_value()) following_ = following;
  co_return written;
}

Result<void> Configuration::add_base_file(std::vector<NewFile>& out, mode_t mode) const {
  const auto base = base_path();
  if (exists(base)) {
    // An older version has left the name of its temporary directory there. Patroni would use it.
    const auto text = read_file(base);
    if (text.has_value() && with_final_name(*text, places_) != *text)
      out.push_back({base, with_final_name(*text, places_), mode});
    return {};
  }
  // Rename the postgresql.conf that initdb or an administrator has written. Our own
  // postgresql.conf then includes it. Never rename our own file in this way: it would include
  // itself, and PostgreSQL would not start.
  const auto present = read_file(path());
  const auto include = fmt::format("include '{}.base.conf'", options_.config_base_name);
  const bool includes_base = present.has_value() && present->contains(include);
  if (includes_base)
    log_.warning(
        "{} is missing, so PostgreSQL uses its defaults in place of the settings in this file",
        base);
  if (!exists(path()) || includes_base) {
    out.push_back({base, "", mode});
    return {};
  }
  // The file keeps its old name, too, until the new one replaces it. Some file systems have no
  // hard links.
  if (::link(path().c_str(), base.c_str()) != 0 && ::rename(path().c_str(), base.c_str()) != 0)
    return file_error("rename to", base);
  return {};
}

// A copy has no pg_hba.conf if its source keeps that file outside of the data directory.
Result<void> Configuration::add_missing_hba(std::vector<NewFile>& out, mode_t mode) const {
  const auto hba = place().hba_file;
  const bool is_new_copy = exists(places_.data_dir() + "/backup_label");
  auto came = places_.data_dir() + "/pg_hba.conf";
  if (!exists(came) && is_new_copy) came = accepted_.path("pg_hba");
  if (exists(came)) {
    const auto copied = read_file(came);
    if (copied.has_error()) return copied.error();
    out.push_back({hba, *copied, mode});
  } else if (is_new_copy) {
    log_.warning(
        "the copy has no pg_hba.conf, so {} gets the lines of bootstrap.pg_hba, and admits the "
        "agent's accounts from this machine. For other members and clients, set postgresql.pg_hba",
        hba);
    out.push_back({hba, first_hba(options_), mode});
  }
  return {};
}

// Wraps the configured restore_command `value` in the checks that a standby needs.
std::string Configuration::guarded_restore_command(std::string value,
                                                   const Following& following) const {
  const auto control = read_control_file(options_.data_dir);
  // The upstream of a standby leader may be lost. Then only the archive has the rest of the WAL.
  const bool may_hide = control.has_value() && site_restore_command_.empty();
  if (following.conninfo.empty() && !following.had_upstream) {
    value = checked_restore_command(value);
    // This standby can get the next timeline's history from the archive, or from exclude_left_segments().
    // Without synchronous mode, the archive may have the only copy of the last commits before that timeline.
    const bool may_confirm =
        dynamic_.synchronous_mode && !dynamic_.standby_cluster && !options_.nostream;
    if (may_confirm && may_hide) value = without_left_segments(value, control->wal_segment_size);
    return value;
  }
  if (may_hide) value = without_left_segments(value, control->wal_segment_size);
  return restore_command_for_standby(value);
}

// Adds postgresql.auto.conf without the settings that the agent must control, if it has any of them.
void Configuration::add_cleaned_auto_conf(std::vector<NewFile>& out,
                                          mode_t mode,
                                          bool sets_sync_names) const {
  const auto auto_conf = places_.data_dir() + "/postgresql.auto.conf";
  auto present = read_file(auto_conf);
  if (present.has_error() || keeps_recovery_conf_) return;
  // An included file can override the agent's value. So replace the include lines with the included settings, as ALTER SYSTEM does.
  const auto all = sets_sync_names ? read_conf_lines(auto_conf) : ConfLines{};
  if (all.complete && includes_sync_names(all)) {
    log_.warning(
        "{} includes a file that sets {}: copying the included settings into this file, without "
        "that parameter. Later changes of the included files have no effect",
        auto_conf,
        sync_parameter);
    present->clear();
    for (const auto& line : all.lines) *present += line.text + '\n';
  }
  const bool keeps_target = target_.applies_from_auto_conf();
  auto cleaned =
      without_recovery_parameters(*present, sets_sync_names ? sync_parameter : "", keeps_target);
  if (sets_awaited_slots())
    cleaned = without_recovery_parameters(cleaned, awaited_parameter, keeps_target);
  if (cleaned.size() < present->size()) out.push_back({auto_conf, cleaned, mode});
  // Backup tools leave most recovery settings there, but only a person sets this one.
  constexpr std::string_view delay = "recovery_min_apply_delay";
  if (present->contains(delay) && !cleaned.contains(delay))
    log_.warning("removing {} from {}: set it under postgresql.recovery_conf", delay, auto_conf);
  // On a primary, a target is only the rest of a finished restore.
  if (!target_.applies_from_auto_conf() && exists(places_.data_dir() + "/standby.signal") &&
      std::ranges::any_of(read_conf_lines(auto_conf).lines, sets_end))
    log_.warning(
        "removing the recovery target from {}: ALTER SYSTEM can set one only on a running replica "
        "with the tags nofailover and nosync",
        auto_conf);
}

bool Configuration::sets_awaited_slots() const {
  return holds_consumers(dynamic_, programs_.major());
}

// Adds the parameters that depend on the server's minor version. `included`: the user's file.
void Configuration::add_consumer_parameters(Settings& used, const std::string& included) const {
  const int version = server_version_ / 10000 == programs_.major() ? server_version_ : 0;
  if (sets_awaited_slots()) {
    drop_parameter(used, awaited_parameter);
    used.parameters.emplace_back(awaited_parameter, awaited_slots(used, sync_names_, version));
  }
  if (module_holds_consumers(dynamic_)) used.parameters.emplace_back("spilo.hold_consumers", "on");
  admit_plugins(used, dynamic_, version, std::filesystem::path(config_dir_) / included);
}

// Returns all configuration files with their new contents.
Result<std::vector<NewFile>> Configuration::files_for(
    const std::optional<Following>& following) const {
  std::vector<NewFile> out;
  out.push_back({places_.passfile(), passfile_text(options_), 0600});
  // If initdb gave the group access to the data directory, let the group read these files, too. A
  // backup program may run in this group.
  struct stat info{};
  const bool shared =
      ::stat(places_.data_dir().c_str(), &info) == 0 && (info.st_mode & S_IRGRP) != 0;
  const mode_t mode = shared ? 0640 : 0600;
  // A node that gets its data from pg_basebackup may have no config_dir yet.
  if (std::error_code error; is_outside() && !exists(config_dir_) &&
                             !std::filesystem::create_directories(config_dir_, error) && error)
    return Error(errc::command_failed,
                 fmt::format("create config_dir {}: {}; create it, and give it to this user",
                             config_dir_,
                             error.message()));
  if (options_.custom_conf.empty())
    if (const auto added = add_base_file(out, mode); added.has_error()) return added.error();
  const auto hba = place().hba_file;
  const auto ident = place().ident_file;
  const auto included = included_conf(options_);
  auto used = settings_;
  add_consumer_parameters(used, included);
  // Complete settings include no file, so they can lack the user's names.
  const bool waits_first = first_wait_ == FirstWait::any_standby ||
                           (first_wait_ == FirstWait::own_names && used.complete);
  if (waits_first) put_sync_names(used, sync_names_);
  if (keeps_recovery_conf_) used.recovery.clear();
  for (auto& [name, value] : used.recovery)
    if (following && name == "restore_command" && !value.empty())
      value = guarded_restore_command(value, *following);
  auto text = render_postgresql_conf(used, included, following, hba, ident);
  // These lines come last: PostgreSQL refuses an empty target after another one that is set.
  if (following)
    for (const auto& [name, value] : target_.for_file()) text += conf_line(name, value);
  // Outside of the data directory, postgresql.conf must set data_directory: Debian's file names the
  // directory in which the cluster was created. Inside of the data directory, it must not do so: a
  // server that is started on a copy of the data would use the original directory.
  if (without_links(config_dir_) != places_.data_dir())
    text += conf_line("data_directory", places_.data_dir());
  out.push_back({path(), text, mode});
  const auto replace =
      [&](const std::string& what, const std::string& path, const std::vector<std::string>& lines) {
        const auto next = render_lines(lines);
        const auto refusal = refused_lines_.find(what);
        if (refusal != refused_lines_.end() && refusal->second == next) return;
        // PostgreSQL has run with the present file, even if the agent has not asked PostgreSQL about it
        // yet. So keep a copy of this file as the accepted one.
        const auto last = read_file(path);
        if (last.has_value() && !exists(accepted_.path(what)))
          out.push_back({accepted_.path(what), *last, 0600});
        out.push_back({path, next, mode});
      };
  if (!settings_.own_hba_file && !settings_.pg_hba.empty()) {
    replace("pg_hba", hba, settings_.pg_hba);
  } else if (!settings_.own_hba_file && !exists(hba)) {
    if (const auto added = add_missing_hba(out, mode); added.has_error()) return added.error();
  }
  if (!settings_.own_ident_file) {
    // PostgreSQL reports an error if pg_ident.conf is missing, but not if it is empty. So create at
    // least an empty file.
    if (!settings_.pg_ident.empty() || !exists(ident))
      replace("pg_ident", ident, settings_.pg_ident);
  }
  add_cleaned_auto_conf(out, mode, dynamic_.synchronous_mode || waits_first);
  if (!dynamic_.document.is_null() && !planned_)
    out.push_back({dynamic_config_path(), json::dump(dynamic_.document), 0600});
  return out;
}

// The file with the last known configuration of the cluster. The agent uses it while the store is
// empty or unreachable. It has Patroni's name, because some tools look for that.
std::string Configuration::dynamic_config_path() const {
  return places_.data_dir() + dynamic_config_file;
}

Result<void> Configuration::save_dynamic_config_in(const std::string& copy) const {
  if (dynamic_.document.is_null() || planned_) return {};
  return write_file(copy + dynamic_config_file, json::dump(dynamic_.document), 0600);
}

Async<void> Configuration::validate(std::optional<Following> following) {
  // A minor update may have replaced the binaries since the last start. A server that has not
  // answered this agent yet must not lose the parameters, either.
  if ((sets_awaited_slots() || has_further_plugins(dynamic_)) &&
      (server_version_ == 0 || !postmaster_.live())) {
    const auto version = co_await programs_.ask_version();
    if (version.has_value()) server_version_ = *version;
  }
  for (int round = 0; round < 20; ++round) {
    // Check the same settings again if the data directory or the programs were replaced. Other
    // files might include other settings, and another version of PostgreSQL might refuse some.
    auto fingerprint =
        fmt::format("files {}, programs {}\n", data_.replaced(), programs_.changes());
    for (const auto& [name, value] : settings_.parameters)
      if (name != sync_parameter || !dynamic_.synchronous_mode)
        fingerprint += name + '=' + value + '\n';
    for (const auto& [name, value] : settings_.recovery) fingerprint += name + '=' + value + '\n';
    for (const auto& [name, value] : settings_.fixed) fingerprint += name + '=' + value + '\n';
    // The settings can change during the write. Then the next call must check the new ones.
    const auto written = co_await write_beside(following, TimePoint::max());
    if (written.has_error()) co_return written.error();
    if (fingerprint == validated_) {
      refuse("parameters", refused_parameters_);
      co_return Result<void>{};
    }
    Command command(programs_.path("postgres"));
    std::vector<Assignment> none;
    for (auto& argument : postmaster_arguments(settings_, programs_.major(), place(), none))
      command.arg(std::move(argument));
    command.arg("--lc_messages=C").arg("-C").arg("server_version");
    command.env("LC_ALL", "C");
    const auto outcome = co_await run_program(
        clock_, command, answer_due(clock_, options_, std::chrono::seconds(10)));
    if (outcome.has_error()) co_return outcome.error().in("check the configuration");
    auto candidates = settings_.parameters;
    candidates.insert(candidates.end(), settings_.recovery.begin(), settings_.recovery.end());
    const auto blamed =
        outcome->ok() ? std::vector<std::string>{} : blamed_parameters(outcome->output, candidates);
    if (blamed.empty()) {
      // If PostgreSQL reports an error, the message names none of our parameters. So the error is
      // in a file that the agent must not change, such as pg_hba.conf or the base file. The start
      // of the server will report it.
      if (outcome->ok()) validated_ = fingerprint;
      refuse("parameters", refused_parameters_);
      co_return Result<void>{};
    }
    for (const auto& name : blamed) {
      const auto allowed = nearest_allowed(outcome->output, name);
      const auto parameter = std::ranges::find(settings_.parameters, name, &Assignment::first);
      if (!allowed.empty() && parameter != settings_.parameters.end() &&
          parameter->second != allowed) {
        log_.warning("postgresql.parameters.{} is {}, which PostgreSQL refuses: {} is used",
                     name,
                     parameter->second,
                     allowed);
        parameter->second = allowed;
        continue;
      }
      const auto last = accepted_.parameter(name);
      const bool stays =
          !last.empty() && parameter != settings_.parameters.end() && parameter->second != last;
      refused_parameters_ +=
          fmt::format("{}PostgreSQL refuses postgresql.parameters.{}: {}; {}",
                      refused_parameters_.empty() ? "" : "; ",
                      name,
                      complaint_about(outcome->output, name),
                      stays ? "its last value " + last + " stays" : "it is not used");
      if (stays)
        parameter->second = last;
      else
        drop_parameter(settings_, name);
    }
  }
  co_return Error(errc::invalid_argument,
                  "PostgreSQL still refuses its configuration after repeated corrections");
}

std::vector<Assignment> Configuration::raised_parameters(bool as_primary) const {
  std::vector<Assignment> out;
  const auto control = read_control_file(places_.data_dir());
  if (control.has_error()) return out;
  const auto raise = [&](const char* name, int needed) {
    const auto* wanted = settings_.fixed_value(name);
    if (wanted != nullptr && std::atoi(wanted->c_str()) < needed)
      out.emplace_back(name, std::to_string(needed));
  };
  // A primary starts only if there is room for its prepared transactions. After a crash, they can be
  // in the WAL.
  const bool prepared = !names_in(places_.data_dir() + "/pg_twophase").empty();
  if (!as_primary || prepared || !control->clean())
    raise("max_prepared_transactions", control->max_prepared_xacts);
  if (as_primary && prepared && !out.empty())
    log_.warning(
        "PostgreSQL keeps max_prepared_transactions = {}, because pg_prepared_xacts is not empty. "
        "Commit these transactions or roll them back",
        out.back().second);
  if (as_primary) return out;
  raise("max_connections", control->max_connections);
  raise("max_locks_per_transaction", control->max_locks_per_xact);
  raise("max_worker_processes", control->max_worker_processes);
  raise("max_wal_senders", control->max_wal_senders);
  return out;
}

std::optional<std::string> Configuration::on_command_line(const std::string& name) const {
  if (const auto* value = settings_.fixed_value(name)) return *value;
  if (name != "hba_file" && name != "ident_file") return {};
  if (const auto* own = settings_.parameter(name)) return *own;
  return name == "hba_file" ? place().hba_file : place().ident_file;
}

// Adds the lines of bootstrap.pg_hba at the end of the pg_hba.conf that the server will read. A
// restored cluster needs them, too: a pg_hba.conf from a backup, or from Debian's pg_createcluster,
// may not let replicas connect.
Result<void> Configuration::add_bootstrap_hba(const std::string& made) const {
  if (settings_.own_hba_file || !settings_.pg_hba.empty()) return {};
  const auto own = made + "/pg_hba.conf";
  const bool elsewhere = without_links(config_dir_) != places_.data_dir();
  const auto used = elsewhere ? config_dir_ + "/pg_hba.conf" : own;
  auto present = read_file(used);
  if (present.has_error() && present.error().is(errc::not_found)) present = read_file(own);
  if (present.has_error() && !present.error().is(errc::not_found)) return present.error();
  auto text = present.has_value() ? *present : std::string();
  if (!text.empty() && !text.ends_with('\n')) text += '\n';  // some editors leave it out
  for (const auto& line : options_.bootstrap_pg_hba)  // an earlier attempt may have added them
    if (!("\n" + text).contains("\n" + line + "\n")) text += line + "\n";
  if (text.empty()) return {};
  // Write to the data directory, too. A replica gets a copy of that directory. If it has a separate
  // config_dir, it starts with the copied pg_hba.conf.
  auto written = elsewhere ? write_file(own, text, 0600) : Result<void>();
  return written.has_error() ? written : write_file(used, text, 0600);
}

// Runs the program `postgres` to get the value of a parameter. The value can be empty, or have
// several lines.
Async<std::string> Configuration::in_files(std::string name) const {
  // Log lines on the standard error must not count as a part of the value. So the first command
  // discards its standard error. If it fails, the second command keeps the standard error, to get
  // the reason. The mark separates the value from messages that the shell prints when it starts.
  constexpr char mark = '\x01';
  const auto question = [&](std::string_view script) {
    Command command("/bin/sh");
    command.arg("-c").arg(std::string(script)).arg("sh").arg(programs_.path("postgres"));
    command.arg("-D").arg(places_.data_dir()).arg("--config-file=" + path());
    command.arg("--lc_messages=C").arg("-C").arg(name);
    return command;
  };
  const auto value = question("printf '\\001'; exec \"$@\" 2>/dev/null");
  auto outcome = co_await run_program(clock_, value, answer_due(clock_, options_, 10s));
  if (outcome.has_error()) co_return outcome.error().in(name);
  if (outcome->ok()) {
    std::string text = outcome->output.substr(outcome->output.find(mark) + 1);
    if (text.ends_with('\n')) text.pop_back();
    co_return text;
  }
  const auto reason = question("exec \"$@\"");
  outcome = co_await run_program(clock_, reason, answer_due(clock_, options_, 10s));
  if (outcome.has_error()) co_return outcome.error().in(name);
  co_return Error(errc::command_failed, fmt::format("{}: {}", name, outcome->last_words()));
}

Async<std::string> Configuration::of_primary(std::string name) const {
  auto present = co_await in_files(name);
  if (present.has_error()) co_return present;
  const auto primary = effective_settings(options_, dynamic_, programs_.major(), "primary");
  const auto* wanted = primary.parameter(name);
  const auto* own = settings_.parameter(name);
  // A value that a person has set with ALTER SYSTEM applies in every role.
  const bool by_hand = !value_in_file(places_.data_dir() + "/postgresql.auto.conf", name).empty();
  if (wanted == nullptr || by_hand || (own != nullptr && *own == *wanted)) co_return present;
  co_return *wanted;
}

std::string Configuration::last_conninfo() const {
  return value_in_file(path(), "primary_conninfo");
}

std::string Configuration::restore_command() const {
  const auto found = std::ranges::find(settings_.recovery, "restore_command", &Assignment::first);
  return found == settings_.recovery.end() ? std::string() : found->second;
}

// In synchronous mode the agent sets synchronous_standby_names. It does so even if the value is
// empty, because a file that PostgreSQL reads before ours may have another value.
void Configuration::place_sync_names() {
  if (!dynamic_.synchronous_mode) return;
  // A running server keeps the synchronous standbys that an earlier agent has set. If the server
  // has not reported them yet, or refuses to, they are read from the file.
  if (!sync_names_known_ && postmaster_.live())
    sync_names_ = parse_sync_names(value_in_file(path(), sync_parameter));
  put_sync_names(settings_, sync_names_);
}

// Returns the synchronous_standby_names that the server would have without the agent's value.
std::string Configuration::own_sync_names() const {
  std::string out;
  const auto read = [&out](const std::filesystem::path& file) {
    for (const auto& line : read_conf_lines(file).lines)
      if (line.name == sync_parameter) out = line.value;
  };
  read(std::filesystem::path(config_dir_) / included_conf(options_));
  if (const auto* configured = settings_.parameter(sync_parameter)) out = *configured;
  read(places_.data_dir() + "/postgresql.auto.conf");
  return out;
}

void Configuration::use_sync_names(SyncNames names) {
  sync_names_known_ = true;
  sync_names_ = std::move(names);
  end_first_wait();
  place_sync_names();
}

void Configuration::use_first_sync_names(SyncNames names) {
  auto wait = first_wait_;
  if (names.count <= 0 || dynamic_.synchronous_mode) {
    wait = FirstWait::none;
  } else if (wait == FirstWait::none || wait == FirstWait::perhaps_begun) {
    // Look only once: the wait removes an empty value, which may have overridden older names.
    wait = own_sync_names().empty() ? FirstWait::any_standby : FirstWait::own_names;
  }
  use_sync_names(std::move(names));
  first_wait_ = wait;
}

void Configuration::adopt_sync_names(SyncNames names) {
  // The earlier agent may have created this cluster, and ended before the store recorded it.
  if (first_wait_ == FirstWait::perhaps_begun && to_text(names) == to_text(SyncNames{.count = 1}))
    use_first_sync_names(std::move(names));
  else
    use_sync_names(std::move(names));
}

bool Configuration::would_lose_target() const {
  const auto text = read_file(path());
  if (text.has_error()) return false;
  const std::filesystem::path directory(config_dir_);
  const bool uses_base = options_.custom_conf.empty();
  const auto kept = directory / included_conf(options_);
  const bool becomes_base =
      uses_base && !exists(kept.string()) && !text->contains("# Do not edit this file manually");
  return !becomes_base && std::ranges::any_of(read_conf_lines(path(), kept).lines, sets_target);
}

}  // namespace spilo::pg
