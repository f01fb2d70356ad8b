// The REST API of a simulated node, called without sockets.
#pragma once

#include <unistd.h>

#include "rest/api.hpp"
#include "sim_fixture.hpp"

namespace spilo::test {

struct ApiFixture : SimFixture {
  explicit ApiFixture(rest::AccessOptions access = {})
      : api(world.clock(n1), board, operations, control(), std::move(access), resolver()) {
    publish([](PublicStatus&) {});
  }
  rest::NodeControl control() {
    rest::NodeControl out;
    out.serve = [this](ha::OperatorRequest request) { return ask(std::move(request)); };
    out.hear_failsafe = [this](FailsafeQuestion question) {
      return hear(std::move(question.leader), question.ttl);
    };
    out.refresh = [this](Duration, TimePoint) -> boost::asio::awaitable<void> {
      ++refreshed;
      if (observe) publish(observe);
      co_return;
    };
    return out;
  }
  rest::Resolver resolver() {
    return [this](std::string host) { return resolve(std::move(host)); };
  }
  boost::asio::awaitable<std::vector<std::string>> resolve(std::string host) {
    ++resolved;
    std::vector<std::string> out;
    if (!names_work)
      co_await sleep_until(world.clock(n1), world.clock(n1).now() + std::chrono::hours(1));
    if (host == "backup.example" && names_work) out.push_back(address);
    co_return out;
  }
  Async<ha::Reply> ask(ha::OperatorRequest request) {
    asked.push_back(request);
    if (publishes) publish([](PublicStatus& s) { s.rule = "keep-lock"; });
    if (slow) {
      publish([](PublicStatus& s) { s.rule = "reinitialize"; });
      co_await sleep_until(world.clock(n1), world.clock(n1).now() + std::chrono::hours(1));
    }
    ha::Reply reply;
    reply.status = answer_status;
    reply.text = "as told";
    reply.code = code_of_status(answer_status);
    co_return reply;
  }
  Async<std::pair<int, std::string>> hear(NodeName leader, Duration ttl) {
    heard = leader.str();
    heard_ttl = ttl;
    co_return std::pair<int, std::string>(200, "Accepted");
  }
  void publish(const std::function<void(PublicStatus&)>& change) {
    auto status = std::make_shared<PublicStatus>();
    status->identity.node = NodeName("n2");
    status->identity.scope = scope;
    status->cluster = parse_cluster(dcs.snapshot(scope), world.clock(n1).now());
    status->state = "running";
    status->role = "replica";
    NodeView node;
    node.process = NodeView::Process::running;
    node.role = NodeView::Role::replica;
    node.server_version = 150004;
    node.received = Lsn{4711};
    node.observed_at = world.clock(n1).now();
    status->node = node;
    status->store_answers = true;
    status->store_answered_at = world.clock(n1).now();
    change(*status);
    board.publish(status);
  }
  // Calls the API as the server does: first with the head of the request, to check the access, then
  // with the whole request.
  net::HttpResponse call(const std::string& method,
                         const std::string& target,
                         const std::string& body = {},
                         net::HttpHeaders headers = {}) {
    net::HttpRequest head(method, target);
    net::HttpRequest whole(method, target, body);
    if (!body.empty()) headers.emplace_back("Content-Length", std::to_string(body.size()));
    for (const auto& [name, value] : headers) {
      head.header(name, value);
      whole.header(name, value);
    }
    const auto owner = [this] { return user; };
    auto refused = run(api.admit(rest::Request(std::move(head), peer, tls, certified, owner)));
    if (refused.status() != 0) return refused;
    return run(api.handle(rest::Request(std::move(whole), peer, tls, certified, owner)));
  }

  std::vector<ha::OperatorRequest> asked;
  std::string heard;
  Duration heard_ttl{};
  int refreshed = 0;
  std::function<void(PublicStatus&)> observe;  // what the next refresh finds
  int resolved = 0;
  int answer_status = 200;
  bool publishes = false;  // publish a new status just before the answer to a request
  bool slow = false;
  bool names_work = true;
  std::string address = "192.0.2.7";  // of backup.example
  std::string peer = "127.0.0.1";
  std::optional<uid_t> user = ::geteuid();  // of a client on this machine
  bool tls = false;
  bool certified = false;
  rest::RestApi api;
};

inline const net::Login admin("admin", "secret");

inline rest::AccessOptions with_password() {
  rest::AccessOptions out;
  out.user = "admin";
  out.password = "secret";
  return out;
}

}  // namespace spilo::test
