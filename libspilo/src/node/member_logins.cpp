// The logins to other members, and the rotation of passwords.
//
// During a rotation, a node's file has a `former_password` beside each password. One transaction
// changes all roles. So the role of the replication account tells which passwords apply.
#include "member_logins.hpp"

#include <fmt/format.h>

#include <boost/asio/co_spawn.hpp>
#include <boost/asio/deferred.hpp>
#include <boost/asio/experimental/parallel_group.hpp>
#include <boost/asio/use_awaitable.hpp>

#include "impl.hpp"
#include "model/eligibility.hpp"
#include "parts.hpp"
#include "runtime/pause.hpp"

namespace spilo {

using namespace std::chrono_literals;
using boost::asio::awaitable;

namespace node {
namespace {

awaitable<std::string> refusal_by(const Controller& postgres,
                                  const pg::PgOptions& options,
                                  std::string conn_url,
                                  Logins logins,
                                  TimePoint deadline) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  if (!options.nostream) {
    const auto streams =
        co_await postgres->try_login(conn_url, options.replication, true, deadline);
    if (streams.has_error() && streams.error().is(errc::denied)) co_return streams.error().detail();
  }
  if (logins == Logins::replication) co_return std::string();

  const auto& account = options.rewind.username.empty() ? options.superuser : options.rewind;
  const auto rewinds = co_await postgres->try_login(conn_url, account, false, deadline);
  if (rewinds.has_error() && rewinds.error().is(errc::denied)) co_return rewinds.error().detail();
  co_return std::string();
}

}  // namespace

std::vector<Member> possible_upstreams(const PublicStatus& status) {
  if (!status.cluster) return {};
  const auto& view = *status.cluster;
  auto out = view.members;
  std::erase_if(out, [&](const Member& member) {
    const bool leads = view.leader && view.leader->holder == member.name;
    return member.name == status.identity.node || member.state != "running" ||
           member.conn_url.empty() || !(leads || is_eligible(member.tags));
  });
  return out;
}

awaitable<std::vector<RefusedLogin>> refused_logins(const Controller& postgres,
                                                    pg::PgOptions options,
                                                    std::vector<Member> servers,
                                                    Logins logins,
                                                    TimePoint deadline) {
  namespace asio = boost::asio;
  std::vector<RefusedLogin> out;
  if (servers.empty()) co_return out;

  const auto executor = co_await asio::this_coro::executor;
  std::vector<decltype(asio::co_spawn(executor, awaitable<std::string>(), asio::deferred))> tries;
  for (const auto& server : servers) {
    auto attempt = refusal_by(postgres, options, server.conn_url, logins, deadline);
    tries.push_back(asio::co_spawn(executor, std::move(attempt), asio::deferred));
  }
  auto group = asio::experimental::make_parallel_group(std::move(tries));
  auto outcome = co_await group.async_wait(asio::experimental::wait_for_all(), asio::use_awaitable);

  for (std::size_t i = 0; i < servers.size(); ++i)
    if (const auto& problem = std::get<2>(outcome)[i]; !problem.empty())
      out.push_back({servers[i].name, problem});
  co_return out;
}

}  // namespace node

void Node::Impl::choose_passwords(pg::PgOptions& options) const {
  if (passwords == Passwords::unknown) return;
  for (auto* account :
       {&options.superuser, &options.replication, &options.rewind, &options.router, &options.proxy})
    if (auto former = std::exchange(account->former_password, {});
        !former.empty() && passwords == Passwords::former)
      account->password = std::move(former);
}

rest::AccessOptions Node::Impl::access_options() const {
  auto out = node::access_options(config.restapi);
  if (passwords == Passwords::former) out.former_password = config.restapi.former_password;
  return out;
}

void Node::Impl::note_new_passwords(const pg::Credentials& before, const std::string& used) {
  const auto& now = config.node->postgresql.replication;
  if (now.password != before.password || now.former_password != before.former_password) {
    const bool begins = !now.former_password.empty() && now.former_password == used;
    passwords = begins ? Passwords::former : Passwords::unknown;
  }
  file_changed.notify();
}

// Tries the other password only after a refusal, because a server logs each refused login.
awaitable<void> Node::Impl::follow_rotation() {
  const auto status = board.get();
  auto conn_url = status->identity.conn_url;
  if (const auto& view = status->cluster; view && view->leader)
    if (const auto* leader = view->member(view->leader->holder)) conn_url = leader->conn_url;

  const auto given = config.node->postgresql.replication;
  bool former = passwords == Passwords::former;
  for (int tries = 0; tries < 2; ++tries, former = !former) {
    auto account = given;
    if (former) account.password = given.former_password;
    const auto tried = co_await postgres->try_login(conn_url, account, true, clock.now() + 3s);
    if (tried.has_error() && tried.error().is(errc::denied)) continue;

    const auto found = former ? Passwords::former : Passwords::current;
    if (tried.has_error() || found == passwords || given != config.node->postgresql.replication)
      co_return;
    passwords = found;
    logger.info("the cluster's roles have the {} passwords of this node's file",
                former ? "former" : "new");
    postgres->reconfigure(pg_options());
    use_peer_options();
    if (api) api->reload(access_options());
    background->start(reload_postgres());  // writes the password of the WAL receiver
    co_return;
  }
}

// A login costs about 10 ms of CPU. So logins are rare, unless a role, a file or a member changes.
awaitable<void> Node::Impl::watch_logins() {
  constexpr Duration between_looks = 15s;
  constexpr Duration between_quiet_logins = 15min;
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  const auto rotates = [this] {
    const auto& account = config.node->postgresql.replication;
    return !account.former_password.empty() && passwords != Passwords::current;
  };

  std::string warning;
  std::string tried_with;
  TimePoint tried_at{};
  for (auto next_look = clock.now() + between_looks;;) {
    if (rotates()) co_await follow_rotation();
    const bool ends = co_await is_cancelled();
    if (ends) co_return;
    const auto next = rotates() ? std::min<TimePoint>(next_look, clock.now() + 1s) : next_look;
    const bool waited = co_await pause_until(clock, next, file_changed);
    if (!waited) co_return;
    if (clock.now() < next_look) continue;
    next_look = clock.now() + between_looks;

    const auto status = board.get();
    if (!status->task.empty() || !status->node || !status->node->running()) continue;
    const auto servers = node::possible_upstreams(*status);
    const auto roles = co_await postgres->own_roles(false, clock.now() + 2s);
    auto state = roles.has_value() ? roles->state : std::string();
    for (const auto& server : servers) state += server.conn_url;
    if (warning.empty() && state == tried_with && clock.now() < tried_at + between_quiet_logins)
      continue;
    const bool cancelled = co_await is_cancelled();
    if (cancelled) co_return;

    tried_with = std::move(state);
    tried_at = clock.now();
    auto tries =
        node::refused_logins(postgres, pg_options(), servers, node::Logins::all, tried_at + 5s);
    const auto refused = co_await std::move(tries);
    std::string found;
    if (!refused.empty())
      found = fmt::format("this node could not follow {} again: {}",
                          refused.front().server.str(),
                          refused.front().problem);
    // A failover can lose the transaction that has changed the passwords.
    if (!found.empty() && passwords == Passwords::current) passwords = Passwords::unknown;
    if (!found.empty() && found != warning) logger.warning("{}", found);
    warning = std::move(found);
    postgres->note_refused_logins(warning);
  }
}

// Commits on the next primary may wait for this node. The check also covers the switchovers that
// spiloctl does not send, such as a failback.
Async<void> Node::Impl::prepare_stop(std::string reason) {
  const auto status = board.get();
  const auto request = status->cluster ? status->cluster->failover : FailoverRequest();
  const bool is_due = !request.scheduled_at || *request.scheduled_at <= clock.wall_now();
  if (status->hands_over && !stop_asked && !request.leader.empty() && is_due) {
    auto candidates = node::possible_upstreams(*status);
    if (!request.candidate.empty())
      std::erase_if(candidates, [&](const Member& one) { return one.name != request.candidate; });
    auto tries = node::refused_logins(
        postgres, pg_options(), candidates, node::Logins::replication, clock.now() + 1s);
    const auto refused = co_await std::move(tries);

    const bool cancelled = co_await is_cancelled();
    if (cancelled) co_return Error(errc::cancelled, "stop PostgreSQL");
    if (!refused.empty())
      co_return Error(errc::cancelled,
                      fmt::format("this node could not follow {}: {}",
                                  refused.front().server.str(),
                                  refused.front().problem));
  }
  if (!before_planned_stop) co_return Result<void>{};
  co_return co_await before_planned_stop(std::move(reason));
}

}  // namespace spilo
