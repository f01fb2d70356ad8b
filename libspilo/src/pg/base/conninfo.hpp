// Reads and writes connection strings, and adds the agent's accounts to the parameters of a
// connection.
#pragma once

#include <array>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "pg/base/connection.hpp"
#include "pg/base/options.hpp"

namespace spilo::pg {

using Assignment = std::pair<std::string, std::string>;  // parameter, value as text

// Makes a connection string for libpq. The values are quoted and escaped.
std::string conninfo_text(const std::vector<Assignment>& pairs);
// Splits a connection string, even if another program wrote it. Returns nothing if it has no
// "key=value" pairs.
std::vector<Assignment> conninfo_pairs(std::string_view text);

std::optional<ConnectParams> parse_conninfo(const std::string& text);
// Returns `params` once for each host of its list.
std::vector<ConnectParams> each_host(const ConnectParams& params);
// Returns the first `host` and `port` of a connection string, if `host` is a list. The agent appends its choice
// from this list with the same keys, because libpq uses the last value of a key. So the string still names the
// list in `standby_cluster`.
std::optional<ConnectParams> host_list_in(const std::string& conninfo);
// Returns the text to append, so that libpq tries `chosen` before the other hosts in `list`.
std::string host_first(const ConnectParams& list, const ConnectParams& chosen);
// "host:5432"; empty without a host. Ignores the agent's choice from a list.
std::string host_and_port(const std::string& conninfo);
// Whether the connection string names several hosts, and also accepts a standby among them.
bool accepts_standby(const std::string& conninfo);
std::string application_name_in(const std::string& conninfo);  // empty without one
// Returns the name of this node on an external server. `pattern`: StandbyCluster::application_name.
std::string external_name(std::string_view pattern, const PgOptions& options);
// Returns the connection string with this application_name.
std::string with_application_name(const std::string& conninfo, const std::string& name);
void add_account(ConnectParams& params, const Credentials& account);

// The address at which the agent can reach its own server over TCP.
std::string local_address(std::string_view listen_addresses);

// A machine that is gone never answers, and by default a program waits for hours. With these
// options it gives up after about a minute, as the server does with its clients
// (wal_sender_timeout).
inline constexpr std::array<std::pair<const char*, const char*>, 4> keepalive_options{
    {{"keepalives_idle", "15"},
     {"keepalives_interval", "15"},
     {"keepalives_count", "3"},
     {"tcp_user_timeout", "60000"}}};

// For each session that runs the agent's SQL. These options override the settings of roles and
// databases, whose owners could otherwise capture a name or an operator, and run code as the agent.
inline constexpr const char* own_names_option =
    " -c search_path=pg_catalog,pg_temp -c standard_conforming_strings=on";

// For sessions that run queries. A standby refuses all queries in serializable transactions, and
// these can be the default of the cluster, a role or a database.
inline constexpr const char* isolation_option = "-c default_transaction_isolation=read\\ committed";

// The client_encoding of the agent's sessions, which converts nothing: see foreign_bytes.hpp.
inline constexpr const char* unconverted = "SQL_ASCII";

}  // namespace spilo::pg
