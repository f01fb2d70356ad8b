// What a node waits for before it takes part in its cluster: its data directory, the store, and its name.
#include <fmt/format.h>

#include <boost/asio/ip/address.hpp>

#include "config/node_options.hpp"
#include "config/program_problems.hpp"
#include "guard/end_server.hpp"
#include "impl.hpp"
#include "living_leader.hpp"
#include "model/supported_versions.hpp"
#include "os/host_programs.hpp"
#include "parts.hpp"
#include "pg/base/programs.hpp"
#include "pg/settings/settings.hpp"
#include "runtime/with_deadline.hpp"

namespace spilo {

using namespace std::chrono_literals;
using boost::asio::awaitable;

namespace {

// Patroni keeps the keys of a Citus group below SCOPE/NUMBER/. Returns one such number, or an empty text.
std::string citus_group_in(const dcs::Snapshot& snapshot) {
  for (const auto& entry : snapshot.all()) {
    const auto end = entry.key.find_first_not_of("0123456789");
    if (end > 0 && end != std::string::npos && entry.key[end] == '/')
      return entry.key.substr(0, end);
  }
  return {};
}

}  // namespace

// Makes sure that no other agent works in our data directory. An agent that was just killed may
// need a moment to end, so this tries for 5 s. False if the node can't start; the log gives the
// reason.
awaitable<bool> Node::Impl::lock_data_dir() {
  const auto give_up = clock.now() + 5s;
  while (!stopping()) {
    auto lock = node::DataDirLock::take(config.node->postgresql.data_dir);
    if (lock.has_value()) {
      data_dir_lock = std::move(*lock);
      alone = true;
      co_return true;
    }
    if (!lock.error().is(errc::conflict)) {
      logger.warning(
          "the data directory can't be locked, so a second agent that uses it would not be "
          "noticed: {}",
          lock.error().text());
      co_return true;
    }
    if (clock.now() >= give_up) {
      logger.write(LogLevel::critical, lock.error().text());
      co_return false;
    }
    co_await wait_or_stop(clock.now() + 20ms);
  }
  co_return true;
}

// Logs the problems of scripts and tools. False if the node can't start, because the version of PostgreSQL
// is not supported. `dynamic`: the cluster's configuration in the store, which can set bin_dir.
awaitable<bool> Node::Impl::check_programs(std::optional<DynamicConfig> dynamic) {
  if (!dynamic) dynamic = saved_config();
  if (!dynamic)
    if (const auto first = parse_dynamic_config(config.node->identity.bootstrap_dcs))
      dynamic = *first;
  const auto options = dynamic ? pg::with_dynamic(pg_options(), *dynamic) : pg_options();
  for (const auto& problem : config::program_problems(options, own_search_path()))
    logger.error("{}{}{}", problem.path, problem.path.empty() ? "" : ": ", problem.message);
  // A running server needs its agent. The observations report an unsupported version then.
  if (guard::server_processes_exist(options.data_dir.c_str())) co_return true;
  const pg::Programs programs(options, clock);
  const auto major = co_await programs.ask_major();
  const auto problem = major.has_value() ? postgres_version_problem(*major) : std::string();
  if (!problem.empty()) logger.write(LogLevel::critical, problem);
  co_return problem.empty();
}

// The configuration in the data directory, without a pause whose end this agent could not save.
std::optional<DynamicConfig> Node::Impl::saved_config() const {
  auto saved = postgres->last_config();
  if (saved && saved->pause && has_read_resume) {
    saved->pause = false;
    saved->document.erase("pause");
  }
  return saved;
}

// Waits for the store, and returns the first view of the cluster. Returns nothing if the node is
// to stop, if the store refuses access, or if the scope belongs to Citus.
awaitable<std::optional<ClusterView>> Node::Impl::wait_for_store() {
  // Ask often: after the store has come back, the lock that this node held before expires within
  // one ttl. The first request has a short deadline, because a store that accepts connections but
  // is not ready yet might never answer it.
  constexpr auto pause = Duration(500ms);
  auto patience = Duration(1s);
  std::string told;
  bool lacks_rest = false;
  const auto last_config = saved_config();
  // At this time every lease and promise of an earlier agent has expired. If that agent had a
  // guard, the guard has ended its primary by then.
  const auto leases_over =
      clock.now() + (last_config ? last_config->timing : config.node->identity.timing).ttl;
  while (!stopping()) {
    const bool overdue = clock.now() >= leases_over;
    // end_leaderless_primary() needs an observation. Do not wait for one without a limit.
    const bool checked = overdue && (board.get()->node || clock.now() >= leases_over + 2min);
    if (overdue && stand_in && !(last_config && last_config->pause))
      stand_in->end_leaderless_primary(store_name);
    auto deadline = clock.now() + patience;
    // A store that does not answer must not delay end_leaderless_primary().
    if (!overdue) deadline = std::min(deadline, leases_over + pause);
    const auto asked = clock.now();
    const auto snapshot = co_await store->read(dcs::Freshness::linearizable, deadline);
    if (snapshot.has_value()) {
      const auto group = citus_group_in(*snapshot);
      if (group.empty()) co_return parse_cluster(*snapshot, asked);
      logger.log(LogLevel::critical,
                 "the scope {} in {} holds the Citus group {}, and Citus is not supported. Keep "
                 "Patroni for that cluster, or give this node another scope",
                 config.node->identity.scope.str(),
                 store_name,
                 group);
      refused = true;
      break;
    }

    // A pause that this agent has only read may end unnoticed now.
    if (stand_in) stand_in->note_pause(last_config && last_config->pause);
    patience = clock.now() < deadline ? Duration(2s) : std::min<Duration>(patience * 2, 10s);
    // Without its REST interface the agent exits, but not before it has ended a primary without a lease.
    const bool speaks = co_await speak_without_store();
    if (!speaks) lacks_rest = true;
    const auto node = board.get()->node;
    const bool may_write = !node || (node->alive() && node->role == NodeView::Role::primary);
    refused = lacks_rest && (!may_write || checked);
    if (refused) break;
    const auto error = snapshot.error().in("reading the cluster");
    const auto problem = error.text();
    stand_in->note_store_problem(problem);
    if (problem != told) logger.warning("waiting on {}: {}", store_name, problem);
    if (told.empty() && last_config && last_config->pause)
      logger.warning(
          "the cluster was paused when last seen, so this agent does not end a primary before it "
          "has read the store");
    told = problem;
    // Give up only 1 s after leases_over, for two reasons. A permission that was just granted may
    // not have reached all members of the store yet. And end_leaderless_primary() must run first.
    refused = (error.is(errc::denied) || error.is(errc::unsupported)) && checked &&
              clock.now() >= leases_over + 1s;
    if (refused) {
      logger.write(LogLevel::critical, problem);
      break;
    }
    co_await wait_or_stop(clock.now() + pause);
  }
  co_return std::nullopt;
}

// Waits until it is certain that no other server uses our name in the store, and returns the view
// of the cluster that shows this. Returns nothing if the node is to stop, or if another agent
// with our name answers.
// An earlier agent of this name may have left a primary in another data directory. So this node
// leaves the lock and the guard alone until that agent's session has ended. By then that agent's
// guard has ended the primary.
awaitable<std::optional<ClusterView>> Node::Impl::wait_for_name() {
  std::string told;
  while (!stopping()) {
    auto view = co_await wait_for_store();
    if (!view.has_value()) break;
    auto use = ha::name_in_use(config.node->identity, *view, postgres->home());
    if (!use.api_url.empty()) refused = co_await agent_answers(use.api_url, use.only_answer_counts);
    if (!refused && use.why.empty() && !use.api_url.empty() && !use.only_answer_counts)
      use.why = co_await node_elsewhere(*view);
    if (refused || !use.why.empty()) co_await fence_without_supervisor(*view);
    if (refused) break;
    if (use.why.empty()) co_return view;
    if (use.why != told)
      logger.warning(
          "{}; waiting until the session of that node has ended in {}. If it is another machine, "
          "give this node another name",
          use.why,
          store_name);
    told = use.why;
    co_await wait_or_stop(clock.now() + 500ms);
  }
  co_return std::nullopt;
}

// Does the work of the rule `lock-taken` while this node can't use its name or its port. If the
// last grant may be the previous run's, end only a server that has never led.
awaitable<void> Node::Impl::end_second_primary(ClusterView view) {
  if (!view.config) view.config = saved_config();
  if (!alone || (view.config && view.config->pause)) co_return;
  const auto node = co_await postgres->observe(clock.now() + 2s);
  if (node.has_error() || node->postmaster_pid == 0 || node->role != NodeView::Role::primary)
    co_return;
  const auto* key = view.member(config.node->identity.node);
  const bool is_new = node->never_led || (key != nullptr && is_other_boot(key->home, node->home));
  // A leader in failsafe mode has no key, but `term` names it.
  const auto& holder = view.leader ? view.leader->holder : view.term.holder;
  const bool taken = holder != config.node->identity.node && (view.leader || view.term.has_grant());
  if (!taken && !is_new) co_return;
  logger.error("ending PostgreSQL at once: this server is a primary, but {}",
               taken ? fmt::format("the lock of {} belongs to another server", holder.str())
                     : "it has no lease");
  const auto ended = postgres->kill_now();
  if (ended.has_error()) logger.error("{}", ended.error().text());
}

// For an agent that may exit before its supervisor runs. The next agent may not reach the store, and
// a saved pause would then keep it from ending a second primary.
awaitable<void> Node::Impl::fence_without_supervisor(ClusterView view) {
  if (stand_in && view.config) stand_in->note_pause(view.config->pause);
  co_await end_second_primary(view);
  if (!alone || !view.config || view.config->pause) co_return;
  has_read_resume = true;
  co_await postgres->save_end_of_pause(clock.now() + 2s);
}

// Returns the sign that a node with our name may run on another machine. Empty: there is none.
awaitable<std::string> Node::Impl::node_elsewhere(ClusterView view) {
  const auto& name = config.node->identity.node;
  // A server that runs here may be that of the previous run. But a service also starts one when a
  // clone boots.
  const auto* key = view.member(name);
  const bool rebooted = key != nullptr && is_other_boot(key->home, postgres->home());
  if (!rebooted && guard::server_processes_exist(config.node->postgresql.data_dir.c_str())) {
    const auto node = co_await postgres->observe(clock.now() + 2s);
    if (node.has_error() || !node->never_led) co_return std::string();
  }
  if (!silent_at.empty())
    co_return fmt::format(
        "a node named {} may run on another machine: its address {} neither "
        "answers nor refuses the connection",
        name.str(),
        silent_at);
  const auto receiver = co_await node::receiver_of(name, std::move(view), *peers, clock);
  if (receiver.has_error() || receiver->empty()) co_return std::string();
  co_return fmt::format(
      "{} receives WAL from a leader named {}, and that leader's server does not run here",
      receiver->str(),
      name.str());
}

// Whether open_rest() will look up `restapi.listen`. A silent name service then blocks the agent.
bool Node::Impl::rest_may_block() const {
  const auto& host = config.restapi.listen.host;
  boost::system::error_code is_name;
  boost::asio::ip::make_address(host, is_name);
  return !server && is_name && !host.empty() && host != "*" && host != "localhost";
}

// Opens the REST interface before the store has answered. This is needed if a leader has lost the
// store, too: it needs the promise of every member, even of one whose agent has just started.
// Returns false if the interface can't be opened.
awaitable<bool> Node::Impl::speak_without_store() {
  if (stand_in) co_return true;
  // The stand-in does not find a server whose data directory was moved away. That server may have no
  // guard, and a replica may be promoted while the store does not answer this node.
  postgres->end_moved_server();
  const auto last = saved_config();
  auto identity = config.node->identity;
  std::string upstream;
  if (last) {
    postgres->configure(*last);
    identity.timing = last->timing;
    if (alone) upstream = postgres->last_upstream();
  }
  stand_in = std::make_unique<StandIn>(
      executor, clock, *postgres, board, std::move(identity), last, std::move(upstream), logger);
  background->start(stand_in->run());
  // After its first observation, the stand-in ends a primary that never had a lease.
  if (rest_may_block()) co_await stand_in->refresh(5s, clock.now() + 3s);
  co_return open_rest();
}

Async<bool> Node::Impl::stop_wait() {
  const bool told = co_await stop_signal.wait();
  if (!told) co_return Error(errc::cancelled);
  co_return true;
}

awaitable<void> Node::Impl::wait_or_stop(TimePoint until) {
  auto waiting = stop_wait();
  const auto result = co_await with_deadline(clock, until, std::move(waiting));
  if (result.has_error() && result.error().is(errc::cancelled)) cancelled = true;
}

// True if an agent with our name answers at this address. That agent runs on another machine, so
// two agents would write the same keys. `old`: another cluster may have got the address since.
awaitable<bool> Node::Impl::agent_answers(std::string api_url, bool old) {
  silent_at.clear();
  auto url = net::Url::parse(api_url);
  if (url.has_error()) co_return false;
  // Accept an invalid certificate: this request only finds out whether an agent answers.
  net::HttpClientOptions options;
  options.tls = node::peer_options(config).http.tls;
  options.tls.verify = false;
  net::HttpClient client(executor, clock, std::move(options));
  // The address may belong to our own REST interface. Then the answer does not count.
  net::HttpRequest request("GET", "/patroni");
  own_question.mark(request);
  const auto deadline = clock.now() + 2s;
  const auto answer = co_await client.request(*url, std::move(request), deadline);
  if (own_question.came_back()) co_return false;
  if (answer.has_error()) {
    const auto lives = co_await node::may_live_at(*url, clock);
    if (lives.has_error() || *lives) silent_at = api_url;
    co_return false;
  }
  const auto scope = old ? config.node->identity.scope : Scope();
  if (!ha::is_agent_named(config.node->identity.node, answer->body(), scope)) co_return false;
  logger.log(LogLevel::critical,
             "Can't start; there is already a node named '{}' running: {} answers with status "
             "{}; give this node another name",
             config.node->identity.node.str(),
             url->origin(),
             answer->status());
  co_return true;
}

}  // namespace spilo
