#include <fmt/format.h>

#include <algorithm>

#include "address.hpp"
#include "core/comma_list.hpp"
#include "model/hold_times.hpp"
#include "model/spelling.hpp"
#include "readers.hpp"
#include "settings_table.hpp"

namespace spilo::config {
namespace {

pg::Credentials read_account(const Section& section, pg::Credentials out = {}) {
  out.username = section.text("username", out.username);
  out.password = section.text("password", out.password);
  out.former_password = section.text("former_password", out.former_password);
  out.sslmode = section.text("sslmode", out.sslmode);
  out.sslcert = absolute_path(section.text("sslcert", out.sslcert));
  out.sslkey = absolute_path(section.text("sslkey", out.sslkey));
  out.sslpassword = section.text("sslpassword", out.sslpassword);
  out.sslrootcert = section.text("sslrootcert", out.sslrootcert);
  if (out.sslrootcert != "system") out.sslrootcert = absolute_path(out.sslrootcert);
  out.sslcrl = absolute_path(section.text("sslcrl", out.sslcrl));
  out.sslcrldir = absolute_path(section.text("sslcrldir", out.sslcrldir));
  out.gssencmode = section.text("gssencmode", out.gssencmode);
  out.channel_binding = section.text("channel_binding", out.channel_binding);
  out.sslnegotiation = section.text("sslnegotiation", out.sslnegotiation);
  return out;
}

// Reads the names and passwords of the PostgreSQL accounts. They are in postgresql.authentication,
// or, in the old layout, directly in postgresql.
void read_accounts(const json::Value& document, pg::PgOptions& out, Reporter& report) {
  const auto account = [&](std::string_view name, std::string_view old_name) {
    const auto old = read_account(Section(document, fmt::format("postgresql.{}", old_name)));
    // Take missing values from the old layout. Otherwise a password from an environment variable,
    // which goes to the new layout, would hide a user name in the old one.
    return read_account(Section(document, fmt::format("postgresql.authentication.{}", name)), old);
  };
  out.superuser = account("superuser", "superuser");
  out.replication = account("replication", "replication");
  out.rewind = account("rewind", "pg_rewind");
  for (const char* name : {"superuser", "rewind", "router", "proxy"})
    if (const Section section(document, fmt::format("postgresql.authentication.{}", name));
        !section.text("former_password").empty() && out.replication.former_password.empty())
      report.error(section.path_of("former_password"),
                   "needs a former_password of the account replication, whose role tells the agent "
                   "when the passwords have changed");
  if (out.superuser.username.empty())
    report.warning(
        "postgresql.authentication.superuser.username",
        "is not set; initdb and our connections take the name of the system user that runs "
        "this");
  if (out.replication.username.empty())
    report.error("postgresql.authentication.replication.username",
                 "is not set; name the account for replication. A new cluster creates it");
}

void read_router_settings(const json::Value& document, pg::PgOptions& out, Reporter& report) {
  for (const auto& time : hold_times)
    if (const auto problem = time.problem_in(out.local_document); !problem.empty())
      report.error(fmt::format("postgresql.{}", time.key), problem);

  std::vector<const pg::Credentials*> others = {&out.superuser, &out.replication, &out.rewind};
  for (const auto& [name, account] : {std::pair("router", &out.router), {"proxy", &out.proxy}}) {
    const Section section(document, fmt::format("postgresql.authentication.{}", name));
    if (!section.present()) continue;
    *account = read_account(section);
    if (account->username.empty()) account->username = fmt::format("spilo_{}", name);
    if (std::ranges::contains(others, account->username, &pg::Credentials::username))
      report.error(section.path_of("username"),
                   "is the name of another account; give the routers a role of their own");
    others.push_back(account);
  }
}

CommandOptions read_options(const Section& section, std::string_view key, Reporter& report) {
  const auto* value = section.find(key);
  if (value == nullptr) return {};
  if (const auto* items = value->as_array())
    for (const auto& item : *items)
      if (!item.is_object() && !item.is_null() && (!item.is_string() || item.as_string()->empty()))
        report.error(section.path_of(key),
                     fmt::format("must be a list of options such as [data-checksums, {{encoding: "
                                 "UTF8}}], but one {}",
                                 described(item)));
  return parse_command_options(*value);
}

void drop_options(CommandOptions& options,
                  std::initializer_list<std::string_view> dropped,
                  const std::string& path,
                  Reporter& report) {
  std::erase_if(options, [&](const auto& option) {
    if (!std::ranges::contains(dropped, option.first)) return false;
    report.warning(path,
                   fmt::format("the option {} is not used, because libspilo sets it; remove it",
                               option.first));
    return true;
  });
}

// Completes a relative path of hba_file or ident_file, which begins at config_dir, as in Patroni.
// PostgreSQL would begin at the directory in which the agent was started.
void complete_paths(json::Value& parameters, const std::string& config_dir) {
  auto* members = parameters.as_object();
  if (members == nullptr) return;
  for (auto& [name, value] : *members) {
    const auto known = lower_case(name);
    const auto* path = value.as_string();
    if ((known == "hba_file" || known == "ident_file") && path != nullptr && !path->empty() &&
        !path->starts_with('/'))
      value = json::Value(fmt::format("{}/{}", config_dir, *path));
  }
}

// Reads "host[,host][:port]". The port follows the last colon, because the hosts can be IPv6
// addresses.
void read_listen(const Section& section, pg::PgOptions& out, Reporter& report) {
  const auto text = section.text("listen");
  if (text.empty()) {
    if (section.find("listen") == nullptr)
      report.error("postgresql.listen",
                   "is not set; PostgreSQL listens there, for example 0.0.0.0:5432");
    return;
  }
  const auto colon = text.rfind(':');
  const auto last = colon == std::string::npos ? text : text.substr(colon);
  std::string hosts = text;
  if (last.find_first_of("],") == std::string::npos && colon != std::string::npos) {
    hosts = text.substr(0, colon);
    const auto port = parse_address("x" + last, 0);
    if (!port) {
      report.error(
          "postgresql.listen",
          fmt::format("must be addresses and a port such as 127.0.0.1,10.0.0.1:5432, but is "
                      "\"{}\"",
                      text));
      return;
    }
    out.port = port->port;
  }
  std::string joined;
  for (auto host : split_list(hosts)) {
    if (host.starts_with('[') && host.ends_with(']')) host = host.substr(1, host.size() - 2);
    joined += (joined.empty() ? "" : ",") + host;
  }
  out.listen = joined.empty() ? "*" : joined;
}

void read_connect_address(const Section& section, pg::PgOptions& out, Reporter& report) {
  Address address;
  const auto hosts = split_list(out.listen);
  if (hosts.size() == 1) address.host = hosts.front();
  address.port = out.port;
  if (section.find("connect_address") != nullptr) {
    const auto given = read_address(section, "connect_address", out.port, report);
    if (!given) return;
    address = *given;
  }
  if (is_wildcard(address.host)) {
    if (section.find("listen") != nullptr)
      report.error(
          "postgresql.connect_address",
          fmt::format("must be the address under which the other nodes reach this server, "
                      "for example 10.0.0.1:{}{}",
                      out.port,
                      section.find("connect_address") == nullptr ? "; it is not set" : ""));
    return;
  }
  out.connect_address = to_text(address);
}

void read_local_settings(const Section& section, pg::PgOptions& out) {
  const auto& config_dir = out.config_dir.empty() ? out.data_dir : out.config_dir;
  out.parameters = section.object("parameters");
  complete_paths(out.parameters, config_dir);
  out.recovery_conf = section.object("recovery_conf");
  out.pg_hba = section.texts("pg_hba");
  out.pg_ident = section.texts("pg_ident");
  out.callbacks = parse_callbacks(section.object("callbacks"));
  out.pre_promote = section.text("pre_promote");
  out.before_stop = section.text("before_stop");
  out.backup_status = section.text("backup_status");
  auto local = json::Value::object();
  if (!section.present()) return;
  for (const auto& [name, value] : *section.self()->as_object()) {
    const bool secret = name == "authentication" || name == "superuser" || name == "replication" ||
                        name == "pg_rewind" || name == "pgpass";
    if (!secret && !value.is_null()) local.set(name, value);
  }
  for (auto& [name, value] : *local.as_object())
    if (name.starts_with("parameters_")) complete_paths(value, config_dir);  // those of one role
  out.local_document = std::move(local);
}

void read_bootstrap(const json::Value& document, pg::PgOptions& out, Reporter& report) {
  const Section section(document, "bootstrap");
  out.initdb = read_options(section, "initdb", report);
  drop_options(out.initdb,
               {"pgdata", "nosync", "no-sync", "pwfile", "sync-only", "version", "D"},
               "bootstrap.initdb",
               report);
  out.bootstrap_method = read_bootstrap_method(document, report);
  out.bootstrap_pg_hba = section.texts("pg_hba");
  out.post_bootstrap = section.text("post_bootstrap", section.text("post_init"));
}

}  // namespace

pg::PgOptions read_postgresql(const json::Value& document, Reporter& report) {
  pg::PgOptions out;
  const Section top(document, "");
  const Section section(document, "postgresql");
  out.name = NodeName(top.text("name"));
  out.scope = Scope(top.text("scope"));
  out.data_dir = absolute_path(section.text("data_dir"));
  if (out.data_dir.empty())
    report.error(
        "postgresql.data_dir",
        "is not set; PostgreSQL's files go there, for example /var/lib/postgresql/15/main");
  out.config_dir = absolute_path(section.text("config_dir"));
  out.config_base_name = section.text("config_base_name", out.config_base_name);
  out.custom_conf = section.text("custom_conf");
  out.bin_dir = absolute_path(section.text("bin_dir"));
  const auto programs = section.object("bin_name");
  if (const auto* members = programs.as_object())
    for (const auto& [name, program] : *members)
      if (const auto* text = program.as_string()) out.bin_name[name] = *text;
  out.pgpass = absolute_path(section.text("pgpass"));
  read_listen(section, out, report);
  read_connect_address(section, out, report);
  out.database = section.text("database", out.database);
  out.use_unix_socket = section.flag("use_unix_socket", false);
  out.use_unix_socket_repl = section.flag("use_unix_socket_repl", false);
  read_accounts(document, out, report);
  out.krbsrvname = section.text("krbsrvname");
  read_local_settings(section, out);
  read_router_settings(document, out, report);
  out.use_pg_rewind = section.flag("use_pg_rewind", out.use_pg_rewind);
  out.rewind_options = read_options(section, "rewind", report);
  out.remove_data_directory_on_rewind_failure = section.flag(
      "remove_data_directory_on_rewind_failure", out.remove_data_directory_on_rewind_failure);
  out.remove_data_directory_on_diverged_timelines =
      section.flag("remove_data_directory_on_diverged_timelines",
                   out.remove_data_directory_on_diverged_timelines);
  out.basebackup = read_options(section, "basebackup", report);
  drop_options(out.basebackup,
               {"pgdata",
                "format",
                "wal-method",
                "xlog-method",
                "gzip",
                "version",
                "dbname",
                "host",
                "port",
                "username",
                "password"},
               "postgresql.basebackup",
               report);
  out.replica_methods = read_replica_methods(document, report);
  read_bootstrap(document, out, report);
  const auto timeout = section.integer("pg_ctl_timeout", 60);
  const auto& bounds = key_at("postgresql.pg_ctl_timeout");
  if (timeout < bounds.least || timeout > bounds.most)
    report.error(
        "postgresql.pg_ctl_timeout",
        fmt::format(
            "must be seconds from {} to {}, but is {}", bounds.least, bounds.most, timeout));
  else
    out.pg_ctl_timeout = std::chrono::seconds(timeout);
  return out;
}

}  // namespace spilo::config
