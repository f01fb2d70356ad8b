#include "rest/api.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <boost/asio/co_spawn.hpp>
#include <boost/asio/deferred.hpp>
#include <boost/asio/experimental/parallel_group.hpp>
#include <boost/asio/this_coro.hpp>
#include <boost/asio/use_awaitable.hpp>

#include "body.hpp"
#include "core/numbers.hpp"
#include "core/reason.hpp"
#include "model/codec.hpp"
#include "model/public_settings.hpp"
#include "model/zone_candidate.hpp"
#include "net/http_peers.hpp"
#include "runtime/signal.hpp"
#include "runtime/with_deadline.hpp"
#include "status_facts.hpp"
#include "upgrade_requests.hpp"

namespace spilo::rest {
namespace {

namespace asio = boost::asio;
using std::chrono::milliseconds;

// How long a request waits for a new observation of PostgreSQL. After this time the answer uses the
// last observation, so that a hanging PostgreSQL does not block it.
constexpr Duration observation_patience = milliseconds(500);
// The deadline for reading the store. With a shorter one, the store client would treat a slow store
// server as failed and switch to the next one.
constexpr Duration store_patience = std::chrono::seconds(5);

net::HttpResponse status_line(int status) {
  return net::HttpResponse(status, net::HttpHeaders(), std::string());
}

// A key in the answer to a change of the configuration. It lists the settings for which the nodes
// use another value than the given one.
constexpr const char* adjusted_key = "adjusted";

json::Value rows_of(const std::vector<Violation>& violations) {
  auto rows = json::Value::array();
  for (const auto& violation : violations) {
    auto row = json::Value::object();
    row.set("path", violation.path);
    row.set("message", violation.message);
    rows.push(std::move(row));
  }
  return rows;
}

// The answer to an unsupported request. From this text, patronictl recognises that the agent is too
// old for the request.
net::HttpResponse not_supported(const Request& request) {
  const std::string path = Target(request.target()).path();
  return error_page(
      501, fmt::format("Server does not support this operation ({} {})", request.method(), path));
}

// True if this node is the one that the client wanted to reach. `named`: the value of the header
// net::member_header. If it names no node, the answer is also true.
bool is_meant_for(const ha::Identity& node, std::string_view named) {
  const auto slash = named.rfind('/');
  const auto scope = slash == named.npos ? std::string_view() : named.substr(0, slash);
  const auto name = slash == named.npos ? named : named.substr(slash + 1);
  return name.empty() || (name == node.node.str() && (scope.empty() || scope == node.scope.str()));
}

// The maximum age of the observation of PostgreSQL in this answer. Empty: any age.
std::optional<Duration> freshness_of(Action action, const Target& target) {
  // In an election, the members compare their WAL positions through this answer. An observation
  // from before the leader's end could be out of date, so make a new one.
  if (action == Action::show_node) return Duration(0);
  if (action == Action::show_metrics || action == Action::readiness || target.find("lag"))
    return std::chrono::seconds(1);
  return std::nullopt;
}

// Removes the WAL position of a standby if it was observed before this request. The standby might
// have confirmed more commits since then. A member that compared itself with the old position could
// become the leader without these commits. So a server that does not answer in time shows no
// position, like one that is down.
std::shared_ptr<const PublicStatus> without_old_position(std::shared_ptr<const PublicStatus> status,
                                                         TimePoint asked_at) {
  const auto& node = status->node;
  if (!node || node->role != NodeView::Role::replica || node->observed_at >= asked_at)
    return status;
  auto out = std::make_shared<PublicStatus>(*status);
  out->node->server_version = 0;
  out->node->waits_for_primary = false;
  return out;
}

// Empty unless the leader is a Patroni node, or one of libspilo before 0.5.
std::string host_of_old_leader(const PublicStatus& status) {
  const auto& view = status.cluster;
  const auto* leader = view && view->leader ? view->member(view->leader->holder) : nullptr;
  if (leader == nullptr || net::proof_for(*leader) == net::Proof::signature) return {};
  return host_of(leader->api_url);
}

}  // namespace

RestApi::RestApi(Clock& clock,
                 StatusBoard& board,
                 Operations& operations,
                 NodeControl node,
                 AccessOptions access,
                 Resolver resolver)
    : clock_(clock),
      board_(board),
      operations_(operations),
      node_(std::move(node)),
      access_(clock, std::move(access), std::move(resolver)) {}

Instant RestApi::instant() const {
  return Instant{clock_.now(), clock_.wall_now()};
}

std::vector<std::string> RestApi::member_hosts() const {
  std::vector<std::string> out;
  const auto status = board_.get();
  const auto add = [&out](const std::string& url) {
    auto host = host_of(url);
    if (!host.empty() && !std::ranges::contains(out, host)) out.push_back(std::move(host));
  };
  add(status->identity.api_url);
  // A store that was emptied or restored may not name the leader. Without a current list `failsafe`,
  // accept the members that the data directory names.
  const bool has_list = status->cluster && status->cluster->failsafe && !status->store_restored;
  if (!has_list && status->node)
    for (const auto& [name, url] : status->node->remembered.failsafe) add(url);
  if (!status->cluster) {
    // The store has not answered yet. Also accept the host from which our server streams, because
    // that is usually the leader's.
    if (!status->node) return out;
    out.push_back(status->node->upstream.substr(0, status->node->upstream.rfind(':')));
    return out;
  }
  for (const auto& member : status->cluster->members) add(member.api_url);
  if (status->cluster->failsafe)
    for (const auto& [name, url] : *status->cluster->failsafe) add(url);
  return out;
}

asio::awaitable<void> RestApi::refresh(Duration age) {
  if (node_.refresh) co_await node_.refresh(age, clock_.now() + observation_patience);
}

RestApi::Reply RestApi::admit(Request head) {
  const auto* route = find_route(head.method(), Target(head.target()).first_segment());
  if (route == nullptr) co_return not_supported(head);
  const std::string named(head.header(net::member_header));
  const auto status = board_.get();
  const auto& self = status->identity;
  if (!self.node.empty() && !is_meant_for(self, named))
    co_return text_reply(421,
                         fmt::format("this is {} of cluster {}, not {}: that member was renamed, "
                                     "or its restapi.connect_address is wrong",
                                     self.node.str(),
                                     self.scope.str(),
                                     named));
  if (route->caller == Caller::anybody) co_return net::HttpResponse();
  // If the store is away, emptied or restored, only the first observation tells the members' hosts.
  if (route->caller == Caller::member && !status->node) co_await refresh(Duration{});
  auto old_leader = host_of_old_leader(*board_.get());
  auto answer = co_await access_.check(
      head, member_hosts(), route->caller == Caller::member, std::move(old_leader));
  note_refusal(head, answer);
  co_return answer;
}

// An answer with our time only makes the client sign again.
void RestApi::note_refusal(const Request& request, const net::HttpResponse& answer) const {
  if (node_.refused && answer.status() != 0 && answer.header(net::time_header).empty())
    node_.refused(request, answer);
}

RestApi::Reply RestApi::handle(Request request) {
  const Target target(request.target());
  const auto* route = find_route(request.method(), target.first_segment());
  if (route == nullptr) co_return not_supported(request);
  if (!has_signed_body(request)) co_return text_reply(400, "the signature is for another body");
  const Action action = route->action;
  switch (action) {
    case Action::patch_config:
      co_return co_await change_config(std::move(request), false);
    case Action::replace_config:
      co_return co_await change_config(std::move(request), true);
    case Action::reload:
      co_return co_await reload_node();
    case Action::restart:
      co_return co_await restart(std::move(request));
    case Action::cancel_restart:
      co_return co_await cancel_restart();
    case Action::switchover:
      co_return co_await change_leader(std::move(request), true);
    case Action::cancel_switchover:
      co_return co_await cancel_switchover();
    case Action::failover:
      co_return co_await change_leader(std::move(request), false);
    case Action::reinitialize:
      co_return co_await reinitialize(std::move(request));
    case Action::promise:
      co_return co_await failsafe(std::move(request));
    case Action::begin_upgrade:
      co_return co_await begin_upgrade(
          operations_.store(), std::move(request), clock_.now() + store_patience);
    case Action::abort_upgrade:
      co_return co_await abort_upgrade(operations_.store(), clock_.now() + store_patience);
    case Action::remove_member:
      co_return co_await remove_member(std::move(request));
    case Action::wake_up:
      if (node_.wake_up) node_.wake_up();
      co_return text_reply(202, "wakeup scheduled");
    default:
      co_return co_await read(action, std::move(request));
  }
}

RestApi::Reply RestApi::read(Action action, Request request) {
  const Target target(request.target());
  const TimePoint asked_at = clock_.now();
  if (const auto age = freshness_of(action, target)) co_await refresh(*age);
  Usage usage;
  if (action == Action::show_metrics && node_.measure) usage = co_await node_.measure();
  auto status = board_.get();
  if (action == Action::show_node && node_.refresh)
    status = without_old_position(std::move(status), asked_at);
  const Instant at = instant();
  // Answer liveness and readiness probes, HEAD and OPTIONS with a status line only.
  if (action == Action::liveness) co_return status_line(liveness_status(*status, at));
  if (action == Action::readiness) co_return status_line(readiness_status(*status, at, target));
  const int health = health_status(*status, at, target);
  if (request.method() != "GET") co_return status_line(health);
  switch (action) {
    case Action::show_node:
      co_return json_reply(200, patroni_json(*status, at));
    case Action::show_cluster:
    case Action::show_upgrade:
      co_return co_await show_store(action, status);
    case Action::show_history:
      co_return json_reply(200, history_json(*status));
    case Action::show_config:
      co_return co_await show_config(std::move(request));
    case Action::show_failsafe: {
      const auto members = failsafe_json(*status);
      if (members) co_return json_reply(200, *members);
      co_return error_page(502, "failsafe_mode is off, or its members are not known yet");
    }
    case Action::show_metrics: {
      net::HttpHeaders headers;
      headers.emplace_back("Content-Type", "text/plain");
      co_return net::HttpResponse(200, std::move(headers), metrics_text(*status, at, usage));
    }
    case Action::show_decisions:
      co_return json_reply(
          200,
          why_json(*status,
                   board_.records(),
                   first_number<std::uint64_t>(target.find("since").value_or(""))));
    case Action::show_tasks:
      co_return json_reply(200, tasks_json(*status));
    default:
      co_return json_reply(health, patroni_json(*status, at));
  }
}

RestApi::Reply RestApi::show_config(Request request) {
  auto refusal = co_await access_.check(request, member_hosts(), false, std::string());
  if (!refusal.header(net::time_header).empty()) co_return refusal;  // the client signs again
  if (request.has_header("Authorization")) note_refusal(request, refusal);

  const auto status = board_.get();
  const auto* config = config_of(*status);
  if (config == nullptr)
    co_return error_page(502, "the store has no usable configuration", Reason::no_config);
  if (refusal.status() == 0) co_return json_reply(200, config->document);
  co_return json_reply(200, public_config(config->document));
}

// Reads the store for each request, so that the answer includes the latest changes on every node.
// If the store does not answer, shows the last known state.
RestApi::Reply RestApi::show_store(Action action, std::shared_ptr<const PublicStatus> last) {
  PublicStatus status(*last);
  auto looking = operations_.look(clock_.now() + store_patience);
  const TimePoint patience = clock_.now() + observation_patience;
  auto now = co_await with_deadline(clock_, patience, std::move(looking));
  if (now.has_value()) {
    if (!now->config && status.cluster) now->config = status.cluster->config;
    status.cluster = std::move(*now);
  } else if (status.cluster) {
    if (status.store_answers) status.store_problem = now.error().text();
    status.store_answers = false;
  } else {
    co_return error_page(
        503,
        fmt::format("the store has not been read yet: {}",
                    status.store_problem.empty() ? "starting" : status.store_problem),
        reason_of_store(now.error()));
  }
  if (action == Action::show_cluster) co_return json_reply(200, cluster_json(status));
  auto record = upgrade_json(*status.cluster);
  if (now.has_error()) record.set("store_problem", now.error().text());
  co_return json_reply(200, record);
}

RestApi::Reply RestApi::cancel_switchover() {
  const OperationResult outcome = co_await operations_.cancel_switchover();
  co_return outcome_reply(outcome);
}

RestApi::Reply RestApi::cancel_restart() {
  ha::OperatorRequest cancel;
  cancel.kind = ha::OperatorRequest::Kind::cancel_restart;
  co_return co_await ask(std::move(cancel));
}

RestApi::Reply RestApi::change_leader(Request request, bool switchover) {
  Body body = read_body(request, Body::Rule::required);
  if (body.refused()) co_return body.take_refusal();
  const json::Value& document = body.document();
  for (const char* key : {"leader", "candidate", "member", "scheduled_at", "led_by", "site"}) {
    const auto* value = document.find(key);
    if (value != nullptr && !value->is_null() && !value->is_string())
      co_return text_reply(400, fmt::format("{} must be text, not {}", key, value->type_name()));
  }

  if (const auto problem = problem_of_hold(document)) co_return outcome_reply(*problem);
  const bool no_terminate = document.get_bool("no_terminate");
  const bool spare_ddl = document.get_bool("spare_ddl");
  if ((no_terminate || spare_ddl) && !switchover)
    co_return text_reply(400, "no_terminate and spare_ddl do not apply to POST /failover");

  NodeName leader(document.get_string("leader"));
  std::string named = document.get_string("candidate");
  if (named.empty()) named = document.get_string("member");
  NodeName candidate(std::move(named));
  std::string scheduled_at = document.get_string("scheduled_at");
  const std::string zone = document.get_string("site");
  if (switchover && candidate.empty() && !zone.empty()) {
    const auto view = co_await operations_.look(clock_.now() + store_patience);
    if (view.has_error())
      co_return outcome_reply(store_failed("switchover was not requested", view.error()));
    const auto chosen = candidate_in_zone(*view, zone);
    if (chosen.name.empty())
      co_return outcome_reply(OperationResult(
          412, "switchover is not possible: " + chosen.refusal, Reason::no_candidate));
    candidate = chosen.name;
  }

  OperationResult outcome;
  if (switchover) {
    outcome = co_await operations_.switchover(std::move(leader),
                                              std::move(candidate),
                                              std::move(scheduled_at),
                                              no_terminate,
                                              spare_ddl,
                                              document.get_bool("terminate"));
  } else {
    NodeName led_by(document.get_string("led_by"));
    outcome = co_await operations_.failover(
        std::move(leader), std::move(candidate), std::move(scheduled_at), std::move(led_by));
  }
  co_return outcome_reply(outcome);
}

RestApi::Reply RestApi::change_config(Request request, bool replace) {
  Body body = read_body(request, Body::Rule::required);
  if (body.refused()) co_return body.take_refusal();
  json::Value document = body.document();
  document.erase(adjusted_key);  // a client may send back an answer that has this key
  OperationResult outcome;
  if (replace) {
    outcome = co_await operations_.replace_config(std::move(document));
  } else {
    outcome = co_await operations_.patch_config(std::move(document));
  }
  if (outcome.ok()) {
    // Wait until this node knows the new configuration. Otherwise the client's next request might
    // still get the old one.
    const json::Value& written = outcome.document;
    const auto current = [&written](const PublicStatus& status) {
      const auto* config = config_of(status);
      return config != nullptr && config->document == written;
    };
    auto there = shown(current);
    co_await with_deadline(clock_, clock_.now() + observation_patience, std::move(there));
    json::Value answer = outcome.document;
    if (!outcome.violations.empty()) answer.set(adjusted_key, rows_of(outcome.violations));
    co_return json_reply(200, answer);
  }
  if (outcome.violations.empty()) co_return outcome_reply(outcome);
  auto answer = json::Value::object();
  answer.set("error", "the configuration was not changed");
  answer.set("violations", rows_of(outcome.violations));
  co_return json_reply(outcome.status, answer, outcome.cause);
}

RestApi::Reply RestApi::ask(ha::OperatorRequest request) {
  if (!node_.serve)
    co_return text_reply(503, "this node takes no requests", Reason::member_unavailable);
  const auto reply = co_await node_.serve(std::move(request));
  if (!reply)
    co_return outcome_reply(
        OperationResult(503, reply.error().text(), code_of_error(reply.error())));

  OperationResult outcome(reply->status, reply->text, reply->code);
  outcome.cause = reply->cause;
  co_return outcome_reply(outcome);
}

RestApi::Reply RestApi::restart(Request request) {
  Body body = read_body(request, Body::Rule::optional);
  if (body.refused()) co_return body.take_refusal();
  ha::OperatorRequest order;
  order.kind = ha::OperatorRequest::Kind::restart;
  auto problem = read_restart(body.document(), clock_.wall_now(), order);
  if (problem) co_return outcome_reply(*problem);
  if (order.schedule && is_paused(*board_.get()))
    co_return text_reply(500, "Can't schedule restart in the paused state", Reason::paused);
  auto reply = co_await ask(std::move(order));
  if (reply.status() != 200) co_return reply;
  // If PostgreSQL refuses a changed configuration, it is started with the last one that it accepted.
  const TimePoint restarted = clock_.now();
  co_await refresh(Duration{});
  const auto status = board_.get();
  const auto& node = status->node;
  if (!node || node->observed_at < restarted || !node->started_as_before) co_return reply;
  co_return outcome_reply(
      OperationResult(503,
                      "restart failed: PostgreSQL runs, but not with its changed settings: " +
                          node->configuration_problem,
                      ReplyCode::failed));
}

RestApi::Reply RestApi::reinitialize(Request request) {
  Body body = read_body(request, Body::Rule::optional);
  if (body.refused()) co_return body.take_refusal();
  for (const char* key : {"force", "from_leader"}) {
    const auto* value = body.document().find(key);
    if (value != nullptr && !value->is_null() && !parse_switch(*value))
      co_return text_reply(
          400, fmt::format("{} must be true or false, not {}", key, json::dump(*value)));
  }
  const auto is_on = [&body](std::string_view key) {
    const auto* value = body.document().find(key);
    return value != nullptr && parse_switch(*value) == true;
  };
  ha::OperatorRequest order;
  order.kind = ha::OperatorRequest::Kind::reinitialize;
  order.force = is_on("force");
  order.from_leader = is_on("from_leader");

  // The copy can take hours, so answer as soon as it has begun. GET /tasks shows its progress. If
  // the request is refused, answer immediately.
  const auto executor = co_await asio::this_coro::executor;
  const auto before = board_.get();
  const auto begun = [&before](const PublicStatus& status) {
    return &status != before.get() && status.rule == "reinitialize";
  };
  auto begins = shown(begun);
  auto answered = ask(std::move(order));
  auto group = asio::experimental::make_parallel_group(
      // Begin to watch the status before the request is sent. Otherwise this code could miss the
      // start of the copy.
      asio::co_spawn(executor, std::move(begins), asio::deferred),
      asio::co_spawn(executor, std::move(answered), asio::deferred));
  auto outcome = co_await group.async_wait(asio::experimental::wait_for_one(), asio::use_awaitable);
  if (std::get<0>(outcome)[0] == 0) co_return text_reply(200, "reinitialize started");
  if (std::get<3>(outcome)) std::rethrow_exception(std::get<3>(outcome));
  co_return std::move(std::get<4>(outcome));
}

// Returns when the published status meets the condition, or when this coroutine is cancelled.
Async<void> RestApi::shown(std::function<bool(const PublicStatus&)> condition) {
  co_await asio::this_coro::throw_if_cancelled(false);
  const auto executor = co_await asio::this_coro::executor;
  Signal published(executor);
  bool seen = false;
  auto look = [&] {
    seen = seen || condition(*board_.get());
    published.notify();
  };
  const int id = board_.subscribe(look);
  look();
  bool waiting = true;
  while (!seen && waiting) {
    waiting = co_await published.wait();
    // One decision can both publish the status and answer the request. Then this coroutine might be
    // cancelled when the wait above has just ended. The next wait would not notice this
    // cancellation, so check for it here.
    const auto state = co_await asio::this_coro::cancellation_state;
    if (state.cancelled() != asio::cancellation_type::none) waiting = false;
  }
  board_.unsubscribe(id);
  co_return Result<void>();
}

RestApi::Reply RestApi::reload_node() {
  if (node_.reload) {
    node_.reload();
    co_return text_reply(202, "reload scheduled");
  }
  ha::OperatorRequest order;
  order.kind = ha::OperatorRequest::Kind::reload;
  co_return co_await ask(std::move(order));
}

RestApi::Reply RestApi::failsafe(Request request) {
  const auto status = board_.get();
  const auto* config = config_of(*status);
  if (config != nullptr && !config->failsafe_mode)
    co_return error_page(502, "failsafe_mode is off");
  Body body = read_body(request, Body::Rule::required);
  if (body.refused()) co_return body.take_refusal();
  const json::Value& document = body.document();
  const std::string name = document.get_string("name");
  if (name.empty()) co_return text_reply(400, "name: the leader that asks is missing");
  if (holds_lock(*status, instant()) || (status->node && status->node->accepts_writes()))
    co_return text_reply(500, "Running as a leader");
  if (!node_.hear_failsafe)
    co_return text_reply(503, "this node takes no requests", Reason::member_unavailable);
  auto question = codec::parse_failsafe_question(document);
  auto answer = co_await node_.hear_failsafe(std::move(question));
  if (!answer) co_return text_reply(503, answer.error().text());
  net::HttpResponse reply = text_reply(answer->first, answer->second);
  if (answer->first != 200) co_return reply;
  const auto latest = board_.get();
  const Lsn lsn = latest->node ? latest->node->last_lsn() : Lsn{};
  net::HttpHeaders headers = reply.headers();
  headers.emplace_back("lsn", fmt::to_string(to_int(lsn)));
  co_return net::HttpResponse(200, std::move(headers), "Accepted");
}

}  // namespace spilo::rest
