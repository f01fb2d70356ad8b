#include "doctor/store_facts.hpp"

#include <algorithm>
#include <boost/asio/this_coro.hpp>

#include "config/store_settings.hpp"
#include "net/http.hpp"
#include "net/server_certificate.hpp"
#include "rest/access.hpp"

namespace spilo::doctor {
namespace {

using boost::asio::awaitable;

// How a node reaches a store with HTTP servers. Empty for another store.
struct HttpStore {
  std::vector<net::Url> servers;
  net::TlsOptions tls;
};

HttpStore http_store(const StoreDoctor* doctor, const config::StoreOptions& store) {
  if (doctor == nullptr || doctor->ask == nullptr) return {};
  const config::Section section(store.own_settings, "");
  const auto files = config::read_tls(section);
  HttpStore out{{},
                {files.ca_file, files.cert_file, files.key_file, files.key_password, files.verify}};
  out.tls.verify_host = section.flag("verify_hostname", true);
  for (const auto& server : section.texts("hosts"))
    if (const auto url = net::Url::parse(server)) out.servers.push_back(*url);
  return out;
}

std::string host_in_address(const std::string& address) {
  return rest::host_of(address.contains("://") ? address : "http://" + address);
}

class HttpProbe final : public StoreProbe {
 public:
  HttpProbe(const boost::asio::any_io_executor& executor,
            Clock& clock,
            const net::TlsOptions& tls,
            net::Url url,
            Duration limit)
      : clock_(clock),
        url_(std::move(url)),
        deadline_(clock.now() + limit),
        own_(executor, clock, {.tls = tls}),
        anonymous_(
            executor,
            clock,
            {.tls = {
                 .ca_file = tls.ca_file, .verify = tls.verify, .verify_host = tls.verify_host}}) {}

  awaitable<json::Value> document(net::HttpRequest request) override {
    const auto response = co_await own_.request(url_, std::move(request), deadline_);
    if (response.has_error() || !response->ok()) co_return json::Value();
    auto parsed = json::parse(response->body());
    if (parsed.has_error()) co_return json::Value();
    co_return std::move(*parsed);
  }

  // Credentials in a node's file do not prove that the server requires them.
  awaitable<std::optional<bool>> is_open(net::HttpRequest read) override {
    const auto response = co_await anonymous_.request(url_, std::move(read), deadline_);
    std::optional<bool> out;
    if (response.has_value() && response->status() < 500) out = response->ok();
    // The server has just answered with our certificate, and closes the connection without it.
    if (response.has_error() && url_.tls() && clock_.now() < deadline_) out = false;
    co_return out;
  }

 private:
  Clock& clock_;
  net::Url url_;
  TimePoint deadline_;
  net::HttpClient own_;
  net::HttpClient anonymous_;
};

}  // namespace

json::Value store_voters_json(const StoreDoctor* doctor,
                              const config::StoreOptions& store,
                              const std::vector<StoreServer>& servers) {
  std::vector<std::string> addresses;
  if (doctor != nullptr && doctor->hosts_are_voters)
    addresses = config::Section(store.own_settings, "").texts("hosts");
  else if (!servers.empty())
    addresses = std::ranges::max_element(servers, {}, &StoreServer::voters)->voter_addresses;

  auto out = json::Value::array();
  for (const auto& address : addresses) out.push(json::Value(host_in_address(address)));
  return out;
}

awaitable<std::vector<StoreServer>> survey_store(Clock& clock,
                                                 const StoreDoctor* doctor,
                                                 config::StoreOptions store,
                                                 Duration limit) {
  std::vector<StoreServer> out;
  const auto executor = co_await boost::asio::this_coro::executor;
  const auto http = http_store(doctor, store);
  auto key = store.scope.str() + "/config";
  if (!store.name_space.empty()) key = store.name_space + "/" + key;

  for (const auto& url : http.servers) {
    HttpProbe probe(executor, clock, http.tls, url, limit / std::ssize(http.servers));
    auto& facts = out.emplace_back();
    facts = co_await doctor->ask(probe, store.own_settings, key);
    facts.url = url.origin();
  }
  co_return out;
}

Async<std::vector<std::string>> expiring_store_certificates(Clock& clock,
                                                            const StoreDoctor* doctor,
                                                            config::StoreOptions store,
                                                            Duration limit) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  const auto http = http_store(doctor, store);

  std::vector<std::string> out;
  for (const auto& url : http.servers) {
    if (!url.tls()) continue;
    const auto deadline = clock.now() + limit / std::ssize(http.servers);
    const auto expiry = co_await net::server_certificate_expiry(clock, http.tls, url, deadline);
    const auto state = co_await boost::asio::this_coro::cancellation_state;
    if (state.cancelled() != boost::asio::cancellation_type::none) co_return Error(errc::cancelled);
    if (expiry.has_value() && !expiry->empty()) out.push_back(*expiry);
  }
  co_return out;
}

}  // namespace spilo::doctor
