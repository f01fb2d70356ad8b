// Finds out whether a question of this agent has reached its own REST interface. The address in the
// store can belong to another agent with this node's name.
#pragma once

#include <fmt/format.h>

#include <boost/asio/awaitable.hpp>
#include <random>
#include <string>
#include <utility>

#include "net/http.hpp"
#include "rest/http_server.hpp"

namespace spilo::node {

class OwnQuestion final : public rest::HttpHandler {
 public:
  // All requests are passed on to `api`.
  void serve(rest::HttpHandler& api) noexcept { api_ = &api; }

  // Gives the question a random number, because other clients may ask our interface meanwhile.
  void mark(net::HttpRequest& question) {
    std::random_device random;
    number_ = fmt::format("{:08x}{:08x}", random(), random());
    came_back_ = false;
    question.header(header_, number_);
  }
  bool came_back() const noexcept { return came_back_; }

  boost::asio::awaitable<net::HttpResponse> admit(rest::Request head) override {
    if (!number_.empty() && head.header(header_) == number_) came_back_ = true;
    return api_->admit(std::move(head));
  }
  boost::asio::awaitable<net::HttpResponse> handle(rest::Request request) override {
    return api_->handle(std::move(request));
  }

 private:
  static constexpr const char* header_ = "X-Spilo-Question";
  rest::HttpHandler* api_ = nullptr;
  std::string number_;
  bool came_back_ = false;
};

}  // namespace spilo::node
