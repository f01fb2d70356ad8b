#include "api.hpp"

#include <fmt/format.h>
#include <sys/mman.h>

#include <algorithm>
#include <boost/asio/this_coro.hpp>
#include <charconv>
#include <utility>

#include "files.hpp"
#include "plugin.hpp"

namespace spilo::kubernetes {
namespace {

using namespace std::chrono_literals;

// The kubelet replaces a Pod's token several minutes before it expires.
constexpr Duration token_file_period = 1min;

Duration retry_after(const net::HttpResponse& response) {
  const auto text = response.header("Retry-After");
  int seconds = 1;
  std::from_chars(text.data(), text.data() + text.size(), seconds);
  return std::max<Duration>(std::chrono::seconds(seconds), 100ms);
}

Error refusal(const net::HttpRequest& request, const net::HttpResponse& response) {
  const auto status = json::parse(response.body());
  const auto& target = request.target();
  auto text = fmt::format("kubernetes: {} {}: status {}: {}",
                          request.method(),
                          target.substr(0, target.find('?')),
                          response.status(),
                          status ? status->get_string("message") : response.body().substr(0, 200));
  std::ranges::replace_if(text, [](unsigned char letter) { return letter < ' '; }, ' ');
  switch (response.status()) {
    case 401:
    case 403:
      return Error(errc::denied, text);
    case 404:
      return Error(errc::not_found, text);
    case 409:
      return Error(errc::conflict, text);
    case 400:
    case 413:
    case 422:
      return Error(errc::invalid_argument, text);
    case 429:
      return Error(errc::unavailable, text);
    default:
      return Error(request.method() == "GET" ? errc::unavailable : errc::ambiguous, text);
  }
}

}  // namespace

Api::Api(const boost::asio::any_io_executor& executor, Clock& clock, Access access)
    : clock_(clock), access_(std::move(access)), http_(executor, clock, net::HttpClientOptions()) {}

void Api::use_credentials(Access access) {
  access.server = access_.server;
  access_ = std::move(access);
  credentials_until_ = TimePoint::min();
  has_certificates_ = false;
}

Result<void> Api::use_certificates() {
  net::HttpClientOptions options;
  options.tls = access_.tls;
  const std::array<std::pair<const std::string*, std::string*>, 3> texts = {
      {{&access_.ca_data, &options.tls.ca_file},
       {&access_.cert_data, &options.tls.cert_file},
       {&access_.key_data, &options.tls.key_file}}};
  for (std::size_t i = 0; i < texts.size(); ++i) {
    const auto& [text, path] = texts[i];
    if (text->empty()) continue;
    FileDescriptor file(::memfd_create("certificate", MFD_CLOEXEC));
    if (::write(file.get(), text->data(), text->size()) != std::ssize(*text))
      return Error(errc::unavailable,
                   fmt::format("can't keep a certificate in memory: {}", std::strerror(errno)));
    *path = fmt::format("/proc/self/fd/{}", file.get());
    certificate_files_[i] = std::move(file);
  }
  auto done = http_.reconfigure(std::move(options));
  has_certificates_ = done.has_value();
  return done;
}

Async<void> Api::update_credentials(TimePoint deadline) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  const bool due = clock_.now() >= credentials_until_;
  if (due && !access_.plugin.command.empty()) {
    const auto plugin = access_.plugin;  // use_credentials() can replace it during the wait
    auto answer = co_await run_plugin(clock_, plugin, deadline);
    if (!answer) co_return answer.error().in("kubernetes");
    access_.token = std::move(answer->token);
    if (!answer->cert_data.empty()) {
      access_.cert_data = std::move(answer->cert_data);
      access_.key_data = std::move(answer->key_data);
      has_certificates_ = false;
    }
    // A refusal ends the credentials earlier, so the clocks need not agree.
    credentials_until_ = clock_.now() + 24h;
    if (answer->expires && *answer->expires < clock_.wall_now() + 24h)
      credentials_until_ =
          clock_.now() + std::max(*answer->expires - clock_.wall_now(), WallTime::duration(1000));
  } else if (due && !access_.token_file.empty()) {
    // If the file can't be read now, the last token may still be valid.
    auto token = text_of_file(access_.token_file);
    if (!token && access_.token.empty())
      co_return Error(errc::denied, "kubernetes: " + token.error().detail());
    if (token && !token->empty()) access_.token = std::move(*token);
    credentials_until_ = clock_.now() + token_file_period;
  }
  if (has_certificates_) co_return Result<void>();
  const auto used = use_certificates();
  if (!used) co_return used.error().in("kubernetes");
  co_return Result<void>();
}

net::HttpRequest Api::request_for(const std::string& method,
                                  const std::string& path,
                                  const json::Value& body) const {
  auto prefix = access_.server.target();
  if (!prefix.ends_with('/')) prefix += '/';
  net::HttpRequest request(
      method, prefix + "api/v1/" + path, body.is_null() ? std::string() : json::dump(body));
  // Like kubectl, never send a token without encryption.
  if (!access_.token.empty() && access_.server.tls())
    request.header("Authorization", "Bearer " + access_.token);
  if (!body.is_null())
    request.header("Content-Type",
                   method == "PATCH" ? "application/merge-patch+json" : "application/json");
  // The adapter needs only the metadata of an object. The rest of a Pod is several times as large.
  const bool is_list = method == "GET" && path.contains('?');
  const bool is_watch = path.contains("&watch=");
  request.header("Accept",
                 fmt::format("application/json;as=PartialObjectMetadata{};g=meta.k8s.io;v=v1,"
                             "application/json",
                             is_list && !is_watch ? "List" : ""));
  return request;
}

Async<json::Value> Api::call(std::string method,
                             std::string path,
                             json::Value body,
                             TimePoint deadline) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  for (bool was_unauthorized = false;;) {
    const auto ready = co_await update_credentials(deadline);
    if (!ready) co_return ready.error();
    const auto request = request_for(method, path, body);
    const auto response = co_await http_.request(access_.server, request, deadline);
    // Several API servers usually share one address, and a new connection may reach another one.
    const bool failed =
        response ? response->status() >= 500 : !response.error().is(errc::cancelled);
    if (failed) http_.leave(access_.server);
    if (!response) co_return response.error().in("kubernetes");
    if (response->ok()) {
      auto answer = json::parse(response->body());
      if (!answer) co_return answer.error().in("kubernetes: the answer to " + method + " " + path);
      co_return answer;
    }
    if (response->status() == 401) {
      credentials_until_ = TimePoint::min();
      if (!std::exchange(was_unauthorized, true)) continue;
    }
    const auto again = clock_.now() + retry_after(*response);
    if (response->status() != 429 || again >= deadline) co_return refusal(request, *response);
    const bool waited = co_await sleep_until(clock_, again);
    if (!waited) co_return Error(errc::cancelled, "kubernetes: waiting after status 429");
  }
}

Async<std::unique_ptr<net::LineStream>> Api::watch(std::string path, TimePoint deadline) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  const auto ready = co_await update_credentials(deadline);
  if (!ready) co_return ready.error();
  const auto request = request_for("GET", path, json::Value());
  auto stream = co_await http_.open_lines(access_.server, request, deadline);
  if (!stream) co_return stream.error().in("kubernetes");
  const int status = (*stream)->status();
  if (status == 200) co_return stream;
  const auto line = co_await (*stream)->next_line(deadline);
  co_return refusal(request, net::HttpResponse(status, {}, line ? *line : std::string()));
}

}  // namespace spilo::kubernetes
