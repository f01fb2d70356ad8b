// Answers GET /upgrade/files/N with one part of the leader's offer to its replicas. The parts are
// encrypted (see pg::offer_secret()), so the request needs no password.
#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <utility>

#include "core/numbers.hpp"
#include "pg/base/files.hpp"
#include "pg/upgrade/workspace.hpp"
#include "rest/http_server.hpp"

namespace spilo::node {

class OfferedFiles final : public rest::HttpHandler {
 public:
  // `space` returns nothing while no upgrade offers files. All other requests are passed on to `api`.
  using Space = std::function<std::optional<pg::Workspace>()>;
  void serve(Space space, rest::HttpHandler& api) {
    space_ = std::move(space);
    api_ = &api;
  }

  boost::asio::awaitable<net::HttpResponse> admit(rest::Request head) override {
    return is_ours(head) ? HttpHandler::admit(std::move(head)) : api_->admit(std::move(head));
  }
  boost::asio::awaitable<net::HttpResponse> handle(rest::Request request) override {
    return is_ours(request) ? answer(request.target()) : api_->handle(std::move(request));
  }

 private:
  static constexpr std::string_view prefix_ = "/upgrade/files/";

  static bool is_ours(const rest::Request& request) {
    return request.method() == "GET" && request.target().starts_with(prefix_);
  }

  boost::asio::awaitable<net::HttpResponse> answer(std::string target) const {
    const auto number = exact_number<std::uint64_t>(target.substr(prefix_.size()));
    const auto space = number ? space_() : std::nullopt;
    auto part = space ? pg::read_file(space->part(*number)) : Error(errc::not_found);
    net::HttpHeaders headers{{"Content-Type", part ? "application/octet-stream" : "text/plain"}};
    co_return net::HttpResponse(
        part ? 200 : 404, std::move(headers), part ? std::move(*part) : "no such file is offered");
  }

  Space space_;
  rest::HttpHandler* api_ = nullptr;
};

}  // namespace spilo::node
