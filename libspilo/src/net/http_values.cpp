#include <fmt/format.h>

#include <algorithm>
#include <boost/url/grammar/ci_string.hpp>
#include <boost/url/parse.hpp>
#include <boost/url/url_view.hpp>

#include "core/base64.hpp"
#include "core/numbers.hpp"
#include "model/spelling.hpp"
#include "net/http.hpp"

namespace spilo::net {
namespace {

// True for a host name, an IPv4 address, or an IPv6 address with or without a zone. The check is
// needed because a %-encoded host can contain any character, even a line end.
bool is_host(std::string_view text) noexcept {
  const auto allowed = [](char c) {
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '-' ||
           c == '.' || c == '_' || c == ':' || c == '%';
  };
  const bool address = text.contains(':');
  return !text.empty() && std::ranges::all_of(text, allowed) && (address || !text.contains('%'));
}

}  // namespace

Url::Url(std::string host, std::uint16_t port, bool tls)
    : tls_(tls), host_(std::move(host)), port_(port) {}

Result<Url> Url::parse(std::string_view text) {
  const auto parsed = boost::urls::parse_uri({text.data(), text.size()});
  // The text might contain a password, so the message shows only the length of the text.
  if (parsed.has_error())
    return Error(errc::invalid_argument,
                 fmt::format("not a URL of the form http://host:port ({} characters): {}",
                             text.size(),
                             parsed.error().message()));
  const boost::urls::url_view view = *parsed;
  Url url;
  const auto scheme = lower_case({view.scheme().data(), view.scheme().size()});
  if (scheme != "http" && scheme != "https")
    return Error(errc::invalid_argument,
                 fmt::format("the scheme of a URL must be http or https, not \"{}\"", scheme));
  url.tls_ = scheme == "https";
  if (view.host_address().empty())
    return Error(errc::invalid_argument, fmt::format("a URL without a host: {}://", scheme));
  url.host_ = view.host_address();
  // In a URL an IPv6 address has brackets. So a host without brackets that contains a colon,
  // written as %3a, is invalid.
  const auto encoded = view.encoded_host();
  const bool is_address = *encoded.begin() == '[';
  if (!is_host(url.host_) || (!is_address && url.host_.contains(':')))
    return Error(errc::invalid_argument,
                 "the host of a URL must be of letters, digits, '-', '.' and '_', or an address");
  url.port_ = url.tls_ ? 443 : 80;
  if (const std::string digits(view.port().begin(), view.port().end()); !digits.empty()) {
    // Do not use port_number() of Boost 1.81: a number that is too large wraps around there instead
    // of causing an error.
    url.port_ = exact_number<std::uint16_t>(digits).value_or(0);
    if (url.port_ == 0)
      return Error(
          errc::invalid_argument,
          fmt::format(
              "the port of host {} must be between 1 and 65535, not {}", url.host_, digits));
  }
  url.user_ = view.user();
  url.password_ = view.password();
  const auto target = view.encoded_target();
  if (!target.empty()) url.target_.assign(target.begin(), target.end());
  if (url.target_.front() != '/') url.target_.insert(0, 1, '/');
  return url;
}

std::string Url::authority() const {
  if (!host_.contains(':')) return fmt::format("{}:{}", host_, port_);
  return fmt::format("[{}]:{}", host_, port_);
}
std::string Url::origin() const {
  return (tls_ ? "https://" : "http://") + authority();
}

std::string basic_authorization(std::string_view user, std::string_view password) {
  return "Basic " + base64(std::string(user).append(":").append(password));
}

HttpRequest::HttpRequest(std::string method, std::string target, std::string body)
    : method_(std::move(method)),
      target_(std::move(target)),
      body_(std::move(body)),
      effect_(method_ == "GET" || method_ == "HEAD" || method_ == "OPTIONS" ? Effect::read
                                                                            : Effect::write) {}
HttpRequest& HttpRequest::header(std::string name, std::string value) & {
  headers_.emplace_back(std::move(name), std::move(value));
  return *this;
}
HttpRequest& HttpRequest::effect(Effect effect) & {
  effect_ = effect;
  return *this;
}

HttpRequest& HttpRequest::connect_before(TimePoint at) & {
  connect_before_ = at;
  return *this;
}

HttpResponse::HttpResponse(int status, HttpHeaders headers, std::string body)
    : status_(status), headers_(std::move(headers)), body_(std::move(body)) {}

std::string_view HttpResponse::header(std::string_view name) const noexcept {
  return find_header(headers_, name).value_or("");
}

std::optional<std::string_view> find_header(const HttpHeaders& headers,
                                            std::string_view name) noexcept {
  for (const auto& [key, value] : headers)
    if (boost::urls::grammar::ci_is_equal(key, name)) return value;
  return std::nullopt;
}

}  // namespace spilo::net
