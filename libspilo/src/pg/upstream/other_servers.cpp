#include "upstream/other_servers.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <boost/asio/co_spawn.hpp>
#include <boost/asio/deferred.hpp>
#include <boost/asio/experimental/parallel_group.hpp>
#include <boost/asio/use_awaitable.hpp>
#include <chrono>
#include <tuple>
#include <utility>
#include <vector>

#include "base/answer_due.hpp"
#include "base/background.hpp"
#include "base/conninfo.hpp"
#include "base/files.hpp"
#include "core/numbers.hpp"
#include "model/codec.hpp"
#include "model/session_timeouts.hpp"
#include "pg/datadir/control_file.hpp"
#include "settings/settings.hpp"
#include "wal/wal_files.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

// Returns whether the server of `member` leads, if the server at its address has answered `state`.
// Each standby of a cluster uses a slot with the name of its member, also under Patroni. So the slot
// shows whose standby it is.
Result<bool> judge(const UpstreamState& state, const NodeName& member, const SystemId& cluster) {
  const bool ours = !is_valid(cluster) || state.system_id == cluster;
  if (!state.in_recovery && ours) return true;
  if (member.empty()) return false;
  if (!ours) return Error(errc::conflict, "its address leads to a server of another cluster");
  if (state.slot.empty())
    return Error(errc::unsupported,
                 "a standby answers at its address, and does not say to which member it belongs");
  if (state.slot == codec::slot_name(member)) return false;
  return Error(errc::conflict,
               fmt::format("its address leads to the standby with the slot {}", state.slot));
}

bool is_starting(const Error& refusal) {
  return sqlstate_in(refusal.detail()) == "57P03";
}

std::string address_of(const ConnectParams& params) {
  std::vector<Assignment> address;
  for (const char* key : {"host", "port"}) address.emplace_back(key, *params.find(key));
  return conninfo_text(address);
}

// Connections to the result use only `host`, but host_list_in() still finds the list.
ha::Upstream at_host(ha::Upstream upstream, const ConnectParams& list, const ConnectParams& host) {
  upstream.conn_url = address_of(list) + " " + address_of(host);
  return upstream;
}

struct FirstTrue {
  boost::asio::cancellation_type operator()(const std::exception_ptr&, bool done) const {
    return done ? boost::asio::cancellation_type::terminal : boost::asio::cancellation_type::none;
  }
};

// Collects the answers of the hosts in a list.
struct HostAnswers {
  using Answer = std::optional<Result<UpstreamState>>;

  bool is_ours(const Answer& answer) const {
    return answer && answer->has_value() && (!is_valid(cluster) || (*answer)->system_id == cluster);
  }
  static bool refuses(const Answer& answer) {
    return answer && answer->has_error() && !sqlstate_in(answer->error().detail()).empty();
  }
  bool is_primary(const Answer& answer) const { return is_ours(answer) && !(*answer)->in_recovery; }
  bool is_writable(const Answer& answer) const {
    return is_primary(answer) && !(*answer)->read_only;
  }

  // Returns true when the other hosts get no more time.
  boost::asio::awaitable<bool> collect(std::size_t host, Async<UpstreamState> question) {
    const auto state = co_await std::move(question);
    answers[host] = state;
    if (!prefers_first) co_return false;
    const auto first =
        std::ranges::find_if(answers, [&](const Answer& one) { return !one || is_writable(one); });
    if (first == answers.end() || first->has_value()) co_return true;
    if (state.has_error()) co_return false;
    const auto until = is_writable(answers[host]) ? earlier_primary_due : any_primary_due;
    co_await sleep_until(clock, until);
    co_return true;
  }

  boost::asio::awaitable<void> ask_all(const OtherServers* servers,
                                       ha::Upstream upstream,
                                       ConnectParams list,
                                       TimePoint deadline,
                                       bool with_history) {
    namespace asio = boost::asio;
    const auto hosts = each_host(list);
    answers.resize(hosts.size());
    const auto executor = co_await asio::this_coro::executor;
    std::vector<decltype(asio::co_spawn(executor, asio::awaitable<bool>(), asio::deferred))>
        questions;
    for (std::size_t i = 0; i < hosts.size(); ++i) {
      auto question = servers->ask(at_host(upstream, list, hosts[i]), deadline, with_history);
      questions.push_back(
          asio::co_spawn(executor, collect(i, std::move(question)), asio::deferred));
    }
    auto group = asio::experimental::make_parallel_group(std::move(questions));
    co_await group.async_wait(FirstTrue(), asio::use_awaitable);
  }

  std::tuple<int, TimelineId, bool, Lsn> rank(const Answer& answer) const {
    if (is_ours(answer)) {
      // A read-only primary has all WAL of its timeline, but may have been fenced in a failover.
      const bool writable = is_writable(answer);
      const bool primary = is_primary(answer);
      return {writable ? 4 : 3,
              prefers_first && writable ? TimelineId{} : (*answer)->timeline,
              primary,
              prefers_first && primary ? Lsn{} : (*answer)->flush};
    }
    if (answer && answer->has_value()) return {2, TimelineId{}, false, Lsn{}};
    // A server that refuses the login has answered. A host that is down must not hide this.
    // A server that is starting must not hide it either, because it is no running primary.
    if (refuses(answer)) return {1, TimelineId{}, !is_starting(answer->error()), Lsn{}};
    return {0, TimelineId{}, false, Lsn{}};
  }

  Result<UpstreamState> best() const {
    const auto& found =
        *std::ranges::max_element(answers, {}, [&](const Answer& one) { return rank(one); });
    if (!found) return Error(errc::cancelled, "ask the upstream");
    return *found;
  }

  Clock& clock;
  SystemId cluster;
  // True: the order of the list decides between primaries. False: their WAL decides, so each host gets the full time.
  bool prefers_first = true;
  TimePoint earlier_primary_due{};
  TimePoint any_primary_due{};
  std::vector<Answer> answers{};
};

struct FirstConnection {
  boost::asio::cancellation_type operator()(
      const std::exception_ptr& failure, const Result<std::unique_ptr<Connection>>& opened) const {
    return !failure && opened.has_value() ? boost::asio::cancellation_type::terminal
                                          : boost::asio::cancellation_type::none;
  }
};

}  // namespace

// Uses only the host, the port and the database of conn_url. The account always comes from this
// node's own configuration.
ConnectParams OtherServers::params_for(const ha::Upstream& upstream,
                                       const Credentials& account) const {
  ConnectParams out;
  const auto parsed = parse_conninfo(upstream.conn_url);
  if (parsed) {
    for (const char* key : {"host", "port", "dbname"})
      if (const auto* value = parsed->find(key); value != nullptr && !value->empty())
        out.set(key, *value);
  }
  if (out.find("port") == nullptr) out.set("port", "5432");
  if (out.find("dbname") == nullptr) out.set("dbname", options_.database);
  if (const auto binding = options_.local_document.get_string("channel_binding"); !binding.empty())
    out.set("channel_binding", binding);
  add_account(out, account);
  if (!options_.krbsrvname.empty()) out.set("krbsrvname", options_.krbsrvname);
  // Commits wait for standbys by their application_name. So the agent's connections must not use a
  // member's name: a copy that receives WAL would then confirm commits for that member. A member's
  // name never contains a slash. PostgreSQL truncates a long name, so the slash comes early.
  out.set("application_name", "agent/" + options_.name.str());
  // A database's default role would take the superuser's rights away. Another account may get its
  // rights from its default role.
  const bool superuser = account.username == options_.superuser.username;
  // Only a superuser may skip login triggers. Such a trigger may write, and its commit must not wait
  // for this node, which is no standby yet.
  out.set("options",
          internal_session_options(programs_.major()) + own_names_option + " " + isolation_option +
              " -c synchronous_commit=local" + (superuser ? " -c role=none" : "") +
              (superuser && programs_.major() >= 17 ? " -c event_triggers=off" : ""));
  out.set("client_encoding", unconverted);
  out.set("connect_timeout", "10");
  for (const auto& [key, value] : keepalive_options) out.set(key, value);
  return out;
}

// For the questions that also reach a server of another version, which would refuse an option that
// it does not know.
ConnectParams OtherServers::replication_login(const ha::Upstream& upstream) const {
  auto out = params_for(upstream, options_.replication);
  out.set("replication", "true").set("options", internal_session_options(0));
  return out;
}

const Credentials& OtherServers::rewind_account() const {
  return options_.rewind.username.empty() ? options_.superuser : options_.rewind;
}

Result<std::string> OtherServers::conninfo_for(Command& command,
                                               const ConnectParams& params) const {
  std::vector<Assignment> pairs;
  // PostgreSQL's own programs may be older than the libpq of this agent. Leave out the keys that
  // they do not know.
  const auto knows = [this](std::string_view key) {
    return (key != "sslcrldir" || programs_.major() >= 14) &&
           (key != "sslnegotiation" || programs_.major() >= 17);
  };
  for (const auto& [key, value] : params.all())
    if (key != "password" && key != "sslpassword" && knows(key)) pairs.emplace_back(key, value);
  command.logs_in = true;
  command.has_password = params.find("password") != nullptr;
  command.env("PGPASSFILE", places_.passfile());
  if (const auto* secret = params.find("sslpassword")) {
    const auto services = places_.passfile() + ".service";
    auto written = write_file(services, fmt::format("[spilo]\nsslpassword={}\n", *secret), 0600);
    if (written.has_error()) return written.error();
    command.env("PGSERVICEFILE", services);
    pairs.emplace_back("service", "spilo");
  }
  return conninfo_text(pairs);
}

// Connects to all hosts of a list at once. libpq would stay with a host that never answers. A share
// of the time for each host would be too short for a login at a distant site.
Async<std::unique_ptr<Connection>> OtherServers::open_one_of(ConnectParams params,
                                                             TimePoint deadline) const {
  namespace asio = boost::asio;
  auto hosts = each_host(params);
  if (hosts.size() == 1) co_return co_await Connection::open(clock_, std::move(params), deadline);
  const auto executor = co_await asio::this_coro::executor;
  using Attempt = decltype(asio::co_spawn(
      executor, Connection::open(clock_, params, deadline), asio::deferred));
  std::vector<Attempt> attempts;
  for (auto& one : hosts)
    attempts.push_back(asio::co_spawn(
        executor, Connection::open(clock_, std::move(one), deadline), asio::deferred));
  auto group = asio::experimental::make_parallel_group(std::move(attempts));
  auto outcome = co_await group.async_wait(FirstConnection(), asio::use_awaitable);
  auto& failures = std::get<1>(outcome);
  auto& opened = std::get<2>(outcome);
  std::optional<Error> problem;
  for (std::size_t i = 0; i < opened.size(); ++i) {
    if (failures[i]) continue;  // the attempt was cancelled
    if (opened[i].has_value()) co_return std::move(opened[i]);
    // A server that refuses the login has answered. A host that is down must not hide this.
    if (!problem || sqlstate_in(problem->detail()).empty()) problem = opened[i].error();
  }
  co_return problem.value_or(Error(errc::cancelled, "connect to PostgreSQL"));
}

// If several hosts are configured for the external server, connects to the one that is a primary. If
// none is, connects to any of them.
Async<std::unique_ptr<Connection>> OtherServers::open_to_primary(ConnectParams params,
                                                                 TimePoint deadline) const {
  const auto* host = params.find("host");
  if (host != nullptr && host->contains(',')) {
    auto to_primary = params;
    to_primary.set("target_session_attrs", "read-write");
    const auto half = clock_.now() + (deadline - clock_.now()) / 2;
    auto opened = co_await open_one_of(std::move(to_primary), half);
    if (opened.has_value()) co_return std::move(opened);
  }
  co_return co_await open_one_of(std::move(params), deadline);
}

Async<UpstreamState> OtherServers::ask(ha::Upstream upstream,
                                       TimePoint deadline,
                                       bool with_history) const {
  const auto list = params_for(upstream, options_.replication);
  const auto hosts = each_host(list);
  if (hosts.size() == 1) co_return co_await ask_host(std::move(upstream), deadline, with_history);
  const auto half = clock_.now() + (deadline - clock_.now()) / 2;
  const auto control = read_control_file(places_.data_dir());
  HostAnswers all{.clock = clock_,
                  .cluster = control.has_value() ? control->system_id : SystemId(),
                  .earlier_primary_due = std::min<TimePoint>(half, clock_.now() + 2s),
                  .any_primary_due = half};
  co_await all.ask_all(this, upstream, list, deadline, with_history);
  auto best = all.best();
  for (std::size_t i = 0; i < hosts.size(); ++i)
    if (best.has_value() && HostAnswers::refuses(all.answers[i]))
      best->refusing.push_back(address_of(hosts[i]));
  if (best.has_error() || !best->in_recovery || upstream.slot.empty()) co_return best;
  // While standbys receive WAL, any of them can be ahead for a moment. Each change of the host leaves a
  // slot behind that keeps all WAL. So prefer an earlier standby that soon has the same WAL.
  for (const auto& earlier : all.answers) {
    if (!all.is_ours(earlier)) continue;
    upstream.conn_url = (*earlier)->conn_url;
    if (upstream.conn_url == best->conn_url || clock_.now() + 200ms >= deadline) break;
    if (!co_await sleep_until(clock_, clock_.now() + 200ms)) break;
    auto again = co_await ask_host(upstream, deadline, with_history);
    if (again.has_value() && again->timeline == best->timeline && again->flush >= best->flush)
      co_return again;
  }
  co_return best;
}

Async<UpstreamState> OtherServers::ask_host(ha::Upstream upstream,
                                            TimePoint deadline,
                                            bool with_history) const {
  auto params = replication_login(upstream);
  UpstreamState out;
  out.conn_url = upstream.conn_url;
  std::unique_ptr<Connection> connection;
  // An operator may have fenced a former primary with this setting. Another host is then the better choice.
  if (host_list_in(upstream.conn_url)) {
    auto opened = co_await Connection::open(clock_, params, deadline);
    if (opened.has_error()) co_return opened.error().in("ask the upstream " + upstream.name.str());
    const auto setting = co_await (*opened)->query("SHOW default_transaction_read_only", deadline);
    if (setting.has_error())
      co_return setting.error().in("ask the upstream " + upstream.name.str());
    out.read_only = setting->text(0, 0) == "on";
    if (!out.read_only) connection = std::move(*opened);
  }
  if (!connection) {
    params.set("options", *params.find("options") + " -c default_transaction_read_only=off");
    auto opened = co_await Connection::open(clock_, params, deadline);
    if (opened.has_error()) co_return opened.error().in("ask the upstream " + upstream.name.str());
    connection = std::move(*opened);
  }
  // Ask for the role with SHOW: a replication connection does not understand SQL, and PostgreSQL 13
  // does not report in_hot_standby. Read the role before the timeline, because a promotion might
  // change the timeline between the two questions.
  const auto read_only = co_await connection->query("SHOW transaction_read_only", deadline);
  if (read_only.has_error())
    co_return read_only.error().in("ask the upstream " + upstream.name.str());
  out.in_recovery = read_only->text(0, 0) == "on";
  if (out.in_recovery) {
    const auto slot = co_await connection->query("SHOW primary_slot_name", deadline);
    if (slot.has_value()) out.slot = slot->text(0, 0);
  }
  const auto identity = co_await connection->query("IDENTIFY_SYSTEM", deadline);
  if (identity.has_error())
    co_return identity.error().in("ask the upstream " + upstream.name.str());
  out.system_id = SystemId(std::string(identity->text(0, 0)));
  out.timeline = TimelineId{first_number<std::uint32_t>(identity->text(0, 1))};
  out.flush = parse_lsn(identity->text(0, 2)).value_or(Lsn{});
  if (with_history && to_int(out.timeline) > 1) {
    const auto statement = fmt::format("TIMELINE_HISTORY {}", to_int(out.timeline));
    const auto history = co_await connection->query(statement, deadline);
    if (history.has_error())
      co_return history.error().in("ask the upstream " + upstream.name.str());
    out.history = parse_timeline_history(history->text(0, 1));
  }
  co_return out;
}

// A demoted site has no primary, and its standbys can lag. So ask all hosts at once.
Async<ha::Upstream> OtherServers::furthest_host(ha::Upstream upstream,
                                                SystemId cluster,
                                                TimePoint deadline) const {
  const auto list = params_for(upstream, options_.replication);
  const auto hosts = each_host(list);
  if (hosts.size() == 1) co_return upstream;
  HostAnswers all{.clock = clock_, .cluster = cluster, .prefers_first = false};
  co_await all.ask_all(this, upstream, list, deadline, false);
  const auto best = all.best();
  if (best.has_error() || best->system_id != cluster)
    co_return Error(errc::unavailable, "none of its hosts answers with our cluster's data");
  const auto chosen = std::ranges::find(hosts, best->conn_url, [&](const ConnectParams& host) {
    return at_host(upstream, list, host).conn_url;
  });
  upstream.conn_url = address_of(*chosen);
  co_return upstream;
}

boost::asio::awaitable<ha::Upstream> OtherServers::choose_host(ha::Upstream upstream) const {
  const auto list = params_for(upstream, options_.replication);
  const auto hosts = each_host(list);
  if (hosts.size() == 1) co_return upstream;
  const auto state = co_await ask(upstream, answer_due(clock_, options_, 5s), false);
  if (state.has_error()) co_return at_host(upstream, list, hosts.front());
  upstream.conn_url = state->conn_url;
  co_return upstream;
}

// Each site numbers its timelines by itself, so a promoted site can have a lower number than ours.
bool OtherServers::has_left_our_history(const UpstreamState& other, TimelineId ours) const {
  if (other.timeline > ours) return true;
  const auto text = read_file(history_path(places_.data_dir(), ours));
  if (text.has_error() || other.history.empty()) return false;
  auto history = parse_timeline_history(*text);
  history.push_back({ours, Lsn{}});
  const auto same = std::ranges::find(history, other.timeline, &TimelineEnd::timeline);
  if (same == history.end()) return other.timeline > history.front().timeline;
  return same != history.begin() && *(same - 1) != other.history.back();
}

// The server may refuse a replication connection, because it has no free walsender, or because its
// pg_hba.conf does not allow the connection. Then try an ordinary session as the superuser, for
// whom PostgreSQL reserves some connections.
Async<bool> OtherServers::leads(ha::Upstream other,
                                const SystemId& cluster,
                                TimePoint deadline,
                                TimelineId ours) const {
  const auto params = params_for(other, options_.superuser);
  const NodeName member = other.name;
  const auto state = co_await ask(other, deadline, ours != TimelineId{});
  if (state.has_value() && ours != TimelineId{} && state->system_id == cluster &&
      has_left_our_history(*state, ours))
    co_return true;
  // A standby's answer says nothing about another host of the list.
  if (state.has_value() && state->in_recovery && ours != TimelineId{}) {
    std::optional<Error> unknown;
    for (const auto& host : state->refusing) {
      other.conn_url = host;
      const auto answer = co_await leads(other, cluster, deadline, ours);
      if (answer.has_value() && *answer) co_return true;
      const bool refused = answer.has_error() && answer.error().is(errc::command_failed);
      if (refused && (!unknown || is_starting(*unknown))) unknown = answer.error();
    }
    if (unknown) co_return *unknown;
  }
  if (state.has_value()) co_return judge(*state, member, cluster);
  const auto& refusal = state.error();
  if (sqlstate_in(refusal.detail()).empty()) co_return refusal;
  auto opened = co_await open_to_primary(params, deadline);
  if (opened.has_value()) {
    const auto connection = std::move(*opened);
    const auto answer = co_await connection->query(
        "SELECT pg_is_in_recovery(), system_identifier, current_setting('primary_slot_name') "
        "FROM pg_control_system()",
        deadline);
    if (answer.has_value()) {
      UpstreamState told;
      told.in_recovery = answer->is_true(0, 0);
      told.system_id = SystemId(std::string(answer->text(0, 1)));
      told.slot = answer->text(0, 2);
      co_return judge(told, member, cluster);
    }
  }
  co_return Error(errc::command_failed, refusal.detail());
}

Async<std::string> OtherServers::setting_of(ha::Upstream upstream, std::string name) const {
  const auto params = replication_login(upstream);
  const auto answer = co_await query_once(clock_, params, "SHOW " + name, clock_.now() + 5s);
  if (answer.has_error()) co_return answer.error();
  co_return std::string(answer->text(0, 0));
}

Async<std::uint64_t> OtherServers::data_size(ha::Upstream upstream) const {
  const auto params = params_for(upstream, rewind_account());
  const auto answer = co_await query_once(
      clock_, params, "SELECT pg_tablespace_size('pg_default')", clock_.now() + 5s);
  if (answer.has_error()) co_return answer.error();
  co_return first_number<std::uint64_t>(answer->text(0, 0));
}

Async<bool> OtherServers::ensure_slot(ha::Upstream upstream,
                                      std::string slot,
                                      TimePoint deadline) const {
  auto params = replication_login(upstream);
  auto opened = co_await Connection::open(clock_, params, deadline);
  if (opened.has_error()) co_return opened.error();
  const auto connection = std::move(*opened);
  const auto statement =
      fmt::format("CREATE_REPLICATION_SLOT {} PHYSICAL RESERVE_WAL", sql_identifier(slot));
  const auto made = co_await connection->query(statement, deadline);
  if (made.has_error() && connection->sqlstate() != "42710") co_return made.error();
  co_return made.has_value();
}

boost::asio::awaitable<bool> OtherServers::has_free_slot(ha::Upstream upstream,
                                                         std::string slot) const {
  const auto params = params_for(upstream, rewind_account());
  const auto question = fmt::format(
      "SELECT count(*) > 0 FROM pg_replication_slots WHERE slot_name = {} AND "
      "slot_type = 'physical' AND NOT active AND wal_status IS DISTINCT FROM 'lost'",
      sql_literal(slot));
  const auto answer = co_await query_once(clock_, params, question, clock_.now() + 5s);
  co_return answer.has_value() && answer->is_true(0, 0);
}

boost::asio::awaitable<bool> OtherServers::slot_keeps_wal(ha::Upstream upstream,
                                                          std::string slot) const {
  // On an external server, another node may use the slot, and move it.
  if (upstream.remote || programs_.major() < 15)
    co_return co_await has_free_slot(std::move(upstream), std::move(slot));
  const auto deadline = clock_.now() + 5s;
  const auto params = replication_login(upstream);
  const auto state = co_await query_once(
      clock_, params, "READ_REPLICATION_SLOT " + sql_identifier(slot), deadline);
  co_return state.has_value() && !state->text(0, 1).empty();  // restart_lsn
}

// Waits until the control file of pg_rewind's source server has the server's present timeline,
// because pg_rewind relies on this file. After a promotion, the first checkpoint writes the timeline
// there. A standby of the new primary writes it when it makes its next restartpoint.
Async<void> OtherServers::wait_for_checkpoint_on(ha::Upstream upstream, TimePoint deadline) const {
  const auto state = co_await ask(upstream, answer_due(clock_, options_, 5s), false);
  if (state.has_error()) co_return state.error().in("before pg_rewind");
  const auto params = params_for(upstream, rewind_account());
  auto opened = co_await Connection::open(clock_, params, clock_.now() + 5s);
  if (opened.has_error()) co_return opened.error().in("before pg_rewind");
  const auto connection = std::move(*opened);
  // The new primary starts this checkpoint by itself. With synchronous replication it waits up to
  // 5 s, until its standbys are set. A standby makes a restartpoint only every 5 minutes
  // (checkpoint_timeout), and only if it has received a new checkpoint of its primary.
  auto ask_at = clock_.now();
  if (state->in_recovery)
    deadline += 5min;
  else
    ask_at += 5s;
  const auto question = fmt::format(
      "SELECT timeline_id >= CASE WHEN pg_is_in_recovery() THEN {} ELSE "
      "('x' || substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8))::bit(32)::int END "
      "FROM pg_control_checkpoint()",
      to_int(state->timeline));
  Duration pause = 10ms;
  for (;;) {
    if (co_await is_cancelled()) co_return Error(errc::cancelled, "rejoin");
    const auto answer = co_await connection->query(question, clock_.now() + 5s);
    if (answer.has_error()) co_return answer.error().in("before pg_rewind");
    if (answer->is_true(0, 0)) co_return Result<void>{};
    if (clock_.now() >= deadline)
      co_return Error(errc::timed_out,
                      upstream.name.str() +
                          " has made no checkpoint on its present timeline yet, which pg_rewind "
                          "needs");
    if (clock_.now() >= ask_at) {
      // Ignore an error: the server makes this checkpoint by itself, too. Do not wait for the end of
      // the command, because it might be that of a second checkpoint. The server does not notice that
      // the client has gone. Without a time limit, each attempt would take up one more connection
      // until the checkpoint is complete.
      auto login = params_for(upstream, options_.superuser);
      login.set("options", *login.find("options") + " -c statement_timeout=5s");
      auto superuser = co_await Connection::open(clock_, login, clock_.now() + 5s);
      if (superuser.has_value()) co_await (*superuser)->query("CHECKPOINT", clock_.now() + 5s);
      ask_at = clock_.now() + 5s;
      continue;
    }
    co_await sleep_until(clock_, clock_.now() + pause);
    pause = std::min<Duration>(pause * 2, 200ms);
  }
}

// Fails if pg_rewind's source server has a socket in its data directory. pg_rewind reads all files
// there, and fails at a socket.
Async<void> OtherServers::has_no_sockets(ha::Upstream upstream) const {
  const auto params = params_for(upstream, rewind_account());
  const auto deadline = answer_due(clock_, options_, 5s);
  const auto found = co_await query_once(
      clock_,
      params,
      "SELECT f FROM pg_ls_dir('.', true, false) f WHERE f ~ '^\\.s\\.PGSQL\\.[0-9]+$' LIMIT 1",
      deadline);
  if (found.has_error()) co_return found.error().in("before pg_rewind");
  if (found->empty()) co_return Result<void>{};
  co_return Error(errc::unsupported,
                  fmt::format("{} has its socket {} in its data directory, which pg_rewind can't "
                              "read: set unix_socket_directories to another directory",
                              upstream.name.str(),
                              found->text(0, 0)));
}

}  // namespace spilo::pg
