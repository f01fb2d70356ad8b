#include "net/certificate.hpp"

#include <fmt/format.h>
#include <openssl/ssl.h>
#include <openssl/x509.h>

#include <algorithm>
#include <boost/asio/this_coro.hpp>
#include <ctime>

#include "connection.hpp"
#include "model/codec.hpp"
#include "server_certificate.hpp"

namespace spilo::net {
namespace {

WallTime wall_time(const ASN1_TIME* time) {
  std::tm parts{};
  ::ASN1_TIME_to_tm(time, &parts);
  return WallTime(std::chrono::seconds(::timegm(&parts)));
}

std::string expiry_of(const X509* certificate, std::string_view name, WallTime now) {
  if (certificate == nullptr) return {};
  const auto begin = wall_time(::X509_get0_notBefore(certificate));
  const auto end = wall_time(::X509_get0_notAfter(certificate));
  // Programs that renew short-lived certificates do so after about two thirds of their time.
  const auto notice = std::min<WallTime::duration>(std::chrono::days(7), (end - begin) / 4);
  if (now < end - notice) return {};
  return fmt::format(
      "{} {} {}", name, now < end ? "expires at" : "has expired at", codec::dump_wall_time(end));
}

}  // namespace

std::string expiry_warning(const ssl_ctx_st* context, std::string_view name, WallTime now) {
  const auto expiry = expiry_of(::SSL_CTX_get0_certificate(context), name, now);
  return expiry.empty() ? "" : expiry + ". Renew it, then reload the agent";
}

Async<std::string> server_certificate_expiry(Clock& clock,
                                             TlsOptions tls,
                                             Url server,
                                             TimePoint deadline) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  const auto executor = co_await boost::asio::this_coro::executor;
  HttpClientOptions options;
  options.tls = std::move(tls);
  options.tls.verify = false;  // an expired certificate would fail the handshake
  const auto connector = std::make_shared<Connector>(executor, clock, std::move(options));

  const auto connection = co_await connector->connect(server, deadline);
  if (connection.has_error()) co_return connection.error();
  co_return expiry_of((*connection)->server_certificate(), server.origin(), clock.wall_now());
}

}  // namespace spilo::net
