#include "status_page.hpp"

#include <boost/asio/this_coro.hpp>
#include <functional>
#include <tuple>
#include <utility>

#include "overview.hpp"
#include "rest/body.hpp"
#include "rest/target.hpp"
#include "survey.hpp"
#include "web_files.hpp"

namespace spilo::page {
namespace {

constexpr std::string_view folder = "/status/";
constexpr auto policy =
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; "
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "
    "require-trusted-types-for 'script'; trusted-types 'none'";

const char* content_type(std::string_view name) noexcept {
  if (name.ends_with(".html")) return "text/html; charset=utf-8";
  if (name.ends_with(".css")) return "text/css; charset=utf-8";
  if (name.ends_with(".js")) return "text/javascript; charset=utf-8";
  return name.ends_with(".svg") ? "image/svg+xml" : "application/json";
}

net::HttpResponse file_reply(std::string_view name, std::string_view content) {
  net::HttpHeaders headers;
  headers.emplace_back("Content-Type", content_type(name));
  headers.emplace_back("Content-Security-Policy", policy);
  headers.emplace_back("X-Content-Type-Options", "nosniff");
  headers.emplace_back("Cache-Control", "no-store");
  return net::HttpResponse(200, std::move(headers), std::string(content));
}

// The address is relative, so that the page also works below the prefix of a proxy.
net::HttpResponse redirect_to_folder() {
  net::HttpHeaders headers;
  headers.emplace_back("Location", folder.substr(1));
  return net::HttpResponse(302, std::move(headers), std::string());
}

}  // namespace

StatusPage::StatusPage(boost::asio::any_io_executor executor,
                       Clock& clock,
                       const StatusBoard& board,
                       rest::HttpHandler& api,
                       CallSet& calls,
                       net::HttpClientOptions members)
    : executor_(std::move(executor)),
      clock_(clock),
      board_(board),
      api_(api),
      options_(std::move(members)),
      survey_(
          std::make_unique<Survey>(clock, board, calls, std::bind_front(&StatusPage::get, this))) {}

StatusPage::~StatusPage() = default;

void StatusPage::reconfigure(net::HttpClientOptions members) {
  options_ = std::move(members);
  if (client_) std::ignore = client_->reconfigure(options_);  // the node logs the same error
}

boost::asio::awaitable<net::HttpResponse> StatusPage::admit(rest::Request head) {
  return api_.admit(std::move(head));
}

boost::asio::awaitable<net::HttpResponse> StatusPage::handle(rest::Request request) {
  const rest::Target target(request.target());
  if (request.method() == "GET" && target.first_segment() == "status") return serve(target.path());
  return api_.handle(std::move(request));
}

boost::asio::awaitable<net::HttpResponse> StatusPage::serve(std::string path) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  if (!path.starts_with(folder)) co_return redirect_to_folder();
  std::string name = path.substr(folder.size());
  if (name.empty()) name = "index.html";
  if (name != "overview.json") {
    const auto content = web_file(name);
    if (!content.empty()) co_return file_reply(name, content);
    co_return rest::error_page(404, "the status page has no such file");
  }
  co_await survey_->update();
  if (std::exchange(overview_version_, survey_->version()) != survey_->version()) {
    auto overview = overview_json(*board_.get(), survey_->reports(), clock_.wall_now());
    if (events) overview.set("events", events());
    overview_ = json::dump(overview);
  }
  co_return file_reply(name, overview_);
}

Async<net::HttpResponse> StatusPage::get(NodeName name,
                                         std::string api_url,
                                         std::string target,
                                         TimePoint deadline) {
  net::HttpRequest request("GET", std::move(target));
  if (name == board_.get()->identity.node) {
    rest::Request own(std::move(request), "127.0.0.1", false, false);
    co_return co_await api_.handle(std::move(own));
  }
  const auto url = net::Url::parse(api_url);
  if (!url) co_return url.error();
  if (!client_) client_ = std::make_unique<net::HttpClient>(executor_, clock_, options_);
  co_return co_await client_->request(*url, std::move(request), deadline);
}

}  // namespace spilo::page
