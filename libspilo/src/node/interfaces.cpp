// How other programs reach a node: its REST interface, and its entry in the service catalogue.
#include <boost/asio/co_spawn.hpp>
#include <boost/asio/this_coro.hpp>

#include "config/node_options.hpp"
#include "doctor/store_facts.hpp"
#include "impl.hpp"
#include "parts.hpp"
#include "ports/checked_registry.hpp"
#include "rest/status_facts.hpp"

namespace spilo {

using namespace std::chrono_literals;
using boost::asio::awaitable;

namespace {

CheckedRegistry* checked(ServiceRegistry& registry) {
  return dynamic_cast<CheckedRegistry*>(&registry);
}

// These calls share the ownership of the registry, because a reload can replace it.
awaitable<void> run_registry(std::shared_ptr<ServiceRegistry> registry) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  co_await registry->run();
}

awaitable<void> withdraw_from(std::shared_ptr<ServiceRegistry> registry, Clock& clock, Logger log) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  const auto out = co_await registry->withdraw(clock.now() + 2s);
  if (out.has_error()) log.warning("service registration: {}", out.error().text());
}

awaitable<void> await_next_agent(std::shared_ptr<ServiceRegistry> registry,
                                 Clock& clock,
                                 Logger log) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  if (checked(*registry) == nullptr) co_return;
  const auto out = co_await checked(*registry)->await_next_agent(clock.now() + 1s);
  if (out.has_error()) log.warning("service registration: {}", out.error().text());
}

}  // namespace

std::string Node::Impl::certificate_warning() const {
  auto warning = server ? server->certificate_warning() : std::string();
  if (warning.empty()) warning = peers->certificate_warning();
  return warning.empty() ? store_certificate_warning : warning;
}

// Without valid certificates the members can't ask each other. `spiloctl list` shows the warning.
// A server of the store may run on a machine without an agent, so each agent watches them all.
awaitable<void> Node::Impl::watch_certificates() {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  for (bool waited = true; waited; waited = co_await sleep_until(clock, clock.now() + 1min)) {
    const auto expiries =
        co_await doctor::expiring_store_certificates(clock, store_doctor, config.store, 6s);
    if (expiries.has_error()) co_return;
    store_certificate_warning.clear();
    if (!expiries->empty())
      store_certificate_warning = fmt::format(
          "the certificate of the store's server {}. Renew it on that machine", expiries->front());

    auto warning = certificate_warning();
    if (warning == config.node->identity.certificate_problem) continue;
    if (!warning.empty()) logger.warning("{}", warning);
    config.node->identity.certificate_problem = std::move(warning);
    if (supervisor) supervisor->post(ha::IdentityChanged{config.node->identity});
  }
}

Async<ha::Reply> Node::Impl::ask(ha::OperatorRequest request) {
  if (supervisor) co_return co_await supervisor->serve(std::move(request));

  ha::Reply refusal{.status = 503, .text = "the store has not answered this agent yet"};
  if (announced) refusal.text = board.get()->summary;
  co_return refusal;
}

Async<std::pair<int, std::string>> Node::Impl::hear_failsafe(FailsafeQuestion question) {
  if (supervisor) co_return co_await supervisor->hear_failsafe(std::move(question));
  if (announced) co_return std::pair<int, std::string>(503, board.get()->summary);
  if (stand_in) co_return stand_in->hear_failsafe(question);
  co_return std::pair<int, std::string>(503, "this agent has just started");
}

awaitable<void> Node::Impl::refresh(Duration age, TimePoint deadline) {
  if (supervisor)
    co_await supervisor->refresh(age, deadline);
  else if (stand_in)
    co_await stand_in->refresh(age, deadline);
}

// Opens the REST interface. Returns false if that is impossible; the log gives the reason.
bool Node::Impl::open_rest() {
  if (server) return true;
  rest::NodeControl control;
  control.serve = [this](ha::OperatorRequest request) { return ask(std::move(request)); };
  control.hear_failsafe = [this](FailsafeQuestion question) {
    return hear_failsafe(std::move(question));
  };
  control.refresh = [this](Duration age, TimePoint deadline) { return refresh(age, deadline); };
  control.reload = reload_asked;
  control.wake_up = [this] {
    if (supervisor) supervisor->post(ha::StoreChanged{});
  };
  control.measure = [this] {
    const auto status = board.get();
    const bool answers = rest::server_answers(*status) && status->task.empty();
    return usage_meter.measure(clock, pg_options(), answers);
  };
  control.refused = std::bind_front(&node::EventRecorder::log_refusal, recorder.get());
  api = std::make_unique<rest::RestApi>(
      clock, board, *operations, std::move(control), access_options());
  status_page = std::make_unique<page::StatusPage>(
      executor, clock, board, *api, *page_calls, node::peer_options(config).http);
  examination = std::make_unique<doctor::Examination>(
      clock,
      config,
      store_doctor,
      board,
      guard,
      postgres,
      [this] { return pg_options(); },
      *status_page);
  offered_files.serve(
      [this] {
        const bool offers = upgrades->record().runs();
        return offers ? std::optional(pg::Workspace(config.node->postgresql, clock.wall_now()))
                      : std::nullopt;
      },
      *examination);
  status_page->events = [this] { return recorder->public_entries(); };
  recorder->serve(offered_files);
  own_question.serve(*recorder);
  if (rest_may_block()) logger.info("looking up {} (restapi.listen)", config.restapi.listen.host);
  auto listening = rest::HttpServer::listen(
      executor, clock, node::server_options(config.restapi), own_question, logger);
  if (listening.has_error()) {
    logger.log(LogLevel::critical, "REST interface: {}", listening.error().text());
    return false;
  }
  server = std::move(*listening);
  logger.info("REST interface on {}", config::to_text(config.restapi.listen));
  if (!config.restapi.protected_by_something())
    logger.info(
        "REST requests that change something are taken only from this agent's user and root on "
        "this "
        "machine: no password, client certificate or allowlist is configured");
  serve();
  return true;
}

// Runs the REST server in the background. After the server has closed its last connection,
// `served` is notified.
void Node::Impl::serve() {
  serving = true;
  boost::asio::co_spawn(
      executor, server->run(), [self = shared_from_this()](std::exception_ptr failure) {
        self->serving = false;
        self->served.notify();
        if (failure)
          assertion_failed("no exception leaves the REST interface",
                           __FILE__,
                           __LINE__,
                           describe_exception(failure));
      });
}

void Node::Impl::start_registry() {
  if (!registry) return;
  const auto show = [this] {
    const auto status = board.get();
    // A new agent says "stopped" until it has seen the server, which can have run all the time.
    if (!status->node && status->state == "stopped") return;
    // Nor does a leader pass its check before the new agent has the lock.
    if (checked(*registry) != nullptr && status->state == "running" && status->role != "replica" &&
        !status->holds_lock)
      return;

    ServedNode node;
    node.conn_url = status->identity.conn_url;
    node.api_url = status->identity.api_url;
    node.role = status->role;
    node.state = status->state;
    node.ttl = status->identity.timing.ttl;
    if (status->cluster && status->cluster->config) node.ttl = status->cluster->config->timing.ttl;
    registry->show(std::move(node));
  };
  subscription = board.subscribe(show);
  if (board.get()->cluster) show();
  registration = background->start(run_registry(registry));
}

// The new entry overwrites the old one, so that clients find the service all the time.
void Node::Impl::replace_registry(std::unique_ptr<ServiceRegistry> next) {
  if (registration != 0) {
    board.unsubscribe(subscription);
    background->cancel(std::exchange(registration, 0));
    if (!next) background->start(withdraw_from(registry, clock, logger));
  }

  registry = std::move(next);
  if (announced) start_registry();
}

awaitable<void> Node::Impl::stop_registry(bool in_order) {
  if (registration == 0) co_return;
  board.unsubscribe(subscription);
  background->cancel(registration);
  // If PostgreSQL keeps running without the agent, leave the node in the service catalogue.
  const auto state = board.get()->state;
  if (state == "stopped") co_await withdraw_from(registry, clock, logger);
  if (state == "running" && in_order) co_await await_next_agent(registry, clock, logger);
}

}  // namespace spilo
