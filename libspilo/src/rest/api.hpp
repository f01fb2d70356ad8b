// The node's REST interface. routes.hpp has its paths, and libspilo/manual/reference/rest.md describes them.
//
// Requests that only read get their answer from the StatusBoard, so that health checks work even if
// the store or PostgreSQL hangs.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "ha/effect.hpp"
#include "ha/facts.hpp"
#include "rest/access.hpp"
#include "rest/http_server.hpp"
#include "rest/routes.hpp"
#include "rest/status_json.hpp"
#include "runtime/operations.hpp"
#include "runtime/status_board.hpp"

namespace spilo::rest {

// The functions of a node that the REST interface calls.
struct NodeControl {
  std::function<Async<std::pair<int, std::string>>(FailsafeQuestion)> hear_failsafe;
  // Returns when the StatusBoard has an observation of PostgreSQL that is at most `age` old.
  std::function<boost::asio::awaitable<void>(Duration age, TimePoint deadline)> refresh;
  // Called for POST /reload: reads the node's configuration file again, as SIGHUP does. If there is
  // no such function, only PostgreSQL reloads its configuration.
  std::function<void()> reload;
  std::function<Async<ha::Reply>(ha::OperatorRequest)> serve = {};
  std::function<boost::asio::awaitable<Usage>()> measure = {};
  // Called for each request that AccessControl refuses.
  std::function<void(const Request&, const net::HttpResponse&)> refused = {};
  std::function<void()> wake_up = {};
};

// The clock, the board and the operations must outlive this object. Use all four on the same
// executor.
class RestApi final : public HttpHandler {
 public:
  RestApi(Clock& clock,
          StatusBoard& board,
          Operations& operations,
          NodeControl node,
          AccessOptions access,
          Resolver resolver = {});

  boost::asio::awaitable<net::HttpResponse> admit(Request head) override;
  boost::asio::awaitable<net::HttpResponse> handle(Request request) override;

  // Call this after the node's configuration file was read again.
  void reload(AccessOptions access) { access_.reload(std::move(access)); }
  // Call this regularly, see AccessControl::look_up_names().
  boost::asio::awaitable<void> look_up_names() { return access_.look_up_names(member_hosts()); }

 private:
  using Reply = boost::asio::awaitable<net::HttpResponse>;

  Reply read(Action action, Request request);
  Reply show_config(Request request);
  Reply show_store(Action action, std::shared_ptr<const PublicStatus> last);
  Reply change_leader(Request request, bool switchover);
  Reply change_config(Request request, bool replace);
  Reply restart(Request request);
  Reply cancel_restart();
  Reply cancel_switchover();
  Reply reinitialize(Request request);
  Reply reload_node();
  Reply remove_member(Request request);  // in member_removal.cpp
  Reply failsafe(Request request);
  Reply ask(ha::OperatorRequest request);
  boost::asio::awaitable<void> refresh(Duration age);
  Async<void> shown(std::function<bool(const PublicStatus&)> condition);
  std::vector<std::string> member_hosts() const;
  void note_refusal(const Request& request, const net::HttpResponse& answer) const;
  Instant instant() const;

  Clock& clock_;
  StatusBoard& board_;
  Operations& operations_;
  NodeControl node_;
  AccessControl access_;
};

}  // namespace spilo::rest
