#include "service_registration.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <boost/asio/this_coro.hpp>
#include <optional>

#include "consul_wire.hpp"
#include "net/server_choice.hpp"
#include "runtime/signal.hpp"
#include "runtime/with_deadline.hpp"
#include "service_wire.hpp"

namespace spilo::consul {
namespace asio = boost::asio;
using namespace std::chrono_literals;

namespace {
constexpr Duration patience = 5s;  // for one call
constexpr Duration pause_max = 30s;
constexpr Duration check_every = 10s;  // whether Consul still has the service
}  // namespace

struct ServiceRegistration::Impl {
  Impl(asio::any_io_executor executor, Clock& time, RegistrationOptions chosen)
      : clock(time),
        options(std::move(chosen)),
        http(executor, time, http_options(options)),
        changed(executor) {}

  static net::HttpClientOptions http_options(const RegistrationOptions& options) {
    net::HttpClientOptions out;
    out.tls = options.tls;
    return out;
  }

  Async<net::HttpResponse> send(net::HttpRequest request, TimePoint deadline) {
    if (!options.token.empty()) request.header("X-Consul-Token", options.token);
    const auto url = options.agent;
    co_return co_await http.request(url, std::move(request), deadline);
  }

  Error refusal(const std::string& target, const net::HttpResponse& answer) const {
    return Error(wire::meaning(answer.status(), wire::Kind::repeatable_write),
                 fmt::format("consul {}: {}: status {}: {}",
                             options.agent.origin(),
                             target,
                             answer.status(),
                             answer.body().substr(0, 200)));
  }

  // `absent`: the service is to be removed, so status 404 counts as success.
  Async<void> put(std::string target, std::string body, bool absent, TimePoint deadline) {
    net::HttpRequest request("PUT", target, std::move(body));
    request.effect(net::Effect::repeatable_write);
    const auto answer = co_await send(std::move(request), deadline);
    if (answer.has_error()) co_return answer.error().in("consul");
    if (answer->ok() || (absent && answer->status() == 404))
      co_return boost::system::in_place_value;
    co_return refusal(target, *answer);
  }

  Async<std::string> status_of_check(std::string id, TimePoint deadline) {
    const std::string target = "/v1/agent/checks";
    net::HttpRequest request("GET", target);
    const auto answer = co_await send(std::move(request), deadline);
    if (answer.has_error()) co_return answer.error().in("consul");
    if (!answer->ok()) co_return refusal(target, *answer);
    co_return wire::check_status(answer->body(), id);
  }

  Async<void> remove_check(const std::string& id, TimePoint deadline) {
    return put("/v1/agent/check/deregister/" + net::escaped(id), "", true, deadline);
  }

  // Each new check comes before the old one goes, because a service without a check is healthy.
  Async<void> await_next_agent(TimePoint deadline) {
    if (!may_be_listed) co_return boost::system::in_place_value;
    const auto id = wire::check_id(options);
    const auto status = co_await status_of_check(id, deadline);
    if (status.has_error()) co_return status.error();
    if (*status != "passing") co_return boost::system::in_place_value;

    const auto body = wire::bridge_request(options, wanted->ttl);
    const auto bridged = co_await put("/v1/agent/check/register", body, false, deadline);
    if (bridged.has_error()) co_return bridged;
    co_return co_await remove_check(id, deadline);
  }

  Async<void> put_in(ServedNode node, TimePoint deadline) {
    const auto id = wire::bridge_id(options);
    Result<std::string> bridge = std::string();
    if (may_have_bridge) bridge = co_await status_of_check(id, deadline);
    if (bridge.has_error()) co_return bridge.error();
    const auto body = wire::service_request(options, node, *bridge == "passing");
    if (body.has_error()) co_return body.error();

    may_be_listed = true;
    auto done = co_await put("/v1/agent/service/register", *body, false, deadline);
    if (done.has_value() && !bridge->empty()) done = co_await remove_check(id, deadline);
    if (done.has_value()) may_have_bridge = false;
    co_return done;
  }

  Async<void> take_out(TimePoint deadline) {
    const auto target = "/v1/agent/service/deregister/" + net::escaped(wire::service_id(options));
    auto done = co_await put(target, "", true, deadline);
    if (done.has_value()) may_be_listed = false;
    co_return done;
  }

  // Registers or removes the service, so that Consul's catalogue shows the state `wanted`.
  Async<void> bring_up_to_date() {
    const auto now = wanted;
    told.reset();  // if the answer is lost, the agent's state is unknown
    const auto deadline = clock.now() + patience;
    if (now->state == "stopped") {
      const auto out = co_await take_out(deadline);
      if (out.has_value()) told = now;
      co_return out;
    }
    const auto done = co_await put_in(*now, deadline);
    if (done.has_value()) {
      told = now;
      options.logger.info("registered with consul {} as {} of service {}",
                          options.agent.origin(),
                          now->role,
                          wire::service_name(options.scope.str()));
    }
    co_return done;
  }

  // Whether Consul's agent lacks the service, or lists it with another role. That agent can lose its
  // data, and removes a service whose check has failed for five ttls. It also takes the tags from
  // the catalogue (EnableTagOverride), which has old tags after a restore.
  Async<bool> is_outdated() {
    net::HttpRequest request("GET", "/v1/agent/service/" + net::escaped(wire::service_id(options)));
    const auto answer = co_await send(std::move(request), clock.now() + patience);
    if (answer.has_error()) co_return answer.error();
    co_return answer->status() == 404 || wire::has_other_role(answer->body(), wanted->role);
  }

  bool up_to_date() const {
    if (!wanted || wanted == told) return true;
    if (wanted->state == "stopped") return false;
    // While PostgreSQL starts, stops or changes its role, the registration stays as it is.
    const auto& role = wanted->role;
    return wanted->state != "running" ||
           (role != "primary" && role != "replica" && role != "standby_leader");
  }

  Async<bool> news() {
    const bool woken = co_await changed.wait();
    if (!woken) co_return Error(errc::cancelled);
    co_return true;
  }

  Clock& clock;
  RegistrationOptions options;
  net::HttpClient http;
  Signal changed;
  std::optional<ServedNode> wanted;
  std::optional<ServedNode> told;  // the state that the agent has acknowledged
  bool may_be_listed = false;      // also true if a registration was sent but not answered
  bool may_have_bridge = true;     // from an earlier agent
};

ServiceRegistration::ServiceRegistration(asio::any_io_executor executor,
                                         Clock& clock,
                                         RegistrationOptions options)
    : impl_(std::make_unique<Impl>(std::move(executor), clock, std::move(options))) {}
ServiceRegistration::~ServiceRegistration() = default;

void ServiceRegistration::show(ServedNode node) {
  if (impl_->wanted == node) return;
  impl_->wanted = std::move(node);
  impl_->changed.notify();
}

asio::awaitable<void> ServiceRegistration::run() {
  co_await asio::this_coro::throw_if_cancelled(false);
  Impl& impl = *impl_;
  Duration pause = 1s;
  std::string complained;
  for (;;) {
    const auto state = co_await asio::this_coro::cancellation_state;
    if (state.cancelled() != asio::cancellation_type::none) co_return;
    if (impl.up_to_date()) {
      auto change = impl.news();
      const auto due = impl.clock.now() + check_every;
      const auto woken = co_await with_deadline(impl.clock, due, std::move(change));
      if (woken.has_error() && woken.error().is(errc::cancelled)) co_return;
      if (woken.has_value() || !impl.may_be_listed || !impl.up_to_date()) continue;
      // Register again only if necessary, because a registration resets an operator's tags.
      const auto outdated = co_await impl.is_outdated();
      if (outdated.has_value() && *outdated) impl.told.reset();
      continue;
    }
    const auto done = co_await impl.bring_up_to_date();
    if (done.has_value()) {
      pause = 1s;
      complained.clear();
      continue;
    }
    if (done.error().is(errc::cancelled)) co_return;
    // Do not log the same warning again. The cluster works without the registration, so one warning
    // is enough.
    if (const auto text = done.error().text(); text != complained) {
      impl.options.logger.warning("registering the service in Consul failed, trying again: {}",
                                  text);
      complained = text;
    }
    auto waiting = impl.news();
    const auto until = impl.clock.now() + pause;
    pause = std::min(pause * 2, pause_max);
    const auto waited = co_await with_deadline(impl.clock, until, std::move(waiting));
    if (waited.has_error() && waited.error().is(errc::cancelled)) co_return;
  }
}

Async<void> ServiceRegistration::withdraw(TimePoint deadline) {
  if (!impl_->may_be_listed) co_return boost::system::in_place_value;
  co_return co_await impl_->take_out(deadline);
}

Async<void> ServiceRegistration::await_next_agent(TimePoint deadline) {
  return impl_->await_next_agent(deadline);
}

}  // namespace spilo::consul
