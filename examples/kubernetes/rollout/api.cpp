#include "rollout/api.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <boost/asio/co_spawn.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/asio/steady_timer.hpp>
#include <fstream>
#include <utility>

#include "kubernetes/src/access.hpp"
#include "spilo/runtime/system_clock.hpp"

namespace rollout {
namespace {

using namespace std::chrono_literals;
namespace net = spilo::net;
namespace kubernetes = spilo::kubernetes;

kubernetes::Access access_of_pod() {
  auto access = kubernetes::find_access(kubernetes::AccessSources::of_this_process());
  if (!access) throw Refusal(access.error().detail());
  return std::move(*access);
}

}  // namespace

struct Api::Impl {
  spilo::Result<net::HttpResponse> send(net::HttpRequest request, std::chrono::seconds patience) {
    std::string token;  // the kubelet replaces the file
    std::ifstream(access.token_file) >> token;
    request.header("Authorization", "Bearer " + token);

    std::optional<spilo::Result<net::HttpResponse>> out;
    boost::asio::co_spawn(
        io,
        http.request(access.server, std::move(request), clock.now() + std::min(patience, 30s)),
        [&](const std::exception_ptr& failure, spilo::Result<net::HttpResponse> response) {
          if (failure) std::rethrow_exception(failure);
          out = std::move(response);
        });
    io.restart();
    while (!out) io.run_one();
    return std::move(*out);
  }

  std::chrono::seconds patience_of_reads{};
  kubernetes::Access access = access_of_pod();
  boost::asio::io_context io{1};
  spilo::SystemClock clock{io.get_executor()};
  net::HttpClient http{io.get_executor(), clock, {.tls = access.tls}};
};

Api::Api(std::chrono::seconds patience_of_reads) : impl_(std::make_unique<Impl>()) {
  impl_->patience_of_reads = patience_of_reads;
}
Api::~Api() = default;

json::Value Api::call(const std::string& method,
                      Kind kind,
                      const std::string& rest,
                      const json::Value& body,
                      std::initializer_list<int> expected) {
  const auto path = fmt::format(
      "/{}/namespaces/{}/{}{}", kind.group, impl_->access.name_space, kind.plural, rest);
  net::HttpRequest request(method, path, body.is_null() ? "" : json::dump(body));
  request.header("Content-Type",
                 method == "PATCH" ? "application/merge-patch+json" : "application/json");

  const auto patience = method == "GET" ? impl_->patience_of_reads : usual_patience;
  for (const auto until = impl_->clock.now() + patience;; pause()) {
    const auto response = impl_->send(request, patience);
    const int status = response ? response->status() : 0;
    if (std::ranges::contains(expected, status)) return {};

    const auto parsed = json::parse(response ? response->body() : "");
    if (parsed && response->ok()) return *parsed;

    const auto problem = fmt::format("{} {}{}: {}",
                                     method,
                                     kind.plural,
                                     rest,
                                     !response ? response.error().text()
                                     : parsed  ? parsed->get_string("message")
                                               : fmt::format("status {}", status));
    if (status >= 400 && status < 500 && status != too_many_requests) throw Refusal(problem);
    impl_->http.leave(impl_->access.server);
    if (impl_->clock.now() >= until) throw std::runtime_error(problem);
  }
}

void Api::remove(Kind kind,
                 const std::string& name,
                 const std::string& uid,
                 const char* propagation) {
  const auto options = nested("preconditions.uid", uid).set("propagationPolicy", propagation);
  call("DELETE", kind, "/" + name, options, {not_found, conflict});
}

bool Api::evict(const std::string& name, const std::string& uid) {
  auto eviction = nested("deleteOptions.preconditions.uid", uid);
  eviction.set("apiVersion", "policy/v1")
      .set("kind", "Eviction")
      .set("metadata", nested("name", name));
  const auto path = "/" + name + "/eviction";
  return !call("POST", pods, path, eviction, {not_found, conflict, too_many_requests}).is_null();
}

void Api::pause() {
  boost::asio::steady_timer(impl_->io, 500ms).wait();
}

}  // namespace rollout
